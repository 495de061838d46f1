"""Validate and store the objects of a snapshot, bypassing admission."""
