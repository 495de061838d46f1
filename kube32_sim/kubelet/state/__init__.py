"""All that a kubelet knows about its node and its pods, as plain data."""
