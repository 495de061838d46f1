"""Tests for translating Kubernetes nodes and pods to Kestrel's model."""

import pytest

from kube32_sim.features.preview.output.warnings import format_warnings
from kube32_sim.features.preview.results import CandidatePod, PreviewError
from kube32_sim.features.preview.scheduling.kestrel_input import load_kestrel
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.kestrel.models import NODE, ZONE, Taint, Term, Toleration
from kube32_sim.scheduler.kestrel.translation.affinity import NAMESPACE
from kube32_sim.scheduler.kestrel.translation.held_resources import FILTERED_RESOURCES, UNLIMITED, HeldAmounts
from kube32_sim.scheduler.kestrel.translation.objects import (
    translate_node,
    translate_pod,
)
from tests.integration.features.preview.translated import (
    REQUIRED,
    TOPOLOGY_KEYS,
    affinity,
    choose_node,
    container,
    node_object,
    on_node,
    placements,
    pod_from_kestrel,
    pod_to_translate,
    term,
)
from tests.support import objects

# These two are in Kestrel's own format, where `cpu` is in millicores and `mem` is in MiB.
NODE_SPEC = {"cpu": 4000, "mem": 8192, "zone": "a"}
SMALL = {"requests": {"cpu": 100, "mem": 100}}
GIB = 2**30


def node_to_translate(allocatable=None, capacity=None, labels=None, **spec):
    return objects.node("n", metadata={"labels": labels}, allocatable=allocatable, capacity=capacity) | {"spec": spec}


def translate_valid_node(obj):
    result, problems = translate_node(obj)
    assert problems == []
    return result


def test_node_translation_keeps_zone_labels_hard_taints_and_allocatable():
    taints = [
        {"key": "a", "effect": "NoSchedule"},
        {"key": "b", "value": "v", "effect": "PreferNoSchedule"},
        {"key": "c", "value": "v", "effect": "NoExecute", "timeAdded": "2026-01-01T00:00:00Z"},
    ]
    labels = {"topology.kubernetes.io/zone": "z", "disk": "ssd"}
    result = translate_valid_node(
        node_to_translate(
            {"cpu": "3920m", "memory": "7Gi", "pods": "110"}, {"cpu": "4", "memory": "8Gi"}, labels, taints=taints
        )
    )
    assert (result.name, result.zone, result.labels) == ("n", "z", labels)
    assert result.taints == (Taint("a", "", "NoSchedule"), Taint("c", "v", "NoExecute"))
    assert result.free == result.capacity
    capacity = dict(zip(FILTERED_RESOURCES, result.capacity, strict=False))
    nonzero = {name: amount for name, amount in capacity.items() if amount != 0}
    assert nonzero == {"cpu": 3920, "memory": 7 * GIB}
    # Only a board limits the pins and the memory that its pods hold.
    assert result.capacity[len(FILTERED_RESOURCES) :] == HeldAmounts(
        pins=UNLIMITED,
        requested_pins=0,
        memory=UNLIMITED,
        pooled_memory=UNLIMITED,
        requested_memory=7 * GIB,
        requested_psram=0,
        memory_capacity=UNLIMITED,
    )


@pytest.mark.parametrize(
    ("allocatable", "capacity", "millicores_and_bytes"),
    [
        ({"cpu": "1", "memory": "1Ki"}, {"cpu": "2", "memory": "2Ki"}, (1000, 1024)),
        ({}, {"cpu": "2", "memory": "2Ki"}, (2000, 2048)),
        ({"cpu": "1"}, {"memory": "2Ki"}, (1000, 2048)),
        ({"cpu": "0.1m", "memory": "0.5"}, None, (1, 1)),
        ({"cpu": 2, "memory": 1000}, None, (2000, 1000)),
        (None, None, (0, 0)),
    ],
)
def test_allocatable_falls_back_to_capacity_then_zero(allocatable, capacity, millicores_and_bytes):
    assert translate_valid_node(node_to_translate(allocatable, capacity)).free[:2] == millicores_and_bytes


def test_cordoned_node_gets_unschedulable_taint():
    taint = Taint("node.kubernetes.io/unschedulable", "", "NoSchedule")
    assert translate_valid_node(node_to_translate(unschedulable=True)).taints == (taint,)
    assert translate_valid_node(node_to_translate(unschedulable=False)).taints == ()
    taints = [{"key": taint.key, "effect": taint.effect}]
    assert translate_valid_node(node_to_translate(unschedulable=True, taints=taints)).taints == (taint,)
    tolerating = pod_to_translate(tolerations=[{"key": taint.key, "operator": "Exists"}])
    state = ClusterState([node_to_translate(unschedulable=True)], [])
    assert choose_node(state, pod_to_translate()) == ""
    assert choose_node(state, tolerating) == "n"


def test_nodes_without_zone_label_get_distinct_zones():
    zones = {translate_valid_node({"metadata": {"name": name}}).zone for name in ("a", "b")}
    assert len(zones) == 2
    assert all("/" in zone for zone in zones)


def test_invalid_node_errors_name_node_and_field():
    bad = node_to_translate({"cpu": "four", "memory": "1Gi"}, taints=[{"key": "k", "effect": "Never"}])
    with pytest.raises(PreviewError) as caught:
        load_kestrel(ClusterState([bad], []), [])
    first, second = str(caught.value).splitlines()
    assert first.startswith("node n: status.allocatable[cpu]: quantities must match")
    assert second == "node n: spec.taints[0].effect: 'Never' is not a valid taint effect"


def requested_amounts(*containers, **spec):
    return translate_pod(pod_to_translate(*containers, **spec)).spec.request.amounts[:2]


def test_container_requests_are_summed():
    assert requested_amounts(container({"cpu": "250m", "memory": "1Gi"}), container({"cpu": "1"})) == (1250, GIB)


def test_limits_are_used_when_requests_are_missing():
    one = container({"cpu": "1"}, {"cpu": "2", "memory": "1Ki"})
    assert requested_amounts(one) == (1000, 1024)


def test_requests_are_rounded_up_after_summing():
    assert requested_amounts(
        container({"cpu": "0.5m", "memory": "0.5"}), container({"cpu": "0.5m", "memory": "0.7"})
    ) == (1, 2)
    assert requested_amounts(container({"cpu": "0.1m"})) == (1, 0)


def test_requests_account_for_init_containers_and_sidecars():
    app = [container({"cpu": "300m"}), container({"cpu": "300m"})]
    sidecar = container({"cpu": "200m"}, restartPolicy="Always")
    first, large = container({"cpu": "700m"}), container({"cpu": "650m"})
    assert requested_amounts(*app, initContainers=[first]) == (700, 0)
    assert requested_amounts(*app, initContainers=[container({"cpu": "1m"})]) == (600, 0)
    assert requested_amounts(*app, initContainers=[sidecar]) == (800, 0)
    # A sidecar only overlaps with the init containers that follow it.
    assert requested_amounts(*app, initContainers=[first, sidecar]) == (800, 0)
    assert requested_amounts(*app, initContainers=[sidecar, large]) == (850, 0)
    assert requested_amounts(*app, initContainers=[first, sidecar, container({"memory": "5"}), sidecar]) == (1000, 5)


def test_overhead_is_added_to_requests():
    assert requested_amounts(container({"cpu": "1"}), overhead={"cpu": "100m", "memory": "1Ki"}) == (1100, 1024)


@pytest.mark.parametrize(
    ("resources", "allocated", "condition", "expected"),
    [
        ({"cpu": "1"}, {"cpu": "1"}, None, 1000),
        ({"cpu": "3"}, {"cpu": "1"}, None, 3000),  # still running with more than the spec requests
        ({"cpu": "500m"}, {"cpu": "2"}, None, 2000),
        ({"cpu": "500m"}, None, None, 1000),
        ({"cpu": "500m"}, {"cpu": "500m"}, "Deferred", 1000),
        ({"cpu": "500m"}, {"cpu": "500m"}, "Infeasible", 500),  # the requested amount will never be granted
        (None, {"cpu": "2"}, "Infeasible", 2000),
    ],
)
def test_resizing_pod_uses_largest_feasible_request(resources, allocated, condition, expected):
    resized = pod_to_translate(container({"cpu": "1"}))
    status = {"name": "c"}
    if resources is not None:
        status["resources"] = {"requests": resources}
    if allocated is not None:
        status["allocatedResources"] = allocated
    conditions = [{"type": "PodResizePending", "reason": condition}] if condition else []
    resized["status"] = {"containerStatuses": [status], "conditions": conditions}
    assert translate_pod(resized).spec.request.amounts[:2] == (expected, 0)


def test_pod_translation_keeps_selector_tolerations_and_priority():
    result = translate_pod(
        pod_to_translate(
            nodeSelector={"b": "2", "a": "1"},
            tolerations=[
                {"key": "k", "value": "v", "effect": "NoSchedule"},
                {"key": "k", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 300},
                {"operator": "Exists"},
                {"key": "soft", "operator": "Exists", "effect": "PreferNoSchedule"},
            ],
            priority=7,
            preemptionPolicy="Never",
            labels={"app": "web"},
        )
    )
    assert result.spec.request.selector == (("a", "1"), ("b", "2"))
    assert result.spec.request.tolerations == (
        Toleration("k", "Equal", "v", "NoSchedule"),
        Toleration("k", "Exists", "", "NoExecute"),
        Toleration("", "Exists", "", ""),
    )
    assert result.spec.priority == 7
    assert not result.spec.preempts
    assert ("app", "web") in result.spec.labels
    assert result.accounting_problems == ()
    assert result.placement_problems == ()
    assert result.unsupported_terms == ()
    assert result.notes == ()


def test_translated_pod_defaults_to_zero_priority_and_may_preempt():
    result = translate_pod({"metadata": {"name": "p", "namespace": "ns"}, "spec": {"containers": [{}]}}).spec
    assert result.priority == 0
    assert result.preempts
    assert result.request.node_name == ""


def test_daemonset_style_node_affinity_pins_pod():
    bound_to = pod_to_translate(affinity=node_name_affinity("In", "n2"))
    assert translate_pod(bound_to).placement_problems == ()
    state = ClusterState([node_object(name, NODE_SPEC) for name in ("n1", "n2")], [])
    assert choose_node(state, bound_to) == "n2"


def node_name_affinity(operator, *names):
    terms = [{"matchFields": [{"key": "metadata.name", "operator": operator, "values": list(names)}]}]
    return {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": terms}}}


@pytest.mark.parametrize(
    ("pod", "field"),
    [
        (pod_to_translate(schedulerName="other"), "schedulerName"),
        (pod_to_translate(topologySpreadConstraints=[{}]), "topologySpreadConstraints[0].whenUnsatisfiable"),
        (pod_to_translate(priorityClassName="unknown"), "priorityClassName"),
        (pod_to_translate(container({"cpu": "1", "memory": "x"})), "containers[0].resources.requests[memory]"),
        (pod_to_translate(tolerations=[{"key": "k", "operator": "Gt"}]), "tolerations[0].operator"),
        (pod_to_translate(tolerations=[{"value": "v"}]), "tolerations[0].key"),
        (pod_to_translate(container({"a.io/x": "0", "a.io/y": "1"})), "containers[0].resources.requests[a.io/y]"),
    ],
)
def test_field_that_kestrel_cannot_schedule_by_is_reported(pod, field):
    assert [problem.field for problem in translate_pod(pod).problems] == [f"spec.{field}"]


def test_only_a_namespace_selector_with_requirements_is_reported():
    terms = term(namespaceSelector={"matchLabels": {}}), term(namespaceSelector={"matchLabels": {"a": "b"}})
    (problem,) = translate_pod(pod_to_translate(affinity=affinity(*terms))).placement_problems
    assert problem.field.endswith("[1].namespaceSelector")


def test_expression_with_one_value_is_indexed_like_a_label():
    selector = {"matchExpressions": [{"key": "app", "operator": "In", "values": ["store"]}]}
    spec = translate_pod(pod_to_translate(affinity=affinity({**term(), "labelSelector": selector}))).spec
    assert spec.anti_terms == (Term(((NAMESPACE, "default"), ("app", "store")), NODE),)


def test_affinity_terms_are_translated_with_namespace():
    spec = translate_pod(
        pod_to_translate(
            affinity={
                **affinity(term({"b": "2", "a": "1"}, "zone"), kind="podAffinity"),
                **affinity(term({}, "node")),
            }
        )
    ).spec
    here = (NAMESPACE, "default")
    assert spec.affinity_terms == (Term((here, ("a", "1"), ("b", "2")), ZONE),)
    assert spec.anti_terms == (Term((here,), NODE),)


@pytest.mark.parametrize(
    ("namespace", "term_fields", "apart"),
    [
        ("default", {}, True),
        ("other", {}, False),
        ("other", {"namespaces": ["other"]}, True),
        ("other", {"namespaces": ["other", "other"]}, True),
        ("default", {"namespaces": ["other"]}, False),
        ("other", {"namespaceSelector": {}}, True),
        ("other", {"namespaceSelector": {}, "namespaces": ["default", "another"]}, True),
        ("other", {"namespaceSelector": None, "namespaces": []}, False),
    ],
)
def test_anti_affinity_is_namespace_scoped_and_symmetric(namespace, term_fields, apart):
    state = ClusterState([node_object("n", NODE_SPEC)], [])
    owner = pod_to_translate(labels={"app": "x"}, affinity=affinity(term({"app": "x"}, **term_fields)))
    other = pod_to_translate(labels={"app": "x"}, namespace=namespace)
    other["metadata"]["name"] = "other"
    expected = ["n", "" if apart else "n"]
    assert [result.node for result in placements(state, other, owner)] == expected
    assert [result.node for result in placements(state, owner, other)] == expected


def test_self_affinity_exception_requires_own_namespace():
    state = ClusterState([node_object("n", NODE_SPEC)], [])
    near = affinity(term({"app": "x"}), kind="podAffinity")
    assert placements(state, pod_to_translate(labels={"app": "x"}, affinity=near))[0].node == "n"
    far = affinity(term({"app": "x"}, namespaces=["other"]), kind="podAffinity")
    assert placements(state, pod_to_translate(labels={"app": "x"}, affinity=far))[0].node == ""


def test_term_without_selector_matches_no_pod():
    nothing = {"topologyKey": TOPOLOGY_KEYS["node"]}
    state = ClusterState([node_object("n", NODE_SPEC)], [on_node(pod_from_kestrel("there", SMALL), "n")])
    assert placements(state, pod_to_translate(affinity=affinity(nothing)))[0].node == "n"
    assert placements(state, pod_to_translate(affinity=affinity(nothing, kind="podAffinity")))[0].node == ""


def test_multiple_affinity_selectors_produce_warning():
    both = affinity(term({"a": "1"}), term({"b": "2"}), kind="podAffinity")
    state = ClusterState([node_object("n", NODE_SPEC)], [])
    scheduler = load_kestrel(state, [CandidatePod(pod_to_translate(affinity=both), source="app.yaml")])
    assert format_warnings(scheduler.warnings) == [
        "app.yaml: spec.affinity.podAffinity: Kestrel lets different pods satisfy each term, "
        "whereas kube-scheduler counts only pods that match all terms"
    ]
    alike = affinity(term({"a": "1"}), term({"a": "1"}, "zone"), kind="podAffinity")
    assert format_warnings(load_kestrel(state, [CandidatePod(pod_to_translate(affinity=alike))]).warnings) == []


def test_node_without_cpu_accepts_only_pods_without_cpu_requests():
    state = ClusterState([node_to_translate({"memory": "1Gi"})], [])
    nothing = pod_to_translate(container({"memory": "256Mi"}))
    [result] = placements(state, nothing, details=True)
    # A resource with zero capacity is 0% free.
    assert result.node == "n"
    assert result.score == 37
    assert result.node_results[0].percentages == (("cpu", 0), ("memory", 75))
    [unschedulable] = placements(state, pod_to_translate(container({"cpu": "1m"})))
    assert unschedulable.message == "0/1 nodes are available: 1 Insufficient cpu."
    assert format_warnings(load_kestrel(state, []).warnings) == [
        "no allocatable cpu on node n: only pods that do not request it can be placed there"
    ]
