"""The controllers of the `kube32` profile.

- `scheduler`, `node_lifecycle` with `eviction`, `deployment`, `daemonset`, `job` and `endpoints` are kube32's core.
- `checkpoint`, `device`, `firmware_rollout` and `ingress` serve its later additions.
"""
