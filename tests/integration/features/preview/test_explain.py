"""Tests that suggested changes make a pod fit and are minimal."""

from __future__ import annotations

import asyncio
from collections import Counter

import pytest

from kube32_sim.apimachinery import quantity
from kube32_sim.features.preview.questions.explain import explanation as explain
from kube32_sim.features.preview.questions.explain.explanation import Explanation, apply_changes, would_run
from kube32_sim.features.preview.questions.explain.pod_changes import CHANGE_KINDS
from kube32_sim.features.preview.results import CandidatePod, PreviewError
from kube32_sim.features.preview.scheduling.placer import create_placer
from kube32_sim.features.preview.source.state import ClusterState
from tests.integration.features.preview.random_states import StateGenerator

PROFILES = ("kube32", "kestrel")


def build_explanation(state: ClusterState, candidate: CandidatePod, profile: str) -> Explanation:
    """Return the changes that the scheduler accepts, without trying them in a simulation."""

    async def accept(*_: object) -> bool:
        return True

    return asyncio.run(explain.build_explanation(state, candidate, profile, accept))


def can_place(state: ClusterState, candidate: CandidatePod, profile: str) -> bool:
    try:
        return would_run(create_placer(profile, state, [candidate]).place(candidate, details=False))
    except PreviewError:
        return False


def random_case(seed: int, profile: str) -> tuple[ClusterState, CandidatePod]:
    draw, kestrel = StateGenerator(seed), profile == "kestrel"
    state = draw.state(kestrel=kestrel, nodes=draw.rng.randrange(1, 6), pods=draw.rng.randrange(10))
    return state, draw.candidate(kestrel=kestrel)


@pytest.mark.slow
@pytest.mark.parametrize("profile", PROFILES)
def test_every_suggested_change_makes_pod_fit(profile: str) -> None:
    kinds: Counter[str] = Counter()
    for seed in range(250):
        state, candidate = random_case(seed, profile)
        explanation = build_explanation(state, candidate, profile)
        assert explanation.fits == can_place(state, candidate, profile)
        assert not (explanation.fits and explanation.changes)
        for changes in (
            *((change,) for change in explanation.changes),
            *([explanation.change_pair] if explanation.change_pair else []),
        ):
            assert can_place(*apply_changes(changes, state, candidate), profile), (seed, changes)
            assert changes[-1].nodes
        kinds.update(change.kind for change in explanation.changes)
        kinds["pair"] += bool(explanation.change_pair)
    expected = {"request", "selector", "uncordon", "delete", "board", "pair"}
    expected |= {"affinity", "toleration", "priority"} if profile == "kestrel" else {"ready"}
    assert expected <= {kind for kind, count in kinds.items() if count}, kinds


@pytest.mark.parametrize("profile", PROFILES)
@pytest.mark.slow
def test_suggested_request_reduction_is_minimal(profile: str) -> None:
    checked = 0
    for seed in range(250):
        state, candidate = random_case(seed, profile)
        for change in build_explanation(state, candidate, profile).changes:
            if change.kind != "request" or change.after is None:
                continue
            container = change.field.partition(".resources")[0].removeprefix("spec.")
            kind, index = container[:-1].split("[")
            resource = change.field.partition("requests[")[2][:-1]
            unit = quantity.NANO // 1000 if resource == "cpu" else quantity.NANO
            larger = quantity.from_nanos(quantity.parse(change.after).nanos + unit).text
            obj = change.edit(state, candidate.obj)[1]
            resources = obj["spec"][kind][int(index)]["resources"]
            for part in ("requests", "limits"):
                if resource in resources.get(part, {}):
                    resources[part][resource] = larger
            assert not can_place(state, CandidatePod(obj), profile), (seed, change)
            checked += 1
    assert checked > 25


@pytest.mark.sample(1)
@pytest.mark.parametrize("profile", PROFILES)
def test_explanation_sorts_changes_and_does_not_mutate_inputs(profile: str) -> None:
    for seed in range(60):
        state, candidate = random_case(seed, profile)
        before = repr((state, candidate))
        changes = build_explanation(state, candidate, profile).changes
        assert repr((state, candidate)) == before
        ranks = [CHANGE_KINDS.index(change.kind) for change in changes]
        assert ranks == sorted(ranks)


@pytest.mark.parametrize("profile", PROFILES)
@pytest.mark.slow
def test_reported_limit_is_largest_request_that_fits(profile: str) -> None:
    checked = 0
    for seed in range(150):
        state, candidate = random_case(seed, profile)
        for limit in build_explanation(state, candidate, profile).limits:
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
