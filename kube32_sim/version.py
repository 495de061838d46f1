"""Define the versions of kube32-sim and of the Kubernetes API that it serves."""

VERSION = "0.1.0"
KUBERNETES = "v1.36.0"
GIT_VERSION = f"{KUBERNETES}+kube32-sim"  # reported by GET /version and in nodeInfo

PROVIDER = "kube32-sim://"  # providerID prefix of simulated nodes, followed by the node type
