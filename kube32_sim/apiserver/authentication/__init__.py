"""Identify the caller by bearer token, client certificate or impersonation headers."""
