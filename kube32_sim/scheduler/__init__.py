"""The scheduling algorithms and their cache. Performs no I/O; `kube32_controllers.common.scheduler` binds the pods.

`kube32`, `kestrel` and `kubernetes` each implement `interface.SchedulingAlgorithm` and convert API objects for it.

May import `apis`, `storage`, `options` and the layer below them, which includes `kestrel`.
"""
