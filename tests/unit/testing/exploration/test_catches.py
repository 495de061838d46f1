"""Test the verdict of a run whose test catches an error."""

from __future__ import annotations

import unittest
from collections.abc import Callable
from contextlib import suppress

import pytest

from kube32_sim.testing.exploration.baseline import Baseline
from kube32_sim.testing.exploration.catches import record_catches
from kube32_sim.testing.exploration.observer import TestObserver
from kube32_sim.testing.exploration.outcome import DisruptedRequest, Failure, Outcome
from kube32_sim.testing.exploration.verdicts import Verdict, judge
from tests.support.outcomes import API_FAULT, CHECK, CLEANED_UP, ERROR, KEPT, LINE, run

INJECTED = ERROR._replace(status=500)
HIT = [DisruptedRequest("pods", line=LINE)]


class ServerError(Exception):
    status = 500


def send() -> None:
    raise ServerError


def use_raises() -> None:
    with pytest.raises(ServerError):
        send()


def use_assert_raises() -> None:
    unittest.TestCase().assertRaises(ServerError, send)  # noqa: PT027


def swallow() -> None:
    with suppress(ServerError):
        send()


def use_raises_in_helper() -> None:
    use_raises()


def swallow_in_helper() -> None:
    swallow()


def list_caught(test: Callable[[], None]) -> list[Failure]:
    observer = TestObserver()
    observer.code = test.__code__
    outcome = Outcome()
    with suppress(ServerError), record_catches(observer, outcome):
        test()
    return outcome.caught


@pytest.mark.parametrize("test", [use_raises, use_assert_raises, swallow, use_raises_in_helper])
def test_error_that_the_test_catches_is_recorded(test: Callable[[], None]) -> None:
    assert {error.status for error in list_caught(test)} == {500}


@pytest.mark.parametrize("test", [send, swallow_in_helper])
def test_other_error_is_not_recorded(test: Callable[[], None]) -> None:
    assert list_caught(test) == []


@pytest.mark.parametrize(
    ("caught", "verdict"),
    [
        pytest.param(INJECTED, Verdict.GAVE_UP, id="injected"),
        pytest.param(ERROR, Verdict.GAVE_UP, id="wrapped"),
        pytest.param(ERROR._replace(line=LINE + 1), Verdict.WRONG_RESULT, id="from another call"),
        pytest.param(ERROR._replace(text="usual"), Verdict.WRONG_RESULT, id="also without faults"),
        pytest.param(ERROR._replace(status=404), Verdict.WRONG_RESULT, id="other status"),
        pytest.param(INJECTED._replace(step=1), Verdict.WRONG_RESULT, id="before the fault"),
    ],
)
def test_only_the_injected_error_excuses_a_failed_check(caught: Failure, verdict: Verdict) -> None:
    baseline = Baseline([run(caught=[ERROR._replace(text="usual")])])
    assert judge(API_FAULT, baseline, run(failure=CHECK, caught=[caught], disrupted=HIT)).verdict == verdict


@pytest.mark.parametrize(
    ("test", "verdict"),
    [(swallow, Verdict.WRONG_RESULT), (use_raises, Verdict.GAVE_UP), (use_assert_raises, Verdict.GAVE_UP)],
)
def test_error_before_a_repeated_request_counts_only_if_expected(test: Callable[[], None], verdict: Verdict) -> None:
    retried = [DisruptedRequest("pods", retry_step=7)]
    outcome = run(failure=CHECK, caught=[error._replace(step=7) for error in list_caught(test)], disrupted=retried)
    assert judge(API_FAULT, Baseline([run()]), outcome).verdict == verdict


@pytest.mark.parametrize("failure", [CHECK, None])
def test_caught_error_that_leaves_an_object_is_not_retried(failure: Failure | None) -> None:
    outcome = run(KEPT, failure=failure, caught=[INJECTED], disrupted=HIT)
    assert judge(API_FAULT, Baseline([run(CLEANED_UP)]), outcome).verdict == Verdict.NOT_RETRIED
