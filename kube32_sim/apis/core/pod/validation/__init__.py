"""Validate pods and pod templates. `spec` is the entry point."""
