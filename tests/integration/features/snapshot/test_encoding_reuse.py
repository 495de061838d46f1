"""Test that an import reuses the validated bytes of objects that it does not modify."""

from collections.abc import AsyncIterator
from typing import Any

import orjson
import pytest

from kube32_sim.apimachinery.meta import build_field_reader
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.snapshot.importer.transaction import ImportTransaction
from kube32_sim.storage.objects import DecodeCache, StoredObject
from tests.support import objects
from tests.support.objects import namespaced_config_map
from tests.support.snapshots import load_objects, owner_reference
from tests.support.stores import check_consistency

UID, OTHER = "11111111-2222-4333-8444-555555555555", "66666666-7777-4888-8999-000000000000"
MAPS, PODS = ("", "configmaps"), ("", "pods")
ENTRY = {"manager": "kubectl", "operation": "Update", "apiVersion": "v1", "time": "2026-01-01T00:00:00Z"}


@pytest.fixture
async def cluster() -> AsyncIterator[Engine]:
    async with Engine(nodes=0, clock="virtual", controllers="none") as cluster:
        yield cluster


@pytest.fixture
def prepared(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Record the keys of the objects that had to be decoded again before storing."""
    keys = list[str]()
    original = ImportTransaction._prepare

    def record_prepare(self: ImportTransaction, validated: Any) -> JsonObject:
        keys.append(validated.key)
        return original(self, validated)

    monkeypatch.setattr(ImportTransaction, "_prepare", record_prepare)
    return keys


def exported_pod(**metadata: Any) -> JsonObject:
    fields = {"name": "a", "namespace": "default", "uid": UID, **metadata}
    spec = {"containers": [{"name": "web", "image": "web:1"}], "nodeName": "node-1"}
    return objects.with_kind("Pod", objects.pod(spec=spec, status={"phase": "Running"}, **fields))


@pytest.mark.parametrize(
    "obj",
    [
        exported_pod(labels={"app": "web", "tier": "a"}),
        exported_pod(managedFields=[ENTRY], labels={}, finalizers=["example.com/a"], annotations={"a": "é"}),
        exported_pod(managedFields=[], deletionTimestamp="2026-01-01T00:00:00Z", deletionGracePeriodSeconds=0),
        dict(reversed(exported_pod(creationTimestamp="2026-01-01T00:00:00Z").items())),
        namespaced_config_map("a", uid=UID, ownerReferences=[owner_reference("b", OTHER)]),
    ],
)
async def test_reused_encoding_matches_normal_create(cluster: Engine, prepared: list[str], obj: JsonObject) -> None:
    await load_objects(cluster, [obj], {"complete": True, "foreign": False})
    assert prepared == []
    group_resource = PODS if obj["kind"] == "Pod" else MAPS
    stored = cluster.store.get(group_resource, "default/a")
    assert stored is not None
    resource_type = build_builtin_table().get_by_group_resource(group_resource)
    values = build_field_reader(resource_type)(stored.copy())
    expected = StoredObject(
        group_resource, "default/a", stored.copy(), stored.revision, resource_type.fields, values, DecodeCache()
    )
    assert stored.raw == expected.raw
    assert stored.get_raw_metadata() == expected.get_raw_metadata()
    assert orjson.loads(stored.get_raw_metadata())["uid"] == UID
    assert stored.get_attributes() == expected.get_attributes()
    assert stored.namespace == expected.namespace
    assert stored.name == expected.name
    check_consistency(cluster.store)  # type: ignore[attr-defined]


async def test_identical_labels_are_shared(cluster: Engine) -> None:
    labeled = [namespaced_config_map(name, uid=uid, labels={"a": "b"}) for name, uid in (("a", UID), ("b", OTHER))]
    await load_objects(cluster, labeled)
    first, second = (cluster.store.get(MAPS, f"default/{name}") for name in "ab")
    assert first is not None
    assert second is not None
    assert first.labels is second.labels


@pytest.mark.parametrize(
    ("obj", "header"),
    [
        (namespaced_config_map("a"), {}),  # needs a generated UID
        (namespaced_config_map("a", uid=UID, ownerReferences=[owner_reference("gone", OTHER)]), {}),
        (exported_pod(ownerReferences=[{**owner_reference("b", OTHER), "kind": "ReplicaSet"}]), {"complete": True}),
        ({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "a", "uid": UID}}, {}),
        (objects.with_metadata(objects.service_manifest(), name="a", namespace="default", uid=UID), {}),
    ],
)
async def test_objects_that_may_need_changes_are_decoded(
    cluster: Engine, prepared: list[str], obj: JsonObject, header: JsonObject
) -> None:
    await load_objects(cluster, [obj], header)
    assert [key.rpartition("/")[2] for key in prepared] == ["a"]


async def test_replace_decodes_only_when_uid_is_unchanged(cluster: Engine, prepared: list[str]) -> None:
    await load_objects(cluster, [namespaced_config_map("a", uid=UID)])
    result = await load_objects(
        cluster, [namespaced_config_map("a", uid=UID) | {"data": {"a": "c"}}], on_conflict="Replace"
    )
    assert (result.loaded, result.replaced, prepared) == (1, 1, ["default/a"])  # the same UID makes this an update
    result = await load_objects(cluster, [namespaced_config_map("a", uid=OTHER)], on_conflict="Replace")
    assert (result.loaded, result.replaced, prepared) == (1, 1, ["default/a"])
    stored = cluster.store.get(MAPS, "default/a")
    assert stored is not None
    assert (stored.uid, stored.get_object()["data"]) == (OTHER, {"a": "b"})
