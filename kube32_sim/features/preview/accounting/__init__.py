"""Account for every pod after an experiment, and warn about what the copy left out if it could change the answer."""
