"""Tests for admission policy validation and its error messages."""

from typing import Any

import pytest

from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from tests.support.policies import DEFAULT, binding, mutating_policy, policy
from tests.support.strategies import get_type

GROUP = "admissionregistration.k8s.io"


def validate(obj: JsonObject, plural: str = "validatingadmissionpolicies") -> list[str]:
    resource_type = get_type(GROUP, plural)
    context = WriteContext(resource_type, "", obj["metadata"]["name"], "2030-01-01T00:00:00Z", DEFAULT)
    return [str(error) for error in resource_type.strategy.validate(obj, context)]


def compile_error(path: str, source: str, column: int, detail: str) -> str:
    snippet = f"ERROR: <input>:1:{column}: {detail}\n | {source}\n | {'.' * (column - 1)}^"
    return f'{path}: Invalid value: "{source}": compilation failed: {snippet}'


PARAM: dict[str, Any] = {"paramKind": {"apiVersion": "v1", "kind": "ConfigMap"}}


@pytest.mark.parametrize(
    "obj",
    [
        policy("object.spec.replicas > 1"),
        policy("params.data.x == 'y'", **PARAM),
        policy({"expression": "true", "messageExpression": "'a' + object.metadata.name"}),
        policy({"expression": "true", "messageExpression": "'a' + params.x"}, **PARAM),
        policy("variables.a > 1", variables=[{"name": "a", "expression": "object.x + 1"}]),
        policy("true", auditAnnotations=[{"key": "a", "valueExpression": "'x'"}]),
        policy("true", auditAnnotations=[{"key": "a", "valueExpression": "null"}]),
        policy("true", matchConditions=[{"name": "a", "expression": "request.operation == 'UPDATE'"}]),
        policy("true", matchConditions=[{"name": "a", "expression": "params.x == 1"}], **PARAM),
        policy("quantity(object.x).isGreaterThan(quantity('1Gi'))"),
        policy("authorizer.group('').resource('pods').check('get').allowed()"),
    ],
)
def test_valid_expressions_are_accepted(obj: JsonObject) -> None:
    assert validate(obj) == []


def undeclared(name: str) -> str:
    return f"undeclared reference to '{name}' (in container '')"


@pytest.mark.parametrize(
    ("source", "column", "detail"),
    [
        ("params.x == 1", 1, undeclared("params")),
        ("Object{} == null", 7, undeclared("Object")),
        ("request.nothing == 1", 8, "undefined field 'nothing'"),
        ("variables.b", 10, "undefined field 'b'"),
        ("variables.a == 'x'", 13, "found no matching overload for '_==_' applied to '(int, string)'"),
    ],
)
def test_compile_error_points_at_its_column(source: str, column: int, detail: str) -> None:
    obj = policy(source, variables=[{"name": "a", "expression": "1"}])
    assert validate(obj) == [compile_error("spec.validations[0].expression", source, column, detail)]


@pytest.mark.parametrize(
    ("obj", "expected"),
    [
        (
            policy("object.x", "1 + 'a'"),
            [
                'spec.validations[0].expression: Invalid value: "object.x": must evaluate to bool but got dyn',
                compile_error(
                    "spec.validations[1].expression",
                    "1 + 'a'",
                    3,
                    "found no matching overload for '_+_' applied to '(int, string)'",
                ),
            ],
        ),
        (
            policy({"expression": "true", "messageExpression": "object.x"}),
            ['spec.validations[0].messageExpression: Invalid value: "object.x": must evaluate to string but got dyn'],
        ),
        (
            policy({"expression": "true", "messageExpression": "authorizer.x"}),
            [compile_error("spec.validations[0].messageExpression", "authorizer.x", 1, undeclared("authorizer"))],
        ),
        (
            policy("true", auditAnnotations=[{"key": "a", "valueExpression": " 1 "}]),
            [
                'spec.auditAnnotations[0].valueExpression: Invalid value: " 1 ": '
                "must evaluate to one of [string null_type] but got int"
            ],
        ),
        (
            policy("true", matchConditions=[{"name": "a", "expression": " 'x' "}]),
            ["spec.matchConditions[0].expression: Invalid value: \"'x'\": must evaluate to bool but got string"],
        ),
        (
            policy("true", matchConditions=[{"name": "a", "expression": "params.x == 1"}]),
            [compile_error("spec.matchConditions[0].expression", "params.x == 1", 1, undeclared("params"))],
        ),
        (
            policy("true", variables=[{"name": "a", "expression": "variables.b"}, {"name": "b", "expression": "1"}]),
            [compile_error("spec.variables[0].expression", "variables.b", 10, "undefined field 'b'")],
        ),
    ],
)
def test_invalid_expressions_are_rejected_with_compile_error(obj: JsonObject, expected: list[str]) -> None:
    assert validate(obj) == expected


@pytest.mark.parametrize(
    ("obj", "expected"),
    [
        (mutating_policy("Object{spec: Object.spec{replicas: 1}}", "[JSONPatch{op: 'remove', path: '/x'}]"), []),
        (
            mutating_policy("{'a': 1}", "[1]"),
            [
                "spec.mutations[0].applyConfiguration.expression: Invalid value: \"{'a': 1}\": "
                "must evaluate to Object but got map(string, int)",
                'spec.mutations[1].jsonPatch.expression: Invalid value: "[1]": '
                "must evaluate to list(JSONPatch) but got list(int)",
            ],
        ),
        (
            mutating_policy("Object.spec{a: nothing}"),
            [
                compile_error(
                    "spec.mutations[0].applyConfiguration.expression",
                    "Object.spec{a: nothing}",
                    16,
                    undeclared("nothing"),
                )
            ],
        ),
        (
            mutating_policy("[JSONPatch{op: 1, path: '/x'}]"),
            [
                compile_error(
                    "spec.mutations[0].jsonPatch.expression",
                    "[JSONPatch{op: 1, path: '/x'}]",
                    14,
                    "expected type of field 'op' is 'string' but provided type is 'int'",
                )
            ],
        ),
        (mutating_policy(" "), ["spec.mutations[0].applyConfiguration.expression: Required value"]),
    ],
)
def test_mutation_expressions_are_type_checked(obj: JsonObject, expected: list[str]) -> None:
    assert validate(obj, "mutatingadmissionpolicies") == expected


def test_mutation_rejects_field_of_other_patch_type() -> None:
    obj = mutating_policy("Object{}")
    obj["spec"]["mutations"][0]["jsonPatch"] = {"expression": "[]"}
    detail = "must not be specified when patchType is ApplyConfiguration"
    assert validate(obj, "mutatingadmissionpolicies") == [
        f'spec.mutations[0].jsonPatch: Invalid value: "{{jsonPatch}}": {detail}'
    ]


def test_mutating_policy_and_binding_reject_delete_operation() -> None:
    rule = {"operations": ["DELETE"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*"]}
    error = 'operations: Unsupported value: "DELETE": supported values: "*", "CONNECT", "CREATE", "UPDATE"'
    obj = mutating_policy("Object{}", rules=[rule])
    assert validate(obj, "mutatingadmissionpolicies") == [f"spec.matchConstraints.resourceRules.{error}"]
    assert validate(policy("true", rules=[rule])) == []
    match = {"matchPolicy": "Exact", "namespaceSelector": {}, "objectSelector": {}, "resourceRules": [rule]}
    bound = binding(matchResources=match)
    assert validate(bound, "mutatingadmissionpolicybindings") == [f"spec.matchResources.resourceRules.{error}"]
    assert validate(bound, "validatingadmissionpolicybindings") == []


def test_webhook_match_conditions_must_compile() -> None:
    rule = {"operations": ["*"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"]}
    webhook = {
        "name": "a.example.com",
        "clientConfig": {"url": "https://a.example.com"},
        "rules": [rule],
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
        "matchConditions": [{"name": "a", "expression": "object.kind == 1"}, {"name": "b", "expression": "params.x"}],
    }
    obj = {"metadata": {"name": "w"}, "webhooks": [webhook]}
    assert validate(obj, "validatingwebhookconfigurations") == [
        compile_error("webhooks[0].matchConditions[1].expression", "params.x", 1, undeclared("params"))
    ]
