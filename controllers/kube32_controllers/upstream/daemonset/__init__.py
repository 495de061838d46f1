"""The DaemonSet controller of the `kubernetes` profile."""
