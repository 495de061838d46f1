"""The Node and its Lease: node types, registration, status and heartbeats."""
