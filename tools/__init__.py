"""Regenerate the data files and recordings of the repository. See docs/contributing/maintenance.md."""
