"""Helpers shared by controllers."""
