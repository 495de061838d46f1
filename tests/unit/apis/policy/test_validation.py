"""Test the validation of HPAs, PodDisruptionBudgets, RuntimeClasses and flow control kinds."""

from typing import Any

import pytest

from kube32_sim.apimachinery.types import JsonObject
from tests.support.strategies import (
    assert_start_with,
    builtin_object,
    create_errors,
    create_valid,
    fields_of,
    update_errors,
    update_valid,
)

TARGET = {"kind": "Deployment", "name": "web", "apiVersion": "apps/v1"}
CPU = {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 50}}


def autoscaler(**spec: Any) -> JsonObject:
    return builtin_object("HorizontalPodAutoscaler", spec={"maxReplicas": 3, "scaleTargetRef": TARGET} | spec)


def budget(**spec: Any) -> JsonObject:
    return builtin_object("PodDisruptionBudget", spec=spec)


def flow(kind: str, name: str = "f", **spec: Any) -> JsonObject:
    return builtin_object(kind, name, spec=spec)


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({"metrics": [{"type": "Resource", "resource": CPU}]}, []),
        (
            {"minReplicas": 0},
            ["spec.minReplicas: Invalid value: 0: must be greater than or equal to 1", "spec.metrics"],
        ),
        (
            {"maxReplicas": 0},
            [
                "spec.maxReplicas: Required value: must be set and greater than 0",
                "spec.maxReplicas: Invalid value: 0: must be greater than or equal to `minReplicas`",
            ],
        ),
        (
            {"scaleTargetRef": TARGET | {"apiVersion": "v1"}},
            ['spec.scaleTargetRef.apiVersion: Invalid value: "v1": apiVersion must specify API group'],
        ),
        ({"scaleTargetRef": {"kind": "ReplicationController", "name": "r", "apiVersion": "v1"}}, []),
        (
            {"scaleTargetRef": TARGET | {"apiVersion": "a/b/c"}},
            ['spec.scaleTargetRef.apiVersion: Invalid value: "a/b/c": unexpected GroupVersion string: a/b/c'],
        ),
        (
            {"metrics": [{"type": "Odd"}]},
            [
                'spec.metrics[0].type: Unsupported value: "Odd": supported values: "ContainerResource", "External", '
                '"Object", "Pods", "Resource"'
            ]
            * 2,
        ),
        (
            {"metrics": [{"type": "Pods", "resource": CPU}]},
            ["spec.metrics[0].pods: Required value: must populate information for the given metric source"],
        ),
        (
            {"metrics": [{"type": "Resource", "resource": {"name": "cpu", "target": {"type": "Odd"}}}]},
            [
                'spec.metrics[0].resource.target.type: Invalid value: "Odd": must be either Utilization, Value, or '
                "AverageValue",
                "spec.metrics[0].resource.target.averageUtilization: Required value: must set either a target raw "
                "value or a target utilization",
            ],
        ),
        (
            {"metrics": [{"type": "External", "external": {"metric": {}, "target": {"type": "Value", "value": "0"}}}]},
            [
                "spec.metrics[0].external.metric.name: Required value: must specify a metric name",
                'spec.metrics[0].external.target.value: Invalid value: "0": must be positive',
            ],
        ),
        (
            {"behavior": {"scaleUp": {"stabilizationWindowSeconds": -1, "tolerance": "-1"}}},
            [
                "spec.behavior.scaleUp.stabilizationWindowSeconds: Invalid value: -1: must be greater than or equal to "
                "zero",
                'spec.behavior.scaleUp.tolerance: Invalid value: "-1": must be greater than or equal to 0',
            ],
        ),
        (
            {"behavior": {"scaleDown": {"policies": [{"type": "Odd", "value": 0, "periodSeconds": 1801}]}}},
            [
                'spec.behavior.scaleDown.policies[0].type: Unsupported value: "Odd": supported values: "Percent"',
                "spec.behavior.scaleDown.policies[0].value: Invalid value: 0: must be greater than zero",
                "spec.behavior.scaleDown.policies[0].periodSeconds: Invalid value: 1801: must be less than or equal to "
                "1800",
            ],
        ),
        (
            {"behavior": {"scaleUp": {"policies": []}, "scaleDown": {"policies": []}}},
            [
                f"spec.behavior.{direction}.policies: Required value: must specify at least one Policy"
                for direction in ("scaleUp", "scaleDown")
            ],
        ),
        ({"behavior": {"scaleUp": {"policies": None}, "scaleDown": {}}}, []),
    ],
)
def test_hpa_spec_is_validated(spec: JsonObject, expected: list[str]) -> None:
    assert_start_with(create_errors(autoscaler(**spec)), expected)


def test_autoscaler_defaults_to_cpu_utilization() -> None:
    obj = create_valid(autoscaler(behavior={"scaleUp": {}}))
    assert obj["spec"]["minReplicas"] == 1
    target = {"type": "Utilization", "averageUtilization": 80}
    assert obj["spec"]["metrics"] == [{"type": "Resource", "resource": {"name": "cpu", "target": target}}]
    assert obj["spec"]["behavior"]["scaleUp"]["policies"] == [
        {"type": "Pods", "value": 4, "periodSeconds": 15},
        {"type": "Percent", "value": 100, "periodSeconds": 15},
    ]
    invalid = builtin_object("HorizontalPodAutoscaler", spec={"minReplicas": 5, "maxReplicas": 3})
    assert create_errors(invalid) == [
        "spec.maxReplicas: Invalid value: 3: must be greater than or equal to `minReplicas`",
        "spec.scaleTargetRef.kind: Required value",
        "spec.scaleTargetRef.name: Required value",
        'spec.scaleTargetRef.apiVersion: Invalid value: "": apiVersion must specify API group',
    ]


def test_hpa_update_allows_legacy_target_but_validates_status() -> None:
    old = create_valid(autoscaler())
    old["spec"]["scaleTargetRef"] = TARGET | {"apiVersion": "v1"}
    assert update_errors(old, autoscaler(scaleTargetRef=TARGET | {"apiVersion": "v1"})) == []
    status = autoscaler() | {"status": {"currentReplicas": -1, "desiredReplicas": -2}}
    assert update_errors(old, status, "status") == [
        "status.currentReplicas: Invalid value: -1: must be greater than or equal to 0",
        "status.desiredReplicas: Invalid value: -2: must be greater than or equal to 0",
    ]


def test_hpa_and_flow_control_names_must_be_dns_subdomains() -> None:
    queue = {"type": "Limited", "limited": {"limitResponse": {"type": "Reject"}}}
    for body in (
        autoscaler() | {"metadata": {"name": "Bad_Name"}},
        flow("PriorityLevelConfiguration", "Bad_Name", **queue),
        flow("FlowSchema", "Bad_Name", priorityLevelConfiguration={"name": "p"}),
    ):
        assert fields_of(create_errors(body)) == ["metadata.name"]


def test_disruption_budget_spec_and_status_are_validated() -> None:
    assert fields_of(create_errors(budget(maxUnavailable="101%"))) == ["spec.maxUnavailable"]
    assert create_errors(budget(minAvailable=1, maxUnavailable="50%", selector={"matchLabels": {"a": "b"}})) == [
        'spec: Invalid value: {"MinAvailable":1,"Selector":{"matchLabels":{"a":"b"}},"MaxUnavailable":"50%",'
        '"UnhealthyPodEvictionPolicy":null}: minAvailable and maxUnavailable cannot be both set'
    ]
    body = budget(minAvailable=1)
    condition = {"type": "", "status": "Odd", "reason": "no reason", "observedGeneration": -1}
    status = body | {"status": {"conditions": [condition], "expectedPods": -1}}
    assert fields_of(update_errors(create_valid(body), status, "status")) == [
        *["status.conditions[0].type"] * 2,
        "status.conditions[0].status",
        "status.conditions[0].observedGeneration",
        "status.conditions[0].lastTransitionTime",
        "status.conditions[0].reason",
        "status.expectedPods",
    ]


@pytest.mark.parametrize(("available", "unavailable"), [(1, 1), (0, 1), (1, 0)])
def test_disruption_budget_rejects_both_limits_even_if_one_is_zero(available: int, unavailable: int) -> None:
    [error] = create_errors(budget(minAvailable=available, maxUnavailable=unavailable))
    assert error.endswith(": minAvailable and maxUnavailable cannot be both set")


def test_disruption_budget_starts_with_zero_status_and_tracks_generation() -> None:
    obj = create_valid(budget(minAvailable="50%"))
    assert obj["status"] == {"currentHealthy": 0, "desiredHealthy": 0, "disruptionsAllowed": 0, "expectedPods": 0}
    assert update_valid(obj, budget(minAvailable=2))["metadata"]["generation"] == 2


def test_invalid_runtime_class_is_rejected() -> None:
    body: JsonObject = builtin_object("RuntimeClass")
    assert create_errors(body) == ["handler: Required value"]
    toleration = {"key": "k", "operator": "Exists"}
    scheduling = {"nodeSelector": {"bad key": "x"}, "tolerations": [toleration, toleration]}
    invalid = body | {"handler": "H", "overhead": {"podFixed": {"cpu": "-1"}}, "scheduling": scheduling}
    assert fields_of(create_errors(invalid)) == [
        "handler",
        "overhead.limits[cpu]",
        "scheduling.nodeSelector",
        "scheduling.tolerations[1]",
    ]


ACCOUNT = {"kind": "ServiceAccount", "serviceAccount": {"name": "a", "namespace": "n"}}
RESOURCES = {"verbs": ["get"], "apiGroups": [""], "resources": ["pods"], "namespaces": ["*"]}


@pytest.mark.parametrize(
    ("rule", "expected"),
    [
        ({"subjects": [ACCOUNT], "resourceRules": [RESOURCES]}, []),
        (
            {},
            [
                "spec.rules[0].subjects: Required value: subjects must contain at least one value",
                "spec.rules[0]: Required value: at least one of resourceRules and nonResourceRules has to be non-empty",
            ],
        ),
        (
            {"subjects": [ACCOUNT | {"user": {"name": "u"}}], "resourceRules": [RESOURCES | {"verbs": ["*", "get"]}]},
            [
                "spec.rules[0].subjects[0].user: Forbidden: user is forbidden when subject kind is not 'User'",
                'spec.rules[0].resourceRules[0].verbs: Invalid value: ["*","get"]: if \'*\' is present, must not '
                "specify other verbs",
            ],
        ),
        (
            {"subjects": [{"kind": "User"}], "nonResourceRules": [{"verbs": ["odd"], "nonResourceURLs": ["a", "/b*"]}]},
            [
                "spec.rules[0].subjects[0].user: Required value: user is required when subject kind is 'User'",
                'spec.rules[0].nonResourceRules[0].verbs: Unsupported value: ["odd"]: supported values: "create", '
                '"delete", "deletecollection", "get", "list", "patch", "proxy", "update", "watch"',
                'spec.rules[0].nonResourceRules[0].nonResourceURLs[0]: Invalid value: "a": must start with slash',
                'spec.rules[0].nonResourceRules[0].nonResourceURLs[1]: Invalid value: "/b*": wildcard can only do '
                "suffix matching",
            ],
        ),
    ],
)
def test_flow_schema_rules_are_validated(rule: JsonObject, expected: list[str]) -> None:
    assert create_errors(flow("FlowSchema", priorityLevelConfiguration={"name": "p"}, rules=[rule])) == expected


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({"type": "Limited", "limited": {"limitResponse": {"type": "Queue", "queuing": {}}}}, []),
        (
            {"type": "Exempt"},
            ["spec.type: Invalid value: \"Exempt\": must be 'Exempt' if and only if `name` is 'exempt'"],
        ),
        (
            {"type": "Limited", "limited": {"limitResponse": {"type": "Queue"}, "lendablePercent": 101}},
            [
                "spec.limited.limitResponse.queuing: Required value: must not be empty if limited.limitResponse.type "
                "is Limited",
                "spec.limited.lendablePercent: Invalid value: 101: must be between 0 and 100, inclusive",
            ],
        ),
        (
            {
                "type": "Limited",
                "limited": {"limitResponse": {"type": "Queue", "queuing": {"queues": 128, "handSize": 9}}},
            },
            [
                "spec.limited.limitResponse.queuing.handSize: Invalid value: 9: required entropy bits of deckSize 128 "
                "and handSize 9 should not be greater than 60"
            ],
        ),
    ],
)
def test_priority_level_spec_is_validated(spec: JsonObject, expected: list[str]) -> None:
    assert create_errors(flow("PriorityLevelConfiguration", **spec)) == expected
