"""The checks that can keep an admitted pod from starting, grouped by the step of a real start that would fail.

Follows `pkg/kubelet/kubelet_pods.go`, `pkg/kubelet/kuberuntime` and `pkg/volume` of Kubernetes 1.36.

`pod.check_start` reads the objects that a pod refers to (`inputs`), and runs the checks in this order:

1. `volumes` and `devices` wait for API objects. `volume_plugins` and `host_paths` set each volume up.
2. `sandbox` creates the pod's cgroup, namespaces and network.
3. `container` creates each container, after the check of its environment (`pods/environment.py`, which boards use too).
4. `mounts` and `process` do what runc does, on the model of the container's files in `filesystem`.

The container lifecycle checks the image (`linux/images.py`) and its user just before each start.
"Starting a pod" in docs/reference/containers.md gives examples.
"""
