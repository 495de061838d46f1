"""The storage controllers of the `kubernetes` profile."""
