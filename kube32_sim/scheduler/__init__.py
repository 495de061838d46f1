"""The scheduling algorithms and their cache. Performs no I/O; the schedulers in `kube32_controllers` bind the pods.

`kube32`, `kestrel` and `kubernetes` each implement `interface.SchedulingAlgorithm` and convert API objects for it.

The `kube32` and `kestrel` algorithms have no plugins. Each converts API objects to Kestrel's model and runs one of
its policies (`policy_algorithm.py`). The exception is `kube32` under a firmware that honors constraints, which runs
its own steps in the `kubernetes` pipeline (`plugin_algorithm.py`).

Kestrel's preview, and the searches behind `--how-many` and `--explain`, call the same algorithm inside a cache
transaction, which they roll back afterwards.

May import `apis`, `storage`, `options` and the layer below them, which includes `kestrel`.
"""
