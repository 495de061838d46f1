"""Test parsing the kubectl-style conditions that `wait_for` accepts."""

from typing import Any

import pytest

from kube32_sim.cluster.python_api.conditions import parse_condition

WEB: dict[str, Any] = {
    "metadata": {"name": "web", "generation": 2},
    "status": {
        "replicas": 3,
        "ready": True,
        "empty": "",
        "conditions": [
            {"type": "Available", "status": "True", "observedGeneration": 2},
            {"type": "Progressing", "status": "False"},
            {"type": "Old", "status": "True", "observedGeneration": 1},
        ],
    },
}


@pytest.mark.parametrize(
    ("condition", "expected"),
    [
        ("condition=Available", True),
        ("condition=available=true", True),
        ("condition=Progressing", False),
        ("condition=Progressing=False", True),
        ("condition=Old", False),
        ("condition=Missing=Unknown", False),
        ("jsonpath={.status.replicas}=3", True),
        ("jsonpath={.status.replicas}=131", False),
        ("jsonpath={.status.replicas}=30", False),
        ("jsonpath='{.status.replicas}'=3", True),
        ("jsonpath={.status.ready}='true'", True),
        ("jsonpath={.status.replicas}", True),
        ("jsonpath={.status.empty}", True),
        ("jsonpath={.status.missing}", False),
        ('jsonpath={.status.conditions[?(@.type=="Available")].status}=True', True),
        ("jsonpath=status.replicas=3", True),
        ("create", True),
        ("delete", False),
        (lambda web: web["status"]["replicas"] == 3, True),
        (lambda web: web["status"]["missing"] == 3, False),
    ],
)
def test_condition_is_evaluated_against_object(condition: Any, expected: bool) -> None:
    parsed = parse_condition(condition)
    assert parsed.is_met(WEB) is expected
    assert parsed.is_met(None) is (condition == "delete")
    assert parsed.describe(WEB)


@pytest.mark.parametrize(
    "condition",
    [
        "",
        "Available",
        "condition=",
        "condition",
        "jsonpath=",
        "jsonpath={.status}=",
        "jsonpath={.a",
        "jsonpath={.a}3",
        "delete=1",
    ],
)
def test_invalid_condition_is_rejected(condition: str) -> None:
    with pytest.raises(ValueError, match=r"invalid wait condition .*: must be condition=NAME"):
        parse_condition(condition)


def test_invalid_jsonpath_is_rejected() -> None:
    with pytest.raises(ValueError, match="unrecognized"):
        parse_condition("jsonpath={.a[}=1")


@pytest.mark.parametrize(
    ("kind", "status", "expected"),
    [
        ("Deployment", {"replicas": 2, "updatedReplicas": 2, "availableReplicas": 2}, True),
        ("Deployment", {"replicas": 3, "updatedReplicas": 2, "availableReplicas": 3}, False),
        ("Deployment", {"replicas": 2, "updatedReplicas": 2, "availableReplicas": 1}, False),
        ("Deployment", {"replicas": 1, "updatedReplicas": 1, "availableReplicas": 1}, False),
        ("DaemonSet", {"desiredNumberScheduled": 1, "updatedNumberScheduled": 1, "numberAvailable": 1}, True),
        ("DaemonSet", {"desiredNumberScheduled": 1, "updatedNumberScheduled": 1}, False),
        ("DaemonSet", {"desiredNumberScheduled": 1, "numberAvailable": 1}, False),
        ("StatefulSet", {"readyReplicas": 2}, True),
        ("StatefulSet", {"readyReplicas": 2, "observedGeneration": 1}, False),
        ("StatefulSet", {"readyReplicas": 2, "currentRevision": "a", "updateRevision": "b"}, False),
    ],
)
def test_rollout_is_complete_when_kubectl_says_so(kind: str, status: dict[str, Any], expected: bool) -> None:
    workload = WEB | {"kind": kind, "spec": {"replicas": 2}, "status": {"observedGeneration": 2, **status}}
    assert parse_condition("rollout").is_met(workload) is expected
