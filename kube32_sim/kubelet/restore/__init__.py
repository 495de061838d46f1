"""Rebuild a kubelet's state from API objects, after a server restart or a snapshot load."""
