"""Tests with real processes, Kubernetes clients and a browser."""
