"""Decide which stored nodes get a simulated kubelet after a restart or a snapshot load, and as which type."""
