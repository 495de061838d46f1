"""Tests that suggested changes make a pod fit and are minimal."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

import pytest

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.meta import get_name, get_namespaced_name, get_revision
from kube32_sim.cluster.preview import PreviewControlPlane
from kube32_sim.features.preview.cluster_copy.opening import open_copy
from kube32_sim.features.preview.questions.apply.placements import PlacementReporter
from kube32_sim.features.preview.questions.explain.explanation import Explanation, explain_placement, iter_headroom
from kube32_sim.features.preview.questions.explain.pod_changes import propose_reductions
from kube32_sim.features.preview.questions.plans.changes import apply_changes
from kube32_sim.features.preview.questions.plans.steps import CHANGE_KINDS, ProposedChange
from kube32_sim.features.preview.results import CandidatePod, PreviewError
from kube32_sim.features.preview.scheduling.boards import release_pods
from kube32_sim.features.preview.scheduling.profiles import create_dry_run
from kube32_sim.features.preview.source.state import ClusterState
from tests.integration.features.preview.helpers import create_placer
from tests.integration.features.preview.random_states import StateGenerator

PROFILES = ("kube32", "kestrel")


async def explain(state: ClusterState, candidate: CandidatePod, profile: str) -> tuple[Explanation, ClusterState]:
    """Explain a pending pod, and also return the settled cluster without it."""
    async with open_copy(replace(state, pods=[*state.pods, candidate.obj]), profile, PreviewControlPlane) as cluster:
        placement = PlacementReporter(cluster, {}).describe_existing(cluster.store.get(PODS, candidate.key))
        explanation = await explain_placement(cluster, placement)
        settled = cluster.capture_state()
    return explanation, replace(
        settled, pods=[pod for pod in settled.pods if get_namespaced_name(pod) != candidate.key]
    )


def change_state(state: ClusterState, changes: Sequence[ProposedChange]) -> ClusterState:
    for change in changes:
        if node := change.fixed_node or (change.new_node and change.new_node.node):
            # The trials have rewritten the pods since the fix was proposed. A board's report must not look older.
            revision = max(map(get_revision, state.pods), default=0)
            node = {**node, "metadata": {**node["metadata"], "resourceVersion": str(revision)}}
            state = replace(state, nodes=[*(item for item in state.nodes if get_name(item) != get_name(node)), node])
        if victim := change.deleted_pod:
            state = release_pods(
                replace(state, pods=[pod for pod in state.pods if get_name(pod) != get_name(victim)]), [victim]
            )
    return state


def can_place(state: ClusterState, candidate: CandidatePod, profile: str) -> bool:
    try:
        if profile == "kestrel":  # It may have to preempt.
            return create_dry_run(state, profile, [candidate]).can_run(candidate.obj)
        return bool(create_placer(profile, state, [candidate])(candidate))
    except PreviewError:
        return False


def random_case(seed: int, profile: str) -> tuple[ClusterState, CandidatePod]:
    draw, kestrel = StateGenerator(seed), profile == "kestrel"
    state = draw.state(kestrel=kestrel, nodes=draw.rng.randrange(1, 6), pods=draw.rng.randrange(10))
    return state, draw.candidate(kestrel=kestrel)


@pytest.mark.slow
@pytest.mark.parametrize("profile", PROFILES)
async def test_every_suggested_change_makes_pod_fit(profile: str) -> None:
    kinds: Counter[str] = Counter()
    for seed in range(250):
        original, candidate = random_case(seed, profile)
        # The scheduler alone cannot tell what a board reports once its pending pods have started.
        original = replace(original, pods=[{**pod, "status": {"phase": "Running"}} for pod in original.pods])
        for node in original.nodes:  # A known board would replace the random amounts with those of its type.
            node["spec"].pop("providerID", None)
            node["metadata"]["labels"].pop("kube32.io/board", None)
        explanation, state = await explain(original, candidate, profile)
        assert not (explanation.fits and explanation.suggestions)
        for suggestion in filter(None, (*explanation.suggestions, explanation.pair)):
            changes = suggestion.changes
            changed = CandidatePod(apply_changes(changes, candidate.obj))
            assert can_place(change_state(state, changes), changed, profile), (seed, changes)
            assert suggestion.nodes
        kinds.update(item.changes[0].kind for item in explanation.suggestions)
        kinds["pair"] += bool(explanation.pair)
    expected = {"request", "selector", "uncordon", "delete", "board", "pair"}
    expected |= {"affinity", "toleration", "priority"} if profile == "kestrel" else {"ready"}
    assert expected <= {kind for kind, count in kinds.items() if count}, kinds


@pytest.mark.parametrize("profile", PROFILES)
@pytest.mark.slow
def test_suggested_request_reduction_is_minimal(profile: str) -> None:
    checked = 0
    for seed in range(250):
        state, candidate = random_case(seed, profile)
        scheduler = create_dry_run(state, profile, [candidate])
        for change in () if scheduler.can_run(candidate.obj) else propose_reductions(scheduler, candidate.obj):
            if change.after is None:
                continue
            container = change.field.partition(".resources")[0].removeprefix("spec.")
            kind, index = container[:-1].split("[")
            resource = change.field.partition("requests[")[2][:-1]
            unit = quantity.NANO // 1000 if resource == "cpu" else quantity.NANO
            larger = quantity.from_nanos(quantity.parse(change.after).nanos + unit).text
            obj = change.apply_to(candidate.obj)
            resources = obj["spec"][kind][int(index)]["resources"]
            for part in ("requests", "limits"):
                if resource in resources.get(part, {}):
                    resources[part][resource] = larger
            assert not can_place(state, CandidatePod(obj), profile), (seed, change)
            checked += 1
    assert checked > 25


@pytest.mark.slow
@pytest.mark.parametrize("profile", PROFILES)
async def test_explanation_sorts_changes_and_does_not_mutate_inputs(profile: str) -> None:
    for seed in range(60):
        state, candidate = random_case(seed, profile)
        before = repr((state, candidate))
        suggestions = (await explain(state, candidate, profile))[0].suggestions
        assert repr((state, candidate)) == before
        ranks = [CHANGE_KINDS.index(item.changes[0].kind) for item in suggestions]
        assert ranks == sorted(ranks)


@pytest.mark.parametrize("profile", PROFILES)
@pytest.mark.slow
def test_reported_limit_is_largest_request_that_fits(profile: str) -> None:
    checked = 0
    for seed in range(150):
        state, candidate = random_case(seed, profile)
        if not can_place(state, candidate, profile):
            continue
        scheduler = create_dry_run(state, profile, [candidate])
        node = scheduler.algorithm.decide(scheduler.get_spec(candidate.obj)).node
        for limit in iter_headroom(scheduler, candidate.obj, node):
            kind, index = limit.field.partition(".resources")[0].removeprefix("spec.")[:-1].split("[")
            unit = quantity.NANO // 1000 if limit.resource == "cpu" else quantity.NANO
            for extra, fits in ((0, True), (unit, False)):
                amount = quantity.from_nanos(quantity.parse(limit.maximum).nanos + extra).text
                containers = [dict(container) for container in candidate.obj["spec"][kind]]
                resources = dict(containers[int(index)].get("resources") or {})
                resources["requests"] = {**(resources.get("requests") or {}), limit.resource: amount}
                containers[int(index)]["resources"] = resources
                obj = {**candidate.obj, "spec": {**candidate.obj["spec"], kind: containers}}
                if fits and profile == "kube32":
                    continue  # the scheduler may then pick a board whose kubelet rejects the pod
                assert can_place(state, CandidatePod(obj), profile) == fits, (seed, limit)
                checked += 1
    assert checked > 25
