"""Conversion of Events and HorizontalPodAutoscalers between API versions."""

import copy
import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kube32_sim.apis.conversion import from_storage_version, to_storage_version
from tests.support.strategies import get_type

PREFIX = "autoscaling.alpha.kubernetes.io/"


NEW_EVENTS = get_type("events.k8s.io", "events")
OLD_HPA = get_type("autoscaling", "horizontalpodautoscalers")

CORE_EVENT: dict[str, Any] = {
    "metadata": {"name": "e1", "namespace": "ns"},
    "involvedObject": {"kind": "Pod", "name": "p"},
    "reason": "Pulled",
    "message": "Container image already present",
    "source": {"component": "kubelet", "host": "n1"},
    "firstTimestamp": "2024-01-01T00:00:00Z",
    "lastTimestamp": "2024-01-01T00:01:00Z",
    "count": 5,
    "type": "Normal",
    "reportingComponent": "",
    "reportingInstance": "",
}
NEW_EVENT: dict[str, Any] = {
    "metadata": {"name": "e1", "namespace": "ns"},
    "regarding": {"kind": "Pod", "name": "p"},
    "reason": "Pulled",
    "note": "Container image already present",
    "deprecatedSource": {"component": "kubelet", "host": "n1"},
    "deprecatedFirstTimestamp": "2024-01-01T00:00:00Z",
    "deprecatedLastTimestamp": "2024-01-01T00:01:00Z",
    "deprecatedCount": 5,
    "type": "Normal",
}


def test_event_converts_between_core_and_events_groups() -> None:
    before = copy.deepcopy(CORE_EVENT)
    assert from_storage_version(NEW_EVENTS, CORE_EVENT) == NEW_EVENT
    assert to_storage_version(NEW_EVENTS, NEW_EVENT) == CORE_EVENT
    assert before == CORE_EVENT
    assert to_storage_version(NEW_EVENTS, {"metadata": {}}) == {
        "metadata": {},
        "involvedObject": {},
        "source": {},
        "reportingComponent": "",
        "reportingInstance": "",
    }


def test_storage_version_conversion_returns_same_object() -> None:
    core = get_type("", "events")
    assert from_storage_version(core, CORE_EVENT) is CORE_EVENT
    assert to_storage_version(core, CORE_EVENT) is CORE_EVENT


def resource(name: str, utilization: int) -> dict[str, Any]:
    target = {"type": "Utilization", "averageUtilization": utilization}
    return {"type": "Resource", "resource": {"name": name, "target": target}}


def metric(kind: str, value: str, quantity: str = "1k", **extra: Any) -> dict[str, Any]:
    target = {"type": {"averageValue": "AverageValue", "value": "Value"}[value], value: quantity}
    source = {"metric": {"name": "m", "selector": {"matchLabels": {"a": "b"}}}, "target": target, **extra}
    return {"type": kind, kind[:1].lower() + kind[1:]: source}


HPA: dict[str, Any] = {
    "metadata": {"name": "h", "annotations": {"own": "x"}},
    "spec": {
        "maxReplicas": 5,
        "scaleTargetRef": {"kind": "Deployment", "name": "d"},
        "metrics": [
            resource("memory", 50),
            metric("Pods", "averageValue"),
            metric("Object", "value", describedObject={"kind": "Ingress", "name": "i"}),
            metric("External", "value"),
            resource("cpu", 80),
        ],
        "behavior": {"scaleDown": {"stabilizationWindowSeconds": 300, "selectPolicy": "Max"}},
    },
    "status": {
        "currentReplicas": 1,
        "desiredReplicas": 2,
        "currentMetrics": [{"type": "Resource", "resource": {"name": "cpu", "current": {"averageUtilization": 7}}}],
        "conditions": [{"type": "AbleToScale", "status": "True", "lastTransitionTime": None}],
    },
}


def test_hpa_v1_stores_v2_fields_in_annotations() -> None:
    before = copy.deepcopy(HPA)
    old = from_storage_version(OLD_HPA, HPA)
    assert before == HPA
    assert old["spec"]["targetCPUUtilizationPercentage"] == 80
    assert "metrics" not in old["spec"]
    assert old["status"]["currentCPUUtilizationPercentage"] == 7
    annotations = old["metadata"]["annotations"]
    assert annotations["own"] == "x"
    metrics = json.loads(annotations[f"{PREFIX}metrics"])
    assert metrics[0] == {"type": "Resource", "resource": {"name": "memory", "targetAverageUtilization": 50}}
    assert metrics[1]["pods"]["targetAverageValue"] == "1k"
    assert metrics[2]["object"]["target"] == {"kind": "Ingress", "name": "i"}
    assert annotations[f"{PREFIX}behavior"] == (
        '{"ScaleUp":null,"ScaleDown":{"StabilizationWindowSeconds":300,"SelectPolicy":"Max","Policies":null,'
        '"Tolerance":null}}'
    )
    assert annotations[f"{PREFIX}current-metrics"] == (
        '[{"type":"Resource","resource":{"name":"cpu","currentAverageUtilization":7,"currentAverageValue":"0"}}]'
    )
    assert annotations[f"{PREFIX}metrics"].endswith(
        '{"type":"External","external":{"metricName":"m","metricSelector":{"matchLabels":{"a":"b"}},"targetValue":"1k"}}]'
    )


def test_hpa_round_trip_through_v1_is_lossless() -> None:
    assert to_storage_version(OLD_HPA, from_storage_version(OLD_HPA, HPA)) == HPA


@pytest.mark.parametrize(
    "text",
    [
        "",
        "no json",
        "5",
        "[5]",
        '[{"type":"Resource"}]',
        '[{"type":"Pods","pods":{"metricName":5}}]',
        '[{"type":["x"]}]',
    ],
)
def test_malformed_hpa_annotations_are_dropped(text: str) -> None:
    names = ("metrics", "current-metrics", "conditions", "behavior")
    old = {
        "metadata": {"name": "h", "annotations": {f"{PREFIX}{name}": text for name in names}},
        "spec": {"maxReplicas": 1, "targetCPUUtilizationPercentage": 30},
        "status": {},
    }
    new = to_storage_version(OLD_HPA, old)
    assert new["metadata"] == {"name": "h"}
    assert new["spec"] == {"maxReplicas": 1, "metrics": [resource("cpu", 30)]}


JSON_TEXT = st.recursive(
    st.none() | st.booleans() | st.integers() | st.text(max_size=3),
    lambda inner: (
        st.lists(inner, max_size=3)
        | st.dictionaries(
            st.sampled_from(["type", "pods", "resource", "metricName", "name", "scaleUp"]), inner, max_size=3
        )
    ),
    max_leaves=6,
).map(json.dumps)


@given(st.sampled_from(["metrics", "current-metrics", "conditions", "behavior"]), JSON_TEXT)
def test_hpa_conversion_does_not_raise_on_arbitrary_annotations(name: str, text: str) -> None:
    old = {
        "metadata": {"name": "h", "annotations": {f"{PREFIX}{name}": text}},
        "spec": {"maxReplicas": 1},
        "status": {},
    }
    from_storage_version(OLD_HPA, to_storage_version(OLD_HPA, old))
