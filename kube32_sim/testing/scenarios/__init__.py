"""Parse YAML scenarios and run them on a virtual clock (docs/how-to/scenarios.md)."""
