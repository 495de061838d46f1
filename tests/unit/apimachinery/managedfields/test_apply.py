"""Tests for server-side apply: ownership, conflicts, pruning and migration from client-side apply."""

import json

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.leniency import LAST_APPLIED
from kube32_sim.apis import conversion
from kube32_sim.apiserver.registry.field_manager import MAX_ANNOTATION_BYTES, preserve_timestamps
from tests.support.objects import config_map
from tests.unit.apimachinery.managedfields.helpers import (
    T0,
    T1,
    T2,
    applied,
    changed,
    new,
    owners,
    resource_type_of,
    times,
    without_managed_fields,
)


def conflicts(error: ApiError) -> list[tuple[str, str]]:
    assert error.code == 409
    return [(cause["message"], cause["field"]) for cause in error.details["causes"]]


def apply_conflicts(kind, old, config, manager, version=""):
    """Return the conflicts of an apply that must fail."""
    with pytest.raises(ApiError) as caught:
        applied(kind, old, config, manager, version=version)
    return conflicts(caught.value)


def web(image="nginx:1", name="app", **spec):
    return {
        "metadata": {"name": "d"},
        "spec": {**spec, "template": {"spec": {"containers": [{"name": name, "image": image}]}}},
    }


def test_first_apply_creates_object():
    obj = applied("ConfigMap", None, config_map("c", a="1"), "one", T0)
    assert without_managed_fields(obj) == config_map("c", a="1")
    assert owners(obj) == {"one+": [".data.a"]}


def test_apply_is_idempotent():
    obj = applied("ConfigMap", None, config_map("c", a="1"), "one", T0)
    assert applied("ConfigMap", obj, config_map("c", a="1"), "one", T2) == obj


def test_omitted_fields_are_removed_unless_owned_by_others():
    first = applied("ConfigMap", None, config_map("c", a="1", b="2", c="3"), "one", T0)
    both = applied("ConfigMap", first, config_map("c", b="2"), "two")
    third = changed("ConfigMap", both, {**both, "data": {**both["data"], "d": "4"}}, "patcher")
    obj = applied("ConfigMap", third, config_map("c", a="1"), "one", T2)
    assert obj["data"] == {"a": "1", "b": "2", "d": "4"}
    assert owners(obj) == {"one+": [".data.a"], "two+": [".data.b"], "patcher": [".data.d"]}


def test_removing_last_key_removes_the_map():
    obj = applied("ConfigMap", None, config_map("c", a="1"), "one", T0)
    obj = applied("ConfigMap", obj, {"metadata": {"name": "c"}}, "one")
    assert without_managed_fields(obj) == {"metadata": {"name": "c"}}
    assert owners(obj) == {}


def test_omitted_labels_are_removed_and_system_metadata_is_kept():
    labelled = {"metadata": {"name": "c", "labels": {"a": "b"}}}
    obj = applied("ConfigMap", None, labelled, "one", T0)
    obj["metadata"] |= {"uid": "u", "resourceVersion": "5"}
    result = applied("ConfigMap", obj, {"metadata": {"name": "c"}}, "one")
    assert without_managed_fields(result)["metadata"] == {"name": "c", "uid": "u", "resourceVersion": "5"}


def test_applying_same_value_shares_ownership():
    obj = applied(
        "ConfigMap", applied("ConfigMap", None, config_map("c", a="1"), "one", T0), config_map("c", a="1"), "two"
    )
    assert owners(obj) == {"one+": [".data.a"], "two+": [".data.a"]}
    assert times(obj) == {"one": T0, "two": None}


def test_conflict_names_fields_and_managers():
    obj = applied("ConfigMap", None, config_map("c", a="1", b="2"), "one", T0)
    obj = changed("ConfigMap", obj, {**obj, "data": {"a": "1", "b": "3"}}, "patcher")
    with pytest.raises(ApiError) as caught:
        applied("ConfigMap", obj, config_map("c", a="9", b="9"), "two")
    assert conflicts(caught.value) == [
        ('conflict with "one"', ".data.a"),
        ('conflict with "patcher" using v1', ".data.b"),
    ]
    assert str(caught.value) == (
        'Apply failed with 2 conflicts: conflicts with "one":\n- .data.a\nconflicts with "patcher" using v1:\n- .data.b'
    )
    assert caught.value.reason == "Conflict"


def test_force_takes_ownership():
    obj = applied("ConfigMap", None, config_map("c", a="1", b="2"), "one", T0)
    obj = applied("ConfigMap", obj, config_map("c", a="9"), "two", force=True)
    assert obj["data"] == {"a": "9", "b": "2"}
    assert owners(obj) == {"one+": [".data.b"], "two+": [".data.a"]}


def test_apply_conflicts_with_update_by_same_manager_name():
    obj = new("ConfigMap", config_map("c", a="1"), "one")
    found = apply_conflicts("ConfigMap", obj, config_map("c", a="2"), "one")
    assert found == [('conflict with "one" using v1', ".data.a")], "an updater is another manager"


def test_keyed_list_items_are_owned_separately():
    obj = applied("Deployment", None, web(), "one", T0)
    obj = applied("Deployment", obj, web("sidecar:1", "side"), "two")
    containers = obj["spec"]["template"]["spec"]["containers"]
    assert [container["name"] for container in containers] == ["app", "side"]
    obj = applied("Deployment", obj, {"metadata": {"name": "d"}}, "one", T2)
    assert [item["name"] for item in obj["spec"]["template"]["spec"]["containers"]] == ["side"]


def test_removing_list_item_removes_fields_added_by_other_managers():
    obj = applied("Deployment", None, web(), "one", T0)
    container = obj["spec"]["template"]["spec"]["containers"][0] | {"imagePullPolicy": "Always"}
    obj = changed("Deployment", obj, {**obj, "spec": {"template": {"spec": {"containers": [container]}}}}, "patcher")
    obj = applied("Deployment", obj, {"metadata": {"name": "d"}}, "one", T2)
    assert obj["spec"]["template"]["spec"] == {}
    assert owners(obj) == {}


def test_replicas_ownership_can_be_transferred():
    """This is the documented way to hand replicas over to an autoscaler."""
    obj = applied("Deployment", None, web(replicas=3), "one", T0)
    obj = applied("Deployment", obj, {"metadata": {"name": "d"}, "spec": {"replicas": 3}}, "handover")
    obj = applied("Deployment", obj, web(), "one", T2)
    assert obj["spec"]["replicas"] == 3
    assert owners(obj)["handover+"] == [".spec.replicas"]


def test_defaulted_fields_are_preserved():
    obj = applied("Deployment", None, web(), "one", T0)
    obj["spec"]["template"]["spec"]["containers"][0]["terminationMessagePath"] = "/dev/log"
    result = applied("Deployment", obj, web("nginx:2"), "one", T1)
    assert result["spec"]["template"]["spec"]["containers"][0] == {
        "name": "app", "image": "nginx:2", "terminationMessagePath": "/dev/log", "resources": {}
    }  # fmt: skip


def test_untracked_object_gets_before_first_apply_manager():
    obj = applied("ConfigMap", {**config_map("c", a="1")}, config_map("c", b="2"), "one")
    assert owners(obj) == {"one+": [".data.b"], "before-first-apply": [".data", ".data.a"]}


def test_status_apply_owns_only_status_fields():
    obj = new("Deployment", web(replicas=1))
    config = {"metadata": {"name": "d"}, "spec": {"replicas": 7}, "status": {"replicas": 2}}
    result = applied("Deployment", obj, config, "ctl", subresource="status")
    assert owners(result)["ctl+/status"] == [".status.replicas"]
    both = applied(
        "Deployment", result, {"metadata": {"name": "d"}, "status": {"replicas": 3}}, "ctl", T2, subresource="status"
    )
    assert both["status"]["replicas"] == 3


def test_schema_violations_are_reported_together():
    with pytest.raises(ApiError) as caught:
        applied("Deployment", None, {"metadata": {"name": "d", "namespace": "n"}, "spec": {"replica": 1}}, "one")
    assert caught.value.code == 400
    prefix = "failed to create typed patch object (n/d; apps/v1, Kind=Deployment)"
    assert str(caught.value) == f"{prefix}: .spec.replica: field not declared in schema"
    with pytest.raises(ApiError) as caught:
        applied("ConfigMap", None, {"metadata": {"name": "c"}, "data": {"a": 1, "b": []}}, "one")
    assert str(caught.value) == (
        "failed to create typed patch object (/c; /v1, Kind=ConfigMap): errors:\n"
        "  .data.a: expected string, got &value.valueUnstructured{Value:1}\n"
        "  .data.b: expected string, got &value.valueUnstructured{Value:[]interface {}{}}"
    )
    with pytest.raises(ApiError, match=r"metadata\.managedFields must be nil"):
        applied("ConfigMap", None, {"metadata": {"name": "c", "managedFields": []}}, "one")


def hpa(**spec):
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "d"}
    return {"metadata": {"name": "h"}, "spec": {"scaleTargetRef": target, "maxReplicas": 5, **spec}}


def test_ownership_is_tracked_across_api_versions():
    old = resource_type_of("HorizontalPodAutoscaler", "autoscaling/v1")
    result = applied("HorizontalPodAutoscaler", None, hpa(minReplicas=2), "one", T0, version="autoscaling/v1")
    stored = conversion.to_storage_version(old, result)
    found = apply_conflicts("HorizontalPodAutoscaler", stored, hpa(minReplicas=3), "two", version="autoscaling/v2")
    assert found == [('conflict with "one"', ".spec.minReplicas")]
    reapplied = applied("HorizontalPodAutoscaler", stored, hpa(), "one", T1, version="autoscaling/v2")
    assert "minReplicas" not in reapplied["spec"], "fields applied in another version are removed too"
    assert [entry["apiVersion"] for entry in reapplied["metadata"]["managedFields"]] == ["autoscaling/v2"]


def client_side(**data):
    config = {"apiVersion": "v1", "kind": "ConfigMap", **config_map("c", **data)}
    obj = config_map("c", **data)
    obj["metadata"] |= {"annotations": {LAST_APPLIED: json.dumps(config) + "\n"}}
    return new("ConfigMap", obj, "kubectl-client-side-apply")


def test_kubectl_takes_over_client_side_applied_fields():
    obj = applied("ConfigMap", client_side(a="1"), config_map("c", a="2"), "kubectl")
    assert obj["data"] == {"a": "2"}
    assert owners(obj)["kubectl+"] == [".data.a"]
    assert json.loads(obj["metadata"]["annotations"][LAST_APPLIED]) == {
        "apiVersion": "v1", "kind": "ConfigMap", **config_map("c", a="2")
    }  # fmt: skip


def test_other_managers_conflict_with_client_side_apply():
    found = apply_conflicts("ConfigMap", client_side(a="1"), config_map("c", a="2"), "gitops")
    assert found == [('conflict with "kubectl-client-side-apply" using v1', ".data.a")]


def test_kubectl_conflicts_on_fields_changed_since_client_side_apply():
    obj = client_side(a="1", b="2")
    obj = changed("ConfigMap", obj, {**obj, "data": {"a": "1", "b": "9"}}, "patcher")
    found = apply_conflicts("ConfigMap", obj, config_map("c", a="3", b="3"), "kubectl")
    assert found == [('conflict with "patcher" using v1', ".data.b")]


@pytest.mark.parametrize("text", ["", "{", "[]", '{"apiVersion": "v2"}', '{"apiVersion": "v1", "nope": 1}'])
def test_invalid_last_applied_annotation_is_ignored(text):
    obj = client_side(a="1")
    obj["metadata"]["annotations"][LAST_APPLIED] = text
    with pytest.raises(ApiError, match="Apply failed with 1 conflict"):
        applied("ConfigMap", obj, config_map("c", a="2"), "kubectl")


def test_last_applied_uses_go_json_escaping():
    obj = applied("ConfigMap", client_side(a="1"), config_map("c", a="<é&>"), "kubectl")
    assert '"a":"\\u003cé\\u0026\\u003e"' in obj["metadata"]["annotations"][LAST_APPLIED]


def test_oversized_last_applied_is_dropped():
    big = config_map("c", a="1", b="x" * MAX_ANNOTATION_BYTES)
    assert "annotations" not in applied("ConfigMap", client_side(a="1"), big, "kubectl")["metadata"]


def resources(cpu):
    config = web()
    config["spec"]["template"]["spec"]["containers"][0]["resources"] = {"limits": {"cpu": cpu}}
    return config


def test_equivalent_quantity_preserves_timestamps():
    """1000m is normalized to 1 during decoding."""
    first = applied("Deployment", None, resources("1000m"), "one", T0)
    reapplied = applied("Deployment", first, resources("1000m"), "one", T2)
    assert times(reapplied) == {"one": T2}
    preserve_timestamps(reapplied, first)
    assert times(reapplied) == {"one": T0}
    other = applied("Deployment", first, resources("2"), "one", T2)
    preserve_timestamps(other, first)
    assert times(other) == {"one": T2}


def test_ownership_is_reconciled_with_atomic_schema():
    """A selector is atomic, so owning a part of it means owning all of it."""
    obj = applied("Deployment", None, web(), "one", T0)
    obj["metadata"]["managedFields"][0]["fieldsV1"]["f:spec"]["f:selector"] = {"f:matchLabels": {"f:app": {}}}
    other = {"metadata": {"name": "d"}, "spec": {"selector": {"matchLabels": {"app": "x"}}}}
    found = apply_conflicts("Deployment", obj, other, "two")
    assert found == [('conflict with "one"', ".spec.selector")]


def test_conflicts_are_sorted_by_numeric_key():
    ports = [{"port": port, "name": f"p{port}"} for port in (8080, 443, 80)]
    service = {"metadata": {"name": "s"}, "spec": {"ports": ports}}
    obj = applied("Service", None, service, "one", T0)
    renamed = {"metadata": {"name": "s"}, "spec": {"ports": [port | {"name": "x"} for port in ports]}}
    fields = [field for _, field in apply_conflicts("Service", obj, renamed, "two")]
    assert fields == [f'.spec.ports[port={port},protocol="TCP"].name' for port in (80, 443, 8080)]


def test_reported_conflicts_are_capped_at_1000():
    obj = applied("ConfigMap", None, config_map("c", **{f"k{n}": "1" for n in range(1500)}), "one", T0)
    with pytest.raises(ApiError) as caught:
        applied("ConfigMap", obj, config_map("c", **{f"k{n}": "2" for n in range(1500)}), "two")
    assert len(conflicts(caught.value)) == 1000
    assert str(caught.value).startswith("Apply failed with at least 1000 conflicts: ")
