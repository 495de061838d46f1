"""The controllers of the `kubernetes` profile, which follow kube-controller-manager."""
