"""Run `check-kubelet` on kube32's own kubelet, and on recordings of its requests."""
