"""Validation shared by all kinds: metadata, names and conditions."""
