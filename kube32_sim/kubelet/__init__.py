"""Simulated nodes. Each `kubelet.Kubelet` runs one node, on the data in `state/`, and `sync.py` syncs one of its pods.

Follows `pkg/kubelet` of Kubernetes 1.36.

`linux/` and `board/` implement `interface.Platform`, and `platforms.py` selects one for each node. The other packages
serve both: `node/` writes the Node, `pods/` tracks pods, `restore/` rebuilds state and `runtime/` runs containers.
`node_types.py` defines the hardware, and `takeover/` finds the type of a Node that already exists.

These modules hold the rules that can stop a pod:

- A Linux node rejects a pod: `linux/predicates.py`; `linux/admission.py` orders all of its checks.
- An admitted pod cannot start: `linux/start_checks/`, with modules for each step of a real start. A pod without
  findings is cached by its inputs.
- A Linux node evicts a pod: `linux/eviction.py` decides which, and `linux/disruptions.py` when.
- A board rejects a pod: `board/admission.py`, and `board/firewall.py` for pins and buses.

Faults reach a kubelet as annotations, so they also work in separate processes. The kubelets of a cluster share a
write throttle, so that a burst of status updates does not starve client requests.

May import `client`, `scheduler` and the layers below them, but not `apiserver` or the controllers.
"""
