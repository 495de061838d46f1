"""The control loops.

- `kube32`: the scheduler, node lifecycle, workloads and Endpoints as kube32 runs them, and the `kube32.io` controllers.
- `upstream`: the scheduler and controllers of the `kubernetes` profile.
- `common`: the controllers and helpers that both profiles use.

`kube32_sim.cluster.controller_table` lists them all.

May import `client`, `scheduler` and the layers below them, but not `apiserver` or `kubelet`.
"""
