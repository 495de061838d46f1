"""Serve `/metrics`, using Kubernetes' metric names where they exist."""
