"""The `KindHook` implementations: steps of a write that only some kinds need."""
