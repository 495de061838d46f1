"""The Node and its Lease: registration, status and heartbeats.

Follows `pkg/kubelet/kubelet_node_status.go`, `pkg/kubelet/nodestatus` and
`staging/src/k8s.io/component-helpers/apimachinery/lease` of Kubernetes 1.36.
"""
