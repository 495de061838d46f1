"""Find and apply the manifests of a field case by its number.

The manifests come from bug reports and popular charts. Each is named after the problem that it once reproduced.
"""

from pathlib import Path

from kube32_sim.cluster.sync.handle import BlockingCluster


def find_case(number: int) -> Path:
    (path,) = (Path(__file__).parent / "manifests").glob(f"{number:02}-*.yaml")
    return path


def apply_case(cluster: BlockingCluster, number: int) -> None:
    cluster.apply(find_case(number))
    cluster.advance(5)


def list_running(cluster: BlockingCluster) -> dict[str, str]:
    """Return the node of each running pod, by pod name."""
    pods = cluster.list("pods", fields="status.phase=Running")
    return {item["metadata"]["name"]: item["spec"]["nodeName"] for item in pods}
