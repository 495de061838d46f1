"""Predict what applying manifests, or losing nodes, would do to a cluster, without changing it.

`state` reads the cluster, `simulator` runs a temporary copy of it, and `engine` applies the manifests and reports the
difference. `direct` is a shortcut for standalone pods. `resource` serves SchedulingPreview.
"""
