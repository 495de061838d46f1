"""Test the lifecycle, names, versions and validation of CRDs and their custom resources."""

import asyncio
from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.offload import LARGE_INPUT_BYTES
from kube32_sim.apiserver.admission.policy.typechecking import collect_type_warnings
from kube32_sim.client import API_SERVICES, CONFIG_MAPS, NAMESPACES, Resource
from kube32_sim.cluster.engine import Engine
from tests.support.apiserver import create_widget_crd, list_names
from tests.support.crds import CRDS, crd_resource, custom_object, definition, object_schema, version
from tests.support.objects import config_map, with_metadata
from tests.support.policies import policy
from tests.support.stores import check_consistency
from tests.support.webhook import expect_api_error
from tests.support.wire import connected

WIDGETS = crd_resource()


async def update_first_version(cluster: Engine, **fields: Any) -> None:
    crd = await cluster.client.get(CRDS, "", "widgets.example.com")
    crd["spec"]["versions"][0] |= fields
    await cluster.client.update(CRDS, "", crd)


async def conditions(cluster: Engine, name: str = "widgets.example.com") -> dict[str, str]:
    crd = await cluster.client.get(CRDS, "", name)
    return {item["type"]: f"{item['status']} {item['reason']}" for item in crd["status"]["conditions"]}


async def test_custom_resource_is_served_once_crd_create_returns(cluster: Engine) -> None:
    assert (await expect_api_error(cluster.client.create(WIDGETS, "default", custom_object("a")))).code == 404
    await create_widget_crd(cluster)
    created = await cluster.client.create(WIDGETS, "default", custom_object("a", spec={"n": 1}))
    assert created["spec"] == {"n": 1}
    assert created["metadata"]["generation"] == 1
    assert await conditions(cluster) == {
        "NamesAccepted": "True NoConflicts",
        "Established": "True InitialNamesAccepted",
    }
    assert (await cluster.client.get(API_SERVICES, "", "v1.example.com"))["spec"]["groupPriorityMinimum"] == 1000


async def test_terminating_crd_is_removed_with_its_last_object(cluster: Engine) -> None:
    await create_widget_crd(cluster)
    held = custom_object("held", metadata={"finalizers": ["example.com/wait"]})
    await cluster.client.create(WIDGETS, "default", held)
    await cluster.client.create(WIDGETS, "default", custom_object("free"))
    await cluster.client.delete(CRDS, "", "widgets.example.com")
    assert (await conditions(cluster))["Terminating"] == "True InstanceDeletionInProgress"
    assert await list_names(cluster, WIDGETS) == ["held"]

    error = await expect_api_error(cluster.client.create(WIDGETS, "default", custom_object("late")))
    assert error.code == 403
    assert error.message == (
        'widgets.example.com "late" is forbidden: create not allowed while custom resource definition is terminating'
    )
    await cluster.client.patch(WIDGETS, "default", "held", {"metadata": {"finalizers": None}})
    await cluster.settle()
    assert (await expect_api_error(cluster.client.get(CRDS, "", "widgets.example.com"))).code == 404
    assert (await expect_api_error(cluster.client.list(WIDGETS))).code == 404
    assert (await expect_api_error(cluster.client.get(API_SERVICES, "", "v1.example.com"))).code == 404

    assert cluster.registry.table.get_by_group_resource(("example.com", "widgets")).custom is None, (
        "the schema is released"
    )

    await create_widget_crd(cluster, scope="Cluster")
    assert (await cluster.client.list(WIDGETS)).items == []
    await cluster.client.create(WIDGETS, "", custom_object("again"))


async def test_removing_crd_finalizers_stops_serving_the_type(cluster: Engine) -> None:
    await create_widget_crd(cluster)
    held = custom_object("held", metadata={"finalizers": ["example.com/wait"]})
    await cluster.client.create(WIDGETS, "default", held)
    await cluster.client.delete(CRDS, "", "widgets.example.com")
    await cluster.client.patch(CRDS, "", "widgets.example.com", {"metadata": {"finalizers": None}})
    assert (await expect_api_error(cluster.client.list(WIDGETS))).code == 404


@pytest.mark.parametrize(("plural", "kind"), [("leases", "Rent"), ("rents", "Lease")])
async def test_crd_does_not_shadow_builtin_resource(cluster: Engine, plural: str, kind: str) -> None:
    leases, group = Resource("coordination.k8s.io", "v1", "leases"), "coordination.k8s.io"
    await cluster.client.create(leases, "default", {"metadata": {"name": "a"}, "spec": {"holderIdentity": "me"}})
    crd = definition(plural, kind, version(schema=object_schema()), group=group)
    crd["metadata"]["annotations"] = {"api-approved.kubernetes.io": "unapproved, to see what happens"}
    await cluster.client.create(CRDS, "", crd)
    assert (await conditions(cluster, f"{plural}.{group}"))["Established"] == "True InitialNamesAccepted"
    assert (await cluster.client.get(leases, "default", "a"))["spec"] == {"holderIdentity": "me"}
    await cluster.client.delete(CRDS, "", f"{plural}.{group}")
    assert (await expect_api_error(cluster.client.get(CRDS, "", f"{plural}.{group}"))).code == 404
    assert (await cluster.client.get(leases, "default", "a"))["kind"] == "Lease"
    lease = cluster.registry.table.get_by_kind(group, "v1", "Lease")
    assert lease is not None
    assert lease.plural == "leases"


async def test_crd_with_foreign_finalizer_is_still_served_after_cleanup(cluster: Engine) -> None:
    await cluster.client.create(CRDS, "", with_metadata(definition(), finalizers=["example.com/mine"]))
    await cluster.client.create(WIDGETS, "default", custom_object("a"))
    await cluster.client.delete(CRDS, "", "widgets.example.com")
    assert (await conditions(cluster))["Terminating"] == "False InstanceDeletionCompleted"
    assert (await cluster.client.list(WIDGETS)).items == []
    await cluster.client.create(WIDGETS, "default", custom_object("b"))


async def test_conflicting_name_is_accepted_once_released(cluster: Engine) -> None:
    await create_widget_crd(cluster, names={"shortNames": ["x"]})
    other = definition("gizmos", "Widget")
    await cluster.client.create(CRDS, "", other)
    assert (await conditions(cluster, "gizmos.example.com"))["NamesAccepted"] == "False ListKindConflict"
    assert (await expect_api_error(cluster.client.list(crd_resource("gizmos")))).code == 404
    await cluster.client.delete(CRDS, "", "widgets.example.com")
    assert (await conditions(cluster, "gizmos.example.com"))["Established"] == "True InitialNamesAccepted"
    assert (await cluster.client.list(crd_resource("gizmos"))).items == []


SPEC = {"type": "object", "properties": {"size": {"type": "integer"}, "color": {"type": "string"}}}
NARROW = {"type": "object", "properties": {"size": {"type": "integer"}}}


async def test_write_applies_defaults_of_request_and_storage_versions(cluster: Engine) -> None:
    both, text = {"type": "string", "default": "new"}, {"type": "string", "default": "added"}
    old = version("v1beta1", schema=object_schema(spec=object_schema(both={**both, "default": "old"})), stored=False)
    await create_widget_crd(cluster, old, version(schema=object_schema(spec=object_schema(both=both, more=text))))
    written = custom_object("a", api_version="example.com/v1beta1", spec={})
    assert (await cluster.client.create(crd_resource(name="v1beta1"), "default", written))["spec"] == {"both": "old"}
    assert (await cluster.client.get(WIDGETS, "default", "a"))["spec"] == {"both": "old", "more": "added"}


async def test_versions_serve_the_same_objects(cluster: Engine) -> None:
    old = version("v1beta1", schema=object_schema(spec=NARROW), stored=False, deprecated=True)
    await create_widget_crd(cluster, version(schema=object_schema(spec=SPEC)), old)
    await cluster.client.create(WIDGETS, "default", custom_object("a", spec={"size": 1, "color": "red"}))
    older = await cluster.client.get(crd_resource(name="v1beta1"), "default", "a")
    assert (older["apiVersion"], older["spec"]) == ("example.com/v1beta1", {"size": 1})
    older["spec"]["size"] = 2
    changed = await cluster.client.update(crd_resource(name="v1beta1"), "default", older)
    assert changed["spec"] == {"size": 2}
    assert (await cluster.client.get(WIDGETS, "default", "a"))["spec"] == {"size": 2}, "color is pruned"


async def test_unserved_version_returns_404(cluster: Engine) -> None:
    await create_widget_crd(cluster, version(), version("v2", stored=False))
    await cluster.client.create(crd_resource(name="v2"), "default", custom_object("a", api_version="example.com/v2"))
    await update_first_version(cluster, served=False)
    assert (await expect_api_error(cluster.client.get(WIDGETS, "default", "a"))).code == 404
    assert (await cluster.client.get(crd_resource(name="v2"), "default", "a"))["apiVersion"] == "example.com/v2"
    assert (await expect_api_error(cluster.client.get(API_SERVICES, "", "v1.example.com"))).code == 404


async def test_schema_change_applies_to_stored_objects(cluster: Engine) -> None:
    await create_widget_crd(cluster, version(schema=object_schema(spec=SPEC)))
    before = await cluster.client.create(WIDGETS, "default", custom_object("a", spec={"size": 1, "color": "red"}))
    spec = object_schema(size={"type": "integer"}, more={"type": "string", "default": "d"})
    await update_first_version(cluster, schema={"openAPIV3Schema": object_schema(spec=spec)})
    after = await cluster.client.get(WIDGETS, "default", "a")
    assert after["spec"] == {"size": 1, "more": "d"}
    assert after["metadata"]["resourceVersion"] == before["metadata"]["resourceVersion"], "it was not rewritten"


async def test_new_selectable_field_matches_existing_objects(cluster: Engine) -> None:
    await create_widget_crd(cluster, version(schema=object_schema(spec=SPEC)))
    for name, color in (("a", "red"), ("b", "blue")):
        await cluster.client.create(WIDGETS, "default", custom_object(name, spec={"color": color}))
    error = await expect_api_error(cluster.client.list(WIDGETS, field_selector="spec.color=red"))
    assert error.message == "field label not supported: spec.color"
    await update_first_version(cluster, selectableFields=[{"jsonPath": ".spec.color"}])
    listed = await cluster.client.list(WIDGETS, field_selector="spec.color=red")
    assert [item["metadata"]["name"] for item in listed.items] == ["a"]


async def test_status_increments_generation_only_without_subresource(cluster: Engine) -> None:
    await create_widget_crd(cluster)
    await cluster.client.create(WIDGETS, "default", custom_object("a", spec={"n": 1}, status={"s": 1}))
    changed = await cluster.client.patch(WIDGETS, "default", "a", {"status": {"s": 2}})
    assert changed["metadata"]["generation"] == 2, "without a subresource the status is a field like any other"
    await cluster.client.delete(CRDS, "", "widgets.example.com")
    await create_widget_crd(cluster, version(subresources={"status": {}}))
    created = await cluster.client.create(WIDGETS, "default", custom_object("a", spec={"n": 1}, status={"s": 1}))
    assert "status" not in created
    patch = {"metadata": {"labels": {"by": "status"}}, "spec": {"n": 9}, "status": {"s": 2}}
    changed = await cluster.client.patch(WIDGETS, "default", "a", patch, subresource="status")
    assert (changed["status"], changed["spec"], changed["metadata"]["generation"]) == ({"s": 2}, {"n": 1}, 1)
    assert "labels" not in changed["metadata"]
    changed = await cluster.client.patch(WIDGETS, "default", "a", {"spec": {"n": 2}, "status": {"s": 3}})
    assert (changed["status"], changed["metadata"]["generation"]) == ({"s": 2}, 2)


async def test_custom_resources_are_deleted_with_namespace_or_owner() -> None:
    async with Engine(nodes=0, clock="virtual") as cluster:
        await create_widget_crd(cluster)
        await cluster.client.create(NAMESPACES, "", {"metadata": {"name": "ns"}})
        await cluster.client.create(WIDGETS, "ns", custom_object("inside"))
        owner = await cluster.client.create(WIDGETS, "default", custom_object("owner"))
        reference = {"apiVersion": "example.com/v1", "kind": "Widget", "name": "owner", "uid": owner["metadata"]["uid"]}
        owned = with_metadata(config_map("owned"), ownerReferences=[reference])
        await cluster.client.create(CONFIG_MAPS, "default", owned)
        dependent = custom_object("below", metadata={"ownerReferences": [reference]})
        await cluster.client.create(WIDGETS, "default", dependent)
        await cluster.client.delete(NAMESPACES, "", "ns")
        await cluster.client.delete(WIDGETS, "default", "owner")
        await cluster.advance("5s")
        assert (await cluster.client.list(WIDGETS)).items == []
        assert (await expect_api_error(cluster.client.get(NAMESPACES, "", "ns"))).code == 404
        assert (await expect_api_error(cluster.client.get(CONFIG_MAPS, "default", "owned"))).code == 404
        check_consistency(cluster.store)


async def apply_spec(cluster: Engine, spec: JsonObject) -> JsonObject:
    """Return the applied object, or the Status of the failure."""
    path = "/apis/example.com/v1/namespaces/default/widgets/a?fieldManager=test"
    headers = {"Content-Type": "application/apply-patch+yaml"}
    async with connected(cluster.port) as wire:
        result: JsonObject = (await wire("PATCH", path, custom_object("a", spec=spec), **headers)).json()
    return result


async def test_apply_prunes_unknown_fields_below_object_that_preserves_them(cluster: Engine) -> None:
    inner = object_schema(n={"type": "integer"})
    spec = object_schema(open=object_schema(inner=inner) | {"x-kubernetes-preserve-unknown-fields": True}, closed=inner)
    await create_widget_crd(cluster, version(schema=object_schema(spec=spec)))
    applied = await apply_spec(cluster, {"open": {"inner": {"n": 1, "extra": 2}}})
    assert applied["spec"] == {"open": {"inner": {"n": 1}}}
    assert "field not declared in schema" in (await apply_spec(cluster, {"closed": {"extra": 2}}))["message"]


async def test_apply_checks_scalars_by_declared_type_and_format(cluster: Engine) -> None:
    size = {"type": "string", "x-kubernetes-int-or-string": True}
    spec = object_schema(size=size, when={"type": "string", "format": "date-time"})
    await create_widget_crd(cluster, version(schema=object_schema(spec=spec)))
    assert ".spec.size: expected string" in (await apply_spec(cluster, {"size": 1}))["message"]
    assert (await apply_spec(cluster, {"when": 1}))["code"] == 422


async def test_apply_fails_if_stored_object_does_not_match_new_schema(cluster: Engine) -> None:
    await create_widget_crd(cluster)
    await apply_spec(cluster, {"size": "large"})
    versions = [version(schema=object_schema(spec=object_schema(size={"type": "integer"})))]
    await cluster.client.patch(CRDS, "", "widgets.example.com", {"spec": {"versions": versions}})
    assert (await apply_spec(cluster, {"size": 1}))["message"] == (
        "failed to create typed live object (default/a; example.com/v1, Kind=Widget): "
        ".spec.size: expected numeric (int or float), got string"
    )
    await cluster.client.patch(WIDGETS, "default", "a", {"spec": {"size": 1}})
    assert (await apply_spec(cluster, {"size": 2}))["reason"] == "Conflict"


async def test_policy_type_checking_knows_metadata_of_custom_resource(cluster: Engine) -> None:
    await create_widget_crd(cluster)
    rules = [{"operations": ["*"], "apiGroups": ["example.com"], "apiVersions": ["v1"], "resources": ["widgets"]}]
    checked = policy(
        "object.metadata.labels.a == object.metadata.namespace + object.kind", "object.metadata.nope", rules=rules
    )
    warnings = collect_type_warnings(checked, cluster.registry.table)
    assert [warning["fieldRef"] for warning in warnings] == ["spec.validations[1].expression"]


async def test_only_one_concurrent_large_crd_with_same_kind_is_accepted() -> None:
    crds = [definition(f"{letter}s") for letter in "abcdefgh"]
    for crd in crds:
        crd["metadata"]["annotations"] = {"padding": "x" * LARGE_INPUT_BYTES}
    async with Engine(nodes=0, controllers="none") as cluster:
        await asyncio.gather(*(cluster.client.create(CRDS, "", crd) for crd in crds))
        stored = (await cluster.client.list(CRDS, "")).items
    assert [crd["status"]["acceptedNames"]["kind"] for crd in stored].count("Widget") == 1
