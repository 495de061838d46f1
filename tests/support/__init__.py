"""Shared test helpers: servers, clients, object builders and polling."""
