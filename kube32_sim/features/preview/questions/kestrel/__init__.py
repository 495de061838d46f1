"""Answer Kestrel's own question: on which nodes would it place this sequence of pods?"""
