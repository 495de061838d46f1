"""Checks and limits around request handling: origins, concurrency, timeouts and security headers."""
