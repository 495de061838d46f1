"""Test the validation, conflict handling and atomicity of snapshot loads."""

import json
from inspect import getclosurevars
from pathlib import Path
from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim import GROUP
from kube32_sim.client import CONFIG_MAPS, NAMESPACES, NODES, PODS, SERVICES
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.snapshot.importer import resource
from kube32_sim.options import CommandError
from tests.support.crds import custom_object, definition_manifest
from tests.support.objects import manifest, named_pod, namespaced_config_map, service, with_kind, with_metadata
from tests.support.servers import CLONE
from tests.support.snapshots import load_files, load_objects, owner_reference
from tests.support.stores import check_consistency
from tests.support.waiting import eventually
from tests.support.wire import connected

PATH = "/apis/sim.kube32.io/v1alpha1/snapshots"
UID, OTHER = "11111111-2222-4333-8444-555555555555", "66666666-7777-4888-8999-000000000000"
UNNAMED_CONTAINER = {"spec": {"containers": [{"image": "x"}]}}
CRD = definition_manifest("things", "Thing")
BEHAVIOR = {"apiVersion": "sim.kube32.io/v1alpha1", "kind": "ContainerBehavior", "metadata": {"name": "slow"}}


async def get_config_map(cluster: Engine, name: str) -> JsonObject:
    return await cluster.client.get(CONFIG_MAPS, "default", name)


def has_config_map(cluster: Engine, name: str) -> bool:
    return cluster.store.get(CONFIG_MAPS.group_resource, f"default/{name}") is not None


def in_default_namespace(obj: JsonObject) -> JsonObject:
    return with_metadata(obj, namespace="default")


@pytest.mark.parametrize(
    ("obj", "message"),
    [
        ({"kind": "ConfigMap", "metadata": {"name": "a"}}, "apiVersion: Required value"),
        ({"apiVersion": "v1", "kind": 7, "metadata": {"name": "a"}}, "kind: Invalid value: 7: must be a string"),
        ({"apiVersion": "v1", "kind": "ConfigMap", "metadata": []}, "metadata: Invalid value"),
        (namespaced_config_map("A"), 'metadata.name: Invalid value: "A"'),
        (namespaced_config_map(""), "metadata.name: Required value"),
        (namespaced_config_map("a", "A"), 'metadata.namespace: Invalid value: "A"'),
        (namespaced_config_map("a") | {"data": {"a": 7}}, "ConfigMap default/a: json: cannot unmarshal number"),
        (namespaced_config_map("a") | {"data": {"a": "x" * 1_600_000}}, "--max-object-bytes"),
        (namespaced_config_map("a", creationTimestamp="today"), "today"),
        (in_default_namespace(manifest("Pod", "a", spec={})), "spec.containers: Required value"),
        (
            in_default_namespace(manifest("Deployment", "a", spec={"template": UNNAMED_CONTAINER})),
            "spec.template.spec.containers[0].name: Required value",
        ),
        (CRD | {"spec": CRD["spec"] | {"versions": []}}, "spec.versions"),
        (BEHAVIOR | {"spec": {"stopAfter": "soon"}}, "spec.stopAfter: Invalid value"),
        (namespaced_config_map("a") | {"kind": ""}, "kind: Required value"),
        ([], "a snapshot item must be a JSON object"),
        (namespaced_config_map("good"), "metadata.name: ConfigMap default/good appears more than once"),
        (namespaced_config_map("a", uid=UID), "metadata.uid: Duplicate value"),
    ],
)
async def test_one_invalid_object_aborts_the_load(cluster: Engine, obj: JsonObject, message: str) -> None:
    revision = cluster.store.revision
    with pytest.raises(CommandError) as caught:
        await load_objects(cluster, [namespaced_config_map("good", uid=UID), obj])
    line, *_, last = str(caught.value).splitlines()
    assert line.startswith("test.jsonl, line 2: ")
    assert message in line
    assert last == "nothing was loaded"
    assert cluster.store.revision == revision


async def test_load_reports_every_invalid_object(cluster: Engine) -> None:
    with pytest.raises(CommandError) as caught:
        await load_objects(cluster, map(namespaced_config_map, ("A", "fine", "B")))
    assert [line.partition(":")[0] for line in str(caught.value).splitlines()] == [
        "test.jsonl, line 1",
        "test.jsonl, line 3",
        "nothing was loaded",
    ]


async def test_existing_object_aborts_the_load(cluster: Engine) -> None:
    await cluster.client.create(CONFIG_MAPS, "default", namespaced_config_map("old"))
    with pytest.raises(CommandError, match=r"test.jsonl, line 2: ConfigMap default/old already exists"):
        await load_objects(cluster, [namespaced_config_map("new"), namespaced_config_map("old")])
    assert not has_config_map(cluster, "new")


@pytest.mark.parametrize("cause", ["conflict", "conflict after a CRD", "cluster IP"])
async def test_refused_load_does_not_move_the_clock(cluster: Engine, cause: str) -> None:
    await cluster.client.create(CONFIG_MAPS, "default", namespaced_config_map("old"))
    objects = {
        "conflict": [namespaced_config_map("old")],
        "conflict after a CRD": [CRD, namespaced_config_map("old")],
        "cluster IP": [service_at("second", "10.96.0.1")],
    }
    revision = cluster.store.revision
    with pytest.raises(CommandError, match="nothing was loaded"):
        await load_objects(cluster, objects[cause], {"time": "2026-06-01T00:00:00Z"})
    assert cluster.clock.now_rfc3339() == "2026-01-01T00:00:00Z"
    assert cluster.store.revision == revision


async def test_load_that_skips_every_object_does_not_move_the_clock(cluster: Engine) -> None:
    await load_objects(cluster, [custom_object("a")], {"time": "2026-06-01T00:00:00Z"})
    assert cluster.clock.now_rfc3339() == "2026-01-01T00:00:00Z"


async def test_snapshot_that_lost_an_owner_loads_only_without_its_count(cluster: Engine, tmp_path: Path) -> None:
    header = {"apiVersion": "sim.kube32.io/v1alpha1", "kind": "Snapshot", "spec": {"objects": 2, "complete": True}}
    child = namespaced_config_map("child", ownerReferences=[owner_reference("lost", UID)])
    file = tmp_path / "state.jsonl"
    file.write_text(f"{json.dumps(header)}\n{json.dumps(child)}\n")
    with pytest.raises(CommandError, match="it has 1 of 2 saved objects"):
        await load_files(cluster, str(file))
    assert not has_config_map(cluster, "child")

    file.write_text(file.read_text().replace('"objects": 2, ', ""))
    await load_files(cluster, str(file))
    await cluster.advance("1m")
    assert has_config_map(cluster, "child")


async def test_node_without_a_simulated_kubelet_is_not_replaced(cluster: Engine) -> None:
    await cluster.client.create(NODES, "", manifest("Node", "desk"))
    with pytest.raises(CommandError, match="Node desk already exists"):
        await load_objects(cluster, [manifest("Node", "desk")])


async def test_skip_keeps_existing_object_and_remaps_owner_references(cluster: Engine) -> None:
    old = await cluster.client.create(CONFIG_MAPS, "default", namespaced_config_map("owner") | {"data": {"old": "1"}})
    child = namespaced_config_map("child", ownerReferences=[owner_reference("owner", UID)])
    result = await load_objects(cluster, [child, namespaced_config_map("owner", uid=UID)], on_conflict="Skip")
    assert result.notes == ["ConfigMap: skipped 1 existing object"]
    owner, loaded = await get_config_map(cluster, "owner"), await get_config_map(cluster, "child")
    assert owner == old
    assert loaded["metadata"]["ownerReferences"][0]["uid"] == old["metadata"]["uid"]
    await cluster.advance("1m")
    assert await get_config_map(cluster, "child") == loaded


async def test_skip_assigns_distinct_uids_to_objects_without_one(cluster: Engine) -> None:
    old = await cluster.client.create(CONFIG_MAPS, "default", namespaced_config_map("old"))
    await load_objects(cluster, map(namespaced_config_map, ("old", "a", "b")), on_conflict="Skip")
    loaded = [await get_config_map(cluster, name) for name in ("a", "b")]
    assert len({old["metadata"]["uid"], *(obj["metadata"]["uid"] for obj in loaded)}) == 3


async def test_replace_overwrites_existing_object(cluster: Engine) -> None:
    await cluster.client.create(CONFIG_MAPS, "default", namespaced_config_map("old") | {"data": {"old": "1"}})
    result = await load_objects(cluster, [namespaced_config_map("old", uid=UID)], on_conflict="Replace")
    assert (result.loaded, result.replaced) == (1, 1)
    loaded = await get_config_map(cluster, "old")
    assert (loaded["metadata"]["uid"], loaded["data"]) == (UID, {"a": "b"})
    second_result = await load_objects(
        cluster, [namespaced_config_map("old", uid=UID) | {"data": {"new": "1"}}], on_conflict="Replace"
    )
    assert second_result.replaced == 1
    assert (await get_config_map(cluster, "old"))["data"] == {"new": "1"}
    check_consistency(cluster.store)  # type: ignore[attr-defined]


async def test_colliding_uid_is_remapped(cluster: Engine) -> None:
    taken = await cluster.client.create(CONFIG_MAPS, "default", namespaced_config_map("old"))
    uid = taken["metadata"]["uid"]
    child = namespaced_config_map("child", ownerReferences=[owner_reference("new", uid)])
    await load_objects(cluster, [child, namespaced_config_map("new", uid=uid)])
    new, loaded = await get_config_map(cluster, "new"), await get_config_map(cluster, "child")
    assert loaded["metadata"]["ownerReferences"][0]["uid"] == new["metadata"]["uid"] != uid
    check_consistency(cluster.store)  # type: ignore[attr-defined]


async def test_missing_owner_references_are_dropped_only_for_partial_snapshots(cluster: Engine) -> None:
    child = namespaced_config_map("child", ownerReferences=[owner_reference("gone", UID)])
    result = await load_objects(cluster, [child])
    assert result.notes == ["ConfigMap: dropped 1 dangling owner reference"]
    garbage = namespaced_config_map("garbage", ownerReferences=[owner_reference("gone", OTHER)])
    await load_objects(cluster, [garbage], {"complete": True, "foreign": False})
    await cluster.advance("1m")
    assert has_config_map(cluster, "child")
    assert not has_config_map(cluster, "garbage")


async def test_partial_snapshot_keeps_owners_that_exist_or_are_not_served(cluster: Engine) -> None:
    old = await cluster.client.create(CONFIG_MAPS, "default", namespaced_config_map("old"))
    kept = [owner_reference("old", old["metadata"]["uid"]), owner_reference("tune", OTHER) | {"kind": "Tune"}]
    await load_objects(cluster, [namespaced_config_map("child", ownerReferences=[*kept, owner_reference("gone", UID)])])
    assert (await get_config_map(cluster, "child"))["metadata"]["ownerReferences"] == kept


async def test_dependent_listed_before_owner_is_not_garbage_collected(cluster: Engine) -> None:
    child = namespaced_config_map("child", ownerReferences=[owner_reference("owner", UID)])
    await load_objects(cluster, [child, namespaced_config_map("owner", uid=UID)], {"complete": True})
    await cluster.advance("1m")
    assert has_config_map(cluster, "child")


async def test_missing_namespaces_are_created(cluster: Engine) -> None:
    result = await load_objects(cluster, [namespaced_config_map("a", "elsewhere")])
    assert result.notes == ["created namespaces that are missing from the snapshot: elsewhere"]
    namespace = await cluster.client.get(NAMESPACES, "", "elsewhere")
    assert namespace["status"]["phase"] == "Active"


async def test_unknown_types_and_fields_are_skipped_unless_strict(cluster: Engine) -> None:
    unserved = {"apiVersion": "example.com/v1", "kind": "Tune", "metadata": {"name": "a"}}
    clock = {"apiVersion": "sim.kube32.io/v1alpha1", "kind": "Clock", "metadata": {"name": "a"}}
    old = {"apiVersion": "autoscaling/v2beta2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": "a"}}
    objects = [unserved, clock, old, namespaced_config_map("a") | {"colour": "red"}]
    notes = [
        "Tune (example.com/v1): skipped 1 object because the simulator does not serve this type",
        "Clock (sim.kube32.io/v1alpha1): skipped 1 object because objects of this type are not persisted",
        "HorizontalPodAutoscaler (autoscaling/v2beta2): skipped 1 object because "
        "the simulator does not serve this type in this API version, only in v2 and v1",
        'ConfigMap (v1): unknown field "colour" was dropped from 1 object',
    ]
    with pytest.raises(CommandError) as caught:
        await load_objects(cluster, objects, strict=True)
    assert str(caught.value).splitlines() == [*notes, "nothing was loaded"]
    for obj in objects:
        with pytest.raises(CommandError, match="nothing was loaded"):
            await load_objects(cluster, [obj], strict=True)
    assert not has_config_map(cluster, "a")
    assert (await load_objects(cluster, objects)).notes == notes
    assert has_config_map(cluster, "a")


async def test_strict_load_accepts_computed_endpoints(cluster: Engine) -> None:
    endpoints = {"apiVersion": "v1", "kind": "Endpoints", "metadata": {"name": "web"}}
    result = await load_objects(cluster, [endpoints, namespaced_config_map("a")], strict=True)
    assert result.notes == ["Endpoints (v1): skipped 1 object because this type is computed from Services and Pods"]
    assert has_config_map(cluster, "a")


async def test_dry_run_loads_nothing(cluster: Engine) -> None:
    revision = cluster.store.revision
    result = await load_objects(
        cluster, [namespaced_config_map("a", "elsewhere")], {"time": "2027-01-01T00:00:00Z"}, dry_run=True
    )
    assert result.loaded == 2
    assert cluster.store.revision == revision
    assert cluster.clock.now_rfc3339() == "2026-01-01T00:00:00Z"


async def test_service_without_cluster_ip_is_allocated_one(cluster: Engine) -> None:
    await load_objects(cluster, [in_default_namespace(with_kind("Service", service("web", {"app": "web"})))])
    web = await cluster.client.get(SERVICES, "default", "web")
    assert web["spec"]["clusterIP"].startswith("10.96.")


def service_at(name: str, address: str) -> JsonObject:
    return in_default_namespace(with_kind("Service", service(name, None, clusterIP=address, clusterIPs=[address])))


@pytest.mark.parametrize(("address", "holder"), [("10.96.0.1", "kubernetes"), ("10.96.0.77", "first")])
async def test_cluster_ip_conflict_aborts_import(cluster: Engine, address: str, holder: str) -> None:
    objects = [namespaced_config_map("a"), service_at("first", "10.96.0.77"), service_at("second", address)]
    message = f"Service default/second: Service default/{holder} already has cluster IP {address}"
    with pytest.raises(CommandError, match=message):
        await load_objects(cluster, objects)
    assert not has_config_map(cluster, "a")
    await load_objects(cluster, objects[:2])
    assert cluster.store.get(("networking.k8s.io", "ipaddresses"), "10.96.0.77") is not None


async def test_unbound_pod_is_scheduled_after_load() -> None:
    async with Engine(nodes=1, clock="virtual") as cluster:
        await load_objects(cluster, [in_default_namespace(named_pod("late"))])
        await cluster.advance("10s")
        pod = await cluster.client.get(PODS, "default", "late")
        assert (pod["spec"]["nodeName"], pod["status"]["phase"]) == ("esp32-node-01", "Running")


async def post(cluster: Engine, name: str, **spec: Any) -> JsonObject:
    body = {"apiVersion": "sim.kube32.io/v1alpha1", "kind": "Snapshot", "metadata": {"name": name}, "spec": spec}
    async with HttpClient(cluster.access) as client:
        return await client.request("POST", PATH, body=body)


LINE = '{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"%s","namespace":"default"}}\n'


async def test_snapshot_parts_are_staged_until_last_part_arrives(cluster: Engine) -> None:
    staged = await post(cluster, "one", part=0, more=True, lines=LINE % "a")
    assert staged["status"]["phase"] == "Staged"
    assert not has_config_map(cluster, "a")
    with pytest.raises(ApiError, match="received part 2 but expected part 1"):
        await post(cluster, "one", part=2)
    result = await post(cluster, "one", part=1, lines=LINE % "b")
    assert (result["status"]["phase"], result["status"]["loaded"]) == ("Loaded", 2)
    assert has_config_map(cluster, "a")


async def test_out_of_order_part_and_invalid_options_are_rejected(cluster: Engine) -> None:
    with pytest.raises(ApiError, match="received part 1 but expected part 0") as caught:
        await post(cluster, "one", part=1, lines=LINE % "b")
    assert caught.value.code == 409
    with pytest.raises(ApiError, match=r"metadata\.name: Required value"):
        await post(cluster, "", lines=LINE % "b")
    with pytest.raises(ApiError, match='Unsupported value: "Merge"'):
        await post(cluster, "one", onConflict="Merge")
    with pytest.raises(ApiError, match="must be an RFC 3339 time"):
        await post(cluster, "one", time="yesterday")
    with pytest.raises(ApiError, match="start the server with --profile kubernetes"):
        await post(cluster, "one", profile="kubernetes")


async def test_invalid_part_fails_later_parts(cluster: Engine) -> None:
    with pytest.raises(ApiError, match=r"spec\.lines\[0\]"):
        await post(cluster, "one", part=0, more=True, lines='{"kind":')
    with pytest.raises(ApiError, match="an earlier part was invalid; nothing was loaded"):
        await post(cluster, "one", part=1, lines=LINE % "b")
    assert not has_config_map(cluster, "b")


async def test_oldest_staged_load_is_evicted(cluster: Engine) -> None:
    for number in range(6):
        await post(cluster, f"load-{number}", part=0, more=True, lines=LINE % "a")
    with pytest.raises(ApiError, match="expected part 0"):
        await post(cluster, "load-0", part=1, lines=LINE % "b")
    assert (await post(cluster, "load-5", part=1, lines=LINE % "b"))["status"]["loaded"] == 2


async def test_idle_staged_load_expires(cluster: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(resource, "SESSION_TIMEOUT", 0.05)
    await post(cluster, "one", part=0, more=True, lines=LINE % "a")
    handler = cluster.registry.virtual._post_handlers[GROUP, "snapshots"]
    staged = getclosurevars(handler).nonlocals["self"].snapshots
    await eventually(lambda: not staged._sessions, "the staged load expires")
    with pytest.raises(ApiError, match="restart from part 0"):
        await post(cluster, "one", part=1, lines=LINE % "b")


@pytest.mark.slow
async def test_load_may_stage_more_than_a_gibibyte(cluster: Engine) -> None:
    data = {"text": "x" * 1_000_000}
    for part in range(1100):
        line = json.dumps(in_default_namespace(manifest("ConfigMap", f"c{part}", data=data)))
        staged = await post(cluster, "large", part=part, more=True, lines=line)
        assert staged["status"]["phase"] == "Staged"


@pytest.mark.parametrize("query", ["", "?dryRun=All"])
async def test_response_includes_load_name_and_count(cluster: Engine, query: str) -> None:
    body = {"metadata": {"name": "one"}, "spec": {"lines": LINE % "a"}}
    async with connected(cluster.port) as wire:
        response = await wire("POST", PATH + query, body)
    assert response.status == 201
    assert response.json()["metadata"]["name"] == "one"
    assert response.json()["status"]["loaded"] == 1


async def test_load_is_forbidden_for_non_admin(cluster: Engine) -> None:
    async with connected(cluster.port) as wire:
        response = await wire("POST", PATH, {"metadata": {"name": "a"}, "spec": {}}, Impersonate_User="jane")
    assert (response.status, response.json()["reason"]) == (403, "Forbidden")


async def test_example_for_previews_loads_with_its_pod_in_the_default_namespace(cluster: Engine) -> None:
    await load_files(cluster, str(CLONE / "examples/lab.yaml"))
    await cluster.advance("10m")
    logger = await cluster.client.get(PODS, "default", "logger")
    assert logger["spec"]["nodeName"] == "s3-b"
    assert logger["status"]["phase"] == "Running"
