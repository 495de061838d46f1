"""The handling of pods that is the same on every kind of node."""
