"""Serve `/metrics`, using Kubernetes' metric names where they exist.

Follows `staging/src/k8s.io/apiserver/pkg/endpoints/metrics` of Kubernetes 1.36, for the metrics of requests.
"""
