"""Type-checking warnings in the status of a ValidatingAdmissionPolicy."""

from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.policy.typechecking import MAX_TYPES, MAX_WARNINGS_LENGTH, collect_type_warnings
from tests.support.policies import TABLE, policy


def rule(group: str, *resources: str, **fields: Any) -> JsonObject:
    defaults = {"operations": ["*"], "apiGroups": [group], "apiVersions": ["v1"], "resources": list(resources)}
    return defaults | fields


DEPLOYMENTS = rule("apps", "deployments")
BOTH = rule("apps", "statefulsets", "deployments", "deployments/scale")


def format_warning(source: str, column: int, message: str, kind: str = "apps/v1, Kind=Deployment") -> str:
    return f"{kind}: ERROR: <input>:1:{column}: {message}\n | {source}\n | {'.' * (column - 1)}^\n"


@pytest.mark.parametrize(
    "expression",
    [
        "object.spec.replicas > 1",
        "oldObject == null || oldObject.spec.replicas > 1",
        "object.spec.template.spec.containers.all(c, c.resources.claims.all(claim, claim.name == 'a'))",
        "object.spec.template.spec.containers.all(c, c.ports.all(p, p.containerPort > 80))",
        "object.metadata.labels['a'] == 'b'",
        "object.metadata.creationTimestamp > timestamp('2020-01-01T00:00:00Z')",
        "object.spec.strategy.rollingUpdate.maxSurge == 1",
        "object.metadata.__namespace__ == 'default' || object.apiVersion == 'apps/v1'",
        "object.metadata.namespace == request.namespace && oldObject.metadata.?namespace.hasValue()",
        "authorizer.requestResource.check('get').allowed() && namespaceObject.spec.finalizers == []",
    ],
)
def test_well_typed_expression_has_no_warnings(expression: str) -> None:
    assert collect_type_warnings(policy(expression, rules=[DEPLOYMENTS]), TABLE) == []


def test_type_error_is_reported_for_each_matched_kind() -> None:
    source = "object.spec.nope > 1"
    warnings = collect_type_warnings(policy("true", source, rules=[BOTH]), TABLE)
    both = (
        format_warning(source, 12, "undefined field 'nope'", f"apps/v1, Kind={kind}")
        for kind in ("Deployment", "StatefulSet")
    )
    assert warnings == [{"fieldRef": "spec.validations[1].expression", "warning": "\n".join(both)}]


@pytest.mark.parametrize(
    ("source", "column", "field"),
    [
        ("object.nope.a.b.all(c, c.d)", 7, "nope"),
        ("object.spec.template.spec.overhead.cpu == '1'", 26, "overhead"),  # Upstream has no type for quantities.
    ],
)
def test_undefined_field_is_reported_once(source: str, column: int, field: str) -> None:
    (warning,) = collect_type_warnings(policy(source, rules=[DEPLOYMENTS]), TABLE)
    assert warning["warning"] == format_warning(source, column, f"undefined field '{field}'")


def test_warnings_are_truncated_so_that_policy_can_be_stored() -> None:
    source = " || ".join(["object.nope"] * 10) + " " * 30_000
    warnings = collect_type_warnings(policy(source, source, source, rules=[DEPLOYMENTS]), TABLE)
    assert [item["warning"].endswith("(truncated)") for item in warnings] == [False, True, True]
    assert sum(len(item["warning"]) for item in warnings) < MAX_WARNINGS_LENGTH + 100


def test_warning_names_only_kind_that_lacks_field() -> None:
    warnings = collect_type_warnings(policy("object.spec.serviceName == 'x'", rules=[BOTH]), TABLE)
    assert [item["warning"].count("ERROR") for item in warnings] == [1]
    assert warnings[0]["warning"].startswith("apps/v1, Kind=Deployment: ")


def test_messages_variables_and_params_are_type_checked() -> None:
    policy_obj = policy(
        {"expression": "variables.n > 'x'", "messageExpression": "object.spec.nope"},
        "params.data.x == 1",
        rules=[DEPLOYMENTS],
        variables=[{"name": "n", "expression": "object.spec.replicas"}],
        paramKind={"apiVersion": "v1", "kind": "ConfigMap"},
    )
    assert [item["fieldRef"] for item in collect_type_warnings(policy_obj, TABLE)] == [
        "spec.validations[0].expression",
        "spec.validations[0].messageExpression",
        "spec.validations[1].expression",
    ]
    policy_obj["spec"]["paramKind"] = {"apiVersion": "none.example.com/v1", "kind": "None"}
    assert len(collect_type_warnings(policy_obj, TABLE)) == 2


@pytest.mark.parametrize(
    "match_rule",
    [
        rule("*", "deployments"),
        rule("apps", "*"),
        rule("apps", "*/scale"),
        rule("apps", "deployments", apiVersions=["*"]),
        rule("apps", "nothing"),
        rule("apps", "deployments/scale"),
    ],
)
def test_wildcard_unknown_and_subresource_rules_are_not_checked(match_rule: JsonObject) -> None:
    assert collect_type_warnings(policy("object.nope", rules=[match_rule]), TABLE) == []


def test_number_of_checked_types_is_limited() -> None:
    core = [resource.plural for resource in TABLE.list_resource_types("", "v1") if resource.is_stored]
    assert len(core) > MAX_TYPES
    (warning,) = collect_type_warnings(policy("object.nope == 1", rules=[rule("", *core)]), TABLE)
    assert warning["warning"].count("undefined field") == MAX_TYPES


@pytest.mark.slow
def test_every_builtin_type_can_be_checked() -> None:
    for resource in TABLE:
        named = rule(resource.group, resource.plural, apiVersions=[resource.version])
        assert collect_type_warnings(policy("object.kind == 'x'", rules=[named]), TABLE) == [], resource.kind
