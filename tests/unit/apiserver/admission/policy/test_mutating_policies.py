"""Mutations and error messages of MutatingAdmissionPolicies."""

import copy
from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from tests.support.policies import (
    Cluster,
    binding,
    mutate,
    mutating_policy,
    namespace,
    param_object,
    params_of,
    request,
    stored_deployment,
)

DENIED = "policy 'p' with binding 'b' denied request: "


def mutated(*expressions: str, obj: JsonObject | None = None, **fields: Any) -> JsonObject:
    return mutate(request(obj or stored_deployment()), mutating_policy(*expressions, **fields))


def mutation_error(*expressions: str, obj: JsonObject | None = None, **fields: Any) -> str:
    with pytest.raises(ApiError) as caught:
        mutated(*expressions, obj=obj, **fields)
    assert caught.value.message.startswith(DENIED)
    return caught.value.message.removeprefix(DENIED)


def containers(obj: JsonObject) -> list[str]:
    return [container["name"] for container in obj["spec"]["template"]["spec"]["containers"]]


SIDECAR = """
Object{spec: Object.spec{template: Object.spec.template{spec: Object.spec.template.spec{
    containers: [Object.spec.template.spec.containers{name: "side", image: "envoy:" + object.metadata.name}]
}}}}
"""


def test_apply_configuration_merges_like_server_side_apply() -> None:
    result = mutated("Object{spec: Object.spec{replicas: 3}}")
    assert result["spec"]["replicas"] == 3
    assert containers(result) == ["main"]
    result = mutated(SIDECAR)
    assert containers(result) == ["main", "side"]
    side = result["spec"]["template"]["spec"]["containers"][1]
    assert side["image"] == "envoy:web"
    assert side["imagePullPolicy"] == "IfNotPresent"


def test_result_is_defaulted_and_input_is_not_modified() -> None:
    obj = stored_deployment()
    before = copy.deepcopy(obj)
    result = mutate(request(obj), mutating_policy(SIDECAR))
    assert obj == before
    assert result["spec"]["template"]["spec"]["containers"][1]["terminationMessagePath"] == "/dev/termination-log"


def test_labels_are_merged_with_existing_labels() -> None:
    source = 'Object{metadata: Object.metadata{labels: {"added": "yes", "old": "new"}}}'
    result = mutated(source, obj=stored_deployment(labels={"old": "x", "kept": "y"}))
    assert result["metadata"]["labels"] == {"added": "yes", "old": "new", "kept": "y"}


def test_absent_optional_field_is_omitted() -> None:
    source = "Object{spec: Object.spec{?replicas: has(object.spec.paused) ? optional.of(7) : optional.none()}}"
    assert mutated(source)["spec"]["replicas"] == 1
    paused = stored_deployment()
    paused["spec"]["paused"] = True
    assert mutated(source, obj=paused)["spec"]["replicas"] == 7


@pytest.mark.parametrize(
    ("operations", "labels"),
    [
        ("[JSONPatch{op: 'add', path: '/metadata/labels/b', value: 'c'}]", {"a": "1", "b": "c"}),
        ("[JSONPatch{op: 'replace', path: '/metadata/labels/a', value: '2'}]", {"a": "2"}),
        ("[JSONPatch{op: 'remove', path: '/metadata/labels/a'}]", {}),
        (
            "[JSONPatch{op: 'add', path: '/metadata/labels/' + jsonpatch.escapeKey('x/y'), value: 'z'}]",
            {"a": "1", "x/y": "z"},
        ),
        ("[JSONPatch{op: 'copy', from: '/metadata/labels/a', path: '/metadata/labels/b'}]", {"a": "1", "b": "1"}),
        ("[JSONPatch{op: 'move', from: '/metadata/labels/a', path: '/metadata/labels/b'}]", {"b": "1"}),
        (
            "[JSONPatch{op: 'test', path: '/metadata/labels/a', value: '1'}, "
            "JSONPatch{op: 'add', path: '/metadata/labels/b', value: '2'}]",
            {"a": "1", "b": "2"},
        ),
        (
            "[JSONPatch{op: 'add', path: '/metadata/labels/b', value: '2'}, "
            "JSONPatch{op: 'test', path: '/metadata/labels/a', value: 'other'}]",
            {"a": "1"},
        ),
        (
            "[has(object.metadata.labels) ? JSONPatch{op: 'add', path: '/metadata/labels/b', value: 'c'} "
            ": JSONPatch{op: 'add', path: '/metadata/labels', value: {'b': 'c'}}]",
            {"a": "1", "b": "c"},
        ),
        ("[JSONPatch{op: 'add', path: '/metadata/labels', value: Object.metadata.labels{b: 'c'}}]", {"b": "c"}),
    ],
)
def test_json_patch_is_applied(operations: str, labels: JsonObject) -> None:
    result = mutated(operations, obj=stored_deployment(labels={"a": "1"}))
    assert result["metadata"].get("labels", {}) == labels


def test_mutation_sees_result_of_previous_mutation() -> None:
    result = mutated(
        "Object{spec: Object.spec{replicas: object.spec.replicas + 1}}",
        "[JSONPatch{op: 'replace', path: '/spec/replicas', value: variables.doubled}]",
        variables=[{"name": "doubled", "expression": "object.spec.replicas * 2"}],
    )
    assert result["spec"]["replicas"] == 4


@pytest.mark.parametrize(
    ("expression", "message"),
    [
        (
            "Object{spec: Object.spec{nothing: 1}}",
            "error applying patch: failed to convert patch object to typed object: .spec.nothing: field not declared "
            "in schema",
        ),
        (
            "Object{spec: Object.spec{replicas: 'x'}}",
            "error applying patch: failed to convert patch object to typed object: .spec.replicas: expected numeric "
            "(int or float), got string",
        ),
        (
            "Object{spec: Object.spec{selector: Object.spec.selector{matchLabels: {'a': 'b'}}}}",
            "error applying patch: invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: "
            ".spec.selector",
        ),
        (
            SIDECAR.replace('image: "envoy:" + object.metadata.name', 'args: ["a"]').strip(),
            "error applying patch: invalid ApplyConfiguration: may not mutate atomic arrays, maps or structs: "
            ".spec.template.spec.containers[0].args",
        ),
        (
            "Object{spec: Object.metadata{replicas: 1}}",
            'type mismatch: unexpected type name "Object.metadata", expected "Object.spec", which matches field name '
            "path from root Object type",
        ),
        (
            "Object{spec: Object.spec{replicas: object.none}}",
            "expression 'Object{spec: Object.spec{replicas: object.none}}' resulted in error: no such key: none",
        ),
        ("{'a': 1}", "compilation error: must evaluate to Object but got map(string, int)"),
        (
            "[JSONPatch{op: 'remove', path: '/metadata/labels/a'}]",
            'JSONPath: remove operation does not apply: doc is missing path: "/metadata/labels/a": missing value',
        ),
        ("[JSONPatch{op: 'replace', path: '', value: {}}]", "Object 'Kind' is missing in '{}'"),
        (
            "Object{metadata: Object.metadata{labels: {'a': quantity('1')}}}",
            "a value of the patch could not be marshalled to JSON: Type is not JSON serializable: OpaqueValue",
        ),
        ("[JSONPatch{op: 'turn', path: '/spec'}]", "JSONPath: Unexpected kind: turn"),
        ("[JSONPatch{op: 'add', path: '/spec/no', value: 1}]", 'strict decoding error: unknown field "spec.no"'),
        (
            "[JSONPatch{op: 'replace', path: '/spec/replicas', value: 'x'}]",
            "json: cannot unmarshal string into Go struct field DeploymentSpec.spec.replicas of type int32",
        ),
    ],
)
def test_mutation_error_follows_failure_policy(expression: str, message: str) -> None:
    assert mutation_error(expression) == message
    assert mutated(expression, failurePolicy="Ignore") == stored_deployment()


def test_denial_has_code_403_and_reason_invalid() -> None:
    with pytest.raises(ApiError) as caught:
        mutated("Object{spec: Object.spec{nothing: 1}}", "[JSONPatch{op: 'turn', path: '/spec'}]")
    error = caught.value
    assert (error.code, error.reason) == (403, "Invalid")
    assert error.details is not None
    assert error.details["name"] == "web"
    assert [cause["message"] for cause in error.details["causes"]] == [
        error.message,
        f"{DENIED}JSONPath: Unexpected kind: turn",
    ]


def test_mutation_is_skipped_for_unmatched_condition_and_delete() -> None:
    condition = [{"name": "many", "expression": "object.spec.replicas > 5"}]
    source = "Object{spec: Object.spec{replicas: 2}}"
    assert mutated(source, matchConditions=condition) == stored_deployment()
    assert mutated(source, matchConditions=condition, obj=stored_deployment(replicas=6))["spec"]["replicas"] == 2
    broken = [{"name": "a", "expression": "object.none == 1"}]
    assert (
        mutation_error(source, matchConditions=broken)
        == "expression 'object.none == 1' resulted in error: no such key: none"
    )
    assert mutate(request(None, stored_deployment()), mutating_policy(source)) == {}


def test_mutation_uses_binding_parameters() -> None:
    cluster = Cluster(namespace(), param_object("p1", {"n": "4"}))
    policy_obj = mutating_policy(
        "Object{spec: Object.spec{replicas: int(params.data.n)}}", paramKind={"apiVersion": "v1", "kind": "ConfigMap"}
    )
    req = request(stored_deployment(), cluster=cluster)
    assert mutate(req, policy_obj, [binding(paramRef=params_of("p1"))])["spec"]["replicas"] == 4
    with pytest.raises(ApiError) as caught:
        mutate(req, policy_obj, [binding(paramRef=params_of("p2"))])
    assert caught.value.reason == "Forbidden"
    message = "failed to configure binding: no params found for policy binding with `Deny` parameterNotFoundAction"
    assert caught.value.message == DENIED + message


def test_policy_configuration_error_omits_binding() -> None:
    policy_obj = mutating_policy("Object{}", paramKind={"apiVersion": "a.example/v1", "kind": "None"})
    with pytest.raises(ApiError, match="failed to find resource referenced by paramKind") as caught:
        mutate(request(stored_deployment()), policy_obj, [binding(paramRef=params_of("x"))])
    assert caught.value.message.startswith('policy "p" denied request: failed to configure policy: ')


@pytest.mark.parametrize(("reinvocation_policy", "replicas"), [("IfNeeded", 3), ("Never", 2)])
def test_reinvocation_follows_reinvocation_policy(reinvocation_policy: str, replicas: int) -> None:
    counting = mutating_policy(
        "Object{spec: Object.spec{replicas: object.spec.replicas + 1}}", reinvocation_policy=reinvocation_policy
    )
    req = request(stored_deployment())
    mutate(req, counting)
    assert mutate(req, counting, reinvocation=True)["spec"]["replicas"] == replicas


def test_skipped_policy_is_not_reinvoked() -> None:
    condition = [{"name": "big", "expression": "object.spec.replicas > 1"}]
    policy_obj = mutating_policy(
        "Object{spec: Object.spec{replicas: 9}}", reinvocation_policy="IfNeeded", matchConditions=condition
    )
    req = request(stored_deployment())
    mutate(req, policy_obj)
    req.obj = stored_deployment(replicas=2)
    assert mutate(req, policy_obj, reinvocation=True)["spec"]["replicas"] == 2


def test_equivalent_resource_is_mutated_in_version_of_rule() -> None:
    rule = {"operations": ["*"], "apiGroups": ["autoscaling"], "apiVersions": ["v1"]}
    rules = [rule | {"resources": ["horizontalpodautoscalers"]}]
    target = {"kind": "Deployment", "name": "web", "apiVersion": "apps/v1"}
    obj = {"metadata": {"name": "h", "namespace": "default"}, "spec": {"maxReplicas": 3, "scaleTargetRef": target}}
    req = request(obj, path="autoscaling/v2/horizontalpodautoscalers")
    policy_obj = mutating_policy("Object{spec: Object.spec{targetCPUUtilizationPercentage: 70}}", rules=rules)
    result = mutate(req, policy_obj)
    assert result["spec"]["metrics"][0]["resource"]["target"]["averageUtilization"] == 70


def test_policy_for_other_operation_is_skipped() -> None:
    rule = {"operations": ["UPDATE"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*"]}
    assert mutated("Object{spec: Object.spec{replicas: 9}}", rules=[rule]) == stored_deployment()
