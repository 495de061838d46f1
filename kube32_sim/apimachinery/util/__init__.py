"""ID generation, caches and other utilities that do not depend on the Kubernetes API."""
