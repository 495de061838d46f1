"""Test admission webhook matching, requests and responses over HTTPS."""

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import (
    AUTOSCALERS,
    CONFIG_MAPS,
    CONTROLLER_REVISIONS,
    DEPLOYMENTS,
    LEASES,
    NAMESPACES,
    NODES,
    PODS,
    Resource,
)
from kube32_sim.cluster.engine import Engine
from tests.support.apiserver import create_widget_crd
from tests.support.crds import custom_object, object_schema, version
from tests.support.objects import config_map, deployment, node, pod, with_metadata
from tests.support.webhook import (
    MUTATING,
    VALIDATING,
    WebhookServer,
    expect_api_error,
    label_response,
    patch_response,
    rule,
)
from tests.support.wire import RawConnection

PATH = "/api/v1/namespaces/default/configmaps"
CREATE_MAPS = rule(["configmaps"], ["CREATE"])
ALL_MAPS = rule(["configmaps"], ["*"])


async def create_config_map(cluster: Engine, name: str = "a", **labels: str) -> JsonObject:
    return await cluster.client.create(CONFIG_MAPS, "default", with_metadata(config_map(name), labels=labels))


async def test_admission_review_describes_create_request(
    bare: Engine, wire: RawConnection, hook: WebhookServer
) -> None:
    await hook.configure(bare, VALIDATING, "v", ALL_MAPS)
    response = await wire("POST", f"{PATH}?fieldManager=me&fieldValidation=Strict", config_map("a", k="v"))
    assert response.status == 201
    [review], [body] = hook.reviews, hook.bodies
    assert (body["kind"], body["apiVersion"]) == ("AdmissionReview", "admission.k8s.io/v1")
    assert review["path"] == "/v?timeout=10s"
    assert review["kind"] == review["requestKind"] == {"group": "", "version": "v1", "kind": "ConfigMap"}
    assert review["resource"] == {"group": "", "version": "v1", "resource": "configmaps"}
    assert (review["name"], review["namespace"], review["operation"]) == ("a", "default", "CREATE")
    assert review["userInfo"]["groups"] == ["system:masters", "system:authenticated"]
    assert review["oldObject"] is None
    assert review["dryRun"] is False
    assert review["options"] == {
        "kind": "CreateOptions",
        "apiVersion": "meta.k8s.io/v1",
        "fieldManager": "me",
        "fieldValidation": "Strict",
    }
    created = review["object"]
    assert (created["kind"], created["apiVersion"], created["data"]) == ("ConfigMap", "v1", {"k": "v"})
    assert created["metadata"]["uid"] == response.json()["metadata"]["uid"]


async def test_update_and_delete_reviews_include_old_object(bare: Engine, hook: WebhookServer) -> None:
    await create_config_map(bare)
    await hook.configure(bare, VALIDATING, "v", ALL_MAPS)
    await bare.client.update(CONFIG_MAPS, "default", config_map("a", k="v"))
    await bare.client.patch(CONFIG_MAPS, "default", "a", {"data": {"k": "w"}})
    await bare.client.delete(CONFIG_MAPS, "default", "a", options={"propagationPolicy": "Background"})
    actual = [
        (item["operation"], item["options"]["kind"], (item["object"] or {}).get("data"), item["oldObject"].get("data"))
        for item in hook.reviews
    ]
    assert actual == [
        ("UPDATE", "UpdateOptions", {"k": "v"}, None),
        ("UPDATE", "PatchOptions", {"k": "w"}, {"k": "v"}),
        ("DELETE", "DeleteOptions", None, {"k": "w"}),
    ]
    assert hook.reviews[2]["options"]["propagationPolicy"] == "Background"


async def test_review_of_dry_run_delete_has_dry_run_option(bare: Engine, hook: WebhookServer) -> None:
    await create_config_map(bare)
    await hook.configure(bare, VALIDATING, "v", ALL_MAPS)
    await bare.client.delete(CONFIG_MAPS, "default", "a", options={"dryRun": ["All"]})
    assert hook.reviews[0]["options"]["dryRun"] == ["All"]


DENIALS = {
    "no status": ({}, 400, "", "denied the request without explanation"),
    "a message": ({"status": {"message": "no"}}, 400, "", "denied the request: no"),
    "a reason": ({"status": {"reason": "NotNow"}}, 400, "NotNow", "denied the request: NotNow"),
    "a code": (
        {"status": {"code": 403, "reason": "Forbidden", "message": "x"}},
        403,
        "Forbidden",
        "denied the request: x",
    ),
    "no failure": ({"status": {"code": 200, "message": "x"}}, 400, "", "denied the request: x"),
}


@pytest.mark.parametrize("kind", [MUTATING, VALIDATING], ids=["mutating", "validating"])
async def test_denial_status_is_returned_to_client(bare: Engine, hook: WebhookServer, kind: Resource) -> None:
    await hook.configure(bare, kind, "v", CREATE_MAPS)
    for response, code, reason, text in DENIALS.values():
        hook.handlers["v"] = lambda _, denial=response: {"allowed": False, **denial}
        error = await expect_api_error(create_config_map(bare))
        assert (error.code, error.reason, error.message) == (code, reason, f'admission webhook "v.example.com" {text}')
    assert bare.store.get(("", "configmaps"), "default/a") is None


async def test_warnings_are_returned_on_success_and_denial(
    bare: Engine, wire: RawConnection, hook: WebhookServer
) -> None:
    await hook.configure(bare, MUTATING, "m", CREATE_MAPS, handler=lambda _: {"allowed": True, "warnings": ["careful"]})
    await hook.configure(
        bare, VALIDATING, "v", CREATE_MAPS, handler=lambda _: {"allowed": True, "warnings": ["hm", "hm"]}
    )
    assert (await wire("POST", PATH, config_map("a"))).headers["warning"] == ['299 - "careful"', '299 - "hm"']
    hook.handlers["v"] = lambda _: {"allowed": False, "warnings": ["mind"]}
    response = await wire("POST", PATH, config_map("b"))
    assert (response.status, response.headers["warning"]) == (400, ['299 - "careful"', '299 - "mind"'])


async def test_delete_collection_returns_warnings(bare: Engine, wire: RawConnection, hook: WebhookServer) -> None:
    await create_config_map(bare, "a")
    await create_config_map(bare, "b")
    rules = rule(["configmaps"], ["DELETE"])
    await hook.configure(bare, VALIDATING, "v", rules, handler=lambda _: {"allowed": True, "warnings": ["mind"]})
    response = await wire("DELETE", PATH)
    assert (response.status, response.headers["warning"]) == (200, ['299 - "mind"'])


async def test_patch_is_applied_before_defaulting_and_validation(bare: Engine, hook: WebhookServer) -> None:
    container = {"name": "sidecar", "image": "i", "unknown": 1}
    add_container = {"op": "add", "path": "/spec/containers/-", "value": container}
    await hook.configure(
        bare, MUTATING, "m", rule(["pods"], ["CREATE"]), handler=lambda _: patch_response(add_container)
    )
    created = await bare.client.create(PODS, "default", pod("p"))
    added = created["spec"]["containers"][1]
    assert added["name"] == "sidecar"
    assert added["terminationMessagePath"] == "/dev/termination-log"
    assert "unknown" not in added
    owned = {entry["manager"] for entry in created["metadata"]["managedFields"]}
    assert owned == {"kube32-sim"}
    assert "sidecar" not in str(created["metadata"]["managedFields"])  # Fields added by admission have no manager.
    container["name"] = "No Name"
    error = await expect_api_error(bare.client.create(PODS, "default", pod("q")))
    assert error.code == 422
    assert "spec.containers[1].name" in error.message


async def test_webhook_can_replace_a_number_with_a_boolean(bare: Engine, hook: WebhookServer) -> None:
    response = patch_response({"op": "replace", "path": "/data/enabled", "value": True})
    await hook.configure(
        bare, MUTATING, "m", rule(["controllerrevisions"], ["CREATE"], "apps"), handler=lambda _: response
    )
    revision = {"metadata": {"name": "a"}, "data": {"enabled": 1}}
    created = await bare.client.create(CONTROLLER_REVISIONS, "default", revision)
    assert created["data"]["enabled"] is True


async def test_mutating_webhooks_run_in_order_before_validating(bare: Engine, hook: WebhookServer) -> None:
    """Configurations are ordered by name, and their webhooks by position."""
    hooks: dict[str, JsonObject] = {path: {"rules": [CREATE_MAPS]} for path in ("z", "c", "d")}
    await hook.configure(bare, VALIDATING, "v", CREATE_MAPS)
    await hook.configure(bare, MUTATING, "y", CREATE_MAPS)
    await hook.configure_all(bare, MUTATING, "x", hooks)
    hook.handlers |= dict.fromkeys(hooks, lambda _: {"allowed": True})
    await create_config_map(bare)
    assert hook.called == ["z", "c", "d", "y", "v"]


async def test_earlier_if_needed_webhooks_are_reinvoked_once_after_mutation(bare: Engine, hook: WebhookServer) -> None:
    reinvoked = {"rules": [CREATE_MAPS], "reinvocationPolicy": "IfNeeded"}
    hooks: dict[str, JsonObject] = {"a": reinvoked, "b": {"rules": [CREATE_MAPS]}, "c": reinvoked, "d": reinvoked}
    await hook.configure_all(bare, MUTATING, "m", hooks)
    hook.handlers |= dict.fromkeys(hooks, lambda _: {"allowed": True})
    hook.handlers["c"] = lambda _: label_response("c")
    created = await create_config_map(bare)
    assert hook.called == ["a", "b", "c", "d", "a"]
    assert hook.reviews[-1]["object"]["metadata"]["labels"] == created["metadata"]["labels"] == {"c": "1"}
    hook.reviews.clear()
    hook.handlers["c"] = lambda _: {"allowed": True}
    await create_config_map(bare, "b")
    assert hook.called == ["a", "b", "c", "d"]


async def test_webhooks_match_by_rules_selectors_and_conditions(bare: Engine, hook: WebhookServer) -> None:
    await hook.configure(bare, VALIDATING, "namespaces", CREATE_MAPS, namespaceSelector={"matchLabels": {"x": "y"}})
    await hook.configure(bare, VALIDATING, "objects", ALL_MAPS, objectSelector={"matchLabels": {"app": "a"}})
    await hook.configure(bare, VALIDATING, "others", rule(["secrets", "pods"], ["*"]))
    conditions = [
        {"name": "one", "expression": "request.operation != 'DELETE'"},
        {"name": "two", "expression": "object.metadata.name == 'm'"},
    ]
    await hook.configure(bare, VALIDATING, "conditions", ALL_MAPS, matchConditions=conditions)
    await create_config_map(bare)
    await create_config_map(bare, "m")
    assert hook.called == ["conditions"]
    await bare.client.patch(NAMESPACES, "", "default", {"metadata": {"labels": {"x": "y"}}})
    hook.reviews.clear()
    await create_config_map(bare, "b", app="a")
    await bare.client.update(CONFIG_MAPS, "default", config_map("b"))  # The old object matches the selector.
    await bare.client.delete(CONFIG_MAPS, "default", "b")
    assert sorted(hook.called) == ["namespaces", "objects", "objects"]


async def test_match_condition_error_follows_failure_policy(bare: Engine, hook: WebhookServer) -> None:
    failing = [{"name": "c", "expression": "object.data.missing == 'x'"}]
    await hook.configure(bare, VALIDATING, "v", CREATE_MAPS, matchConditions=failing, failurePolicy="Ignore")
    await create_config_map(bare)
    await hook.configure(bare, VALIDATING, "w", CREATE_MAPS, matchConditions=failing)
    error = await expect_api_error(create_config_map(bare, "b"))
    assert (error.code, error.reason) == (403, "Forbidden")
    assert error.message.startswith('configmaps "b" is forbidden: ')
    assert hook.called == []


async def test_equivalent_match_policy_converts_versions(bare: Engine, hook: WebhookServer) -> None:
    scalers = rule(["horizontalpodautoscalers"], ["CREATE"], "autoscaling")
    cpu = patch_response({"op": "replace", "path": "/spec/targetCPUUtilizationPercentage", "value": 70})
    await hook.configure(bare, MUTATING, "m", scalers, handler=lambda _: cpu)
    await hook.configure(bare, VALIDATING, "exact", scalers, matchPolicy="Exact")
    target = {"kind": "Deployment", "name": "d", "apiVersion": "apps/v1"}
    metric = {
        "type": "Resource",
        "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}},
    }
    spec = {"scaleTargetRef": target, "maxReplicas": 3, "metrics": [metric]}
    created = await bare.client.create(AUTOSCALERS, "default", {"metadata": {"name": "h"}, "spec": spec})
    assert created["spec"]["metrics"][0]["resource"]["target"]["averageUtilization"] == 70
    [review] = hook.reviews
    assert (review["resource"]["version"], review["requestResource"]["version"]) == ("v1", "v2")
    assert review["object"]["spec"]["targetCPUUtilizationPercentage"] == 50


async def test_subresources_match_their_own_rules(bare: Engine, hook: WebhookServer) -> None:
    await bare.client.create(NODES, "", node("n"))
    await hook.configure(bare, VALIDATING, "status", rule(["nodes/status", "pods/*"], ["*"]))
    await hook.configure(bare, VALIDATING, "whole", rule(["nodes", "pods"], ["*"]))
    await bare.client.patch(NODES, "", "n", {"status": {"phase": "x"}}, subresource="status")
    assert (hook.called, hook.reviews[0]["subResource"]) == (["status"], "status")
    await bare.client.create(PODS, "default", pod("p"))
    hook.reviews.clear()
    binding = {"metadata": {"name": "p"}, "target": {"kind": "Node", "name": "n"}}
    hook.handlers["status"] = lambda _: {"allowed": False}
    error = await expect_api_error(bare.client.create(PODS, "default", binding, subresource="binding", name="p"))
    assert error.message == 'admission webhook "status.example.com" denied the request without explanation'
    [review] = hook.reviews
    assert (review["kind"]["kind"], review["operation"], review["subResource"]) == ("Binding", "CREATE", "binding")
    assert review["object"]["target"]["name"] == "n"


async def test_scale_webhook_receives_and_mutates_scale_object(bare: Engine, hook: WebhookServer) -> None:
    await bare.client.create(DEPLOYMENTS, "default", deployment("d"))
    scale_down = patch_response({"op": "replace", "path": "/spec/replicas", "value": 2})
    await hook.configure(
        bare, MUTATING, "m", rule(["deployments/scale"], ["UPDATE"], "apps"), handler=lambda _: scale_down
    )
    await hook.configure(bare, VALIDATING, "v", rule(["deployments"], ["UPDATE"], "apps"))
    scale = await bare.client.patch(DEPLOYMENTS, "default", "d", {"spec": {"replicas": 9}}, subresource="scale")
    assert scale["spec"]["replicas"] == 2
    [review] = hook.reviews
    assert review["kind"] == {"group": "autoscaling", "version": "v1", "kind": "Scale"}
    assert (review["object"]["spec"]["replicas"], review["oldObject"]["spec"]["replicas"]) == (9, 1)


async def test_webhook_is_called_for_exec_and_eviction(bare: Engine, wire: RawConnection, hook: WebhookServer) -> None:
    await bare.client.create(PODS, "default", pod("p"))
    await hook.configure(
        bare, VALIDATING, "v", rule(["pods/eviction", "pods/exec", "pods"], ["CREATE", "CONNECT", "DELETE"])
    )
    hook.handlers["v"] = lambda request: {"allowed": request["operation"] == "CREATE"}
    response = await wire(
        "POST", "/api/v1/namespaces/default/pods/p/exec?command=ls&command=-l&container=c&stdout=true"
    )
    assert (response.status, hook.reviews[0]["operation"]) == (400, "CONNECT")
    assert hook.reviews[0]["object"] == {
        "kind": "PodExecOptions",
        "apiVersion": "v1",
        "stdout": True,
        "container": "c",
        "command": ["ls", "-l"],
    }
    eviction = {"metadata": {"name": "p"}}
    await bare.client.create(PODS, "default", eviction, subresource="eviction", name="p")
    assert hook.called == ["v", "v"]  # The eviction's deletion is not reviewed separately.
    assert hook.reviews[1]["kind"]["kind"] == "Eviction"


async def test_dry_run_requires_webhook_without_side_effects(
    bare: Engine, wire: RawConnection, hook: WebhookServer
) -> None:
    path = f"{PATH}?dryRun=All"
    await hook.configure(
        bare, MUTATING, "m", CREATE_MAPS, handler=lambda _: label_response("m"), sideEffects="NoneOnDryRun"
    )
    response = await wire("POST", path, config_map("a"))
    assert (response.status, response.json()["metadata"]["labels"]) == (201, {"m": "1"})
    assert hook.reviews[0]["dryRun"] is True
    assert hook.reviews[0]["options"]["dryRun"] == ["All"]
    assert bare.store.get(("", "configmaps"), "default/a") is None
    stored = bare.store.get(("admissionregistration.k8s.io", "mutatingwebhookconfigurations"), "m")
    assert stored is not None
    obj = stored.copy()
    obj["webhooks"][0]["sideEffects"] = "Some"
    await bare.store.update(stored.group_resource, "m", lambda _: obj)  # Only v1beta1 accepted this value.
    response = await wire("POST", path, config_map("a"))
    assert response.status == 400
    assert response.json()["message"] == 'admission webhook "m.example.com" does not support dry run'


async def test_lease_renewals_pass_through_webhooks(hook: WebhookServer) -> None:
    async with Engine(nodes=1, clock="virtual") as cluster:
        await cluster.advance("60s")
        await hook.configure(cluster, VALIDATING, "v", rule(["leases"], ["UPDATE"], "coordination.k8s.io"))
        [before] = (await cluster.client.list(LEASES, "kube-node-lease")).items
        await cluster.advance("60s")
        assert hook.called
        [after] = (await cluster.client.list(LEASES, "kube-node-lease")).items
        assert after["spec"]["renewTime"] > before["spec"]["renewTime"]


async def test_custom_resource_is_converted_to_webhook_version(
    bare: Engine, wire: RawConnection, hook: WebhookServer
) -> None:
    """The mutated object is pruned, defaulted and validated against the schema."""
    fields = {"size": {"type": "integer", "maximum": 5}, "color": {"type": "string", "default": "red"}}
    served = {"schema": object_schema(spec=object_schema(**fields)), "subresources": {"status": {}}}
    await create_widget_crd(bare, version("v1", **served), version("v2", stored=False, **served))
    await hook.configure(bare, MUTATING, "m", rule(["widgets"], ["CREATE"], "example.com", "v2"))
    value: JsonObject = {"size": 3, "more": 1}
    hook.handlers["m"] = lambda _: patch_response({"op": "add", "path": "/spec", "value": value})
    path = "/apis/example.com/v1/namespaces/default/widgets"
    created = (await wire("POST", path, custom_object("w"))).json()
    assert (created["apiVersion"], created["spec"]) == ("example.com/v1", {"size": 3, "color": "red"})
    [review] = hook.reviews
    assert (review["object"]["apiVersion"], review["kind"]["version"]) == ("example.com/v2", "v2")
    assert review["requestKind"] == {"group": "example.com", "version": "v1", "kind": "Widget"}
    value["size"] = 9
    response = await wire("POST", path, custom_object("x"))
    assert response.status == 422
    assert "spec.size" in response.json()["message"]
    await wire("DELETE", f"{path}/w")
    assert bare.store.list(("example.com", "widgets")) == []


async def test_name_is_generated_between_mutating_and_validating_webhooks(bare: Engine, hook: WebhookServer) -> None:
    await hook.configure(bare, MUTATING, "m", CREATE_MAPS)
    await hook.configure(bare, VALIDATING, "v", CREATE_MAPS)
    created = await bare.client.create(CONFIG_MAPS, "default", {"metadata": {"generateName": "a-"}})
    assert [review.get("name") for review in hook.reviews] == [None, created["metadata"]["name"]]
    hook.handlers["m"] = lambda _: patch_response({"op": "add", "path": "/metadata/name", "value": "mine"})
    created = await bare.client.create(CONFIG_MAPS, "default", {"metadata": {"generateName": "a-"}})
    assert created["metadata"]["name"] == "mine"


async def test_configuration_change_applies_to_next_write(bare: Engine, hook: WebhookServer) -> None:
    await hook.configure(bare, VALIDATING, "v", CREATE_MAPS)
    await create_config_map(bare)
    await bare.client.patch(VALIDATING, "", "v", {"webhooks": None})
    await create_config_map(bare, "b")
    assert len(hook.reviews) == 1


async def test_review_includes_impersonated_user(bare: Engine, wire: RawConnection, hook: WebhookServer) -> None:
    await hook.configure(bare, VALIDATING, "v", CREATE_MAPS)
    await wire("POST", PATH, config_map("a"), Impersonate_User="jane", Impersonate_Group="system:masters")
    assert hook.reviews[0]["userInfo"] == {"username": "jane", "groups": ["system:masters", "system:authenticated"]}


async def test_webhooks_with_same_ca_share_one_connection(bare: Engine) -> None:
    async with WebhookServer().serving() as hook:
        for name in ("v", "w"):
            await hook.configure(bare, MUTATING, name, CREATE_MAPS)
        for name in ("a", "b", "c"):
            await create_config_map(bare, name)
    assert (len(hook.reviews), hook.connections) == (6, 1)


async def test_namespace_review_uses_its_name_as_namespace(bare: Engine, hook: WebhookServer) -> None:
    await hook.configure(bare, VALIDATING, "v", rule(["namespaces"], ["*"]))
    await bare.client.create(NAMESPACES, "", {"metadata": {"name": "n"}})
    await bare.client.patch(NAMESPACES, "", "n", {"metadata": {"labels": {"a": "b"}}})
    assert [(item["namespace"], item["name"]) for item in hook.reviews] == [("n", "n"), ("n", "n")]


async def test_controllers_and_kubelets_use_upstream_identities(hook: WebhookServer) -> None:
    async with Engine(nodes=1, clock="virtual") as cluster:
        named = [("pods", ["CREATE", "DELETE"]), ("pods/status", ["*"]), ("serviceaccounts", ["CREATE"])]
        rules = [rule([resource], verbs) for resource, verbs in named]
        roles = Resource("rbac.authorization.k8s.io", "v1", "clusterroles")
        await hook.configure(cluster, VALIDATING, "v", *rules, rule([roles.plural], ["UPDATE"], roles.group))
        labels = {"rbac.authorization.k8s.io/aggregate-to-admin": "true"}
        role = {"metadata": {"name": "r", "labels": labels}}
        await cluster.client.create(
            roles, "", {**role, "rules": [{"apiGroups": ["x"], "resources": ["y"], "verbs": ["get"]}]}
        )
        await cluster.client.create(DEPLOYMENTS, "default", deployment("d"))
        await cluster.client.create(NAMESPACES, "", {"metadata": {"name": "n"}})
        await cluster.advance("10s")
        await cluster.client.delete(DEPLOYMENTS, "default", "d")
        await cluster.advance("60s")
    reviews = {
        (item["operation"], item["resource"]["resource"], item.get("subResource")): item for item in hook.reviews
    }
    prefix = "system:serviceaccount:kube-system:"
    accounts = ["system:serviceaccounts", "system:serviceaccounts:kube-system", "system:authenticated"]
    assert {key: (item["userInfo"]["username"], item["userInfo"]["groups"]) for key, item in reviews.items()} == {
        ("CREATE", "pods", None): (f"{prefix}deployment-controller", accounts),
        ("UPDATE", "pods", "status"): ("system:node:esp32-node-01", ["system:nodes", "system:authenticated"]),
        ("DELETE", "pods", None): ("system:node:esp32-node-01", ["system:nodes", "system:authenticated"]),
        ("CREATE", "serviceaccounts", None): (f"{prefix}service-account-controller", accounts),
        ("UPDATE", "clusterroles", None): (f"{prefix}clusterrole-aggregation-controller", accounts),
    }
    first = next(item for item in hook.reviews if item["operation"] == "DELETE")
    assert first["userInfo"]["username"] == "system:serviceaccount:kube-system:generic-garbage-collector"
