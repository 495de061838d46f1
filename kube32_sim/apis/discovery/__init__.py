"""discovery.k8s.io: EndpointSlice, together with its predecessor Endpoints.

Follows `pkg/apis/discovery`, `pkg/registry/discovery`, `staging/src/k8s.io/endpointslice` and
`pkg/apis/core/validation` of Kubernetes 1.36.
"""
