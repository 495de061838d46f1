"""Regenerate the repository's data files and recordings, and install programs. See docs/contributing/maintenance.md."""
