"""Simulated nodes. Each `kubelet.Kubelet` runs one node, on the data in `state/`, and `sync.py` syncs one of its pods.

`linux/` and `board/` implement `interface.Platform`, and `platforms.py` selects one for each node. The other packages
serve both: `node/` writes the Node, `pods/` tracks pods, `restore/` rebuilds state and `runtime/` runs containers.
`node_types.py` defines the hardware, and `takeover/` finds the stored nodes that need a kubelet.

May import `client`, `scheduler` and the layers below them, but not `apiserver` or the controllers.
"""
