"""A started program fails its test through its return value, or through a task whose crash nothing retrieves."""

from __future__ import annotations

import pytest

from tests.support.plugin import SETTINGS, Suite

RETURN_VALUES = """
import asyncio, time, pytest

@pytest.mark.parametrize("value", [1, -1, 0, None, True, "1"], ids=repr)
def test_function(kube32, value):
    kube32.start(lambda: value)

def test_coroutine(kube32):
    kube32.start(asyncio.sleep, 10, 3)
    kube32.advance("1m")

def test_status_after_the_stop(kube32):
    def main():
        try:
            time.sleep(1e6)
        except BaseException:
            return 130
    kube32.start(main)
"""
PROGRAMS = """
import asyncio, signal, sys

async def crash():
    await asyncio.sleep(1)
    raise LookupError("the task's error")

async def dropped():
    asyncio.create_task(crash())
    await asyncio.sleep(1e6)

async def kept_until_return():
    global task
    task = asyncio.create_task(crash())
    await asyncio.sleep(10)

async def kept_until_stop():
    task = asyncio.create_task(crash())
    try:
        await asyncio.sleep(1e6)
    finally:
        task.cancel()

async def gathered_and_dropped():
    asyncio.gather(crash(), asyncio.sleep(1e6))
    await asyncio.sleep(1e6)

async def gathered_and_cancelled():
    asyncio.gather(asyncio.sleep(1e6)).cancel()
    await asyncio.sleep(10)

async def shielded_and_dropped():
    asyncio.shield(crash())
    await asyncio.sleep(1e6)

async def shielded_and_awaited():
    await asyncio.gather(asyncio.shield(crash()), return_exceptions=True)

async def in_server():
    async with await asyncio.start_server(lambda *_: crash(), "127.0.0.1", 0) as server:
        _, writer = await asyncio.open_connection(*server.sockets[0].getsockname())
        await asyncio.sleep(10)
        writer.close()

async def retrieved_late():
    task = asyncio.create_task(crash())
    await asyncio.sleep(10)
    assert task.exception()
    await asyncio.sleep(1e6)

async def retrieved_at_stop():
    task = asyncio.create_task(crash())
    try:
        await asyncio.sleep(1e6)
    finally:
        await asyncio.gather(task, return_exceptions=True)

async def crashing_at_stop():
    task = asyncio.create_task(asyncio.sleep(1e6))
    try:
        await asyncio.sleep(1e6)
    finally:
        task = asyncio.create_task(crash())
        await asyncio.sleep(2)

async def exit_in_task():
    async def leave():
        sys.exit(0)
    task = asyncio.create_task(leave())
    await asyncio.sleep(10)

if __name__ == "__main__":
    if sys.argv[1].endswith("_at_stop"):
        signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    asyncio.run(globals()[sys.argv[1]]())
"""
TASKS = """
import programs, pytest

@pytest.mark.parametrize("name", [
    "dropped", "kept_until_return", "kept_until_stop", "gathered_and_dropped", "gathered_and_cancelled",
    "retrieved_late", "retrieved_at_stop", "crashing_at_stop", "exit_in_task", "shielded_and_dropped",
    "shielded_and_awaited", "in_server",
])
def test_it(kube32, name):
    kube32.start({program})
    kube32.advance("1m")
"""


@pytest.fixture
def shared(suite: Suite) -> Suite:
    suite.settings(f"{SETTINGS}kube32_clock = shared\nkube32_nodes = 0\n")
    return suite


def test_nonzero_integer_from_a_function_fails_the_test(shared: Suite) -> None:
    shared.write(test_it=RETURN_VALUES)
    result = shared.run()
    result.assert_outcomes(failed=3, passed=5)
    result.stdout.fnmatch_lines(["it returned 1, *", "it returned -1, *", "it returned 3, *"])


@pytest.mark.parametrize(
    "program",
    ["getattr(programs, name)", pytest.param("'programs.py', name", marks=pytest.mark.slow)],
    ids=["function", "script"],
)
def test_crashed_task_fails_the_test_unless_its_exception_is_retrieved(shared: Suite, program: str) -> None:
    shared.write(programs=PROGRAMS, test_it=TASKS.format(program=program))
    result = shared.run("--show-capture=no")
    # A program that keeps a task is judged at its stop, which is part of the teardown.
    result.assert_outcomes(failed=4, errors=2, passed=8)
    dropped = ("dropped", "gathered_and_dropped", "shielded_and_dropped", "in_server")
    for name in (*dropped, "kept_until_return", "kept_until_stop"):
        result.stdout.fnmatch_lines(
            [f"_* *test_it?{name}? _*", "one of its tasks crashed*", "LookupError: the task's*"]
        )
