"""Simulated nodes: node types, node status and the pod lifecycle.

May import `client`, `scheduler` and the layers below them, but not `apiserver` or the controllers.
"""
