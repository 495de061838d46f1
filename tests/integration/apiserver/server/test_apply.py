"""Test server-side apply and managed fields over HTTP."""

import json
from typing import Any

import pytest

from kube32_sim.client import NODES, PODS, Resource
from kube32_sim.cluster.engine import Engine
from tests.support.objects import config_map_manifest, deployment_manifest, with_metadata
from tests.support.wire import RawConnection, RawResponse

APPLY = "application/apply-patch+yaml"
MAPS = "/api/v1/namespaces/default/configmaps"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"


async def apply(wire: RawConnection, path: str, config: Any, manager: str = "one", **options: str) -> RawResponse:
    query = "".join(f"&{name}={value}" for name, value in options.items())
    return await wire("PATCH", f"{path}?fieldManager={manager}{query}", config, Content_Type=APPLY)


def managers_of(response: RawResponse) -> list[tuple[str, str, str]]:
    managed_fields = response.json()["metadata"].get("managedFields", [])
    return [(entry["manager"], entry["operation"], entry.get("subresource", "")) for entry in managed_fields]


async def test_repeated_apply_returns_identical_bytes(wire: RawConnection) -> None:
    first = await apply(wire, f"{MAPS}/c", config_map_manifest(a="1"))
    again = await apply(wire, f"{MAPS}/c", config_map_manifest(a="1"))
    assert (again.status, again.body) == (200, first.body)


DUPLICATE_KEY_YAML = b"apiVersion: v1\nkind: ConfigMap\nmetadata: {name: c}\ndata:\n  a: '1'\n  a: '2'\n"


async def test_duplicate_key_handling_follows_field_validation(wire: RawConnection) -> None:
    strict = await apply(wire, f"{MAPS}/c", DUPLICATE_KEY_YAML, fieldValidation="Strict")
    assert (strict.status, strict.json()["reason"]) == (400, "BadRequest")
    detail = 'error converting YAML to JSON: yaml: unmarshal errors:\n  line 6: key "a" already set in map'
    assert strict.json()["message"] == f"error strict decoding YAML: {detail}"
    warned = await apply(wire, f"{MAPS}/c", DUPLICATE_KEY_YAML, fieldValidation="Warn")
    assert (warned.status, warned.json()["data"]) == (201, {"a": "2"})
    assert 'key \\"a\\" already set in map' in warned.header("Warning")
    ignored = await apply(wire, f"{MAPS}/c", DUPLICATE_KEY_YAML, fieldValidation="Ignore")
    assert ignored.header("Warning") == ""


@pytest.mark.sample(6)
@pytest.mark.parametrize(
    ("config", "code", "message"),
    [
        (b"[]", 400, "error decoding YAML: error unmarshaling JSON: while decoding JSON: json: cannot unmar"),
        (b"- a\n", 400, "json: cannot unmarshal array into Go value of type map[string]interface {}"),
        (b"'1'", 400, "json: cannot unmarshal string into Go value of type map[string]interface {}"),
        (b"1", 400, "json: cannot unmarshal number into Go value of type map[string]interface {}"),
        (b"yes", 400, "json: cannot unmarshal bool into Go value of type map[string]interface {}"),
        (b"{", 400, "error decoding YAML: error converting YAML to JSON: yaml: line "),
        (config_map_manifest() | {"kind": "Secret"}, 400, "invalid object type: /v1, Kind=Secret"),
        (config_map_manifest() | {"apiVersion": 1, "kind": []}, 400, "invalid object type: /, Kind="),
        (config_map_manifest() | {"apiVersion": "v2"}, 400, "invalid object type: /v2, Kind=ConfigMap"),
        (config_map_manifest() | {"apiVersion": "apps/v1"}, 400, "invalid object type: apps/v1, Kind=ConfigMap"),
        (config_map_manifest() | {"metadata": None}, 400, "the name of the object (c based on URL) was undeterminable"),
        (config_map_manifest() | {"metadata": {}}, 400, "the name of the object (c based on URL) was undeterminable"),
        (config_map_manifest() | {"metadata": {"name": "x"}}, 400, "the name of the object (x) does not match"),
        (with_metadata(config_map_manifest(), namespace="x"), 400, "the namespace of the provided object"),
        (with_metadata(config_map_manifest(), uid="u"), 409, "uid mismatch: the provided object"),
        (config_map_manifest() | {"metadata": "c"}, 400, ".metadata: expected map"),
        (config_map_manifest() | {"nope": 1}, 400, ".nope: field not declared in schema"),
        (config_map_manifest(a={}), 400, ".data.a: expected string"),
        (with_metadata(config_map_manifest(), creationTimestamp="x"), 400, "cannot be handled as a ConfigMap"),
        (with_metadata(config_map_manifest(), labels={"a b": ""}), 422, "metadata.labels: Invalid value"),
    ],
)
async def test_rejected_apply_stores_nothing(wire: RawConnection, config: Any, code: int, message: str) -> None:
    response = await apply(wire, f"{MAPS}/c", config)
    assert response.status == code, response.body
    assert message in response.json()["message"]
    assert (await wire("GET", f"{MAPS}/c")).status == 404


async def test_excessively_nested_documents_are_rejected(wire: RawConnection) -> None:
    deep = (
        b'{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"c"},"data":' + b'{"a":' * 5000 + b"1" + b"}" * 5001
    )
    for levels in (5000, 300):
        response = await apply(wire, f"{MAPS}/c", b'{"a":' * levels + b"1" + b"}" * levels)
        assert (response.status, response.json()["message"]) == (400, "error decoding YAML: exceeded max depth")
    assert (await apply(wire, f"{MAPS}/c", deep)).status == 400
    entry: dict[str, Any] = {}
    for _ in range(230):
        entry = {"f:a": entry}
    fields = {"manager": "m", "operation": "Update", "apiVersion": "v1", "fieldsType": "FieldsV1", "fieldsV1": entry}
    sent = {**config_map_manifest(a="1"), "metadata": {"name": "c", "managedFields": [fields]}}
    assert (await wire("POST", MAPS, sent)).status == 201
    assert (await apply(wire, f"{MAPS}/c", config_map_manifest(b="2"))).status == 200


async def test_apply_enforces_resource_version_precondition(wire: RawConnection) -> None:
    created = (await apply(wire, f"{MAPS}/c", config_map_manifest(a="1"))).json()["metadata"]
    stale = await apply(wire, f"{MAPS}/c", with_metadata(config_map_manifest(a="2"), resourceVersion="1"))
    assert (stale.status, stale.json()["reason"]) == (409, "Conflict")
    assert "the object has been modified" in stale.json()["message"]
    version = {"name": "c", "resourceVersion": created["resourceVersion"], "uid": created["uid"]}
    assert (await apply(wire, f"{MAPS}/c", config_map_manifest(a="2") | {"metadata": version})).status == 200


async def test_managed_fields_list_applies_before_updates(wire: RawConnection) -> None:
    await wire("POST", DEPLOYMENTS, deployment_manifest("d"), User_Agent="maker/1")
    config = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "d"}, "status": {"replicas": 1}}
    applied = await apply(wire, f"{DEPLOYMENTS}/d/status", config)
    assert managers_of(applied) == [("one", "Apply", "status"), ("maker", "Update", "")]


def scale(replicas: int) -> dict[str, Any]:
    named = {"name": "d", "namespace": "default"}
    return {"apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": named, "spec": {"replicas": replicas}}


async def get_replicas_owners(wire: RawConnection) -> dict[str, list[str]]:
    managed_fields = (await wire("GET", f"{DEPLOYMENTS}/d")).json()["metadata"]["managedFields"]
    return {
        f"{entry['manager']}/{entry.get('subresource', '')}": sorted(entry["fieldsV1"].get("f:spec", {}))
        for entry in managed_fields
        if "f:replicas" in entry["fieldsV1"].get("f:spec", {})
    }


async def test_scale_subresource_takes_ownership_of_replicas_only(wire: RawConnection) -> None:
    await wire("POST", DEPLOYMENTS, deployment_manifest("d"), User_Agent="maker/1")
    await wire("PUT", f"{DEPLOYMENTS}/d/scale", scale(3), User_Agent="scaler/1")
    assert await get_replicas_owners(wire) == {"scaler/scale": ["f:replicas"]}
    conflict = await apply(wire, f"{DEPLOYMENTS}/d/scale", scale(4), "hpa")
    (cause,) = conflict.json()["details"]["causes"]
    assert cause["message"] == 'conflict with "scaler" with subresource "scale" using autoscaling/v1'
    forced = await apply(wire, f"{DEPLOYMENTS}/d/scale", scale(4), "hpa", force="true")
    assert forced.json()["spec"] == {"replicas": 4}
    assert await get_replicas_owners(wire) == {"hpa/scale": ["f:replicas"]}
    same = await apply(wire, f"{DEPLOYMENTS}/d/scale", scale(4), "hpa")
    assert same.json()["metadata"]["resourceVersion"] == forced.json()["metadata"]["resourceVersion"]
    bad = await apply(wire, f"{DEPLOYMENTS}/d/scale", scale(4) | {"kind": "Deployment"}, "hpa")
    assert (bad.status, bad.json()["message"]) == (400, "invalid object type: autoscaling/v1, Kind=Deployment")


async def test_metadata_and_table_responses_include_managed_fields(wire: RawConnection) -> None:
    await apply(wire, f"{MAPS}/c", config_map_manifest(a="1"))
    partial = "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1"
    assert managers_of(await wire("GET", f"{MAPS}/c", Accept=partial)) == [("one", "Apply", "")]
    table = await wire("GET", MAPS, Accept="application/json;as=Table;g=meta.k8s.io;v=v1")
    assert "managedFields" in json.dumps(table.json()["rows"])


async def test_builtin_components_use_upstream_manager_names() -> None:
    async with Engine(nodes=1, clock="virtual", seed=1) as cluster:
        deployments = Resource("apps", "v1", "deployments")
        await cluster.client.with_identity("me").create(deployments, "default", deployment_manifest("d"))
        await cluster.advance("30s")
        managers = {}
        for resource in (PODS, deployments, NODES):
            for obj in (await cluster.client.list(resource)).items:
                owners = {
                    (entry["manager"], entry.get("subresource", "")) for entry in obj["metadata"]["managedFields"]
                }
                managers[resource.plural] = owners
    assert managers["pods"] == {("kube-controller-manager", ""), ("kubelet", "status")}
    assert managers["deployments"] == {("me", ""), ("kube-controller-manager", "status")}
    assert managers["nodes"] == {("kubelet", ""), ("kubelet", "status")}


async def test_invalid_managed_fields_are_ignored(wire: RawConnection) -> None:
    first = await apply(wire, f"{MAPS}/c", config_map_manifest(a="1"))
    good = {"manager": "x", "operation": "Update", "apiVersion": "v1", "fieldsType": "FieldsV1", "fieldsV1": {}}
    for invalid in ({"operation": "Nope"}, {"apiVersion": ""}, {"fieldsType": ""}, {"fieldsV1": {"nope": {}}}):
        body = {"metadata": {"managedFields": [{**good, **invalid}]}}
        response = await wire.merge_patch(f"{MAPS}/c", body)
        assert response.status == 200
        assert response.json()["metadata"] == first.json()["metadata"]


async def test_json_patch_migrates_client_side_apply_manager(wire: RawConnection) -> None:
    """`kubectl apply --server-side` renames the entry this way, with a resourceVersion precondition."""
    await wire("POST", f"{MAPS}?fieldManager=kubectl-client-side-apply", config_map_manifest(a="1"))
    seen = (await wire("GET", f"{MAPS}/c")).json()["metadata"]
    (entry,) = seen["managedFields"]
    renamed = entry | {"manager": "kubectl", "operation": "Apply"}
    patch = [
        {"op": "replace", "path": "/metadata/managedFields", "value": [renamed]},
        {"op": "replace", "path": "/metadata/resourceVersion", "value": seen["resourceVersion"]},
    ]
    media_type = "application/json-patch+json"
    assert managers_of(await wire("PATCH", f"{MAPS}/c", patch, Content_Type=media_type)) == [("kubectl", "Apply", "")]
    assert (await wire("PATCH", f"{MAPS}/c", patch, Content_Type=media_type)).status == 409
    assert (await apply(wire, f"{MAPS}/c", config_map_manifest(b="1"), "kubectl")).json()["data"] == {"b": "1"}


def deployment_with_cpu_limit(**spec: Any) -> dict[str, Any]:
    obj = deployment_manifest("d")
    obj["spec"]["template"]["spec"]["containers"][0]["resources"] = {"limits": {"cpu": "1000m"}}
    obj["spec"] |= spec
    return obj


async def test_reapplying_noncanonical_quantities_and_nulls_changes_nothing(wire: RawConnection) -> None:
    for config in (deployment_with_cpu_limit(), deployment_with_cpu_limit(replicas=None, revisionHistoryLimit=None)):
        first = await apply(wire, f"{DEPLOYMENTS}/d", config)
        again = await apply(wire, f"{DEPLOYMENTS}/d", config)
        assert again.json() == first.json()
        assert again.json()["spec"]["replicas"] == 1


KINDS_BY_PATH = {
    "/api/v1/namespaces/default/pods/c": ("v1", "Pod"),
    "/api/v1/namespaces/default/services/c": ("v1", "Service"),
    "/api/v1/nodes/c": ("v1", "Node"),
    "/api/v1/namespaces/c": ("v1", "Namespace"),
    "/api/v1/namespaces/default/secrets/c": ("v1", "Secret"),
    "/api/v1/namespaces/default/events/c": ("v1", "Event"),
    f"{DEPLOYMENTS}/c": ("apps/v1", "Deployment"),
    "/apis/batch/v1/namespaces/default/jobs/c": ("batch/v1", "Job"),
    "/apis/batch/v1/namespaces/default/cronjobs/c": ("batch/v1", "CronJob"),
    "/apis/autoscaling/v1/namespaces/default/horizontalpodautoscalers/c": ("autoscaling/v1", "HorizontalPodAutoscaler"),
    "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers/d": ("autoscaling/v2", "HorizontalPodAutoscaler"),
    "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/c.g.io": (
        "apiextensions.k8s.io/v1",
        "CustomResourceDefinition",
    ),
}


@pytest.mark.sample(8)
@pytest.mark.parametrize("path", KINDS_BY_PATH)
@pytest.mark.parametrize("metadata", [None, {}, {"labels": None}])
@pytest.mark.parametrize("empty", [None, {}])
async def test_empty_and_null_sections_cause_no_server_error(
    wire: RawConnection, path: str, metadata: Any, empty: Any
) -> None:
    version, kind = KINDS_BY_PATH[path]
    config = {"apiVersion": version, "kind": kind, "metadata": metadata}
    parts = {} if kind in ("Secret", "Event") else {"spec": empty, "status": empty}
    assert (await apply(wire, path, config | parts)).status == 400
    named = config | {"metadata": {**(metadata or {}), "name": path.rpartition("/")[2]}}
    for part in ({}, parts):
        response = await apply(wire, path, named | part, "two")
        assert response.status in (200, 201, 409, 422), response.body


async def test_field_manager_parameter_overrides_user_agent(wire: RawConnection) -> None:
    await wire("POST", f"{MAPS}?fieldManager=me", config_map_manifest(a="1"), User_Agent="agent/1")
    assert managers_of(await wire("GET", f"{MAPS}/c")) == [("me", "Update", "")]
