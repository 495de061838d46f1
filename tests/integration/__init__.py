"""Tests against an in-process cluster."""
