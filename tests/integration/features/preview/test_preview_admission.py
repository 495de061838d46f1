"""Tests for the admission steps that a preview applies to pods."""

from tests.integration.features.preview.preview_objects import (
    CONTAINER,
    expand,
    limit_range,
    manifest,
    pod,
    priority_class,
    problems,
    spec_of,
    workload,
)


def test_requests_default_to_limits():
    limited = {**CONTAINER, "resources": {"limits": {"memory": "64Ki"}}}
    assert spec_of(workload("Deployment", pod={"containers": [limited]}))["containers"][0]["resources"] == {
        "limits": {"memory": "64Ki"},
        "requests": {"memory": "64Ki"},
    }


def test_limit_range_defaults_apply_only_in_its_namespace():
    ranges = [limit_range(defaultRequest={"cpu": "100m"}), limit_range("other", defaultRequest={"cpu": "7"})]
    resources = spec_of(workload("Deployment"), ranges=ranges)["containers"][0]["resources"]
    assert resources == {"requests": {"cpu": "100m"}}


def test_limit_range_in_manifests_is_applied():
    declared = manifest("v1", "LimitRange", "limits", spec={"limits": [{"type": "Container", "max": {"cpu": "2"}}]})
    pods, after = expand(pod("a"), declared, ranges=[limit_range(defaultRequest={"cpu": "1"}), limit_range("other")])
    resources = pods[0].obj["spec"]["containers"][0]["resources"]
    assert resources == {"limits": {"cpu": "2"}, "requests": {"cpu": "2"}}
    assert [item["metadata"]["namespace"] for item in after.limit_ranges] == ["other", "default"]


def test_limit_range_violation_is_rejected():
    (message,) = problems(pod("a"), ranges=[limit_range(min={"cpu": "1"})])
    assert message == ('(Pod a): pods "a" is forbidden: minimum cpu usage per Container is 1.  No request is specified')
    small = {**CONTAINER, "resources": {"limits": {"cpu": "1"}}}
    (message,) = problems(
        workload("Deployment", replicas=5, pod={"containers": [small]}), ranges=[limit_range(max={"cpu": "500m"})]
    )
    assert message.startswith('(Deployment web): pods "web-0" is forbidden: maximum cpu usage per Container is 500m')


def test_pod_made_invalid_by_defaults_is_rejected():
    limited = {**CONTAINER, "resources": {"requests": {"cpu": "2"}}}
    (message,) = problems(pod("a", containers=[limited]), ranges=[limit_range(default={"cpu": "1"})])
    assert message == (
        '(Pod a): pod a: spec.containers[0].resources.requests: Invalid value: "2": must be less than or equal to '
        "cpu limit of 1"
    )


def test_priority_comes_from_priority_class():
    high = priority_class("high", 1000, preemptionPolicy="Never")
    spec = spec_of(workload("Deployment", pod={"priorityClassName": "high"}), classes=[high])
    assert (spec["priority"], spec["preemptionPolicy"]) == (1000, "Never")
    assert spec_of(pod("a"), classes=[high])["priority"] == 0
    spec = spec_of(pod("a"), classes=[high, priority_class("usual", 5, globalDefault=True)])
    assert (spec["priority"], spec["priorityClassName"]) == (5, "usual")


def test_priority_class_in_manifests_is_applied():
    declared = manifest("scheduling.k8s.io/v1", "PriorityClass", "high", value=7)
    pods, after = expand(pod("a", priorityClassName="high"), declared)
    assert pods[0].obj["spec"]["priority"] == 7
    assert {item["metadata"]["name"]: item["value"] for item in after.priority_classes}["high"] == 7


def test_conflicting_priority_class_is_rejected():
    declared = manifest("scheduling.k8s.io/v1", "PriorityClass", "high", value=7, globalDefault=True)
    assert problems(declared, pod("a"), classes=[priority_class("high", 6)]) == [
        "(PriorityClass high): value: Forbidden: may not be changed in an update."
    ]
    assert problems(declared, pod("a"), classes=[priority_class("usual", 9, globalDefault=True)]) == [
        '(PriorityClass high): priorityclasses.scheduling.k8s.io "high" is forbidden: PriorityClass usual is already '
        "marked as default. Only one default can exist"
    ]


def test_unknown_priority_class_is_rejected():
    (message,) = problems(workload("Deployment", replicas=2, pod={"priorityClassName": "none"}))
    assert message == '(Deployment web): pods "web-0" is forbidden: no PriorityClass with name none was found'


def test_pods_get_default_node_failure_tolerations():
    assert [item["key"] for item in spec_of(pod("a"))["tolerations"]] == [
        "node.kubernetes.io/not-ready",
        "node.kubernetes.io/unreachable",
    ]
