"""Copy a running cluster into an independent one with a virtual clock."""
