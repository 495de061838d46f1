"""The Job controller of kube-controller-manager."""
