"""Test how exploration names requests, derives faults and judges outcomes."""

from __future__ import annotations

from typing import Any

import pytest

from kube32_sim.testing import ClientRequest
from kube32_sim.testing.exploration.faults import RequestNamer, derive_faults
from kube32_sim.testing.exploration.outcome import (
    Failure,
    Fault,
    ObjectRecord,
    Outcome,
    RequestRecord,
    State,
    Transition,
)
from kube32_sim.testing.exploration.verdicts import Verdict, group_by_cause, judge

LINE = 10
FAULT_STEP = 5
END_STEP = 20
ERROR = Failure("error", "", step=6, line=LINE)
CHECK = Failure("check", "", step=10, line=LINE)
API_FAULT = Fault("get-pods-1", "500")
POD_FAULT = Fault("pod-1-running", "evicted")


def pod(*changes: tuple[State, int] | tuple[State, int, int], **fields: Any) -> ObjectRecord:
    """Build a pod from its states, each with its step and optionally its line."""
    history = [Transition(state, step, line[0] if line else LINE, step) for state, step, *line in changes]
    return ObjectRecord("pods", "p", "client", history, **fields)


def run(*objects: ObjectRecord, **fields: Any) -> Outcome:
    return Outcome(objects=list(objects), **{"fault_step": FAULT_STEP, "end_step": END_STEP, **fields})


CLEANED_UP = pod(("Running", 1), ("Succeeded", 8), ("Gone", 9))
KEPT = pod(("Running", 1), ("Succeeded", 8))
STILL_RUNNING = pod(("Running", 1))
DELETED_BY_LATER_LINE = pod(("Running", 1, LINE - 1), ("Gone", 9, LINE + 1))
TIMEOUT = CHECK._replace(kind="timeout")


@pytest.mark.parametrize(
    ("fault", "without_fault", "outcome", "verdict"),
    [
        (API_FAULT, CLEANED_UP, run(CLEANED_UP), Verdict.SURVIVED),
        (API_FAULT, CLEANED_UP, run(KEPT, fault_step=None), Verdict.NOT_REACHED),
        (API_FAULT, CLEANED_UP, run(CLEANED_UP, failure=ERROR), Verdict.GAVE_UP),
        (API_FAULT, CLEANED_UP, run(KEPT), Verdict.LEAK),
        (API_FAULT, CLEANED_UP, run(pod(("Running", 1), ("Failed", 8)), failure=ERROR), Verdict.GAVE_UP),
        (API_FAULT, KEPT, run(KEPT, failure=ERROR), Verdict.ABANDONED_WORK),
        (API_FAULT, KEPT, run(pod(("Running", 1), ("Succeeded", 2)), failure=ERROR), Verdict.GAVE_UP),
        (API_FAULT, KEPT, run(KEPT, failure=ERROR._replace(kind="own-request")), Verdict.GAVE_UP),
        (API_FAULT, DELETED_BY_LATER_LINE, run(pod(("Running", 1, LINE - 1)), failure=ERROR), Verdict.GAVE_UP),
        (API_FAULT, CLEANED_UP, run(CLEANED_UP, CLEANED_UP), Verdict.DUPLICATE),
        (API_FAULT, CLEANED_UP, run(CLEANED_UP, pod(("Running", 10), ("Gone", 11))), Verdict.SURVIVED),
        (API_FAULT, CLEANED_UP, run(CLEANED_UP, failure=CHECK), Verdict.WRONG_RESULT),
        (API_FAULT, CLEANED_UP, run(CLEANED_UP, failure=CHECK, logged_error=True), Verdict.GAVE_UP),
        (API_FAULT, CLEANED_UP, run(CLEANED_UP, failure=CHECK, was_still_working=True), Verdict.GAVE_UP),
        (POD_FAULT, CLEANED_UP, run(pod(("Running", 1), is_victim=True), CLEANED_UP), Verdict.SURVIVED),
        (POD_FAULT, KEPT, run(KEPT, failure=CHECK), Verdict.GAVE_UP),
        (POD_FAULT, KEPT, run(STILL_RUNNING, failure=CHECK), Verdict.ABANDONED_WORK),
        (POD_FAULT, KEPT, run(failure=TIMEOUT), Verdict.GAVE_UP),
        (POD_FAULT, KEPT, run(failure=TIMEOUT, has_active_client=True), Verdict.HANG),
        (POD_FAULT, KEPT, run(failure=TIMEOUT, has_active_client=True, has_reacted=True), Verdict.GAVE_UP),
    ],
)
def test_outcome_gets_its_verdict(
    fault: Fault, without_fault: ObjectRecord, outcome: Outcome, verdict: Verdict
) -> None:
    assert judge(fault, run(without_fault), outcome).verdict == verdict


def test_missing_retry_is_one_cause_and_a_mishandled_retry_is_another() -> None:
    outcomes = {
        "create-pods-1:reset": run(CLEANED_UP),
        "create-pods-1:lost-response": run(STILL_RUNNING, failure=ERROR),
        "get-pods-1:500": run(STILL_RUNNING, failure=ERROR),
        "delete-pods-1:reset": run(KEPT, failure=ERROR, fault_step=9),
        "delete-pods-1:500": run(KEPT),
    }
    judgments = [judge(Fault(*name.split(":")), run(CLEANED_UP), outcome) for name, outcome in outcomes.items()]
    assert [[finding.fault.id for finding in group] for group in group_by_cause(judgments)] == [
        ["create-pods-1:lost-response"],
        ["get-pods-1:500", "delete-pods-1:reset", "delete-pods-1:500"],
    ]


@pytest.mark.parametrize("polls", [2, 50])
def test_request_names_do_not_depend_on_the_number_of_polls(polls: int) -> None:
    def build(verb: str, name: str) -> ClientRequest:
        target = {"group": "", "resource": "pods", "subresource": "", "namespace": "default", "name": name}
        return ClientRequest(verb=verb, uri=f"/pods/{name}", user_agent="", time=0, **target)

    requests = [*[build("get", "a")] * polls, build("get", "b"), build("delete", "a"), build("get", "a")]
    names = filter(None, map(RequestNamer().take_name, requests))
    assert list(names) == ["get-pods-1", "get-pods-2", "get-pods-3", "delete-pods-1", "get-pods-4"]


def test_each_kind_of_fault_comes_before_any_is_repeated() -> None:
    requests = [RequestRecord("get-pods-1", "get", 404), RequestRecord("create-pods-1", "create", 201)]
    instant = pod(("Pending", 1), ("Running", 3), ("Succeeded", 3), target="pod-1", inapplicable={"evicted"})
    assert [fault.id for fault in derive_faults(run(instant, requests=requests))] == [
        "create-pods-1:lost-response",
        "pod-1-pending:deleted",
        "pod-1-pending:node-lost",
        *(f"{request.target}:{name}" for request in reversed(requests) for name in ("500", "reset", "429")),
    ]
