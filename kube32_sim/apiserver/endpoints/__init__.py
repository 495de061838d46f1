"""Handle resource, discovery and OpenAPI requests, and encode their responses."""
