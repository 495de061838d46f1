"""Test a CRD whose conversion webhook renames `spec.size` in v1 to `spec.count` in v2."""

import asyncio
from collections.abc import AsyncIterator

import pytest
import pytest_asyncio
from aiohttp import web

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import Resource
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import ServeOptions
from tests.support.apiserver import bare_cluster, enforce_policy
from tests.support.crds import CRDS
from tests.support.etcd import fresh_prefix
from tests.support.policies import policy
from tests.support.snapshots import load_objects, save_all
from tests.support.webhook import MUTATING, WebhookServer, expect_api_error, patch_response, rule
from tests.support.wire import connected

NAME = "gadgets.example.com"
FIELDS = {"v1": "size", "v2": "count"}
V1, V2 = (Resource("example.com", version, "gadgets") for version in FIELDS)
PATH = "/apis/example.com/v2/gadgets"
APPLY = "application/apply-patch+yaml"


def crd(client: JsonObject | None, storage: str = "v1") -> JsonObject:
    versions = []
    for name, field in FIELDS.items():
        part = {"type": "object", "properties": {field: {"type": "integer"}}}
        scale = {"specReplicasPath": f".spec.{field}", "statusReplicasPath": f".status.{field}"}
        versions.append(
            {
                "name": name,
                "served": True,
                "storage": name == storage,
                "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": part, "status": part}}},
                "subresources": {"status": {}, "scale": scale},
                "selectableFields": [{"jsonPath": f".spec.{field}"}],
                "additionalPrinterColumns": [{"name": "N", "type": "integer", "jsonPath": f".spec.{field}"}],
            }
        )
    webhook = {"conversionReviewVersions": ["v9", "v1"], "clientConfig": client}
    conversion = {"strategy": "Webhook", "webhook": webhook} if client else {"strategy": "None", "webhook": None}
    spec = {"group": "example.com", "scope": "Cluster", "names": {"plural": "gadgets", "kind": "Gadget"}}
    return {"metadata": {"name": NAME}, "spec": {**spec, "versions": versions, "conversion": conversion}}


def gadget(name: str, value: int, version: str = "v2") -> JsonObject:
    type_meta = {"apiVersion": f"example.com/{version}", "kind": "Gadget"}
    return {**type_meta, "metadata": {"name": name}, "spec": {FIELDS[version]: value}}


def convert(request: JsonObject, **overrides: object) -> JsonObject:
    [obj], target = request["objects"], request["desiredAPIVersion"]
    old, new = FIELDS[obj["apiVersion"][-2:]], FIELDS[target[-2:]]
    parts = {name: {new: obj[name][old], "pruned": 1} for name in ("spec", "status") if obj.get(name)}
    return {"result": {"status": "Success"}, "convertedObjects": [{**obj, **parts, "apiVersion": target, **overrides}]}


def fail(request: JsonObject) -> JsonObject:
    return {"result": {"status": "Failure", "message": "broken"}}


def with_metadata(**fields: object):
    return lambda request: convert(request, metadata=request["objects"][0]["metadata"] | fields)


@pytest.fixture(params=["memory", *(pytest.param(kind, marks=pytest.mark.slow) for kind in ("sqlite", "etcd"))])
def store(request: pytest.FixtureRequest, tmp_path) -> str:
    if request.param == "etcd":
        return f"{request.getfixturevalue('etcd').url}/{fresh_prefix().strip('/')}"
    return f"sqlite:{tmp_path}/bare" if request.param == "sqlite" else "memory"


@pytest_asyncio.fixture
async def bare(store: str) -> AsyncIterator[Engine]:
    """A cluster without controllers or nodes, on each kind of store."""
    async with bare_cluster(store=store) as cluster:
        yield cluster


@pytest_asyncio.fixture
async def hook(bare: Engine) -> AsyncIterator[WebhookServer]:
    """The webhook server, for a cluster that has the CRD and a Gadget `a` of size 1."""
    async with WebhookServer().serving() as server:
        server.handlers["convert"] = convert
        await bare.client.create(CRDS, "", crd(server.client("convert")))
        await bare.client.create(V1, "", gadget("a", 1, "v1"))
        yield server


async def test_storage_version_works_without_a_reachable_webhook(bare, wire) -> None:
    await bare.client.create(CRDS, "", crd({"service": {"namespace": "default", "name": "hook", "path": "/convert"}}))
    conditions = (await bare.client.get(CRDS, "", NAME))["status"]["conditions"]
    assert {entry["type"]: entry["status"] for entry in conditions}["Established"] == "True"
    await bare.client.create(V1, "", gadget("a", 1, "v1"))
    assert (await wire("GET", PATH)).json()["message"] == (
        "conversion webhook for example.com/v1, Kind=Gadget failed: "
        'Post "https://hook.default.svc:443/convert?timeout=30s": service "hook" not found'
    )
    await bare.client.delete(CRDS, "", NAME)
    assert not (await bare.client.list(CRDS)).items


async def test_every_verb_converts_between_crd_versions(bare, wire, hook) -> None:
    created = (await wire("POST", PATH, gadget("b", 2))).json()
    assert (created["apiVersion"], created["spec"]) == ("example.com/v2", {"count": 2})
    assert (await wire("GET", f"{PATH}/b")).json() == created
    assert (await wire("PUT", f"{PATH}/b", created)).json() == created
    assert (await wire("POST", f"{PATH}?dryRun=All", gadget("c", 9))).json()["spec"] == {"count": 9}
    await wire.merge_patch(f"{PATH}/b/status", {"status": {"count": 3}})
    await wire.merge_patch(f"{PATH}/b/scale", {"spec": {"replicas": 4}})
    stored = await bare.client.get(V1, "", "b")
    assert (stored["spec"], stored["status"], stored["metadata"]["generation"]) == ({"size": 4}, {"size": 3}, 2)
    assert (await wire("GET", f"{PATH}/b/scale")).json()["spec"] == {"replicas": 4}
    table = (await wire("GET", PATH, Accept="application/json;as=Table;v=v1;g=meta.k8s.io")).json()
    assert [row["cells"] for row in table["rows"]] == [["a", 1], ["b", 4]]
    deleted = (await wire("DELETE", f"{PATH}?fieldSelector=spec.count=4")).json()
    assert [item["spec"] for item in deleted["items"]] == [{"count": 4}]
    await bare.client.patch(V2, "", "a", {"metadata": {"finalizers": ["example.com/f"]}})
    deleting = (await wire("DELETE", f"{PATH}/a")).json()
    assert "deletionTimestamp" in deleting["metadata"]
    assert (await bare.client.list(V2)).items == [deleting]


async def test_apply_detects_conflicts_across_versions(bare, wire, hook) -> None:
    path = f"{PATH}/a?fieldManager=m"
    assert ".spec.size" in (await wire("PATCH", path, gadget("a", 2), Content_Type=APPLY)).json()["message"]
    assert (await wire("PATCH", f"{path}&force=true", gadget("a", 2), Content_Type=APPLY)).status == 200
    assert (await wire("PATCH", f"{PATH}/b?fieldManager=m", gadget("b", 2), Content_Type=APPLY)).status == 201
    hook.handlers["convert"] = fail
    assert (await bare.client.patch(V1, "", "a", {"spec": {"size": 3}}))["spec"] == {"size": 3}


async def test_concurrent_patches_are_all_applied(bare, hook) -> None:
    await asyncio.gather(*(bare.client.patch(V2, "", "a", {"metadata": {"labels": {key: ""}}}) for key in "xyz"))
    assert (await bare.client.get(V1, "", "a"))["metadata"]["labels"].keys() == set("xyz")


@pytest.mark.parametrize(
    ("selector", "expected"),
    [("", [("MODIFIED", 2), ("MODIFIED", 3), ("MODIFIED", 1)]), ("spec.count=1", [("DELETED", 1), ("ADDED", 1)])],
)
async def test_watch_converts_in_order_until_the_webhook_fails(bare, wire, hook, selector, expected) -> None:
    events = await wire.watch(f"{PATH}?watch=true&fieldSelector={selector}")
    assert (await anext(events))["object"]["spec"] == {"count": 1}
    async with bare.client.watch(V2, field_selector=selector, resource_version=str(bare.store.revision)) as local:
        for size in (2, 3, 1):
            await bare.client.patch(V1, "", "a", {"spec": {"size": size}})
        for kind, count in expected:
            event, local_event = await anext(events), await anext(local)
            assert (event["type"], event["object"]["spec"]) == (kind, {"count": count})
            assert (local_event.type, local_event.object) == (kind, event["object"])
        hook.handlers["convert"] = fail
        await bare.client.delete(V1, "", "a")
        assert [event["type"] async for event in events] == [event.type async for event in local] == ["ERROR"]


FAILURES = {
    "failed: broken": fail,
    "v1, Kind=Gadget failed": lambda request: (fail if request["desiredAPIVersion"][-1] == "2" else convert)(request),
    "json parse error": lambda _: web.Response(text="<html>"),
    "an error on the server": lambda _: web.Response(status=500),
    "expected response.uid": lambda request: convert(request) | {"uid": "x"},
    "response.result.status was ''": lambda _: {"result": {}},
    "returned 0 objects, expected 1": lambda request: convert(request) | {"convertedObjects": []},
    "not a JSON object": lambda request: convert(request) | {"convertedObjects": [None]},
    "invalid groupVersion": lambda request: convert(request, apiVersion="v9"),
    "invalid kind": lambda request: convert(request, kind=[]),
    "must have the same name": lambda request: convert(request, metadata=1),
    "must have the same UID": with_metadata(uid="x"),
    "must have the same namespace": with_metadata(namespace="x"),
    "map of strings": with_metadata(annotations={"a": 1}),
    "invalid metadata: metadata.labels: Invalid value": with_metadata(labels={"!": ""}),
}


async def test_failed_conversion_stores_nothing(bare, wire, hook) -> None:
    before, revision = (await bare.client.list(V1)).items, bare.store.revision
    for message, handler in FAILURES.items():
        hook.handlers["convert"] = handler
        for response in (
            await wire("POST", PATH, gadget("b", 2)),
            await wire.merge_patch(f"{PATH}/a", gadget("a", 2)),
            await wire("DELETE", f"{PATH}/a"),
            await wire("GET", f"{PATH}?watch=true"),
        ):
            assert response.status == 500
            assert message in response.json()["message"]
    assert (await bare.client.list(V1)).items == before
    if not bare.options.leader_election_enabled:  # The leader renews its Lease in the background.
        assert bare.store.revision == revision


async def test_webhook_changes_only_labels_and_annotations_in_metadata(bare, hook) -> None:
    original = (await bare.client.get(V1, "", "a"))["metadata"]
    hook.handlers["convert"] = with_metadata(labels={"a": "b"}, generation=9)
    assert (await bare.client.get(V2, "", "a"))["metadata"] == original | {"labels": {"a": "b"}}


async def test_admission_receives_object_in_matched_version(bare, hook) -> None:
    def double(request: JsonObject) -> JsonObject:
        return patch_response({"op": "replace", "path": "/spec/size", "value": request["object"]["spec"]["size"] * 2})

    gadgets = rule(["gadgets"], ["CREATE"], "example.com")
    conditions = [{"name": "c", "expression": "has(object.spec.size)"}]
    await hook.configure(bare, MUTATING, "double", gadgets, handler=double, matchConditions=conditions)
    await enforce_policy(bare, policy("object.spec.size < 5", rules=[gadgets]))
    assert (await bare.client.create(V2, "", gadget("b", 2)))["spec"] == {"count": 4}
    assert hook.called.count("double") == 1
    assert "failed expression" in (await expect_api_error(bare.client.create(V2, "", gadget("c", 3)))).message


async def test_mixed_stored_versions_survive_restart_and_copy(hook, tmp_path) -> None:
    options = ServeOptions(port=0, nodes=0, controllers="none", store=f"sqlite:{tmp_path}/db")
    async with Engine(options) as cluster:
        await cluster.client.create(CRDS, "", crd(None))
        await cluster.client.create(V1, "", gadget("a", 1, "v1"))
        await cluster.client.patch(CRDS, "", NAME, crd(hook.client("convert"), storage="v2"))
        await cluster.client.create(V1, "", gadget("b", 2, "v1"))
    async with Engine(options) as cluster, cluster.copy() as copy, connected(cluster.port) as wire:
        for client in (cluster.client, copy.client):
            assert [item["spec"] for item in (await client.list(V2)).items] == [{"count": 1}, {"count": 2}]
        await cluster.client.patch(CRDS, "", NAME, crd(None))
        assert {item["apiVersion"] for item in (await wire("GET", PATH)).json()["items"]} == {"example.com/v2"}


async def test_snapshot_preserves_objects_saved_in_another_version(bare, hook) -> None:
    header, *objects = await save_all(bare)
    async with bare_cluster() as other:
        await load_objects(other, [obj for obj in objects if obj["metadata"]["name"] in (NAME, "a")], header)
        assert (await other.client.get(V1, "", "a"))["spec"] == {"size": 1}


async def list_saved(cluster: Engine) -> list[JsonObject]:
    """Return the CRD and its Gadget `a` as a snapshot has them."""
    return [obj for obj in (await save_all(cluster))[1:] if obj["metadata"]["name"] in (NAME, "a")]


@pytest.mark.parametrize(("saved", "other"), [(V1, V2), (V2, V1)])
async def test_loaded_crd_serves_only_the_saved_version_and_never_calls_its_webhook(bare, hook, saved, other) -> None:
    await bare.client.patch(V2, "", "a", {"spec": {"count": 2}})  # This adds a field manager in the other version.
    definition, _ = await list_saved(bare)
    exported = gadget("a", 2, saved.version) | await bare.client.get(saved, "", "a")
    calls = []
    hook.handlers["convert"] = lambda request: calls.append(request) or convert(request)
    async with bare_cluster() as copy, connected(copy.port) as wire:
        result = await load_objects(copy, [definition, exported])
        assert "its conversion webhook has a url, and will not be called" in result.notes[0]

        path = f"/apis/example.com/{saved.version}/gadgets/a?fieldManager=test&force=true"
        applied = await wire("PATCH", path, gadget("a", 3, saved.version), Content_Type=APPLY)
        assert applied.json()["spec"] == {FIELDS[saved.version]: 3}
        await copy.client.create(saved, "", gadget("b", 4, saved.version))
        assert len((await copy.client.list(saved)).items) == 2

        with pytest.raises(ApiError, match="is not called because its CRD was loaded from a snapshot"):
            await copy.client.get(other, "", "a")
        with pytest.raises(ApiError, match="is not called"):
            await copy.client.create(other, "", gadget("c", 5, other.version))
        assert len(await list_saved(copy)) == 2
    assert calls == []


async def test_loaded_webhook_stays_blocked_after_a_restart_and_a_second_load(bare, hook, tmp_path) -> None:
    objects = await list_saved(bare)
    for _ in range(2):
        async with bare_cluster(store=f"sqlite:{tmp_path}/copy") as copy:
            await load_objects(copy, objects, on_conflict="Skip")
    async with bare_cluster(store=f"sqlite:{tmp_path}/copy") as copy:
        with pytest.raises(ApiError, match="is not called"):
            await copy.client.get(V2, "", "a")


@pytest.mark.parametrize("remedy", ["remove the annotation", "change the address"])
async def test_loaded_webhook_can_be_called_on_purpose(bare, hook, remedy) -> None:
    hook.handlers["mine"] = convert
    patches = {
        "remove the annotation": {"metadata": {"annotations": {"sim.kube32.io/blocked-webhook": None}}},
        "change the address": crd(hook.client("mine")),
    }
    async with bare_cluster() as copy:
        await load_objects(copy, await list_saved(bare))
        await copy.client.patch(CRDS, "", NAME, patches[remedy])
        assert (await copy.client.get(V2, "", "a"))["spec"] == {"count": 1}


async def test_load_does_not_block_a_webhook_that_the_cluster_already_calls(bare, hook) -> None:
    await load_objects(bare, await list_saved(bare), on_conflict="Replace")
    assert (await bare.client.get(V2, "", "a"))["spec"] == {"count": 1}
