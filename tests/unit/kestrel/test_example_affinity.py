"""Test each affinity and anti-affinity rule of the Kestrel contract."""

import pytest

from kube32_sim.kestrel import run
from tests.unit.kestrel.shorthand import UNSCHEDULABLE, last, node, placed, pod, term

ZONES = [node("a1"), node("a2"), node("b1", zone="b")]


def test_contract_affinity_example_gives_documented_result():
    database = {"app": "db", "apart": [term("zone", app="db")]}
    operations = [
        *ZONES,
        pod("db-1", **database),
        pod("db-2", **database),
        pod("db-3", **database),
        pod("cache-1", app="cache", near=[term("zone", app="db")]),
        pod("web-1", app="web", near=[term("node", app="web")]),
    ]
    assert placed(*operations) == ["a1", "b1", UNSCHEDULABLE, "a2", "a1"]


def test_node_anti_affinity_spreads_pods():
    spread = {"app": "x", "apart": [term("node", app="x")]}
    assert placed(*ZONES, *(pod(f"p{i}", **spread) for i in range(4))) == ["a1", "a2", "b1", UNSCHEDULABLE]


@pytest.mark.parametrize(("topology", "expected"), [("node", "a2"), ("zone", "b1")])
def test_anti_affinity_avoids_pods_without_terms(topology, expected):
    assert placed(*ZONES, pod("p", app="x"), pod("q", apart=[term(topology, app="x")])) == ["a1", expected]


@pytest.mark.parametrize(("topology", "expected"), [("node", "a2"), ("zone", "b1")])
def test_bound_pod_anti_affinity_blocks_new_pods(topology, expected):
    assert placed(*ZONES, pod("p", apart=[term(topology, app="x")]), pod("q", app="x")) == ["a1", expected]


def test_bound_pod_anti_affinity_ignores_non_matching_pods():
    assert placed(node("n"), pod("p", apart=[term("zone", app="x")]), pod("q", app="y"), pod("r")) == ["n"] * 3


def test_affinity_is_not_symmetric():
    near = [term("node", app="x")]
    assert placed(*ZONES, pod("x", app="x"), pod("p", near=near), pod("y", app="x")) == ["a1", "a1", "a2"]


def test_all_terms_must_be_satisfied():
    setup = [*ZONES, pod("x", app="x"), pod("y", app="y"), pod("z", app="z")]
    assert placed(*setup) == ["a1", "a2", "b1"]
    zone_x, zone_z, node_y = term("zone", app="x"), term("zone", app="z"), term("node", app="y")
    assert placed(*setup, pod("p", near=[zone_x, node_y]))[-1] == "a2"
    assert placed(*setup, pod("p", near=[zone_x, zone_z]))[-1] == UNSCHEDULABLE
    assert placed(*setup, pod("p", apart=[zone_z, node_y]))[-1] == "a1"
    assert placed(*setup, pod("p", near=[zone_x], apart=[node_y]))[-1] == "a1"


def test_term_requires_all_labels_to_match():
    two = {"app": "x", "tier": "back"}
    assert placed(node("n"), pod("p", labels=two), pod("q", apart=[term("node", **two)])) == ["n", UNSCHEDULABLE]
    assert placed(node("n"), pod("p", app="x"), pod("q", apart=[term("node", **two)])) == ["n", "n"]
    assert placed(node("n"), pod("p", app="x"), pod("q", apart=[term("node", tier="")])) == ["n", "n"]


def test_empty_selector_matches_every_pod():
    alone = {"apart": [term("node")]}
    assert placed(node("n"), pod("p", **alone), pod("q")) == ["n", UNSCHEDULABLE]
    assert placed(node("n"), pod("p"), pod("q", **alone)) == ["n", UNSCHEDULABLE]
    assert placed(*ZONES, pod("p", near=[term("zone")]), pod("q", near=[term("node")])) == ["a1", "a1"]


def test_pod_does_not_conflict_with_itself():
    assert placed(node("n"), pod("p", app="x", apart=[term("zone", app="x"), term("node")])) == ["n"]


def test_first_replica_determines_zone_for_later_replicas():
    near = {"app": "x", "near": [term("zone", app="x")]}
    nodes = [node("a1", 4), node("b1", 5, zone="b")]
    assert placed(*nodes, pod("p", 2, **near), pod("q", 3, **near), pod("r", 1, **near)) == ["b1", "b1", UNSCHEDULABLE]


def test_first_replica_exception_requires_self_match():
    assert placed(node("n"), pod("p", app="y", near=[term("zone", app="x")])) == [UNSCHEDULABLE]
    assert placed(node("n"), pod("p", near=[term("zone", app="x")])) == [UNSCHEDULABLE]


def test_first_replica_exception_applies_per_term():
    both = {"labels": {"app": "x", "tier": "t"}, "near": [term("zone", app="x"), term("zone", tier="t")]}
    setup = [*ZONES, pod("x", app="x")]
    assert placed(*setup, pod("p", **both)) == ["a1", "a2"]  # Only the app term has a match, in zone a.
    mixed = {"app": "y", "near": [term("zone", app="y"), term("zone", app="z")]}
    assert placed(*setup, pod("p", **mixed))[-1] == UNSCHEDULABLE


def test_first_replica_exception_considers_whole_cluster():
    full = [node("a1", 2), node("b1", 5, zone="b")]
    near = {"app": "x", "near": [term("node", app="x")]}
    operations = [*full, pod("x", 1, app="x"), pod("fill", 4), pod("p", 2, **near)]
    # x is on b1, which is full. a1 has room but no matching pod.
    assert placed(*operations) == ["b1", "b1", UNSCHEDULABLE]
    assert last(*operations[:-1], ["delete_pod", "x"], operations[-1]) == "a1"


def test_deleted_pod_has_no_affinity_effect():
    apart = [term("zone", app="x")]
    assert placed(node("n"), pod("p", app="x"), ["delete_pod", "p"], pod("q", apart=apart)) == ["n", "n"]
    assert placed(node("n"), pod("p", apart=apart), ["delete_pod", "p"], pod("q", app="x")) == ["n", "n"]
    near = pod("q", near=[term("node", app="x")])
    assert placed(node("n"), pod("p", app="x"), ["delete_pod", "p"], near) == ["n", UNSCHEDULABLE]


def test_pending_pod_has_no_affinity_effect():
    preemptor = pod("boss", 10, priority=1)
    evicted = [node("n"), pod("x", app="x", apart=[term("zone", app="y")]), preemptor, ["delete_pod", "boss"]]
    assert last(*evicted, ["pending"]) == ["x"]
    assert last(*evicted, pod("p", app="y", apart=[term("zone", app="x")])) == "n"
    assert last(*evicted, pod("p", near=[term("zone", app="x")])) == UNSCHEDULABLE


def test_rejected_pod_has_no_affinity_effect():
    assert placed(node("n"), pod("big", 11, app="x", apart=[term("zone")]), pod("p", app="x")) == [UNSCHEDULABLE, "n"]


def test_score_selects_among_nodes_that_pass_affinity():
    setup = [*ZONES, pod("x", 3, app="x", apart=[term("node", app="y")])]
    assert placed(*setup, pod("y", app="y")) == ["a1", "a2"]
    assert placed(*setup, pod("f", 2), pod("y", app="y")) == ["a1", "a2", "b1"]
    assert placed(*setup, pod("f", 1), pod("g", 4), pod("y", app="y")) == ["a1", "a2", "b1", "a2"]


def test_zone_and_node_names_are_not_confused():
    crossed = [node("b", zone="a"), node("a", zone="b")]
    assert placed(*crossed, pod("p", app="x"), pod("q", apart=[term("zone", app="x")])) == ["a", "b"]
    assert placed(*crossed, pod("p", app="x"), pod("q", near=[term("node", app="x")])) == ["a", "a"]


def test_new_node_inherits_zone_anti_affinity():
    repelling = pod("p", 10, apart=[term("zone", app="x")])
    operations = [node("a1"), repelling, node("a2"), pod("x", app="x"), node("b1", zone="b"), pod("x", app="x")]
    assert run(operations)[3::2] == [UNSCHEDULABLE, "b1"]


def test_zone_affinity_is_satisfied_by_another_node_of_the_zone():
    assert placed(*ZONES, pod("x", 10, app="x"), pod("p", 10, near=[term("zone", app="x")])) == ["a1", "a2"]
