"""Compare previews with what a real control plane does."""
