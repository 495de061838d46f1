"""Service defaults, validation and warnings."""
