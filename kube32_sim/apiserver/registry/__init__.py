"""Implement the API verbs on top of storage, independently of HTTP."""
