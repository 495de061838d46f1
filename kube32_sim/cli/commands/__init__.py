"""Implement the CLI commands, with one module per command that is imported on demand.

Each module's `run` function takes the parsed arguments and returns the exit code.
"""
