"""The command line: argument parsing and terminal output.

May import every other package.
"""
