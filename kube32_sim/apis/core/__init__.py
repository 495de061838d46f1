"""The core API group (v1)."""
