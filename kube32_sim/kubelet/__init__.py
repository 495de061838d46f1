"""Simulate nodes, and the pods that run on them.

Controllers and tests know a node only by what its kubelet writes: the Node, its Lease, and the statuses and Events of
its pods. Those must match what an ESP32 board or a Linux node would write, and when, although there is no hardware and
no image. One process runs many nodes, and a test may skip hours.

So each `kubelet.Kubelet` is an API client, like a real one, and keeps all that it knows as plain data in `state/`. That
includes its deadlines, so it sleeps until the next one or until an object changes, instead of polling. `sync.py` then
reads a pod's inputs, decides its next state and publishes the result. Start reading there.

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

Follows `pkg/kubelet` of Kubernetes 1.36, and `board/` follows kube32's kubelet.

May import `client`, `scheduler` and the layers below them, but not `apiserver` or the controllers.
"""
