"""Test containers that run as processes on the host."""
