"""Concurrency, crash, fuzz and soak tests."""
