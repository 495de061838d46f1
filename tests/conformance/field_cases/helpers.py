"""Find and apply the manifests of a field case by its name.

The manifests come from bug reports and popular charts. Each is named after the problem that it once reproduced.
"""

from pathlib import Path

from kube32_sim.testing import Kube32


def find_case(name: str) -> Path:
    """Return the manifest with the given name, which omits the file's number and extension."""
    paths = (Path(__file__).parent / "manifests").glob("*.yaml")
    return {path.stem.partition("-")[2]: path for path in paths}[name]


def apply_case(cluster: Kube32, name: str) -> None:
    cluster.apply(find_case(name))
    cluster.advance(5)


def list_running(cluster: Kube32) -> dict[str, str]:
    """Return the node of each running pod, by pod name."""
    pods = cluster.list("pods", fields="status.phase=Running")
    return {item["metadata"]["name"]: item["spec"]["nodeName"] for item in pods}
