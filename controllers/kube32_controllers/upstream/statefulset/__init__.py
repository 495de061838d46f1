"""The StatefulSet controller of the `kubernetes` profile."""
