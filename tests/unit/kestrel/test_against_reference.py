"""Compare Kestrel with the reference implementation on random operation sequences."""

import json
from unittest.mock import patch

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kube32_sim.kestrel import run, selection
from tests.support.seeds import choose_size, seeds
from tests.unit.kestrel import reference
from tests.unit.kestrel.golden import first_difference
from tests.unit.kestrel.instrumented import count_situations
from tests.unit.kestrel.sequences import PRESETS, sequence, shrink

SLICE = dict.fromkeys(PRESETS, 130) | {"rows": 25, "wide-rows": 50}
SOAK = dict.fromkeys(PRESETS, 1750) | {"rows": 300, "wide-rows": 500}
SOAK_FROM = 10_000  # first seed of the soak test, so that it does not repeat the short test


def difference(operations) -> str:
    try:
        results = run(operations)
    except Exception as error:
        return f"raises {error!r}"
    return first_difference(operations, results, reference.run(operations))


def assert_matches_reference(preset: str, seed: int) -> None:
    """Compare one sequence with the reference. Even seeds vectorize as early as possible, and odd seeds scan."""
    operations = sequence(preset, seed)
    with patch.object(selection, "NUMPY_IMPORT_THRESHOLD", 10**9 if seed % 2 else 0):
        if mismatch := difference(operations):
            minimal = shrink(operations, lambda subset: bool(difference(subset)))
            lines = "\n".join(json.dumps(operation) for operation in minimal)
            pytest.fail(f"preset {preset!r}, seed {seed}, {mismatch}\nminimized:\n{lines}\n{difference(minimal)}")


@pytest.mark.sample(3)
@pytest.mark.parametrize("preset", PRESETS)
@pytest.mark.parametrize("offset", seeds(range(5)))
def test_random_sequences_match_reference(preset, offset):
    for seed in range(offset, SLICE[preset], 5):
        assert_matches_reference(preset, seed)


@pytest.mark.slow
@pytest.mark.parametrize("preset", PRESETS)
def test_soak_sequences_match_reference(preset):
    for seed in range(SOAK_FROM, SOAK_FROM + choose_size(SOAK[preset] // 10, long=SOAK[preset])):
        assert_matches_reference(preset, seed)


# The situations that each preset is designed to exercise.
REACHED = {
    "mixed": {"evicted", "left pending", "nodes rejected by affinity", "unschedulable"},
    "preemption": {"evicted", "left pending"},
    "affinity": {"nodes rejected by affinity", "nodes that repel", "evicted"},
    "repelled": {"nodes that repel", "nodes not viable"},
    "stacks": {"evicted together", "given back", "retried"},
    "lonely": {"exceptions", "evicted", "left pending"},
    "ties": {"nodes that repel"},
    "static": {"unschedulable", "evicted"},
    "odd": {"invalid"},
    "huge": {"evicted", "placed again", "left pending"},
    "equal": {"unschedulable"},
    "rows": {"exceptions", "placed again"},
    "wide-rows": {"evicted", "placed again", "left pending"},
}


@pytest.mark.parametrize("preset", PRESETS)
@pytest.mark.slow
def test_presets_exercise_their_target_situations(preset):
    """Require 40% of sequences. The measured rates are about 50% or more."""
    seen = [count_situations(sequence(preset, seed)).keys() for seed in range(20)]
    shares = {situation: sum(situation in item for item in seen) for situation in REACHED[preset]}
    assert min(shares.values()) >= 8, shares


def test_shrink_keeps_only_required_operations():
    operations = sequence("mixed", 1)
    needed = [operations[3], operations[-1]]
    assert shrink(operations, lambda subset: all(item in subset for item in needed)) == needed


LABELS = st.sampled_from([{"app": "x"}, {"app": "y"}, {}])
SMALL = st.integers(0, 4)
CAPACITY = st.integers(1, 6)
TERMS = st.lists(
    st.fixed_dictionaries({"match": LABELS, "topology": st.sampled_from(["node", "zone"])}), min_size=1, max_size=2
)
TAINTS = [{"key": "t", "effect": "NoSchedule"}, {"key": "t", "value": "v", "effect": "NoExecute"}]
TOLERATIONS = [{"key": "t"}, {"key": "t", "value": "v"}, {"operator": "Exists", "effect": "NoExecute"}]
NODE_SPECS = st.fixed_dictionaries(
    {"cpu": CAPACITY, "mem": CAPACITY, "zone": st.sampled_from(["a", "b"])},
    optional={
        "labels": LABELS,
        "taints": st.lists(st.sampled_from(TAINTS), max_size=1),
    },
)
POD_SPECS = st.fixed_dictionaries(
    {"requests": st.fixed_dictionaries({"cpu": SMALL, "mem": SMALL})},
    optional={
        "priority": st.integers(-1, 2),
        "labels": LABELS,
        "selector": LABELS,
        "tolerations": st.lists(st.sampled_from(TOLERATIONS), max_size=2),
        "affinity": st.fixed_dictionaries({}, optional={"pod_affinity": TERMS, "pod_anti_affinity": TERMS}),
        "preemption": st.sampled_from(["PreemptLowerPriority", "Never"]),
    },
)
NODES = st.builds(lambda number, spec: ["add_node", f"n{number}", spec], st.integers(0, 11), NODE_SPECS)
PODS = st.integers(0, 20).map("p{}".format)
BULK = st.fixed_dictionaries(
    {
        "prefix": st.just("p"),
        "count": st.integers(0, 8),
        "seed": st.integers(0, 3),
        "groups": st.integers(1, 4),
        "cpu": CAPACITY,
        "mem": CAPACITY,
        "priorities": st.lists(st.integers(-1, 2), min_size=1, max_size=2),
    }
)
SUBMITS = st.builds(lambda name, spec: ["submit", name, spec], PODS, POD_SPECS)
QUERIES = st.sampled_from([["pending"], ["events", 3], ["node_status", "n0"]])
CHANGES = st.one_of(
    SUBMITS,
    PODS.map(lambda name: ["delete_pod", name]),
    st.just(["retry_pending"]),
    NODES,
    PODS.map(lambda name: ["where", name]),
    QUERIES,
    BULK.map(lambda params: ["bulk_submit", params]),
)
FINAL_QUERIES = [["pending"], ["events", 1000], *(["node_status", f"n{number}"] for number in range(12))]


@pytest.mark.slow
@settings(max_examples=300)
@given(st.lists(NODES, min_size=1, max_size=3), st.lists(SUBMITS, max_size=12), st.lists(CHANGES, max_size=12))
def test_hypothesis_sequences_match_reference(nodes, submits, changes):
    assert not (mismatch := difference([*nodes, *submits, *changes, *FINAL_QUERIES])), mismatch
