"""Replay the requests that kube32's own kubelet sent to the simulator. `python -m tools.record_worker` records them."""
