"""Define the versions of kube32-sim and of the Kubernetes API that it serves."""

VERSION = "5.0.0"
KUBERNETES_MINOR = 36  # To change it, follow the recipe in docs/contributing/maintenance.md.
KUBERNETES_RELEASE = f"1.{KUBERNETES_MINOR}"
KUBERNETES = f"v{KUBERNETES_RELEASE}.0"
SIM_VERSION_SUFFIX = "+kube32-sim"  # tells this simulator from a real cluster
GIT_VERSION = f"{KUBERNETES}{SIM_VERSION_SUFFIX}"  # reported by GET /version and in nodeInfo
KUBE32_VERSION = "v1.33.0-kube32"  # reported by boards, and by GET /version with --strict

PROVIDER = "kube32-sim://"  # providerID prefix of simulated nodes, followed by the node type
