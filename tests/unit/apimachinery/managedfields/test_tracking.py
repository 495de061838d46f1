"""Test how creates and updates change managedFields."""

import orjson
import pytest

from kube32_sim.apimachinery.managedfields.compare import compare_values
from kube32_sim.apimachinery.managedfields.fieldset import sort_field_set
from kube32_sim.apimachinery.managedfields.shapes import get_definition_shape
from kube32_sim.apimachinery.managedfields.update import get_field_filter
from tests.support.objects import config_map
from tests.unit.apimachinery.managedfields.helpers import (
    T0,
    T1,
    T2,
    changed,
    new,
    owners,
    resource_type_of,
    times,
    without_managed_fields,
)


def test_creator_owns_all_but_server_set_fields():
    obj = new("ConfigMap", {"metadata": {"name": "c", "generateName": "c-", "labels": {"l": "m"}}, "data": {"a": "1"}})
    assert owners(obj) == {
        "maker": [".data", ".data.a", ".metadata.generateName", ".metadata.labels", ".metadata.labels.l"]
    }
    assert times(obj) == {"maker": T0}


def test_creator_does_not_own_status():
    obj = new("Deployment", {"metadata": {"name": "d"}, "spec": {"replicas": 1}, "status": {"replicas": 1}})
    assert owners(obj) == {"maker": [".spec.replicas"]}


def test_update_takes_ownership_of_changed_fields():
    old = new("ConfigMap", config_map("c", a="1", b="2"))
    obj = changed("ConfigMap", old, {**old, "data": {"a": "9", "b": "2", "c": "3"}}, "other")
    assert owners(obj) == {"maker": [".data", ".data.b"], "other": [".data.a", ".data.c"]}
    assert times(obj) == {"maker": T0, "other": T1}


def test_removed_field_loses_its_owner():
    first = new("ConfigMap", config_map("c", a="1"))
    old = changed("ConfigMap", first, {**first, "data": {"a": "1", "b": "2"}}, "other")
    obj = changed("ConfigMap", old, config_map("c", b="2"), "maker", T2)
    assert owners(obj) == {"maker": [".data"], "other": [".data.b"]}
    assert times(obj) == {"maker": T0, "other": T1}, "removing a field does not update the timestamp"


def test_noop_update_keeps_managed_fields():
    old = new("ConfigMap", config_map("c", a="1"))
    assert changed("ConfigMap", old, old, "other") == old
    assert changed("ConfigMap", old, without_managed_fields(old), "other") == old


def test_client_can_overwrite_managed_fields():
    old = new("ConfigMap", config_map("c", a="1"))
    entry = {**old["metadata"]["managedFields"][0], "manager": "renamed"}
    obj = changed("ConfigMap", old, {**old, "metadata": {"name": "c", "managedFields": [entry]}}, "other")
    assert owners(obj) == {"renamed": [".data", ".data.a"]}


@pytest.mark.parametrize(
    "entry",
    [
        {"fieldsType": "FieldsV2"},
        {"operation": "Eat"},
        {"fieldsV1": {"what": {}}},
        {"fieldsV1": {"k:{": {}}},
    ],
)
def test_invalid_managed_fields_are_ignored(entry):
    old = new("ConfigMap", config_map("c", a="1"))
    broken = {**old["metadata"]["managedFields"][0], **entry}
    obj = changed("ConfigMap", old, {**old, "metadata": {"name": "c", "managedFields": [broken]}}, "other")
    assert owners(obj) == {"maker": [".data", ".data.a"]}


def test_subresource_cannot_overwrite_managed_fields():
    old = new("Deployment", {"metadata": {"name": "d"}, "spec": {"replicas": 1}})
    obj = {**old, "metadata": {"name": "d", "managedFields": [{}]}, "status": {"replicas": 1}}
    result = changed("Deployment", old, obj, "ctl", subresource="status")
    assert owners(result) == {"maker": [".spec.replicas"], "ctl/status": [".status.replicas"]}


def test_empty_entry_resets_and_disables_tracking():
    old = new("ConfigMap", config_map("c", a="1"))
    obj = changed("ConfigMap", old, {**old, "metadata": {"name": "c", "managedFields": [{}]}}, "other")
    assert owners(obj) == {}
    assert owners(changed("ConfigMap", obj, {**obj, "data": {"a": "2"}}, "third")) == {}


def test_deployment_status_write_owns_neither_spec_nor_labels():
    old = new("Deployment", {"metadata": {"name": "d"}, "spec": {"replicas": 1}})
    obj = {"metadata": {"name": "d", "labels": {"x": "y"}}, "spec": {"replicas": 5}, "status": {"replicas": 1}}
    assert owners(changed("Deployment", old, obj, "ctl", subresource="status"))["ctl/status"] == [".status.replicas"]


def test_oldest_updaters_merge_into_ancient_changes():
    obj = new("ConfigMap", config_map("c", k0="0"), "m0")
    for number in range(1, 13):
        data = {**obj["data"], f"k{number}": "1"}
        obj = changed("ConfigMap", obj, {**obj, "data": data}, f"m{number}", f"2026-01-01T00:01:{number:02}Z")
    ownership = owners(obj)
    assert len(ownership) == 10
    assert ownership["ancient-changes"] == [".data", ".data.k0", ".data.k1", ".data.k2", ".data.k3"]
    assert times(obj)["ancient-changes"] == "2026-01-01T00:01:03Z"


def test_update_entries_are_sorted_by_time():
    old = new("ConfigMap", config_map("c", a="1"), "z", T1)
    obj = changed("ConfigMap", old, {**old, "data": {"a": "1", "b": "2"}}, "a", T2)
    assert [entry["manager"] for entry in obj["metadata"]["managedFields"]] == ["z", "a"]


def test_create_fast_path_matches_metadata_comparison():
    owner = {"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": "u", "controller": True}
    metadata = {
        "name": "c", "generateName": "c-", "namespace": "n", "uid": "u", "creationTimestamp": T0, "generation": 1,
        "labels": {"b": "", "a": "1"}, "annotations": {"x": "y"}, "finalizers": ["z", "a"], "ownerReferences": [owner],
        "deletionGracePeriodSeconds": 0,
    }  # fmt: skip
    (entry,) = new("ConfigMap", {"metadata": dict(metadata)})["metadata"]["managedFields"]
    fresh, _ = compare_values(get_definition_shape("io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"), {}, metadata)
    expected = get_field_filter(resource_type_of("ConfigMap"), "").apply({"f:metadata": fresh})
    assert orjson.dumps(entry["fieldsV1"]) == orjson.dumps(sort_field_set(expected))
    assert new("ConfigMap", {"metadata": {"name": "c"}})["metadata"] == {"name": "c"}


def test_ancient_changes_fields_are_sorted():
    obj = new("ConfigMap", config_map("c", z="1"), "m0")
    for number in range(1, 13):
        obj = changed("ConfigMap", obj, {**obj, "data": {**obj["data"], f"k{12 - number}": "x"}}, f"m{number}")
    (ancient,) = (entry for entry in obj["metadata"]["managedFields"] if entry["manager"] == "ancient-changes")
    assert list(ancient["fieldsV1"]["f:data"]) == sorted(ancient["fieldsV1"]["f:data"])


def test_removal_only_update_adds_no_manager_or_timestamp():
    obj = new("ConfigMap", config_map("c", a="1", b="2"), "one", T0)
    obj = changed("ConfigMap", obj, config_map("c", a="1"), "two", T2)
    assert owners(obj) == {"one": [".data", ".data.a"]}
    assert times(obj) == {"one": T0}


def test_updates_in_two_versions_create_separate_entries():
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "d"}
    spec = {"scaleTargetRef": target, "maxReplicas": 5}
    obj = new("HorizontalPodAutoscaler", {"metadata": {"name": "h"}, "spec": spec}, "one", T0, version="autoscaling/v1")
    updated = {**obj, "spec": {**spec, "minReplicas": 2}}
    obj = changed("HorizontalPodAutoscaler", obj, updated, "one", T1)
    entries = obj["metadata"]["managedFields"]
    assert [(entry["manager"], entry["apiVersion"]) for entry in entries] == [
        ("one", "autoscaling/v1"), ("one", "autoscaling/v2")
    ]  # fmt: skip


@pytest.mark.parametrize("version", ["v9", "apps/v1", "nope"])
def test_update_drops_managers_of_unserved_versions(version):
    old = {"manager": "old", "operation": "Update", "apiVersion": version, "time": T0, "fieldsType": "FieldsV1"}
    entry = old | {"fieldsV1": {"f:data": {"f:a": {}}}}
    obj = new("ConfigMap", config_map("c", a="1"), "one", T0)
    obj["metadata"]["managedFields"].append(entry)
    obj = changed("ConfigMap", obj, {**obj, "data": {"a": "1", "b": "2"}}, "two")
    assert owners(obj) == {"one": [".data", ".data.a"], "two": [".data.b"]}
