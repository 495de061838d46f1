"""Linux nodes, which follow the upstream kubelet."""
