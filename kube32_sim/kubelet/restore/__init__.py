"""Rebuild a kubelet's state from API objects."""
