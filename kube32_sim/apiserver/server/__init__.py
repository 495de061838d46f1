"""Listen for connections, terminate TLS and dispatch requests."""
