"""Warn a client whose request succeeds, but will not have the effect or the answer that it expects."""
