"""discovery.k8s.io: EndpointSlice, together with its predecessor Endpoints."""
