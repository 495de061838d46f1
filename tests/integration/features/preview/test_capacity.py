"""Tests that capacity estimates match placing pods one at a time."""

import pytest

from kube32_sim.features.preview.questions.how_many.capacity import (
    MAX_PODS,
    CapacityEstimate,
    CapacityPlanner,
    Template,
)
from kube32_sim.features.preview.results import CandidatePod
from kube32_sim.features.preview.source.state import ClusterState
from tests.integration.features.preview.helpers import create_placer, machine
from tests.integration.features.preview.random_states import random_state, template

PROFILES = ("kube32", "kestrel")
BEST_EFFORT_POD = {"metadata": {"name": "new", "namespace": "default"}, "spec": {"containers": [{"name": "c"}]}}
SEEDS = range(80)


def estimate_capacity(state: ClusterState, templates: list[Template], profile: str) -> CapacityEstimate:
    return CapacityPlanner(state, templates, profile, int).estimate(mix=len(templates) > 1)


def numbered(pod: CandidatePod, number: int) -> CandidatePod:
    return CandidatePod({**pod.obj, "metadata": {**pod.obj["metadata"], "name": f"{pod.name}-{number}"}})


def place_until_full(state: ClusterState, pods: list[CandidatePod], profile: str, limit: int = 400) -> list[bool]:
    """Place the pods round-robin until one would not run, and return whether each would."""
    place, results = create_placer(profile, state, pods), list[bool]()
    while (not results or results[-1]) and len(results) < limit:
        pod = numbered(pods[len(results) % len(pods)], len(results))
        results.append(bool(place(pod)))
    return results


@pytest.mark.parametrize("profile", PROFILES)
def test_capacity_equals_number_of_pods_that_can_be_placed(profile: str) -> None:
    distinct = set()
    for seed in SEEDS:
        draw, state = random_state(seed, profile, max_pods=6)
        workload = template(CandidatePod(draw.pod("new", kestrel=profile == "kestrel")))
        estimate = estimate_capacity(state, [workload], profile)
        assert estimate.rounds == place_until_full(state, [workload.pod], profile).count(True), seed
        assert estimate.stop_reason is not None
        assert estimate.additional_pods == (estimate.rounds,)
        assert sum(sum(counts) for counts in estimate.nodes.values()) == estimate.rounds
        distinct.add(estimate.rounds)
    assert len(distinct) > 5


@pytest.mark.slow
@pytest.mark.parametrize("profile", PROFILES)
def test_capacity_of_mixed_workloads_counts_complete_rounds(profile: str) -> None:
    distinct = set()
    for seed in SEEDS:
        draw, state = random_state(seed, profile, max_pods=6)
        pods = [CandidatePod(draw.pod(name, kestrel=profile == "kestrel")) for name in ("one", "two")]
        mix = [template(pods[0], 4), template(pods[1], 2)]
        estimate = estimate_capacity(state, mix, profile)
        assert estimate.per_round == (2, 1)
        one_round = [mix[0].pod, mix[0].pod, mix[1].pod]
        assert estimate.rounds == place_until_full(state, one_round, profile).count(True) // 3, seed
        place = create_placer(profile, state, [workload.pod for workload in mix])
        for workload, fits in zip(mix, estimate.fits, strict=True):
            placed = [place(numbered(workload.pod, number)) for number in range(fits)]
            assert all(placed)
        distinct.add(estimate.fits)
    assert len(distinct) > 3


def test_pod_without_requests_has_unlimited_capacity() -> None:
    node = machine("n", amounts={"memory": "100Ki", "cpu": "240m"})
    for profile in PROFILES:
        estimate = estimate_capacity(ClusterState([node], ()), [template(CandidatePod(BEST_EFFORT_POD))], profile)
        unlimited = (estimate.rounds, estimate.additional_pods, estimate.stop_reason) == (None, None, None)
        assert unlimited is (profile != "kube32"), "kube32 assumes 16Ki"
        assert MAX_PODS == 50_000


def test_estimate_reports_limiting_resource_and_node_count() -> None:
    nodes = [machine(name, amounts={"memory": "100Ki"}, unschedulable=name == "c") for name in "abc"]
    estimate = estimate_capacity(ClusterState(nodes, ()), [template(CandidatePod(BEST_EFFORT_POD))], "kube32")
    assert estimate.rounds == 12  # 16Ki each
    assert estimate.stop_reason is not None
    assert estimate.stop_reason.limiting_factor == ("memory", 2)
    assert estimate.stop_reason.reasons == {"Insufficient memory": 2, "node(s) were unschedulable": 1}
    assert [(usage.free_before, usage.free_after) for usage in estimate.usage if usage.resource == "memory"] == [
        (204800, 8192)
    ]
