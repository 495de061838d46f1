"""Allocate the devices of ResourceSlices to ResourceClaims, for the DynamicResources plugin.

Follows `staging/src/k8s.io/dynamic-resource-allocation/structured` of Kubernetes 1.36.
"""
