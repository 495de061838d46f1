"""Clocks, ID generation and other utilities that do not depend on the Kubernetes API."""
