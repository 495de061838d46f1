"""Run matching containers as processes on the host (see "Local programs" in docs/reference/containers.md).

This is the only package through which a pod reaches the host. A cluster imports it when it gets its first rule.
"""
