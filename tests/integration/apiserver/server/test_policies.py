"""Test validating and mutating admission policies over HTTP."""

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CONFIG_MAPS, DEPLOYMENTS, NAMESPACES, PODS, Resource
from kube32_sim.cluster.engine import Engine
from tests.support.apiserver import POLICIES, POLICY_BINDINGS, create_widget_crd, enforce_policy, list_names
from tests.support.crds import CRDS, crd_resource, custom_object, definition, object_schema, version
from tests.support.objects import config_map, with_kind
from tests.support.policies import binding, mutating_policy, params_of, policy, stored_deployment
from tests.support.wire import RawConnection

GROUP = "admissionregistration.k8s.io"
PATH = "/apis/apps/v1/namespaces/default/deployments"


def rules(plural: str, group: str = "apps", *operations: str) -> list[JsonObject]:
    selected = list(operations or ("CREATE", "UPDATE"))
    return [{"operations": selected, "apiGroups": [group], "apiVersions": ["*"], "resources": [plural]}]


async def install_mutating_policy(cluster: Engine, manifest: JsonObject) -> None:
    name = manifest["metadata"]["name"]
    await cluster.client.create(Resource(GROUP, "v1", "mutatingadmissionpolicybindings"), "", binding(name))
    await cluster.client.create(Resource(GROUP, "v1", "mutatingadmissionpolicies"), "", manifest)


async def test_policy_enforces_limit_from_config_map_param(bare: Engine, wire: RawConnection) -> None:
    limit = policy(
        {
            "expression": "object.spec.replicas <= int(params.data.most)",
            "messageExpression": "'at most ' + params.data.most",
            "reason": "Forbidden",
        },
        paramKind={"apiVersion": "v1", "kind": "ConfigMap"},
        rules=rules("deployments"),
    )
    await enforce_policy(bare, limit, paramRef=params_of("limit"))
    denied = await wire("POST", PATH, stored_deployment(replicas=3))
    assert denied.status == 422
    assert "no params found for policy binding" in denied.json()["message"]
    await bare.client.create(CONFIG_MAPS, "default", config_map("limit", most="2"))
    denied = await wire("POST", PATH, stored_deployment(replicas=3))
    message = "ValidatingAdmissionPolicy 'p' with binding 'b' denied request: at most 2"
    assert (denied.status, denied.json()["reason"]) == (403, "Forbidden")
    assert denied.json()["message"] == f'deployments.apps "web" is forbidden: {message}'
    assert (await wire("POST", PATH, stored_deployment(replicas=2))).status == 201
    patch = {"spec": {"replicas": 5}}
    changed = await wire.merge_patch(f"{PATH}/web", patch)
    assert changed.status == 403
    assert (await bare.client.get(DEPLOYMENTS, "default", "web"))["spec"]["replicas"] == 2


async def test_policy_validates_custom_resource_with_custom_resource_param(bare: Engine, wire: RawConnection) -> None:
    sized = version(schema=object_schema(spec=object_schema(size={"type": "integer"})))
    limits = definition("limits", "Limit", sized, scope="Cluster")
    for crd in (limits, definition("widgets", "Widget", sized)):
        await bare.client.create(CRDS, "", crd)
    await bare.client.create(crd_resource("limits"), "", custom_object("small", "Limit", spec={"size": 3}))
    manifest = policy(
        "object.spec.size <= params.spec.size && params.kind == 'Limit'",
        paramKind={"apiVersion": "example.com/v1", "kind": "Limit"},
        rules=rules("widgets", "example.com"),
    )
    await enforce_policy(bare, manifest, paramRef=params_of("small"))
    path = "/apis/example.com/v1/namespaces/default/widgets"
    assert (await wire("POST", path, custom_object("a", spec={"size": 3}))).status == 201
    assert (await wire("POST", path, custom_object("b", spec={"size": 4}))).status == 422


async def test_warn_action_admits_object_with_warning(bare: Engine, wire: RawConnection) -> None:
    manifest = policy(
        {"expression": "has(object.metadata.labels)", "message": "unlabelled"}, rules=rules("deployments")
    )
    await enforce_policy(bare, manifest, actions=["Warn"])
    response = await wire("POST", PATH, stored_deployment())
    assert response.status == 201
    text = "Validation failed for ValidatingAdmissionPolicy 'p' with binding 'b': unlabelled"
    assert response.headers["warning"] == [f'299 - "{text}"']


async def test_policy_sees_only_old_object_on_delete(bare: Engine, wire: RawConnection) -> None:
    guarded = policy(
        "!('keep' in oldObject.metadata.?labels.orValue({}))", "object == null", rules=rules("*", "*", "DELETE")
    )
    await enforce_policy(bare, guarded)
    await bare.client.create(DEPLOYMENTS, "default", stored_deployment(labels={"keep": "1"}))
    await bare.client.create(DEPLOYMENTS, "default", stored_deployment("other"))
    assert (await wire("DELETE", f"{PATH}/web")).status == 422
    assert (await wire("DELETE", f"{PATH}/other")).status == 200
    assert await list_names(bare, DEPLOYMENTS, "default") == ["web"]


async def test_binding_honors_namespace_selector(bare: Engine, wire: RawConnection) -> None:
    match = {"matchPolicy": "Equivalent", "namespaceSelector": {"matchLabels": {"frozen": "yes"}}, "objectSelector": {}}
    await enforce_policy(bare, policy("false", rules=rules("deployments")), matchResources=match)
    for name, labels in (("ice", {"frozen": "yes"}), ("water", {})):
        await bare.client.create(NAMESPACES, "", {"metadata": {"name": name, "labels": labels}})
        obj = stored_deployment(namespace=name)
        status = (await wire("POST", f"/apis/apps/v1/namespaces/{name}/deployments", obj)).status
        assert status == (422 if labels else 201)


async def test_mutating_policy_changes_created_and_dry_run_objects(bare: Engine, wire: RawConnection) -> None:
    labelling = mutating_policy(
        "Object{metadata: Object.metadata{labels: {'by': request.userInfo.username.replace(':', '.')}}}",
        "[JSONPatch{op: 'add', path: '/spec/template/spec/containers/-', value: "
        "Object.spec.template.spec.containers{name: 'side', image: 'envoy'}}]",
        rules=rules("deployments", "apps", "CREATE"),
    )
    await install_mutating_policy(bare, labelling)
    created = (await wire("POST", PATH, stored_deployment())).json()
    assert created["metadata"]["labels"] == {"by": "system.admin"}
    assert [item["name"] for item in created["spec"]["template"]["spec"]["containers"]] == ["main", "side"]
    assert created["spec"]["template"]["spec"]["containers"][1]["terminationMessagePolicy"] == "File"
    managed = {entry["manager"] for entry in created["metadata"]["managedFields"]}
    assert len(managed) == 1
    dry = await wire("POST", f"{PATH}?dryRun=All", stored_deployment("dry"))
    assert dry.json()["metadata"]["labels"] == {"by": "system.admin"}


async def test_mutation_merges_custom_resource_lists_by_schema(bare: Engine, wire: RawConnection) -> None:
    part = object_schema(name={"type": "string"}, n={"type": "integer"}) | {"required": ["name"]}
    parts = {"type": "array", "items": part, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["name"]}
    schema = object_schema(spec=object_schema(parts=parts))
    await create_widget_crd(bare, version(schema=schema))
    manifest = mutating_policy(
        "Object{spec: Object.spec{parts: [Object.spec.parts{name: 'b', n: 2}]}}", rules=rules("widgets", "example.com")
    )
    await install_mutating_policy(bare, manifest)
    obj = custom_object("a", spec={"parts": [{"name": "a", "n": 1}, {"name": "b", "n": 1}]})
    response = await wire("POST", "/apis/example.com/v1/namespaces/default/widgets", obj)
    assert response.json()["spec"]["parts"] == [{"name": "a", "n": 1}, {"name": "b", "n": 2}]


async def test_validating_policy_sees_mutated_object(bare: Engine, wire: RawConnection) -> None:
    growing = mutating_policy(
        "Object{spec: Object.spec{replicas: 9}}",
        rules=rules("deployments"),
        name="grow",
        reinvocation_policy="IfNeeded",
    )
    await install_mutating_policy(bare, growing)
    await enforce_policy(bare, policy("object.spec.replicas < 9", rules=rules("deployments")))
    response = await wire("POST", PATH, stored_deployment())
    assert (response.status, response.json()["message"].rpartition(": ")[2]) == (422, "object.spec.replicas < 9")
    assert not (await bare.client.list(DEPLOYMENTS, "default")).items


async def test_policies_match_scale_and_status_subresources(bare: Engine, wire: RawConnection) -> None:
    await bare.client.create(DEPLOYMENTS, "default", stored_deployment())
    manifest = policy("object.spec.replicas < 3 && object.kind == 'Scale'", rules=rules("deployments/scale"))
    await enforce_policy(bare, manifest)
    for replicas, status in ((2, 200), (4, 422)):
        patch = {"spec": {"replicas": replicas}}
        assert (await wire.merge_patch(f"{PATH}/web/scale", patch)).status == status
    plain = await wire.merge_patch(f"{PATH}/web", {"spec": {"replicas": 5}})
    assert plain.status == 200
    frozen = policy("object.status == oldObject.status", name="s", rules=rules("deployments/status"))
    await enforce_policy(bare, frozen, name="s")
    patch = {"status": {"replicas": 5}}
    assert (await wire.merge_patch(f"{PATH}/web/status", patch)).status == 422


@pytest.mark.parametrize(("resource", "name"), [(POLICIES, "p"), (POLICY_BINDINGS, "b")], ids=["policy", "binding"])
async def test_deleting_policy_or_binding_stops_enforcement(
    bare: Engine, wire: RawConnection, resource: Resource, name: str
) -> None:
    await enforce_policy(bare, policy("false", rules=rules("deployments")))
    assert (await wire("POST", PATH, stored_deployment())).status == 422
    await bare.client.delete(resource, "", name)
    assert (await wire("POST", PATH, stored_deployment())).status == 201


async def test_deny_all_policy_can_still_be_updated(bare: Engine, wire: RawConnection) -> None:
    deny_all = policy("false")
    await enforce_policy(bare, deny_all)
    assert (await wire("POST", PATH, stored_deployment())).status == 422
    path = f"/apis/{GROUP}/v1/validatingadmissionpolicies/p"
    patch = {"spec": {"validations": [{"expression": "true"}]}}
    assert (await wire.merge_patch(path, patch)).status == 200
    assert (await wire("POST", PATH, stored_deployment())).status == 201


async def test_policy_blocks_controller_writes_until_unbound() -> None:
    async with Engine(nodes=1, clock="virtual") as cluster:
        manifest = policy("request.userInfo.username == 'nobody'", rules=rules("pods", "", "CREATE"))
        await enforce_policy(cluster, manifest)
        status = (await cluster.client.get(POLICIES, "", "p"))["status"]
        assert status == {"observedGeneration": 1, "typeChecking": {}}
        await cluster.client.create(DEPLOYMENTS, "default", stored_deployment())
        await cluster.advance("30s")
        assert not (await cluster.client.list(PODS, "default")).items
        await cluster.client.delete(POLICY_BINDINGS, "", "b")
        await cluster.advance("120s")
        assert (await cluster.client.list(PODS, "default")).items


async def test_policy_status_reports_type_errors() -> None:
    async with Engine(nodes=0, clock="virtual") as cluster:
        sized = version(schema=object_schema(spec=object_schema(size={"type": "integer"})))
        await create_widget_crd(cluster, sized)
        manifest = policy("object.spec.size > 1", "object.spec.sise > 1", rules=rules("widgets", "example.com"))
        manifest["spec"]["matchConstraints"]["resourceRules"][0]["apiVersions"] = ["v1"]
        created = await cluster.client.create(POLICIES, "", manifest)
        stored = await cluster.client.get(POLICIES, "", "p")
        (warning,) = stored["status"]["typeChecking"]["expressionWarnings"]
        assert warning["fieldRef"] == "spec.validations[1].expression"
        assert warning["warning"].startswith("example.com/v1, Kind=Widget: ERROR: <input>:1:12: undefined field 'sise'")
        assert stored["metadata"]["resourceVersion"] != created["metadata"]["resourceVersion"]
        stored["spec"]["validations"] = [{"expression": "object.spec.size > 1"}]
        await cluster.client.update(POLICIES, "", stored)
        status = (await cluster.client.get(POLICIES, "", "p"))["status"]
        assert status == {"observedGeneration": 2, "typeChecking": {}}


@pytest.mark.sample(4)
@pytest.mark.parametrize(
    "operation",
    [
        "{op: 'remove', path: '/metadata'}",
        "{op: 'remove', path: '/metadata/name'}",
        "{op: 'replace', path: '/metadata/name', value: 'other'}",
        "{op: 'replace', path: '/metadata/namespace', value: 'kube-system'}",
        "{op: 'add', path: '/metadata/uid', value: 'x'}",
        "{op: 'add', path: '/metadata/managedFields', value: [{}]}",
        "{op: 'add', path: '/metadata/resourceVersion', value: '1'}",
        "{op: 'add', path: '/metadata/deletionTimestamp', value: 'x'}",
        "{op: 'remove', path: '/spec'}",
        "{op: 'replace', path: '/spec', value: 3}",
        "{op: 'replace', path: '/apiVersion', value: 'v2'}",
    ],
)
async def test_malformed_mutation_causes_no_server_error(bare: Engine, wire: RawConnection, operation: str) -> None:
    await bare.client.create(DEPLOYMENTS, "default", stored_deployment("before"))
    await install_mutating_policy(bare, mutating_policy(f"[JSONPatch{operation}]", rules=rules("deployments")))
    created = await wire("POST", PATH, stored_deployment())
    patch = {"spec": {"replicas": 2}}
    changed = await wire.merge_patch(f"{PATH}/before", patch)
    path = f"{PATH}/before?fieldManager=me&force=true"
    manifest = with_kind("Deployment", stored_deployment("before"))
    applied = await wire("PATCH", path, manifest, Content_Type="application/apply-patch+yaml")
    assert max(response.status for response in (created, changed, applied)) < 500
