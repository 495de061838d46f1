"""Allocate the devices of ResourceSlices to ResourceClaims, for the DynamicResources plugin."""
