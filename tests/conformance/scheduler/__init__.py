"""Compare the `kubernetes` plugin set with kube-scheduler."""
