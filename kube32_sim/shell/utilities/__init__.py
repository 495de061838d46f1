"""The standard utilities. Each declares the options that it supports, and raises NotSimulated for the rest."""
