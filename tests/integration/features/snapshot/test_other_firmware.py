"""Load the objects of a cluster that has another firmware or profile than the server."""

import pytest

from kube32_sim.client import DAEMONSETS, DEPLOYMENTS, NODES, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import CommandError
from tests.support.objects import deployment, workload
from tests.support.real_kube32 import build_cluster, build_released_cluster, build_workload
from tests.support.snapshots import load_objects, save_all

EXPORTED_KINDS = ("Node", "Deployment", "ReplicaSet", "DaemonSet", "Pod")
BASELINE, RELEASE_0_2, KUBERNETES = {}, {"firmware": "0.2"}, {"profile": "kubernetes"}


@pytest.mark.parametrize(
    ("version", "firmware", "needed"),
    [("0.2.0", "baseline", "0.2"), ("0.2.0", "0.1", "0.2"), ("unknown", "0.1", "0.2"), ("0.1.0", "baseline", "0.1")],
)
async def test_nodes_of_a_newer_release_are_refused(version: str, firmware, needed: str) -> None:
    async with Engine(nodes=0, firmware=firmware, clock="virtual") as cluster:
        await cluster.settle()
        revision = cluster.store.revision
        with pytest.raises(CommandError, match=f"with --firmware {needed}, or let `serve --snapshot` choose"):
            await load_objects(cluster, build_released_cluster(version))
        assert cluster.store.revision == revision


@pytest.mark.parametrize(
    ("objects", "options"),
    [
        (build_released_cluster("0.2.0"), RELEASE_0_2),
        (build_released_cluster("0.1.0"), RELEASE_0_2),
        (build_released_cluster("0.2.0"), KUBERNETES),
        (build_released_cluster("0.2.0")[1:], BASELINE),
        (build_cluster([build_workload("Deployment", "web", replicas=1)]), BASELINE),
    ],
    ids=["same", "upgrade", "kubernetes", "no Nodes", "baseline"],
)
async def test_other_real_clusters_load(objects, options) -> None:
    async with Engine(nodes=0, clock="virtual", **options) as cluster:
        assert (await load_objects(cluster, objects)).loaded == len(objects)


async def export_simulator(**options) -> list[dict]:
    """Return what `kubectl get nodes,all` prints for a simulator with a Deployment and a DaemonSet."""
    async with Engine(clock="virtual", **options) as cluster:
        await cluster.client.create(DEPLOYMENTS, "default", deployment("web", 2))
        await cluster.client.create(DAEMONSETS, "default", workload("agent"))
        await cluster.advance("1m")
        return [obj for obj in await save_all(cluster) if obj["kind"] in EXPORTED_KINDS]


@pytest.mark.parametrize(
    ("source", "target"),
    [
        (BASELINE, RELEASE_0_2),
        (BASELINE, KUBERNETES),
        (KUBERNETES, BASELINE),
        (KUBERNETES, RELEASE_0_2),
        (RELEASE_0_2, KUBERNETES),
        (BASELINE, BASELINE),
        (RELEASE_0_2, RELEASE_0_2),
        (KUBERNETES, KUBERNETES),
    ],
    ids=str,
)
async def test_export_of_a_simulator_keeps_its_pods(source, target) -> None:
    objects = await export_simulator(**source)
    async with Engine(nodes=0, clock="virtual", **target) as cluster:
        await load_objects(cluster, objects)
        await cluster.advance("2m")
        pods = (await cluster.client.list(PODS)).items
    exported = [obj["metadata"]["name"] for obj in objects if obj["kind"] == "Pod"]
    assert len(exported) == 4
    assert [pod["metadata"]["name"] for pod in pods] == exported


async def test_export_of_a_simulator_with_a_newer_firmware_is_refused(cluster: Engine) -> None:
    with pytest.raises(CommandError, match=r"--firmware 0\.2"):
        await load_objects(cluster, await export_simulator(**RELEASE_0_2))


async def test_version_that_a_rollout_gave_to_a_simulated_board_is_no_release(cluster: Engine) -> None:
    objects = await export_simulator()
    for node in (obj for obj in objects if obj["kind"] == "Node"):
        node["metadata"]["annotations"]["kube32.io/firmware-version"] = "0.2.0"
    await load_objects(cluster, objects)
    assert len((await cluster.client.list(NODES)).items) == 2
