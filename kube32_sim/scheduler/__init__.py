"""Scheduler caches and placement decisions. Performs no I/O; `kube32_controllers.scheduler` binds the pods.

May import `apis`, `storage`, `options` and the layer below them, which includes `kestrel`.
"""
