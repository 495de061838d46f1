"""Test importing a real cluster's `kubectl get -A -o yaml` output and simulating from there."""

import json
from pathlib import Path

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import find_condition, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CONFIG_MAPS, DEPLOYMENTS, EVENTS, IP_ADDRESSES, NODES, PODS, SERVICES, Resource
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.snapshot.reader import read_snapshot
from kube32_sim.kubelet.takeover.nodes import resolve_node_type
from tests.integration.features.preview.exports import write_export
from tests.support import objects
from tests.support.node_health import set_node_fault
from tests.support.snapshots import KIND, load_files, load_objects

OVENS = Resource("example.com", "v1", "ovens")


@pytest.fixture
async def imported(cluster: Engine) -> Engine:
    await load_files(cluster, KIND)
    return cluster


async def placements(cluster: Engine) -> dict[str, tuple[str, str]]:
    """Map each pod's name to its UID and node."""
    pods = (await cluster.client.list(PODS)).items
    return {pod["metadata"]["name"]: (pod["metadata"]["uid"], pod["spec"]["nodeName"]) for pod in pods}


async def readiness(cluster: Engine) -> dict[str, str]:
    nodes = (await cluster.client.list(NODES)).items
    return {get_name(node): find_condition(node, "Ready")["status"] for node in nodes}


async def test_import_reports_skipped_and_changed_objects(cluster: Engine) -> None:
    result = await load_files(cluster, KIND)
    assert result.notes == [
        "Endpoints (v1): skipped 1 object because this type is computed from Services and Pods",
        "EndpointSlice (discovery.k8s.io/v1): skipped 1 object because this type is computed from Services and Pods",
        "VolumeSnapshot (snapshot.storage.k8s.io/v1): skipped 1 object because the simulator does not serve this type",
        "the virtual clock was set to 2026-03-02T10:15:03Z, the time of the snapshot",
        "5 ReplicaSet pods are now owned by their Deployments",
        "nodes that were not Ready are annotated with sim.kube32.io/fault=stopped: kind-worker3",
        "4 nodes are now run by simulated kubelets",
    ]
    assert (result.loaded, result.replaced) == (48, 8)


async def test_import_rounds_clock_up_to_whole_second(cluster: Engine) -> None:
    """This aligns the controllers' half-second passes, so eviction after a node failure takes exactly 330 s."""
    await load_objects(cluster, [objects.manifest("Namespace", "n")], {"time": "2026-03-02T10:15:03.4Z"})
    assert cluster.clock.now_rfc3339() == "2026-03-02T10:15:04Z"
    assert cluster.clock.now() == int(cluster.clock.now())


async def test_imported_pods_stay_on_their_nodes(imported: Engine) -> None:
    before = await placements(imported)
    assert len(before) == 10
    await imported.advance("10m")
    assert await placements(imported) == before
    ready = {"kind-control-plane": "True", "kind-worker": "True", "kind-worker2": "True", "kind-worker3": "Unknown"}
    assert await readiness(imported) == ready
    web = await imported.client.get(DEPLOYMENTS, "shop", "web")
    assert web["status"]["updatedReplicas"] == web["status"]["availableReplicas"] == 3
    assert web["metadata"]["annotations"]["deployment.kubernetes.io/revision"] == "2"
    (container,) = (await pod_status(imported, "web-6b7f8d9c5-aaaaa"))["containerStatuses"]
    assert container["restartCount"] == 1


async def pod_status(cluster: Engine, name: str) -> JsonObject:
    status: JsonObject = (await cluster.client.get(PODS, "shop", name))["status"]
    return status


def read_kind_export() -> list[JsonObject]:
    return [json.loads(line) for line in read_snapshot([KIND]).lines]


async def test_pods_are_rescheduled_when_imported_node_fails(imported: Engine) -> None:
    before = await placements(imported)
    await set_node_fault(imported, "kind-worker", "stopped")
    await imported.advance("325s")
    assert await placements(imported) == before
    await imported.advance("15s")
    after = await placements(imported)
    moved = {name for name in before if before[name] != after[name]}
    assert moved == {"coredns-6b7f8d9c5-aaaaa", "web-6b7f8d9c5-aaaaa", "web-6b7f8d9c5-ccccc"}
    assert {after[name][1] for name in moved} <= {"kind-control-plane", "kind-worker2"}
    assert (await pod_status(imported, "web-6b7f8d9c5-aaaaa"))["phase"] == "Running"


async def test_not_ready_node_recovers_when_fault_is_cleared(imported: Engine) -> None:
    await set_node_fault(imported, "kind-worker3", None)
    await imported.advance("30s")
    node = await imported.client.get(NODES, "", "kind-worker3")
    assert (await readiness(imported))["kind-worker3"] == "True"
    assert "taints" not in node["spec"]


async def test_imported_nodes_keep_their_reported_status(imported: Engine) -> None:
    await imported.advance("1m")
    node = await imported.client.get(NODES, "", "kind-worker")
    status = node["status"]
    assert status["nodeInfo"]["containerRuntimeVersion"] == "containerd://2.1.3"
    assert status["addresses"][0] == {"type": "InternalIP", "address": "172.18.0.3"}
    assert (status["capacity"]["memory"], status["allocatable"]["cpu"]) == ("16384256Ki", "7910m")
    assert status["allocatable"]["memory"] == "16281856Ki"  # The four running pods are not subtracted.
    assert "kube32.io/board" not in node["metadata"]["labels"]
    assert (await pod_status(imported, "web-6b7f8d9c5-aaaaa"))["hostIP"] == "172.18.0.3"


async def test_imported_deployment_scales_and_rolls_out(imported: Engine) -> None:
    before = await placements(imported)
    await imported.client.patch(DEPLOYMENTS, "shop", "web", {"spec": {"replicas": 4}})
    await imported.advance("10s")
    scaled = await placements(imported)
    assert before.items() < scaled.items()
    assert len(scaled) == len(before) + 1
    template = {"template": {"metadata": {"annotations": {"again": "1"}}}}
    await imported.client.patch(DEPLOYMENTS, "shop", "web", {"spec": template})
    await imported.advance("60s")
    remaining = {name for name in await placements(imported) if name.startswith("web")}
    assert len(remaining) == 4
    assert not remaining & scaled.keys()
    web = await imported.client.get(DEPLOYMENTS, "shop", "web")
    assert web["status"]["updatedReplicas"] == web["status"]["availableReplicas"] == 4


async def test_imported_service_ips_are_reserved(imported: Engine) -> None:
    held = [address["metadata"]["name"] for address in (await imported.client.list(IP_ADDRESSES)).items]
    assert {"10.96.0.1", "10.96.0.10", "10.96.123.45"} <= set(held)
    conflicting = {"metadata": {"name": "late"}, "spec": {"clusterIP": "10.96.123.45", "ports": [{"port": 80}]}}
    with pytest.raises(ApiError, match="provided IP is already allocated"):
        await imported.client.create(SERVICES, "default", conflicting)


async def test_custom_resources_keep_spec_and_status(imported: Engine) -> None:
    oven = await imported.client.get(OVENS, "shop", "first")
    assert (oven["spec"], oven["status"]) == ({"degrees": 220}, {"warm": True})


async def test_terminating_object_waits_for_its_finalizer(imported: Engine) -> None:
    await imported.advance("5m")
    held = await imported.client.get(CONFIG_MAPS, "shop", "held")
    assert held["metadata"]["deletionTimestamp"] == "2026-03-02T10:00:00Z"
    await imported.client.patch(CONFIG_MAPS, "shop", "held", {"metadata": {"finalizers": None}})
    assert "held" not in [item["metadata"]["name"] for item in (await imported.client.list(CONFIG_MAPS)).items]


async def test_leave_nodes_option_starts_no_kubelets(cluster: Engine) -> None:
    await load_files(cluster, KIND, leave_nodes=True)
    node = await cluster.client.get(NODES, "", "kind-worker")
    assert "sim.kube32.io/runs-as" not in node["metadata"]["annotations"]
    await cluster.advance("2m")
    assert set((await readiness(cluster)).values()) == {"Unknown"}
    involved = {event["involvedObject"]["name"] for event in (await cluster.client.list(EVENTS)).items}
    assert "kind-worker" in involved


async def test_pods_with_missing_owners_survive_partial_import(cluster: Engine, tmp_path: Path) -> None:
    items = [item for item in read_kind_export() if item["kind"] in ("Pod", "Node")]
    result = await load_files(cluster, write_export(tmp_path / "export.json", items))
    assert "Pod: dropped 9 dangling owner references" in result.notes
    assert "created namespaces that are missing from the snapshot: shop" in result.notes
    before = await placements(cluster)
    await cluster.advance("5m")
    assert await placements(cluster) == before


@pytest.mark.parametrize("omitted", ["", "ReplicaSet"])
async def test_kubernetes_profile_keeps_imported_pods_in_replica_sets(omitted: str, tmp_path: Path) -> None:
    items = [item for item in read_kind_export() if item["kind"] != omitted]
    async with Engine(profile="kubernetes", nodes=0, clock="virtual") as cluster:
        await load_files(cluster, write_export(tmp_path / "export.json", items))
        await cluster.advance(10)
        pods = (await cluster.client.list(PODS, label_selector="pod-template-hash")).items
    assert [pod["metadata"]["ownerReferences"][0]["kind"] for pod in pods] == ["ReplicaSet"] * 5
    assert {pod["metadata"]["name"] for pod in pods} <= {item["metadata"]["name"] for item in items}


async def test_external_board_does_not_subtract_pods_twice_after_import(cluster: Engine) -> None:
    board = objects.with_kind("Node", objects.node("board", allocatable={"memory": "180Ki"}))
    resident = objects.sized_pod("resident", "100Ki", nodeName="board") | {"status": {"phase": "Running"}}
    await load_objects(cluster, [board, resident, objects.named_pod("unbound", nodeSelector={"room": "attic"})])
    await cluster.advance(12)
    node = await cluster.client.patch(NODES, "", "board", {"metadata": {"annotations": None}})
    assert node["status"]["allocatable"]["memory"] == "180Ki"
    assert (
        resolve_node_type(node, {}, (await cluster.client.list(PODS)).items).compute_allocatable()["memory"]
        == 280 << 10
    )
