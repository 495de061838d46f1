"""Pod defaults, validation, state and resource requests."""
