"""The `kubernetes` scheduler: kube-scheduler's default plugins, verified against version 1.34."""
