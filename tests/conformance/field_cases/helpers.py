"""Find and apply the manifests of a field case by its number."""

from pathlib import Path

from kube32_sim.cluster.sync.handle import BlockingCluster


def find_case(number: int) -> Path:
    (path,) = (Path(__file__).parent / "manifests").glob(f"{number:02}-*.yaml")
    return path


def apply_case(cluster: BlockingCluster, number: int) -> None:
    cluster.apply(find_case(number))
    cluster.advance(5)
