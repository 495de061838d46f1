"""The node lifecycle controller: lease expiry, taints and taint-based eviction."""
