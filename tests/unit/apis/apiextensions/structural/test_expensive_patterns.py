"""Check that expensive regular expressions are compiled and matched away from the event loop."""

import asyncio
import threading
from concurrent.futures import wait
from subprocess import Popen

import pytest

from kube32_sim.apimachinery.util.offload import run_step
from kube32_sim.apis.apiextensions.structural import re2_process
from kube32_sim.apis.apiextensions.structural.patterns import PatternError, compile_matcher, find_all
from kube32_sim.apis.apiextensions.structural.re2_process import RE2Process
from tests.support.waiting import WAIT_TIMEOUT

LONG = "y{1000}" * 5


@pytest.fixture
def children(monkeypatch):
    """A list of the child processes that the test has started."""
    started = []
    monkeypatch.setattr(re2_process, "Popen", lambda *args, **kw: started.append(Popen(*args, **kw)) or started[-1])
    return started


@pytest.mark.parametrize(
    ("patterns", "text", "is_offloaded", "processes"),
    [
        (["x+"], "x" * 30_000, False, 0),
        (["x|y{1000}"], "x" * 30_000, True, 0),
        ([rf"x|\pL{{{count}}}" for count in range(15, 20)], "x", True, 0),
        ([r"x|\pL{100}"], "x", True, 1),
        (["x{0,1000}" * 5], "x", True, 1),
    ],
    ids=["cheap", "slow match", "many patterns", "large program", "slow compilation"],
)
async def test_only_expensive_patterns_leave_the_event_loop(children, patterns, text, is_offloaded, processes):
    def match():
        assert all(compile_matcher(pattern)(text) for pattern in patterns)
        return threading.current_thread()

    assert (await run_step(match) is not threading.current_thread()) is is_offloaded
    assert len(children) == processes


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
    assert process.compile() == ""
    children[0].kill()
    children[0].wait()
    assert list(process.iter_spans(b"ba")) == [(1, 2)]
    del process
    assert children[1].returncode is not None


async def test_cancellation_kills_the_child_process(children, monkeypatch):
    is_waiting = threading.Event()
    monkeypatch.setattr(re2_process, "wait", lambda *args: is_waiting.set() or wait(*args))
    process = RE2Process(b"x{0,1000}" * 1000, 1 << 26)  # takes half an hour to compile
    task = asyncio.create_task(run_step(process.compile))
    await asyncio.to_thread(is_waiting.wait, WAIT_TIMEOUT)
    task.cancel()
    assert await asyncio.to_thread(children[0].wait) != 0
