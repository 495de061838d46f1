"""Run the control loops in which kube32 differs from Kubernetes.

kube32's control plane fits on one board, so its rules are simpler, and its users see the difference. A pod is bound in
the write that creates it, and the pods of a lost node return to Pending instead of being replaced. Before release 0.2,
a Deployment owns its pods directly and replaces them whether or not they are ready. A test that passed under
Kubernetes' rules could therefore fail on boards.

A loop whose design differs has a controller of its own here. As in `upstream`, it reads the current objects and returns
actions, which `kube32_sim.client.runtime` applies. Only `endpoints` instead computes objects when they are read.

A loop that differs only in details has no second copy. The workloads of kube32 0.2 work as in Kubernetes, so that
firmware runs the controllers in `upstream`, and its `WorkloadRules` list the differences. The cluster's `Traits` decide
which controllers run, in `kube32_sim.cluster.controller_table`.

- `scheduler` binds pods, and `claim_binding` their claims. `kestrel_scheduler` also preempts.
- `node_lifecycle` notices a lost node, and `eviction` unbinds its pods.
- `deployment`, `daemonset` and `job` are the workload controllers before 0.2, and share `workload_controller`.
- `checkpoint`, `device` and `firmware_rollout` serve the `kube32.io` types, and `ingress` publishes an address.
"""
