"""Convert Kubernetes nodes and pods to Kestrel's models, and report unsupported fields."""
