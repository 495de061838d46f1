"""Check that expensive regular expressions are compiled and matched away from the event loop."""

import asyncio
import sys
import threading
from concurrent.futures import wait
from math import inf
from subprocess import PIPE, Popen

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.util.offload import offload, run_step
from kube32_sim.apis.apiextensions.structural import patterns, re2_process
from kube32_sim.apis.apiextensions.structural.patterns import PatternError, compile_matcher, find_all
from kube32_sim.apis.apiextensions.structural.re2_process import RE2Process
from tests.support.waiting import WAIT_TIMEOUT

LONG = "y{1000}" * 5
ENDLESS = b"x{0,1000}" * 1000  # takes half an hour to compile


def clear_caches():
    for function in (compile_matcher, patterns._compile_small_pattern, patterns._compile_large_pattern):
        function.cache_clear()


@pytest.fixture(autouse=True)
def children(monkeypatch):
    """A list of the child processes that the test has started. Every large pattern stays in its child process."""
    started = []
    monkeypatch.setattr(patterns, "_MAX_COMPILE_TIME", -1)
    monkeypatch.setattr(re2_process, "Popen", lambda *args, **kw: started.append(Popen(*args, **kw)) or started[-1])
    clear_caches()
    yield started
    clear_caches()


@pytest.mark.parametrize(
    ("expressions", "text", "is_offloaded", "processes"),
    [
        (["x+"], "x" * 30_000, False, 0),
        (["x|y{1000}"], "x" * 30_000, True, 0),
        ([rf"x|\pL{{{count}}}" for count in range(15, 20)], "x", True, 0),
        ([r"x|\pL{100}"], "x", True, 1),
        (["x{0,1000}" * 5], "x", True, 1),
    ],
    ids=["cheap", "slow match", "many patterns", "large program", "slow compilation"],
)
async def test_only_expensive_patterns_leave_the_event_loop(children, expressions, text, is_offloaded, processes):
    def match():
        assert all(compile_matcher(pattern)(text) for pattern in expressions)
        return threading.current_thread()

    assert (await run_step(match) is not threading.current_thread()) is is_offloaded
    assert len(children) == processes


def test_large_patterns_that_compile_quickly_match_in_process_and_stay_cached(children, monkeypatch):
    monkeypatch.setattr(patterns, "_MAX_COMPILE_TIME", inf)
    matchers = [compile_matcher(f"<{number}>|{LONG}") for number in range(20)]
    assert [matches("<1>") for matches in matchers] == [number == 1 for number in range(20)]
    assert [child.returncode is not None for child in children] == [True] * 20


@pytest.mark.parametrize("count", [0, 1, 16, 17])
def test_child_process_finds_all_matches(count):
    numbers = [str(number) for number in range(count)]
    assert list(find_all(f"[0-9]+|{LONG}", "é".join(numbers))) == numbers


@pytest.mark.parametrize(("suffix", "message"), [("(", "missing closing"), (r"\C", "invalid escape sequence")])
def test_invalid_large_pattern_raises_go_error_message(suffix, message):
    with pytest.raises(PatternError, match=message):
        compile_matcher(LONG + suffix)


def test_child_process_restarts_and_exits_with_its_handle(children):
    process = RE2Process(b"a", 1 << 20)
    assert process.compile()[0] == ""
    children[0].kill()
    children[0].wait()
    assert list(process.iter_spans(b"ba")) == [(1, 2)]
    del process
    assert children[1].returncode is not None


async def test_cancellation_kills_the_child_process(children, monkeypatch):
    is_waiting = threading.Event()
    monkeypatch.setattr(re2_process, "wait", lambda *args: is_waiting.set() or wait(*args))
    process = RE2Process(ENDLESS, 1 << 26)
    task = asyncio.create_task(run_step(process.compile))
    await asyncio.to_thread(is_waiting.wait, WAIT_TIMEOUT)
    task.cancel()
    assert await asyncio.to_thread(children[0].wait) != 0


async def test_cancelled_caller_stops_waiting_for_another_caller():
    process, started, finished = RE2Process(b"a", 1 << 20), threading.Event(), threading.Event()

    def compile_pattern():
        started.set()
        try:
            process.compile()
        finally:
            finished.set()

    with process._lock:
        task = asyncio.create_task(offload(compile_pattern))
        await asyncio.to_thread(started.wait, WAIT_TIMEOUT)
        task.cancel()
        assert await asyncio.to_thread(finished.wait, WAIT_TIMEOUT)


def test_killed_child_process_raises_service_unavailable(children, monkeypatch):
    monkeypatch.setattr(re2_process, "wait", lambda *args: children[0].kill() or wait(*args))
    with pytest.raises(ApiError, match="large regular expression failed: exit status") as raised:
        RE2Process(ENDLESS, 1 << 26).compile()
    assert raised.value.code == 503


def test_failure_to_start_a_child_process_is_not_cached(monkeypatch, tmp_path):
    with monkeypatch.context() as patch:
        patch.setattr(sys, "executable", str(tmp_path / "missing"))
        with pytest.raises(ApiError, match=r"large regular expression failed: \[.*\]"):
            compile_matcher(LONG)
    assert compile_matcher(LONG)("y" * 5000)


@pytest.mark.skipif(sys.platform != "linux", reason="needs PR_SET_PDEATHSIG")
def test_busy_child_process_exits_when_its_parent_is_killed():
    # The pattern is larger than the pipe's buffer, so the child has started reading when the write returns.
    script = f"""
import os, pickle
from {re2_process.__name__} import _start
child = _start()
child.stdin.write(pickle.dumps(({ENDLESS!r} + b"|(?:)" * 50_000, 1 << 26)))
child.stdin.flush()
os._exit(0)
"""
    with Popen([sys.executable, "-c", script], stderr=PIPE) as parent:
        assert parent.communicate(timeout=WAIT_TIMEOUT)[1] == b""  # The child shares stderr, so this waits for it too.
