"""PersistentVolume and PersistentVolumeClaim.

Follows `pkg/apis/core/v1`, `pkg/apis/core/validation`, `pkg/registry/core/persistentvolume`,
`pkg/registry/core/persistentvolumeclaim` and `pkg/api/persistentvolume` of Kubernetes 1.36.
"""
