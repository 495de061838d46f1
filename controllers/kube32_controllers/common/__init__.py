"""The controllers and helpers that both profiles use."""
