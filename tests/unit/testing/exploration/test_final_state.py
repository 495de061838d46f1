"""Test which differences between the final states of two runs count."""

from __future__ import annotations

from typing import Any

import pytest

from kube32_sim.testing.exploration.baseline import Baseline
from kube32_sim.testing.exploration.damage import compare_final_state
from kube32_sim.testing.exploration.outcome import FinalObject, Outcome
from kube32_sim.testing.exploration.state import flatten
from tests.support.outcomes import VICTIM, pod, run, widget, write


def ending(*objects: FinalObject, **fields: Any) -> Outcome:
    return run(final_state=list(objects), written_resources={"widgets", "pods"}, **fields)


def compare(*runs: Outcome, ignored: tuple[str, ...] = ()) -> list[str]:
    """Compare the last run with the others, which had no fault."""
    return compare_final_state(Baseline(runs[:-1], ignored), runs[-1]).splitlines()


def test_each_differing_field_and_missing_object_is_shown() -> None:
    assert compare(ending(widget("b"), widget(count=1, done=True)), ending(widget(count=2, extra="x" * 99))) == [
        "widgets/b is missing; without the fault, it exists",
        "widgets/w: status.count is 2; without the fault, it is 1",
        "widgets/w: status.done is absent; without the fault, it is true",
        f'widgets/w: status.extra is "{"x" * 59}...; without the fault, it is absent',
    ]


@pytest.mark.parametrize(
    ("first", "second"),
    [
        ("at 2026-01-01T00:00:00Z", "at 2026-01-02T00:00:07.5+01:00"),
        (1798346400.25, 1798346407),
        ("0f8fad5b-d9cb-469f-a165-70867728950e", "7c9e6679-7425-40de-944b-e07fc1f90ae7"),
        ({"task-abcde": "pod task-abcde"}, {"task-vwxyz": "pod task-vwxyz"}),
        ({"seenResourceVersion": "4", "observedGeneration": 1}, {"seenResourceVersion": "9", "observedGeneration": 2}),
        ([{"name": "kube-api-access-a"}], [{"name": "kube-api-access-b"}]),
        ([{"type": "A"}, {"type": "B"}], [{"type": "B"}, {"type": "A"}]),
        (["a", "b"], ["b", "a"]),
        ({"a": None}, {}),
    ],
)
def test_values_that_any_retry_may_change_are_equal(first: object, second: object) -> None:
    generated = ["task-abcde", "task-vwxyz"]
    assert flatten({"x": first}, generated) == flatten({"x": second}, generated)


@pytest.mark.parametrize(
    ("first", "second"),
    [(1 << 30, 1 << 31), (["a"], ["a", "a"]), ([{"type": "A"}], [{"type": "A"}] * 2), ("1", 1), ("a-abcde", "b-abcde")],
)
def test_other_values_differ(first: object, second: object) -> None:
    generated = ["a-abcde", "b-abcde"]
    assert flatten({"x": first}, generated) != flatten({"x": second}, generated)


def test_what_varies_without_faults_is_ignored_only_in_that_object() -> None:
    def build(seed: str, **status: object) -> Outcome:
        return ending(widget(token=seed, pods={seed: {"done": True}}, **status), widget("b", token=status.get("n")))

    assert compare(build("a"), build("b"), build("c")) == []
    assert compare(build("a"), build("b"), build("c", n=1)) == [
        "widgets/w: status.n is 1; without the fault, it is absent",
        "widgets/b: status.token is 1; without the fault, it is absent",
    ]


def test_objects_with_random_names_are_paired_by_their_contents() -> None:
    first, second = (ending(widget(f"{seed}1", role="a"), widget(f"{seed}2", role="b")) for seed in "xy")
    assert compare(first, second, ending(widget("z1", role="b"), widget("z2", role="a"))) == []
    assert compare(first, second, ending(widget("z1", role="b"), widget("z2", "secrets", role="a"))) == [
        "widgets/x1 is missing; without the fault, it exists"
    ]


def test_object_that_is_not_always_there_is_not_missed() -> None:
    assert compare(ending(widget()), ending(), ending()) == []


def test_objects_after_one_that_is_present_are_still_checked() -> None:
    assert len(compare(ending(widget("a"), widget("b")), ending(widget("a")))) == 1


def test_fields_after_an_ignored_one_are_still_compared() -> None:
    assert len(compare(ending(widget(a=1, b=1)), ending(widget(a=2, b=2)), ignored=("status.a",))) == 1


def test_what_no_client_wrote_is_ignored() -> None:
    pending, running = (widget(phase=phase)._replace(written=frozenset()) for phase in ("Pending", "Running"))
    assert compare(ending(pending, widget("default", "serviceaccounts")), ending(running)) == []


@pytest.mark.parametrize(
    ("pattern", "count"), [("status.retry.n", 0), ("status.retry", 0), ("*.n", 0), ("status.re", 1)]
)
def test_marker_ignores_a_field_or_its_parent(pattern: str, count: int) -> None:
    assert len(compare(ending(widget(retry={"n": 0})), ending(widget(retry={"n": 1})), ignored=(pattern,))) == count


def test_field_that_clients_never_stop_changing_is_ignored() -> None:
    baseline = ending(widget(beats=9), periodic_fields={("widgets", ("status", "beats"))})
    assert compare(baseline, ending(widget(beats=4))) == []


def test_name_and_node_of_a_replaced_pod_are_ignored() -> None:
    baseline = ending(widget("job-0", "pods"), widget(pod="job-0", node="linux-0", note="job-0 ran once"))
    outcome = ending(widget("job-1", "pods"), widget(pod="job-1", node="linux-1", note="job-0 ran twice", by="job-1"))
    outcome.objects = [pod(("Running", 7), aliases={"job-1"})]
    assert len(compare(baseline, outcome)) == 5
    outcome.objects.append(VICTIM)
    assert [line.split()[1] for line in compare(baseline, outcome)] == ["status.note"]


def test_each_victim_excuses_one_missing_pod() -> None:
    baseline = ending(widget(), widget("a", "pods"), widget("b", "pods"))
    assert [line.split()[0] for line in compare(baseline, run(VICTIM))] == ["widgets/w", "pods/b"]


def test_only_changes_that_every_run_makes_are_work_that_is_left() -> None:
    done = write("phase", "Done")
    baseline = Baseline([run(writes=[done, write("token", token), write("n", 0)]) for token in "ab"], ["status.n"])
    assert baseline.has_work_left(run(writes=[write("token", "a")]))
    assert not baseline.has_work_left(run(writes=[done]))
