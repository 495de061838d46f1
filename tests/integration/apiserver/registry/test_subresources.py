"""Test the binding, scale and status subresources."""

import asyncio
import copy
from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import NODES, PODS, REPLICA_SETS, Resource
from kube32_sim.cluster.engine import Engine
from tests.integration.apiserver.registry.helpers import write_request
from tests.support.apiserver import patch_pod_status
from tests.support.crds import definition
from tests.support.objects import claim_manifest, pod, replica_set, with_metadata
from tests.support.webhook import expect_api_error


def binding(name: str, node_name: str, **metadata: Any) -> JsonObject:
    return {"metadata": {"name": name, **metadata}, "target": {"kind": "Node", "name": node_name}}


async def bind(cluster: Engine, name: str, node_name: str, **metadata: Any) -> JsonObject:
    return await cluster.client.create(
        PODS, "default", binding(name, node_name, **metadata), subresource="binding", name=name
    )


async def test_only_one_concurrent_binding_succeeds(cluster: Engine) -> None:
    await cluster.client.create(PODS, "default", pod("p"))
    await patch_pod_status(cluster, "p", nominatedNodeName="elsewhere")

    async def attempt(number: int) -> int:
        try:
            await bind(cluster, "p", f"n{number}")
        except ApiError as error:
            return -1 if error.reason == "Conflict" else error.code
        return number

    outcomes = await asyncio.gather(*(attempt(number) for number in range(10)))
    winners = [number for number in outcomes if number >= 0]
    assert len(winners) == 1
    assert winners[0] < 10
    bound = await cluster.client.get(PODS, "default", "p")
    assert bound["spec"]["nodeName"] == f"n{winners[0]}"
    assert [c["type"] for c in bound["status"]["conditions"]] == ["PodScheduled"]
    assert "nominatedNodeName" not in bound["status"]
    assert [p.name for p in cluster.store.list_by_field(("", "pods"), "spec.nodeName", f"n{winners[0]}")] == ["p"]


ZONE, REGION = "topology.kubernetes.io/zone", "topology.kubernetes.io/region"


async def test_pod_inherits_topology_labels_from_node(cluster: Engine) -> None:
    client = cluster.client
    labels = {ZONE: "a", REGION: "r", "other": "x"}
    await client.create(NODES, "", {"metadata": {"name": "n1", "labels": labels}})
    await client.create(PODS, "default", pod("bound", labels={ZONE: "own"}))
    await bind(cluster, "bound", "n1", labels={"app": "new", REGION: "given"})
    assert (await client.get(PODS, "default", "bound"))["metadata"]["labels"] == {
        ZONE: "own",
        REGION: "given",
        "app": "new",
    }
    created = await client.create(PODS, "default", pod("placed", spec={"nodeName": "n1"}))
    assert created["metadata"]["labels"] == {ZONE: "a", REGION: "r"}
    assert "labels" not in (await client.create(PODS, "default", pod("lost", spec={"nodeName": "n2"})))["metadata"]


async def test_invalid_bindings_are_rejected(cluster: Engine) -> None:
    client = cluster.client
    await client.create(PODS, "default", pod("gated", spec={"schedulingGates": [{"name": "g"}]}))
    terminating = pod("going", finalizers=["x.example/one"])
    await client.create(PODS, "default", terminating)
    await client.delete(PODS, "default", "going")
    await client.create(PODS, "default", pod("p"))
    for name, metadata in (("gated", {}), ("going", {}), ("p", {"uid": "other"})):
        assert (await expect_api_error(bind(cluster, name, "n1", **metadata))).code == 409, name
    assert (await expect_api_error(bind(cluster, "none", "n1"))).code == 404
    error = await expect_api_error(bind(cluster, "p", ""))
    assert (error.code, error.message) == (422, 'Binding "p" is invalid: target.name: Required value')
    neither = {"metadata": {"name": "p"}, "target": {"kind": "Pod"}}
    error = await expect_api_error(client.create(PODS, "default", neither, subresource="binding", name="p"))
    assert [cause["field"] for cause in error.details["causes"]] == ["target.kind", "target.name"]
    for metadata in ({"name": "q"}, {}, {"name": "p", "namespace": "other"}):
        body = {**binding("p", "n1"), "metadata": metadata}
        mismatched = cluster.client.create(PODS, "default", body, subresource="binding", name="p")
        assert (await expect_api_error(mismatched)).code == 400, metadata
    assert [p.name for p in cluster.store.list_by_field(("", "pods"), "spec.nodeName", "n1")] == []


@pytest.mark.parametrize(("key", "label"), [("uid", "UID"), ("resourceVersion", "ResourceVersion")])
async def test_binding_checks_preconditions(cluster: Engine, key: str, label: str) -> None:
    created = (await cluster.client.create(PODS, "default", pod("p")))["metadata"]
    assert (await expect_api_error(bind(cluster, "p", "n1", **{key: "7777"}))).message == (
        'Operation cannot be fulfilled on pods "p": StorageError: invalid object, Code: 4, Key: /registry/pods/default/'
        f"p, ResourceVersion: 0, AdditionalErrorMsg: Precondition failed: {label} in precondition: 7777, {label} in "
        f"object meta: {created[key]}"
    )
    await bind(cluster, "p", "n1", **{key: created[key]})


async def test_binding_copies_labels_and_annotations_to_pod(cluster: Engine) -> None:
    await cluster.client.create(PODS, "default", pod("p", labels={"a": "1"}))
    await bind(cluster, "p", "n1", labels={"zone": "z"}, annotations={"why": "so"})
    metadata = (await cluster.client.get(PODS, "default", "p"))["metadata"]
    assert (metadata["labels"], metadata["annotations"]) == ({"a": "1", "zone": "z"}, {"why": "so"})


async def test_binding_does_not_modify_the_previous_revision(cluster: Engine) -> None:
    await cluster.client.create(PODS, "default", pod("p", labels={"a": "1"}, annotations={"b": "2"}))
    previous = cluster.registry.get(write_request(cluster, PODS, "p"))
    shared = previous.get_object()
    await bind(cluster, "p", "n1", labels={"zone": "z"}, annotations={"why": "so"})
    assert shared == previous.copy()


async def test_scale_update_checks_uid(cluster: Engine) -> None:
    created = await cluster.client.create(REPLICA_SETS, "default", replica_set("web"))
    scale = {"metadata": {"name": "web", "uid": created["metadata"]["uid"]}, "spec": {"replicas": 5}}
    assert (await cluster.client.update(REPLICA_SETS, "default", scale, subresource="scale"))["spec"] == {"replicas": 5}
    with pytest.raises(ApiError, match=r"StorageError: .* UID in precondition: other"):
        await cluster.client.update(REPLICA_SETS, "default", with_metadata(scale, uid="other"), subresource="scale")


async def test_recreate_replaces_only_the_live_pod_with_the_given_uid(cluster: Engine) -> None:
    old = await cluster.client.create(PODS, "default", pod("p", spec={"nodeName": "n"}))
    new = await cluster.client.update(PODS, "default", old, subresource="recreate")
    assert new["metadata"]["uid"] != old["metadata"]["uid"]
    assert (await expect_api_error(cluster.client.update(PODS, "default", old, subresource="recreate"))).code == 409
    await cluster.client.delete(PODS, "default", "p")
    assert (await expect_api_error(cluster.client.update(PODS, "default", new, subresource="recreate"))).code == 409


TEMPLATE = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
JOB_TEMPLATE = {"spec": {**TEMPLATE["spec"], "restartPolicy": "Never"}}  # type: ignore[dict-item]
SELECTOR = {"matchLabels": {"a": "b"}}
HPA = {"scaleTargetRef": {"apiVersion": "x/v1", "kind": "X", "name": "x"}, "maxReplicas": 3}
CONDITION = {"type": "T", "status": "True", "reason": "R", "message": "m", "lastTransitionTime": "2026-01-01T00:00:00Z"}
CONDITIONS = {"conditions": [CONDITION]}
REPLICAS = {"replicas": 1, "observedGeneration": 1}
KINDS: list[tuple[str, str, JsonObject, JsonObject]] = [
    ("/v1", "namespaces", {"spec": {}}, {"phase": "Active", **CONDITIONS}),
    ("/v1", "nodes", {"spec": {}}, {"nodeInfo": {"kubeletVersion": "v9"}}),
    (
        "/v1",
        "persistentvolumes",
        {"spec": {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/x"}}},
        {"phase": "Available"},
    ),
    ("/v1", "persistentvolumeclaims", {"spec": claim_manifest("it")["spec"]}, {"phase": "Bound"}),
    ("/v1", "pods", {"spec": TEMPLATE["spec"]}, {"phase": "Running", "podIP": "10.0.0.1"}),
    ("/v1", "replicationcontrollers", {"spec": {"selector": {"a": "b"}, "template": TEMPLATE}}, REPLICAS),
    ("/v1", "resourcequotas", {"spec": {"hard": {"pods": "3"}}}, {"used": {"pods": "1"}}),
    (
        "/v1",
        "services",
        {"spec": {"ports": [{"port": 1}], "type": "LoadBalancer"}},
        {"loadBalancer": {"ingress": [{"ip": "10.0.0.1", "ipMode": "VIP"}]}},
    ),
    (
        "apiregistration.k8s.io/v1",
        "apiservices",
        {
            "spec": {
                "group": "x.example",
                "version": "v1",
                "groupPriorityMinimum": 10,
                "versionPriority": 10,
                "service": {"name": "s", "namespace": "default"},
                "insecureSkipTLSVerify": True,
            }
        },
        CONDITIONS,
    ),
    ("apps/v1", "daemonsets", {"spec": {"selector": SELECTOR, "template": TEMPLATE}}, {"numberReady": 1}),
    ("apps/v1", "deployments", {"spec": {"selector": SELECTOR, "template": TEMPLATE}}, REPLICAS),
    ("apps/v1", "replicasets", {"spec": {"selector": SELECTOR, "template": TEMPLATE}}, REPLICAS),
    ("apps/v1", "statefulsets", {"spec": {"selector": SELECTOR, "template": TEMPLATE, "serviceName": "s"}}, REPLICAS),
    ("autoscaling/v2", "horizontalpodautoscalers", {"spec": HPA}, {"currentReplicas": 1, "desiredReplicas": 2}),
    ("autoscaling/v1", "horizontalpodautoscalers", {"spec": HPA}, {"currentReplicas": 1, "desiredReplicas": 2}),
    (
        "batch/v1",
        "cronjobs",
        {"spec": {"schedule": "* * * * *", "jobTemplate": {"spec": {"template": JOB_TEMPLATE}}}},
        {"lastScheduleTime": "2026-01-01T00:00:00Z"},
    ),
    ("batch/v1", "jobs", {"spec": {"template": JOB_TEMPLATE}}, {"active": 1, "startTime": "2026-01-01T00:00:00Z"}),
    (
        "networking.k8s.io/v1",
        "ingresses",
        {"spec": {"defaultBackend": {"service": {"name": "s", "port": {"number": 1}}}}},
        {"loadBalancer": {"ingress": [{"ip": "10.0.0.1"}]}},
    ),
    ("networking.k8s.io/v1", "servicecidrs", {"spec": {"cidrs": ["10.9.0.0/16"]}}, CONDITIONS),
    ("policy/v1", "poddisruptionbudgets", {"spec": {"selector": SELECTOR}}, {"disruptionsAllowed": 2}),
    (
        "storage.k8s.io/v1",
        "volumeattachments",
        {"spec": {"attacher": "x.example", "nodeName": "n", "source": {"persistentVolumeName": "v"}}},
        {"attached": True},
    ),
    (
        "apiextensions.k8s.io/v1",
        "customresourcedefinitions",
        {"spec": definition()["spec"]},
        {"storedVersions": ["v1"], **CONDITIONS},
    ),
    (
        "flowcontrol.apiserver.k8s.io/v1",
        "flowschemas",
        {"spec": {"priorityLevelConfiguration": {"name": "x"}, "matchingPrecedence": 100}},
        CONDITIONS,
    ),
    (
        "flowcontrol.apiserver.k8s.io/v1",
        "prioritylevelconfigurations",
        {"spec": {"type": "Limited", "limited": {"limitResponse": {"type": "Reject"}}}},
        CONDITIONS,
    ),
]


def test_status_cases_cover_kinds_with_status_subresource(cluster: Engine) -> None:
    with_status = {
        (resource_type.api_version, resource_type.plural)
        for resource_type in cluster.registry.table
        if resource_type.is_stored and resource_type.get_subresource("status")
    }
    seen = {(version.lstrip("/"), plural) for version, plural, _, _ in KINDS}
    others = {"certificatesigningrequests", "validatingadmissionpolicies", "resourceclaims"}
    assert {plural for _, plural in with_status - seen} <= others


@pytest.mark.sample(8)
@pytest.mark.parametrize(("version", "plural", "obj", "status"), KINDS, ids=[f"{kind[0]}-{kind[1]}" for kind in KINDS])
async def test_status_and_spec_are_updated_independently(
    cluster: Engine, version: str, plural: str, obj: JsonObject, status: JsonObject
) -> None:
    client = cluster.client
    resource = Resource(*version.rpartition("/")[::2], plural)
    resource_type = write_request(cluster, resource, "").resource_type
    namespace = "default" if resource_type.namespaced else ""
    name = {"customresourcedefinitions": "widgets.example.com", "apiservices": "v1.x.example"}.get(plural, "it")
    given = {
        "metadata": {"name": name, "annotations": {"a": "1"}},
        **copy.deepcopy(obj),
        "status": copy.deepcopy(status),
    }

    created = await client.create(resource, namespace, copy.deepcopy(given))
    if plural not in ("nodes",):  # A kubelet sets the status when it registers.
        assert_status_ignored(created.get("status") or {}, status)

    if plural == "customresourcedefinitions":  # The status changes right after creation.
        created = await client.get(resource, namespace, name)

    # Writes to the main resource leave the status unchanged.
    changed = copy.deepcopy(created)
    changed["status"] = copy.deepcopy(status)
    changed["metadata"]["annotations"] = {"a": "2"}
    updated = await client.update(resource, namespace, changed)
    assert updated["metadata"]["annotations"]["a"] == "2"
    assert updated.get("status") == created.get("status")
    patched = await client.patch(resource, namespace, name, {"status": copy.deepcopy(status)})
    assert patched.get("status") == created.get("status")

    # Writes to the status leave the spec unchanged.
    changed = copy.deepcopy(updated)
    changed["status"] = {**(created.get("status") or {}), **copy.deepcopy(status)}
    changed["spec"] = alter_spec(created["spec"])
    after_status = await client.update(resource, namespace, changed, subresource="status")
    assert after_status["spec"] == created["spec"]
    assert after_status["metadata"].get("generation") == updated["metadata"].get("generation")
    for key, value in status.items():
        assert after_status["status"][key] == value or after_status["status"][key].items() >= value.items()
    patched = await client.patch(resource, namespace, name, {"spec": None, "status": {}}, subresource="status")
    assert patched["spec"] == created["spec"]
    stable_field = "storedVersions" if plural == "customresourcedefinitions" else None  # CRD conditions are recomputed.
    assert (
        patched["status"] == after_status["status"]
        or patched["status"][stable_field] == after_status["status"][stable_field]
    )


def assert_status_ignored(actual: JsonObject, given: JsonObject) -> None:
    """Assert that a create ignored the submitted status, apart from defaults."""
    for key, value in given.items():
        if key == "conditions":
            assert CONDITION["reason"] not in [c.get("reason") for c in actual.get(key) or ()]
        elif key not in ("phase", "storedVersions"):
            assert actual.get(key) in (None, 0, {}, False) or actual[key] != value, key


def alter_spec(spec: JsonObject) -> JsonObject:
    """Return a different spec that still decodes."""
    return {key: value for number, (key, value) in enumerate(sorted(spec.items())) if number % 2}
