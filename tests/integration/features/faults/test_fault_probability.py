"""Test how fault rules select requests and record them in the transcript."""

from collections import Counter

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.faults.resource import MAX_TRANSCRIPT_ENTRIES, ActiveScenario
from kube32_sim.features.faults.scenario import RequestAttributes, parse_spec
from tests.support.faults import rule
from tests.support.properties import scale_examples

REQUEST = RequestAttributes("get", "", "pods", "default", "a", "me", "bob")


def start_scenario(*rules: JsonObject, seed: int = 0, clock: VirtualClock | None = None) -> ActiveScenario:
    scenario, errors = parse_spec({"seed": seed, "rules": list(rules)})
    assert not errors
    return ActiveScenario(scenario, clock or VirtualClock(), Counter())


def hits(scenario: ActiveScenario, count: int, request: RequestAttributes = REQUEST) -> list[int]:
    """Evaluate `count` requests and return the 1-based positions of those that fail."""
    return [number for number in range(1, count + 1) if scenario.evaluate(request, "/p").failure is not None]


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"probability": 1}, [1, 2, 3, 4, 5, 6, 7, 8]),
        ({"probability": 0}, []),
        ({"every": 3}, [3, 6]),
        ({"every": 1, "times": 2}, [1, 2]),
        ({"times": 1}, [1]),
        ({"match": {"first": 3}}, [1, 2, 3]),
        ({"match": {"first": 5}, "every": 2}, [2, 4]),
    ],
)
def test_frequency_options_select_expected_requests(options: JsonObject, expected: list[int]) -> None:
    scenario = start_scenario({**rule(), **options})
    assert hits(scenario, 8) == expected
    counts = scenario.build_status()["rules"][0]
    assert counts["hit"] == len(expected)
    assert counts["matched"] == (options.get("match") or {}).get("first", 8)


def test_probabilities_zero_and_one_are_exact() -> None:
    assert not hits(start_scenario(rule(probability=0)), 5000)
    assert len(hits(start_scenario(rule(probability=1)), 5000)) == 5000


def test_hit_rate_approximates_probability() -> None:
    assert 2300 <= len(hits(start_scenario(rule(probability=0.25), seed=1), 10_000)) <= 2700


def test_seed_determines_which_requests_get_faults() -> None:
    flaky = rule(probability=0.5)
    assert hits(start_scenario(flaky, seed=3), 100) == hits(start_scenario(flaky, seed=3), 100)
    assert hits(start_scenario(flaky, seed=3), 100) != hits(start_scenario(flaky, seed=4), 100)


def test_rules_use_independent_random_sequences() -> None:
    flaky, late = rule(probability=0.5), rule("late", {"latency": "1s", "latencyMost": "2s"}, probability=0.3)
    assert hits(start_scenario(flaky), 100) == hits(start_scenario(late, flaky), 100)


def test_delays_accumulate_until_first_failing_rule() -> None:
    late, later = rule("late", {"latency": "1s"}), rule("later", {"latency": "2s", "when": "After"})
    scenario = start_scenario(late, later, rule("fails"), rule("never"))
    fault = scenario.evaluate(REQUEST._replace(verb="create"), "/p")
    assert (fault.delay_before, fault.delay_after, fault.rules) == (1.0, 2.0, ("late", "later", "fails"))
    assert [counts["matched"] for counts in scenario.build_status()["rules"]] == [1, 1, 1, 0]
    effects = [entry["effect"] for entry in scenario.build_status()["transcript"]]
    assert effects == ["latency 1000ms", "latency 2000ms after", "503"]


async def test_time_window_uses_cluster_clock() -> None:
    clock = VirtualClock()
    scenario = start_scenario(rule(match={"from": "10s", "until": "20s"}), clock=clock)
    assert hits(scenario, 2) == []
    await clock.advance(15)
    assert hits(scenario, 2) == [1, 2]
    assert scenario.build_status()["transcript"][0]["time"] == "2026-01-01T00:00:15.000000Z"
    await clock.advance(5)
    assert hits(scenario, 2) == []


def test_transcript_is_bounded_and_counts_dropped_entries() -> None:
    scenario = start_scenario(rule())
    for _ in range(MAX_TRANSCRIPT_ENTRIES + 5):
        scenario.evaluate(REQUEST, "/p" * 10_000)
    status = scenario.build_status()
    assert len(status["transcript"]) == MAX_TRANSCRIPT_ENTRIES
    assert status["forgotten"] == 5
    assert status["requests"] == MAX_TRANSCRIPT_ENTRIES + 5
    assert status["transcript"][0]["n"] == 6
    assert all(len(str(fault)) < 1500 for fault in status["transcript"])


REQUESTS = st.lists(
    st.builds(
        RequestAttributes,
        st.sampled_from(["get", "list", "watch", "create", "update", "patch", "delete"]),
        st.sampled_from(["", "apps"]),
        st.sampled_from(["pods", "pods/status", "deployments"]),
        st.sampled_from(["default", "kube-system"]),
        st.sampled_from(["", "a", "b"]),
        st.sampled_from(["kubectl/v1", "kopf"]),
        st.just("bob"),
        st.booleans(),
    ),
    max_size=60,
)
RULES = [
    rule("late", {"latency": "1ms", "latencyMost": "9ms"}, probability=0.5),
    rule("lost", {"status": 500, "when": "After"}, {"resources": ["pods", "pods/*"]}, every=3),
    rule("conflicts", {"status": 409}, {"userAgents": ["kopf*"]}, probability=0.4, times=5),
    rule("cut", {"watch": {"afterEvents": 2}}, probability=0.7),
    rule("gone", {"status": 410}, probability=0.3),
]


@settings(max_examples=scale_examples(60))
@given(REQUESTS, st.integers(0, 2**31 - 1), st.permutations(RULES))
def test_same_seed_and_requests_produce_same_faults(
    requests: list[RequestAttributes], seed: int, rules: list[JsonObject]
) -> None:
    first, second = start_scenario(*rules, seed=seed), start_scenario(*rules, seed=seed)
    for request in requests:
        assert first.evaluate(request, "/p") == second.evaluate(request, "/p")
    status = first.build_status()
    assert status == second.build_status()
    assert sum(counts["hit"] for counts in status["rules"]) == len(status["transcript"])
    assert all(counts["hit"] <= counts["matched"] for counts in status["rules"])
