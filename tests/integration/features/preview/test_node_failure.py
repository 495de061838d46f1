"""Tests that compare the scheduler-only search for node and zone failures with brute force."""

from dataclasses import replace

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.questions.how_many.capacity import CapacityPlanner
from kube32_sim.features.preview.questions.how_many.failure_search import (
    NodeFailureAnalyzer,
    estimate_resilient_capacity,
)
from kube32_sim.features.preview.questions.survive import find_failure_domains
from kube32_sim.features.preview.results import CandidatePod, PreviewError
from kube32_sim.features.preview.scheduling.profiles import create_dry_run
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.features.preview.warnings import Kind, Warnings
from kube32_sim.scheduler.kestrel.translation.affinity import format_namespaced_name
from kube32_sim.scheduler.kestrel.translation.objects import get_binding_sort_key
from tests.integration.features.preview.helpers import create_placer, machine
from tests.integration.features.preview.random_states import StateGenerator, random_state, template
from tests.support import objects

PROFILES = ("kube32", "kestrel")


def find_stranded(state: ClusterState, new: list[JsonObject], lost: tuple[str, ...], profile: str) -> list[str]:
    """Return the pods that cannot be rescheduled after losing some nodes. `new` holds additional bound pods."""
    pods = [*sorted(state.pods, key=get_binding_sort_key), *new]
    displaced = sorted(
        (pod for pod in pods if pod["spec"]["nodeName"] in lost), key=lambda pod: -pod["spec"]["priority"]
    )
    remaining = replace(
        state,
        nodes=[node for node in state.nodes if node["metadata"]["name"] not in lost],
        pods=[pod for pod in pods if pod["spec"]["nodeName"] not in lost],
    )
    result = []
    for pod in displaced:
        spec = {name: value for name, value in pod["spec"].items() if name != "nodeName"}
        candidate = CandidatePod({**pod, "spec": {**spec, "preemptionPolicy": "Never"}})
        node = create_placer(profile, remaining, [candidate])(candidate)
        if not node:
            result.append(format_namespaced_name(pod))
            continue
        bound = {**pod, "spec": {**pod["spec"], "nodeName": node}, "status": {"phase": "Pending"}}
        remaining = replace(remaining, pods=[*remaining.pods, bound])
    return result


def place_until_full(state: ClusterState, pod: CandidatePod, profile: str) -> list[JsonObject]:
    """Place copies of a pod until one would not run, and return the bound copies."""
    result: list[JsonObject] = []
    place = create_placer(profile, state, [pod])
    while True:
        obj = {
            **pod.obj,
            "metadata": {**pod.obj["metadata"], "name": f"new-{len(result)}", "uid": f"new-{len(result)}"},
        }
        node = place(CandidatePod(obj))
        if not node:
            return result
        result.append({**obj, "spec": {**obj["spec"], "nodeName": node}, "status": {"phase": "Pending"}})


def brute_force_survivable_counts(
    state: ClusterState, new: list[JsonObject], domain_type: str, profile: str
) -> list[int]:
    """Return every number of new pods with which the cluster survives each single failure."""
    domains = find_failure_domains(state, domain_type, Warnings()).values()
    numbers = range(len(new) + 1)
    return [n for n in numbers if not any(find_stranded(state, new[:n], lost, profile) for lost in domains)]


@pytest.mark.sample(2)
@pytest.mark.parametrize(("profile", "seed"), [("kube32", 245), ("kestrel", 414), ("kestrel", 437), ("kestrel", 567)])
def test_survivability_is_not_monotonic_in_pod_count(profile: str, seed: int) -> None:
    draw, state = random_state(seed, profile, max_pods=8, min_nodes=2)
    pod = template(CandidatePod(draw.pod("new", kestrel=profile == "kestrel")))
    planner = CapacityPlanner(state, [pod], profile)
    planner.fill()
    result = estimate_resilient_capacity(planner, "node")
    survived = brute_force_survivable_counts(state, place_until_full(state, pod.pod, profile), "node", profile)
    assert result.rounds == survived[-1]
    assert survived != list(range(survived[-1] + 1)), "this seed should be non-monotonic"


@pytest.mark.parametrize("domain_type", ["node", "zone"])
@pytest.mark.parametrize("profile", PROFILES)
@pytest.mark.slow
def test_resilient_capacity_matches_brute_force(profile: str, domain_type: str) -> None:
    numbers = set()
    for seed in range(40):
        draw, state = random_state(seed, profile, max_pods=4, min_nodes=2)
        pod = template(CandidatePod(draw.pod("new", kestrel=profile == "kestrel")))
        planner = CapacityPlanner(state, [pod], profile)
        planner.fill()
        result = estimate_resilient_capacity(planner, domain_type)
        new = place_until_full(state, pod.pod, profile)
        domains = find_failure_domains(state, domain_type, Warnings())
        survived = brute_force_survivable_counts(state, new, domain_type, profile)
        assert result.rounds == (survived[-1] if survived else None), seed
        # The failures are those with one more round, if that limits the number.
        assert result.is_survivable == (len(new) in survived)
        if result.rounds is not None and result.rounds < len(new):
            assert result.worst is not None
            assert result.worst.stranded
            above = find_stranded(state, new[: result.rounds + 1], domains[result.worst.domain], profile)
            assert len(result.worst.stranded) == len(above)
        numbers.add(result.rounds)
    assert len(numbers) > 3


@pytest.mark.sample(1)
@pytest.mark.parametrize("profile", PROFILES)
def test_stranded_pods_match_brute_force(profile: str) -> None:
    stranding_failures = 0
    for seed in range(60):
        _, state = random_state(seed, profile, max_pods=14, min_nodes=2)
        analyzer = NodeFailureAnalyzer(
            create_dry_run(state, profile, []), find_failure_domains(state, "node", Warnings()), []
        )
        for loss in analyzer.simulate_failures():
            assert list(loss.stranded) == find_stranded(state, [], loss.nodes, profile), seed
            stranding_failures += bool(loss.stranded)
    assert stranding_failures > 10


@pytest.mark.parametrize(("spare_nodes", "stranded"), [(2, ("default/p2",)), (3, ())])
def test_displaced_pods_compete_for_the_nodes_that_each_could_use(spare_nodes, stranded) -> None:
    spare = [machine(f"spare{index}", amounts={"cpu": "1", "pods": "10"}) for index in range(spare_nodes)]
    pods = [objects.pod(f"p{index}", namespace="default", requests={"cpu": "1"}) for index in range(3)]
    state = ClusterState([machine("a"), *spare], [{**pod, "spec": {**pod["spec"], "nodeName": "a"}} for pod in pods])
    (loss,) = NodeFailureAnalyzer(create_dry_run(state, "kubernetes", []), {"a": ("a",)}, []).simulate_failures()
    assert loss.stranded == stranded


def test_zone_analysis_requires_zone_labels() -> None:
    state = StateGenerator(7).state(kestrel=False, nodes=2, pods=0)
    del state.nodes[0]["metadata"]["labels"]["topology.kubernetes.io/zone"]
    warnings = Warnings()
    find_failure_domains(state, "zone", warnings)
    assert [(warning.kind, warning.objects) for warning in warnings] == [(Kind.NODE_WITHOUT_ZONE, ("n0",))]
    del state.nodes[1]["metadata"]["labels"]["topology.kubernetes.io/zone"]
    with pytest.raises(PreviewError, match=r"--survive zone: no node has the label topology\.kubernetes\.io/zone"):
        find_failure_domains(state, "zone", Warnings())
