"""A started program fails its test through its return value, or through an asyncio crash that nothing retrieves."""

import pytest

from tests.support.plugin import SETTINGS, Suite
from tests.support.shared_runs import SharedRun, run_together

RETURN_VALUES = """
import asyncio, sys, time, pytest

@pytest.mark.parametrize("value", [1, -1, 0, None, True, "1"], ids=repr)
def test_function(kube32, value):
    kube32.start(lambda: value)

def test_coroutine(kube32):
    kube32.start(asyncio.sleep, 10, 3)
    kube32.advance("1m")

def test_exit(kube32):
    kube32.start(sys.exit, 4)

def test_unchecked_status(kube32):
    kube32.start(lambda: 1, check=False)
    kube32.start(sys.exit, 4, check=False)

def test_unchecked_exception(kube32):
    kube32.start(int, "x", check=False)

def test_status_after_the_stop(kube32):
    def main():
        try:
            time.sleep(1e6)
        except BaseException:
            return 130
    kube32.start(main)
"""
PROGRAMS = """
import asyncio, contextlib, signal, sys, threading, time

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

async def gathered_until_stop():
    await asyncio.gather(crash(), asyncio.sleep(1e6), return_exceptions=True)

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

def fail():
    raise LookupError("the task's error")

async def built_directly():
    asyncio.Task(crash())
    await asyncio.sleep(1e6)

async def built_directly_and_kept():
    task = asyncio.Task(crash())
    await asyncio.sleep(10)

async def built_directly_and_awaited():
    await asyncio.gather(asyncio.Task(crash()), return_exceptions=True)

async def job_dropped():
    asyncio.get_running_loop().run_in_executor(None, fail)
    await asyncio.sleep(1e6)

async def job_kept_until_stop():
    job = asyncio.get_running_loop().run_in_executor(None, fail)
    try:
        await asyncio.sleep(1e6)
    finally:
        job.cancel()

async def job_awaited():
    job = asyncio.get_running_loop().run_in_executor(None, fail)
    await asyncio.sleep(10)
    await asyncio.gather(job, return_exceptions=True)

def submit(coroutine):
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, daemon=True).start()
    return asyncio.run_coroutine_threadsafe(coroutine, loop)

async def submitted_and_dropped():
    submit(crash())
    time.sleep(1e6)

async def submitted_and_kept_until_stop():
    future = submit(crash())
    with contextlib.suppress(TimeoutError):
        future.result(timeout=0)
    time.sleep(1e6)

async def submitted_and_retrieved():
    with contextlib.suppress(LookupError):
        submit(crash()).result()
    time.sleep(1e6)

async def submitted_and_retrieved_late():
    future = submit(crash())
    time.sleep(10)
    assert future.exception()
    time.sleep(1e6)

async def submitted_and_awaited():
    with contextlib.suppress(LookupError):
        await asyncio.wrap_future(submit(crash()))
    await asyncio.sleep(1e6)

async def submitted_and_cancelled():
    submit(asyncio.sleep(1e6)).cancel()
    time.sleep(10)

async def callback_soon():
    asyncio.get_running_loop().call_soon(fail)
    await asyncio.sleep(1e6)

async def callback_later():
    asyncio.get_running_loop().call_later(10, fail)
    await asyncio.sleep(1e6)

async def callback_of_cancelled_task():
    asyncio.create_task(asyncio.sleep(1e6)).add_done_callback(lambda task: task.result())
    await asyncio.sleep(10)

async def callback_at_stop():
    try:
        await asyncio.sleep(1e6)
    finally:
        asyncio.get_running_loop().call_soon(fail)
        asyncio.Task(crash())
        await asyncio.sleep(2)

if __name__ == "__main__":
    if sys.argv[1].endswith("_at_stop"):
        signal.signal(signal.SIGTERM, lambda *_: signal.raise_signal(signal.SIGINT))
    asyncio.run(globals()[sys.argv[1]]())
"""
TASKS = """
import programs, pytest

@pytest.mark.parametrize("name", {checked})
def test_checked(kube32, name):
    kube32.start({program})
    kube32.advance("1m")

@pytest.mark.parametrize("name", {unchecked})
def test_unchecked(kube32, name):
    kube32.start({program}, check=False)
    kube32.advance("1m")
"""
SHARED_CLOCK = "kube32_clock = shared\nkube32_nodes = 0\n"

# If the crashed task is still referenced, the program is judged at its stop, which is an error of the teardown.
UNRETRIEVED_CRASHES = {
    "dropped": "failed",
    "gathered_and_dropped": "error",
    "shielded_and_dropped": "failed",
    "in_server": "failed",
    "kept_until_return": "failed",
    "kept_until_stop": "error",
    "built_directly": "failed",
    "built_directly_and_kept": "failed",
    "job_dropped": "failed",
    "job_kept_until_stop": "error",
    "submitted_and_dropped": "failed",
    "submitted_and_kept_until_stop": "error",
}
RETRIEVED_CRASHES = [
    "retrieved_late",
    "retrieved_at_stop",
    "shielded_and_awaited",
    "gathered_until_stop",
    "built_directly_and_awaited",
    "job_awaited",
    "submitted_and_retrieved",
    "submitted_and_retrieved_late",
    "submitted_and_awaited",
]
CRASHED_CALLBACKS = ["callback_soon", "callback_later"]
CRASHES_AT_THE_STOP = ["crashing_at_stop", "callback_at_stop"]
CANCELLATIONS = ["gathered_and_cancelled", "submitted_and_cancelled", "callback_of_cancelled_task", "exit_in_task"]
UNCHECKED_CRASHES = [
    "dropped",
    "kept_until_stop",
    "kept_until_return",
    "built_directly",
    "in_server",
    "gathered_and_dropped",
    "job_dropped",
    "submitted_and_dropped",
]
ERROR = "LookupError: the task's*"
CALLBACK_CRASHED = "a callback of its event loop crashed*"


def test_nonzero_integer_from_a_function_fails_the_test(suite: Suite) -> None:
    suite.settings(SETTINGS + SHARED_CLOCK)
    suite.write(test_it=RETURN_VALUES)
    result = suite.run()
    result.assert_outcomes(failed=5, passed=6)
    result.stdout.fnmatch_lines(["SystemExit: 4", "hint: *check=False*", "_* test_unchecked_exception _*"])
    result.stdout.fnmatch_lines(["it returned 1, *", "it returned -1, *", "it returned 3, *"])


@pytest.fixture(
    scope="module",
    params=["getattr(programs, name)", pytest.param("'programs.py', name", marks=pytest.mark.slow)],
    ids=["function", "script"],
)
def run(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> SharedRun:
    """Start each of the programs in a test of its own."""
    checked = [*UNRETRIEVED_CRASHES, *RETRIEVED_CRASHES, *CRASHED_CALLBACKS, *CRASHES_AT_THE_STOP, *CANCELLATIONS]
    tests = TASKS.format(program=request.param, checked=checked, unchecked=[*UNCHECKED_CRASHES, "callback_soon"])
    return run_together(tmp_path_factory, {"programs": PROGRAMS, "test_it": tests}, SHARED_CLOCK)


@pytest.mark.parametrize("name", UNRETRIEVED_CRASHES)
def test_crash_that_nothing_retrieves_fails_the_test(run: SharedRun, name: str) -> None:
    case = run[f"test_it::test_checked[{name}]"]
    case.assert_outcome(UNRETRIEVED_CRASHES[name], "one of its tasks crashed*", ERROR)
    assert case.report.count("pass check=False to start()") == 1


@pytest.mark.parametrize("name", [*RETRIEVED_CRASHES, *CRASHES_AT_THE_STOP, *CANCELLATIONS])
def test_retrieved_crash_or_cancellation_or_crash_at_the_stop_passes(run: SharedRun, name: str) -> None:
    run[f"test_it::test_checked[{name}]"].assert_outcome("passed")


@pytest.mark.parametrize("name", CRASHED_CALLBACKS)
def test_crashed_callback_fails_the_test(run: SharedRun, name: str) -> None:
    run[f"test_it::test_checked[{name}]"].assert_outcome("failed", CALLBACK_CRASHED, ERROR)


@pytest.mark.parametrize("name", UNCHECKED_CRASHES)
def test_unchecked_program_may_leave_exceptions_unretrieved(run: SharedRun, name: str) -> None:
    run[f"test_it::test_unchecked[{name}]"].assert_outcome("passed")


def test_crashed_callback_of_an_unchecked_program_fails_the_test(run: SharedRun) -> None:
    run["test_it::test_unchecked[callback_soon]"].assert_outcome("failed", CALLBACK_CRASHED, ERROR)
