"""Inject errors, delays and broken watches into API requests."""
