"""Rebuild a kubelet's state from API objects, after a server restart or a snapshot load.

A fork copies the state instead. It needs this package only for nodes whose kubelets run in another process.
"""
