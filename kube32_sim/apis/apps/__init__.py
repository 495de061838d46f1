"""apps: Deployment, ReplicaSet, DaemonSet, StatefulSet, and the core kinds that share their rules."""
