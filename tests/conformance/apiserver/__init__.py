"""Differential tests that send the same requests to kube-apiserver and to the simulator."""
