"""Scheduling framework, cache and plugins. Performs no I/O; `kube32_controllers.common.scheduler` binds the pods.

`kube32`, `kestrel` and `kubernetes` each define a plugin set and convert API objects for it.

May import `apis`, `storage`, `options` and the layer below them, which includes `kestrel`.
"""
