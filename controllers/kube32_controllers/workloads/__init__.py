"""The Deployment, DaemonSet and Job controllers of the kube32 profile."""
