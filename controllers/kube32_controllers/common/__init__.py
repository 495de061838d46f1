"""The controllers and helpers that every cluster uses."""
