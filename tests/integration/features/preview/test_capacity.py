"""How many more fit is how many can be created before one fails."""

from __future__ import annotations

import pytest

from kube32_sim.features.preview.capacity import MAX_PODS, Template, estimate_capacity, group_templates
from kube32_sim.features.preview.explain import would_run
from kube32_sim.features.preview.placements import CandidatePod, ClusterState, PreviewError
from kube32_sim.features.preview.placer import create_placer
from tests.integration.features.preview.random_states import Draw

PROFILES = ("kube32", "kestrel")
SEEDS = range(80)


def template(pod: CandidatePod, count: int = 1) -> Template:
    return group_templates([pod], {pod.name: count})[0]


def numbered(pod: CandidatePod, number: int) -> CandidatePod:
    return CandidatePod({**pod.obj, "metadata": {**pod.obj["metadata"], "name": f"{pod.name}-{number}"}})


def created(state: ClusterState, pods: list[CandidatePod], profile: str, most: int = 400) -> list[bool]:
    """Of pods that are created in turn again and again, which run; up to the first one that does not."""
    placer, found = create_placer(profile, state, pods), list[bool]()
    while (not found or found[-1]) and len(found) < most:
        pod = numbered(pods[len(found) % len(pods)], len(found))
        found.append(would_run(placer.place(pod, details=False)))
    return found


def drawn(seed: int, profile: str) -> tuple[Draw, ClusterState]:
    draw, kestrel = Draw(seed), profile == "kestrel"
    return draw, draw.state(kestrel=kestrel, nodes=draw.rng.randrange(1, 6), pods=draw.rng.randrange(6))


@pytest.mark.parametrize("profile", PROFILES)
def test_as_many_fit_as_can_be_created(profile: str) -> None:
    numbers = set()
    for seed in SEEDS:
        draw, state = drawn(seed, profile)
        one = template(CandidatePod(draw.pod("new", kestrel=profile == "kestrel")))
        found = estimate_capacity(state, [one], profile)
        assert found.rounds == created(state, [one.pod], profile).count(True), seed
        assert found.stop is not None
        assert found.more == (found.rounds,)
        assert sum(sum(counts) for counts in found.nodes.values()) == found.rounds
        numbers.add(found.rounds)
    assert len(numbers) > 5


@pytest.mark.parametrize("profile", PROFILES)
def test_of_a_mix_as_many_rounds_fit_as_can_be_created(profile: str) -> None:
    numbers = set()
    for seed in SEEDS:
        draw, state = drawn(seed, profile)
        pods = [CandidatePod(draw.pod(name, kestrel=profile == "kestrel")) for name in ("one", "two")]
        mix = group_templates(pods, {"one": 4, "pod/two": 2})
        found = estimate_capacity(state, mix, profile)
        assert found.share == (2, 1)
        in_turn = [mix[0].pod, mix[0].pod, mix[1].pod]
        assert found.rounds == created(state, in_turn, profile).count(True) // 3, seed
        placer = create_placer(profile, state, [one.pod for one in mix])
        for one, fits in zip(mix, found.fits, strict=True):
            there = [would_run(placer.place(numbered(one.pod, number), details=False)) for number in range(fits)]
            assert all(there)
            if fits < one.count:
                # a board that refuses a pod has it for a moment all the same, and the placer would count it
                break
        numbers.add(found.fits)
    assert len(numbers) > 3


def test_what_asks_for_nothing_has_no_bound() -> None:
    draw = Draw(1)
    node = draw.node("n")
    node["spec"], node["status"]["conditions"] = {}, [{"type": "Ready", "status": "True"}]
    for profile in PROFILES:
        pod = {"metadata": {"name": "new", "namespace": "default"}, "spec": {"containers": [{"name": "c"}]}}
        if profile == "kube32":
            pod["spec"]["containers"][0]["resources"] = {"requests": {"memory": "0"}}
        found = estimate_capacity(ClusterState([node], ()), [template(CandidatePod(pod))], profile)
        assert (found.rounds, found.more, found.stop) == (None, None, None)
        assert MAX_PODS == 50_000


def test_what_binds_is_told_with_the_number_of_nodes() -> None:
    nodes = []
    for number in range(3):
        node = Draw(2).node(f"n{number}")
        node["spec"], node["metadata"]["labels"] = {}, {}
        node["status"] = {"conditions": [{"type": "Ready", "status": "True"}], "allocatable": {"memory": "100Ki"}}
        nodes.append(node)
    nodes[2]["spec"] = {"unschedulable": True}
    pod = {"metadata": {"name": "new", "namespace": "default"}, "spec": {"containers": [{"name": "c"}]}}
    found = estimate_capacity(ClusterState(nodes, ()), [template(CandidatePod(pod))], "kube32")
    assert found.rounds == 12  # 16Ki each
    assert found.stop is not None
    assert found.stop.first == ("memory", 2)
    assert found.stop.reasons == {"Insufficient memory": 2, "node(s) were unschedulable": 1}
    assert [(usage.before, usage.after) for usage in found.usage if usage.resource == "memory"] == [(204800, 8192)]


def test_counts_are_of_templates_that_there_are() -> None:
    pod = CandidatePod(Draw(3).pod("new", kestrel=False))
    with pytest.raises(PreviewError, match=r"--count: other: not among the manifests, which have pod/new"):
        group_templates([pod], {"other": 3})
    with pytest.raises(PreviewError, match="DaemonSet/ds: a DaemonSet has one pod on each node"):
        group_templates([CandidatePod(pod.obj, "DaemonSet/ds")], {})
