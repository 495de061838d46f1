"""Run a temporary copy of the cluster with the real admission, controllers, scheduler and kubelets."""
