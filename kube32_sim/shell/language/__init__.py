"""The shell language: syntax, expansion, evaluation and built-in commands."""
