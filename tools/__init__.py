"""Regenerate the repository's data files and recordings, and install packages and programs.

See docs/contributing/maintenance.md.
"""
