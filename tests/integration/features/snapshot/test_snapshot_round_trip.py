"""Test that saving and loading a snapshot preserves objects and lets the cluster resume."""

import string
from pathlib import Path

import orjson
import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import is_node_ready
from kube32_sim.client import CONFIG_MAPS, DEPLOYMENTS, JOBS, NAMESPACES, NODES, PODS, SERVICES, Resource
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.snapshot.files import open_writer
from tests.support.crds import CRDS, definition_manifest, version
from tests.support.node_health import set_node_fault
from tests.support.objects import (
    config_map_manifest,
    job,
    namespaced_config_map,
    service,
    sized_deployment,
    sized_pod,
    with_kind,
)
from tests.support.snapshots import by_identity, load_files, load_objects, save_all
from tests.support.stores import check_consistency

TUNES = Resource("example.com", "v1", "tunes")
BARE: JsonObject = {"nodes": 0, "controllers": "none", "clock": "virtual"}


async def populate(cluster: Engine) -> None:
    """Create objects of several kinds in various states."""
    client = cluster.client
    await client.create(CRDS, "", definition_manifest("tunes", "Tune", version(), version("v2", storage=False)))
    await client.create(TUNES, "default", {"metadata": {"name": "first"}, "spec": {"notes": ["c", {"d": 1.5}]}})
    await client.create(DEPLOYMENTS, "default", sized_deployment("web", 3, "8Ki"))
    await client.create(SERVICES, "default", service("web", {"app": "web"}, type="NodePort"))
    spec = sized_pod("once", "8Ki", restartPolicy="Never")["spec"]
    template = {"metadata": {"annotations": {"sim.kube32.io/run-seconds": "100"}}, "spec": spec}
    await client.create(JOBS, "default", job("once", template))
    await client.create(CONFIG_MAPS, "default", namespaced_config_map("held", finalizers=["example.com/hold"]))
    await client.delete(CONFIG_MAPS, "default", "held")


async def test_round_trip_preserves_all_objects() -> None:
    async with Engine(nodes=2, clock="virtual") as first:
        await populate(first)
        await first.advance("30s")
        saved = await save_all(first)
    async with Engine(**BARE) as second:
        result = await load_objects(second, saved[1:], saved[0]["spec"], leave_nodes=True)
        resaved = await save_all(second)
        check_consistency(second.store)  # type: ignore[attr-defined]
        assert resaved[0]["spec"]["time"] == saved[0]["spec"]["time"]
    skipped = [note for note in result.notes if "skipped" in note or "dropped" in note]
    assert [note.split()[0] for note in skipped] == ["Endpoints", "EndpointSlice"]
    before, after = by_identity(saved), by_identity(resaved)
    assert before.keys() == after.keys()
    assert {key: after[key] for key in before if after[key] != before[key]} == {}
    assert {"Tune", "Job", "Event", "Lease", "APIService"} <= {kind for kind, _, _ in before}


async def test_save_reads_all_pages(cluster: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    header, *objects = await save_all(cluster)
    assert header["spec"]["complete"] is True
    assert header["spec"]["foreign"] is False
    monkeypatch.setattr("kube32_sim.features.snapshot.save.PAGE_SIZE", 3)
    assert (await save_all(cluster))[1:] == objects


async def test_snapshot_without_a_resource_is_incomplete(cluster: Engine) -> None:
    header, *objects = await save_all(cluster, NAMESPACES)
    assert header["spec"]["complete"] is False
    assert "Namespace" not in {obj["kind"] for obj in objects}


async def test_restored_cluster_resumes_pods_jobs_and_node_failures() -> None:
    async with Engine(nodes=2, clock="virtual") as first:
        await populate(first)
        await first.advance("30s")
        job_pod = (await first.client.list(PODS, label_selector="batch.kubernetes.io/job-name=once")).items[0]
        healthy = job_pod["spec"]["nodeName"]
        lost = "esp32-node-01" if healthy == "esp32-node-02" else "esp32-node-02"
        await set_node_fault(first, lost, "stopped")
        await first.advance("20s")
        saved = await save_all(first)
        placements = await pod_nodes(first)
    async with Engine(nodes=2, clock="virtual") as second:
        await load_objects(second, saved[1:], saved[0]["spec"])
        assert await pod_nodes(second) == placements
        await second.advance("30s")
        assert await pod_nodes(second) == placements
        assert not await job_done(second)
        await second.advance("25s")
        assert await job_done(second)
        await second.advance("330s")
        remaining = {node for name, node in (await pod_nodes(second)).items() if name.startswith("web")}
        assert remaining == {healthy}
        check_consistency(second.store)  # type: ignore[attr-defined]


async def pod_nodes(cluster: Engine) -> dict[str, str]:
    pods = (await cluster.client.list(PODS)).items
    return {pod["metadata"]["name"]: pod["spec"].get("nodeName", "") for pod in pods}


async def job_done(cluster: Engine) -> bool:
    once = await cluster.client.get(JOBS, "default", "once")
    return bool(once["status"].get("succeeded"))


async def test_loaded_nodes_get_simulated_kubelets_that_survive_a_restart(tmp_path: Path) -> None:
    options: JsonObject = {"nodes": 0, "clock": "virtual", "store": f"sqlite:{tmp_path / 'state.db'}"}
    async with Engine(nodes=1, board="esp32-c3", clock="virtual") as first:
        saved = await save_all(first)
    async with Engine(**options) as second:
        await load_objects(second, saved[1:], saved[0]["spec"])
        await second.advance("1m")
        node = await second.client.get(NODES, "", "esp32-node-01")
        assert node["metadata"]["annotations"]["sim.kube32.io/runs-as"] == "esp32-c3"
        assert is_node_ready(node)
        now = second.clock.now()
    async with Engine(**options) as third:
        assert third.clock.now() == now
        await third.advance("1m")
        node = await third.client.get(NODES, "", "esp32-node-01")
        assert is_node_ready(node)


names = st.from_regex(r"[a-z]([a-z0-9.]{0,20}[a-z0-9])?", fullmatch=True).filter(lambda name: ".." not in name)
texts = st.text(st.characters(exclude_categories=["Cs"]), max_size=30)
label_values = st.from_regex(r"([A-Za-z0-9]([A-Za-z0-9._-]{0,20}[A-Za-z0-9])?)?", fullmatch=True)
data_keys = st.text(string.ascii_letters + string.digits + "-_.", min_size=1, max_size=20)


@st.composite
def config_maps(draw: st.DrawFn) -> JsonObject:
    metadata: JsonObject = {"name": draw(names), "namespace": draw(st.sampled_from(("default", "other")))}
    metadata["labels"] = draw(st.dictionaries(names.filter(lambda n: len(n) < 20), label_values, max_size=2))
    metadata["annotations"] = draw(st.dictionaries(names, texts, max_size=2))
    if draw(st.booleans()):
        metadata["uid"] = str(draw(st.uuids()))
    if draw(st.booleans()):
        metadata["finalizers"] = ["example.com/hold"]
        metadata["deletionTimestamp"] = "2025-12-31T23:59:59Z"
    return with_kind("ConfigMap", {"metadata": metadata, "data": draw(st.dictionaries(data_keys, texts))})


def _normalize(obj: JsonObject) -> JsonObject:
    """Drop server-set and empty fields."""
    metadata = {name: value for name, value in obj["metadata"].items() if value and name != "creationTimestamp"}
    return {"metadata": metadata, "data": obj.get("data") or {}}


@settings(max_examples=12, suppress_health_check=list(HealthCheck))
@given(
    st.lists(config_maps(), max_size=6, unique_by=lambda obj: (obj["metadata"]["namespace"], obj["metadata"]["name"]))
)
@pytest.mark.slow
async def test_round_trip_preserves_generated_configmaps(objects: list[JsonObject]) -> None:
    async with Engine(**BARE) as first, Engine(**BARE) as second:
        await load_objects(first, objects)
        saved = await save_all(first)
        await load_objects(second, saved[1:], saved[0]["spec"])
        resaved = by_identity(await save_all(second))
    assert by_identity(saved) == resaved
    for obj in objects:
        restored = resaved["ConfigMap", obj["metadata"]["namespace"], obj["metadata"]["name"]]
        expected = {**_normalize(obj)["metadata"], "uid": obj["metadata"].get("uid") or restored["metadata"]["uid"]}
        assert _normalize(restored) == {**_normalize(obj), "metadata": expected}


@pytest.mark.slow
async def test_round_trip_works_in_every_file_format(tmp_path: Path) -> None:
    async with Engine(nodes=1, clock="virtual") as first:
        await populate(first)
        await first.advance("5s")
        saved = await save_all(first)
    for name in ("state.yaml", "state.jsonl.gz", "state.yaml.gz", "state.json"):
        file = str(tmp_path / name)
        with open_writer(file) as writer:
            for obj in saved:
                writer.write(obj)
        async with Engine(**BARE) as second:
            await load_files(second, file, leave_nodes=True)
            resaved = by_identity(await save_all(second))
        assert resaved == by_identity(orjson.loads(orjson.dumps(saved))), name


async def test_snapshot_replaces_an_empty_file_or_a_snapshot_in_any_format(cluster: Engine, tmp_path: Path) -> None:
    header, *_ = await save_all(cluster)
    for name in ("state.yaml", "state.jsonl.gz", "state.yaml.gz", "state.json"):
        (file := tmp_path / name).touch()
        for _ in range(2):
            before = file.stat().st_ino
            with open_writer(str(file)) as writer:
                writer.write(header)
            assert file.stat().st_ino != before


async def test_yaml_file_keeps_strings_that_look_like_other_types(cluster: Engine, tmp_path: Path) -> None:
    saved = config_map_manifest("a", x="089", y="n", commit="12e3456", script="a\n---\nb\n\n", text="a\nb\u2028")
    file = str(tmp_path / "state.yaml")
    with open_writer(file) as writer:
        writer.write(saved)
        writer.write(config_map_manifest("b"))
    assert (await load_files(cluster, file)).loaded == 2
    assert (await cluster.client.get(CONFIG_MAPS, "default", "a"))["data"] == saved["data"]


async def test_crd_does_not_take_uid_of_object_that_is_replaced_later(cluster: Engine) -> None:
    uid = (await cluster.client.get(NAMESPACES, "", "default"))["metadata"]["uid"]
    crd = definition_manifest("tunes", "Tune")
    crd["metadata"]["uid"] = uid
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "default", "uid": "other"}}
    await load_objects(cluster, [crd, namespace])
    check_consistency(cluster.store)  # type: ignore[attr-defined]


async def test_skip_keeps_later_changes_to_the_servers_own_nodes() -> None:
    async with Engine(clock="virtual") as cluster:
        header, *objects = await save_all(cluster)
        await cluster.client.patch(NODES, "", "esp32-node-02", {"metadata": {"labels": {"site": "barn"}}})
        await load_objects(cluster, objects, header["spec"], on_conflict="Skip")
        assert (await cluster.client.get(NODES, "", "esp32-node-02"))["metadata"]["labels"].get("site") == "barn"
