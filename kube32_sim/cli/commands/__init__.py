"""One module per command, imported on demand. Its `run` takes the parsed arguments and returns the exit code."""
