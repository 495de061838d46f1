"""Test how exploration classifies the exception that failed a test, and the errors in a program's output."""

from __future__ import annotations

import logging
from functools import partial
from typing import Any

import pytest

from kube32_sim.testing.exploration.errors import ErrorRecorder
from kube32_sim.testing.exploration.observer import TestObserver
from kube32_sim.testing.exploration.outcome import CONNECTION_ERROR, Failure, Outcome

FILES = {
    "/project/app.py": """
def fail(error, cause=None):
    if cause:
        raise error from cause
    raise error

def call(function):
    function()

def fail_in_library():
    try:
        get(500)
    except Exception:
        httpx.URL(None)

def catch(error):
    try:
        fail(error)
    except Exception as caught:
        return [caught]
""",
    "/project/tests/utils.py": """
from subprocess import CalledProcessError, CompletedProcess
import httpx, pytest
from kube32_sim.testing import ClientRequest

def helper(error):
    raise error

def get(status):
    httpx.Response(status, request=httpx.Request("GET", "/")).raise_for_status()
""",
}


def classify(body: str) -> Failure:
    """Run a test with this body, through a function that stands for the hook wrapper of another plugin."""
    names: dict[str, Any] = {}
    for path, source in (FILES | {"/project/tests/test_app.py": f"def test(): {body}"}).items():
        exec(compile(source, path, "exec"), names)
    observer = TestObserver()
    observer.code = names["test"].__code__
    try:
        names["call"](names["test"])
    except BaseException as error:
        return observer.classify(error, 0)
    raise AssertionError("the test passed")


@pytest.mark.parametrize(
    ("body", "kind"),
    [
        ("assert False", "check"),
        ("assert False, '<Result Internal Server Error> CompletedProcess('", "check"),
        ("pytest.fail('no')", "check"),
        ("helper(KeyError('status'))", "check"),
        ("pytest.skip()", "skip"),
        ("helper(TimeoutError())", "timeout"),
        ("fail(TimeoutError())", "error"),
        ("fail(TypeError())", "crash"),
        ("fail(ExceptionGroup('', [KeyError()]))", "crash"),
        ("fail(KeyError('pod'), OSError())", "error"),
        ("errors = catch(OSError()); assert not errors", "error"),
        ("errors = catch(TypeError()); assert not errors", "crash"),
        ("errors = {'a': catch(TypeError())[0]}; assert not errors", "crash"),
        ("fail_in_library()", "error"),
        ("get(500)", "own-request"),
        ("call(lambda: get(500))", "error"),
        ("helper(CalledProcessError(1, ['/bin/kubectl', 'get']))", "own-request"),
        ("result = CompletedProcess(['app'], 1); assert result.stdout", "error"),
        ("result = CompletedProcess(['app'], 0); assert result.stdout", "check"),
        ("result = CompletedProcess(['app'], 1); assert False", "check"),
        ("helper(CalledProcessError(1, 'app', stderr=b'Traceback\\nKeyError: 1\\n'))", "crash"),
    ],
)
def test_failure_is_classified_by_its_origin_and_not_by_its_text(body: str, kind: str) -> None:
    assert classify(body).kind == kind


@pytest.mark.parametrize(
    ("body", "status"),
    [("get(400)", 400), ("fail(ValueError(), httpx.ReadError(''))", CONNECTION_ERROR), ("fail(ValueError(500))", None)],
)
def test_status_comes_from_the_exception_or_its_cause(body: str, status: int | None) -> None:
    assert classify(body).status == status


def test_assertion_is_about_requests_only_if_it_reads_them() -> None:
    fetch = "sent = [ClientRequest.__new__(ClientRequest)]"
    assert classify(f"{fetch}; assert len(sent) == 2").examines_requests
    assert not classify(f"{fetch}; assert False").examines_requests


def test_errors_and_crashes_are_found_in_the_output_of_a_program() -> None:
    outcome = Outcome()
    lines = ["no errors", "12:00 [ERROR] lost a-b", "12:01 [ERROR] lost a-c", '{"level":"error"}', "KeyError: 'x'"]
    ErrorRecorder(outcome).scan_output("\n".join(lines))
    assert [error.is_crash for error in outcome.errors] == [False, False, False, True]
    assert outcome.errors[0].source == outcome.errors[1].source


def test_logged_errors_are_attributed_to_the_code_or_the_simulator(request: pytest.FixtureRequest) -> None:
    request.addfinalizer(partial(logging.setLogRecordFactory, logging.getLogRecordFactory()))
    outcome = Outcome()
    ErrorRecorder(outcome).observe_logging()
    logging.Logger("app").warning("retrying")
    logging.Logger("app").error("lost")
    for name in ("app", "aiohttp.server", "kube32_sim.kubelet"):
        logging.Logger(name).error("failed", exc_info=TypeError(name))
    logging.Logger("kube32_sim").error("failed", exc_info=OSError())
    assert [(error.text, error.is_crash) for error in outcome.errors] == [("lost", False), ("TypeError: app", True)]
    assert outcome.simulator_error == "TypeError: kube32_sim.kubelet"
