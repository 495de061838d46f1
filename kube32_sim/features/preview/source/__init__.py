"""Read the cluster to preview from an API server, a file or the store of this server."""
