"""Decide as which type a simulated kubelet runs a Node that already exists, because a user wrote or loaded it."""
