"""Test the parameters, generated objects and results of bulk operations."""

import hashlib

import pytest

from kube32_sim.kestrel import run
from kube32_sim.kestrel.operations import count_steps
from tests.unit.kestrel.shorthand import LONG, UNSCHEDULABLE, last, node, placed, pod, term

INVALID = "error: invalid arguments"
NODES = {"prefix": "n", "count": 3, "zones": 2, "cpu": 10, "mem": 10}
PODS = {"prefix": "p", "count": 12, "seed": 7, "groups": 8, "cpu": 5, "mem": 5, "priorities": [0, 1, 2]}
NOT_INT = [True, None, 1.0, "1", [], {}]


def sha256(text):
    return hashlib.sha256(text.encode("utf-8", "surrogatepass")).hexdigest()


def nodes(**changes):
    return ["bulk_nodes", {**NODES, **changes}]


def pods(**changes):
    return ["bulk_submit", {**PODS, **changes}]


def draws(seed, *limits):
    """Yield the first values of the contract's random number generator."""
    state = (seed * 2862933555777941757 + 3037000493) % 2**64
    for n in limits:
        state = (state * 6364136223846793005 + 1442695040888963407) % 2**64
        yield (state >> 33) % n


RANGES = {"count": 0, "zones": 1, "groups": 1, "cpu": 1, "mem": 1, "seed": 0}


@pytest.mark.parametrize("operation", [nodes(), pods()], ids=["bulk_nodes", "bulk_submit"])
def test_invalid_parameters_are_rejected(operation):
    name, params = operation
    invalid = [None, [], "x", {}, {**params, "more": 1}]
    invalid += [{key: value for key, value in params.items() if key != omitted} for omitted in params]
    invalid += [{**params, "prefix": value} for value in ["", *NOT_INT[:3], [], {}]]
    invalid += [
        {**params, key: value} for key, minimum in RANGES.items() if key in params for value in [minimum - 1, *NOT_INT]
    ]
    for case in invalid:
        assert last([name, case]) == INVALID, case


@pytest.mark.parametrize("priorities", [None, [], {}, 1, "0", *([0, value] for value in NOT_INT)])
def test_priorities_must_be_non_empty_integer_list(priorities):
    assert last(pods(priorities=priorities)) == INVALID


def test_parameters_are_validated_before_name_conflicts():
    assert last(nodes(), nodes(zones=0)) == INVALID
    assert last(nodes(), pods(), pods(groups=0)) == INVALID


def test_nodes_are_numbered_and_assigned_zones_round_robin():
    apart = {"app": "x", "apart": [term("zone", app="x")]}
    operations = [nodes(count=5), *(pod(f"p{i}", **apart) for i in range(3))]
    assert run(operations) == [5, "n-0", "n-1", UNSCHEDULABLE]
    assert last(nodes(count=12), pod("p"), pod("q"), pod("r")) == "n-10"


def test_generated_nodes_have_given_capacity_and_no_labels():
    assert last(nodes(), pod("p", selector={"zone": "zone-0"})) == UNSCHEDULABLE
    small = nodes(cpu=3, mem=4, count=1)
    assert placed(small, pod("p", 3, 5), pod("p", 4, 4), pod("p", 3, 4)) == [UNSCHEDULABLE, UNSCHEDULABLE, "n-0"]


def test_generated_nodes_share_zones_with_manual_nodes():
    setup = [nodes(count=1), node("m", zone="zone-0"), pod("p", app="x"), pod("q", apart=[term("zone", app="x")])]
    assert last(*setup) == UNSCHEDULABLE


def test_node_name_conflict_adds_no_nodes():
    assert run([node("n-2"), nodes(), ["node_status", "n-0"]])[1:] == ["error: node exists", "error: no such node"]
    assert last(node("n-2"), nodes(count=2)) == 2
    assert last(node("n-02"), nodes()) == 3
    assert last(nodes(count=0), nodes(count=0)) == 0


def test_generated_pod_uses_pseudorandom_requests():
    cpu, mem = (1 + drawn for drawn in list(draws(7, 8, 5, 5, 3))[1:3])
    result = run([nodes(count=1), pods(count=1), ["node_status", "n-0"]])
    assert result[2] == {"cpu_used": cpu, "mem_used": mem, "pods": ["p-0"]}
    assert result[1] == {
        "bound": 1,
        "unschedulable": 0,
        "evictions": 0,
        "pending": 0,
        "digest": sha256("p-0=n-0\n"),
        "final": sha256("p-0=n-0\n"),
    }


@pytest.mark.parametrize("seed", [0, 1, 7, 2**63, 2**64 + 7, 10**30])
def test_bulk_submit_equals_individual_submits(seed):
    specs, stream = [], draws(seed, *(8, 5, 5, 3) * 12)
    for i, (group, cpu, mem, priority) in enumerate(zip(*[stream] * 4, strict=True)):
        app = f"p-g{group}"
        terms = [
            {},
            {"apart": [term("zone", app=app)]},
            {"apart": [term("node", app=app)]},
            {"near": [term("zone", app=app)]},
        ]
        fields = {"app": app, "priority": PODS["priorities"][priority], **terms[group % 4]}
        specs.append(pod(f"p-{i}", 1 + cpu, 1 + mem, **fields))
    *results, events, pending = run([nodes(), *specs, ["events", LONG], ["pending"]])
    result, *same = run([nodes(), pods(seed=seed), ["events", LONG], ["pending"]])[1:]
    assert same == [events, pending]
    digest_input = "".join(f"p-{i}={node}\n" for i, node in enumerate(results[1:]))
    locations = run([nodes(), *specs, *(["where", f"p-{i}"] for i in range(12))])[13:]
    final = "".join(
        f"p-{i}={'-' if location.startswith('error') else location}\n" for i, location in enumerate(locations)
    )
    assert result == {
        "bound": 12 - results.count(UNSCHEDULABLE),
        "unschedulable": results.count(UNSCHEDULABLE),
        "evictions": sum(event.startswith("evict") for event in events),
        "pending": len(pending),
        "digest": sha256(digest_input),
        "final": sha256(final),
    }


def test_evictions_are_per_operation_and_pending_is_cluster_wide():
    evicted = [node("n"), pod("old", 10), pod("boss", 10, priority=1), ["delete_pod", "boss"]]
    result = last(*evicted, pods(count=1))
    assert (result["evictions"], result["pending"]) == (0, 1)


def test_bound_count_includes_later_evicted_pods():
    # Each pod fills the node, so the first high-priority pod evicts its predecessor.
    fills = {"count": 30, "groups": 1, "cpu": 1, "mem": 1, "priorities": [0, 5]}
    result = last(node("n", 1, 1), pods(**fills))
    assert result["bound"] == 2
    assert (result["evictions"], result["pending"], result["unschedulable"]) == (1, 1, 28)


def test_pod_name_conflict_submits_no_pods():
    operations = [nodes(), pod("p-11"), pods(), ["events", LONG]]
    assert run(operations)[2:] == ["error: pod exists", ["bind p-11 n-0"]]
    pending = [node("n"), pod("p-3", 10), pod("boss", 10, priority=1)]
    assert last(*pending, pods()) == "error: pod exists"
    assert last(*pending, pods(count=3)) != "error: pod exists"
    assert last(*pending, ["delete_pod", "p-3"], pods()) != "error: pod exists"


def test_name_conflict_is_detected_for_huge_count():
    assert last(node("n-2"), nodes(count=10**30)) == "error: node exists"
    assert last(node("n"), pod("p-3"), pods(count=10**30)) == "error: pod exists"


def test_zero_count_returns_empty_result():
    empty_digest = sha256("")
    assert last(pods(count=0)) == {
        "bound": 0,
        "unschedulable": 0,
        "evictions": 0,
        "pending": 0,
        "digest": empty_digest,
        "final": empty_digest,
    }


def test_all_pods_are_unschedulable_without_nodes():
    result = last(pods(count=2))
    assert result["digest"] == sha256(f"p-0={UNSCHEDULABLE}\np-1={UNSCHEDULABLE}\n")
    assert result["final"] == sha256("p-0=-\np-1=-\n")


@pytest.mark.parametrize("prefix", ["\ud83d", "é", "a\nb", "-"])
def test_digest_hashes_unusual_name_prefixes_verbatim(prefix):
    result = last(nodes(prefix=prefix), pods(prefix=prefix, count=1))
    assert result["digest"] == sha256(f"{prefix}-0={prefix}-0\n")


def test_group_labels_include_prefix():
    """Group 1 has zone anti-affinity to its own label."""
    seed = next(seed for seed in range(99) if next(draws(seed, 8)) == 1)
    alone = pods(seed=seed, count=1)
    assert run([nodes(zones=1), alone, pod("same", app="p-g1"), pod("other", app="q-g1")])[2] == UNSCHEDULABLE
    assert last(nodes(zones=1), alone, pod("same", app="p-g1"), pod("other", app="q-g1")).startswith("n-")


DIGITS = "9" * 5000


@pytest.mark.parametrize("name", [f"b-{DIGITS}", "b-\u00b2", "b-007", "b-+1", "b- 1", "b-1_0", "b-"])
def test_similar_names_do_not_conflict(name):
    assert last(node("x0"), node("x1"), node("x2"), node(name), nodes(prefix="b", count=40)) == 40


def test_conflict_is_detected_for_5000_digit_index():
    assert last(node(f"b-{DIGITS}"), nodes(prefix="b", count=10**5500)) == "error: node exists"


def test_limit_below_5000_digit_request_is_invalid():
    assert last(pod("p", 10**5000, limits={"cpu": 1})) == "error: invalid pod spec"


@pytest.mark.parametrize(("operation", "steps"), [(nodes(), 3), (pods(), 12), (pods(count=0), 1), (["events", 5], 1)])
def test_progress_adds_up_to_the_predicted_steps(operation, steps):
    progress = []
    run([operation], progress.append)
    assert sum(progress) == steps
    assert count_steps([operation]) == steps


def test_invalid_operation_is_predicted_as_one_step():
    assert count_steps([nodes(cpu=""), 7]) == 2
