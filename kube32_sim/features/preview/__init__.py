"""Predict pod placement and remaining capacity without creating anything.

`workloads` expands manifests into pods, and `kube32` and `kestrel` place them. `resource` serves SchedulingPreview.
"""
