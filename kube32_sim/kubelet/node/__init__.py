"""The Node and its Lease: registration, status and heartbeats."""
