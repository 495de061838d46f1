"""Serve the cluster's clock, and keep it in step with kubelets that run in real time."""
