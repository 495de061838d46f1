"""The control loops.

- `kube32`: the scheduler, node lifecycle, workloads and Endpoints as kube32 runs them, and the `kube32.io` controllers.
- `upstream`: Kubernetes' scheduler and controllers. Firmware 0.2 runs the workload controllers too.
- `common`: the controllers and helpers that every cluster uses.

`kube32_sim.cluster.controller_table` lists them all.

May import `client`, `scheduler` and the layers below them, but not `apiserver` or `kubelet`.
"""
