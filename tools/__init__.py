"""Regenerate the data files and recordings of the repository. CONTRIBUTING.md says when to run each tool."""
