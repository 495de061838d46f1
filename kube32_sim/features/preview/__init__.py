"""Predict pod placement and remaining capacity without creating anything.

`workloads` expands manifests into pods, and `placer` schedules them. `resource` serves SchedulingPreview.
"""
