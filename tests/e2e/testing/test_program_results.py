"""A started program fails its test through its return value, or through an asyncio crash that nothing retrieves."""

from collections.abc import Sequence

import pytest

from tests.support.plugin import SETTINGS, Suite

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

@pytest.mark.parametrize("name", {names})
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
    result.assert_outcomes(failed=5, passed=6)
    result.stdout.fnmatch_lines(["SystemExit: 4", "hint: *check=False*", "_* test_unchecked_exception _*"])
    result.stdout.fnmatch_lines(["it returned 1, *", "it returned -1, *", "it returned 3, *"])


as_function_and_script = pytest.mark.parametrize(
    "program",
    ["getattr(programs, name)", pytest.param("'programs.py', name", marks=pytest.mark.slow)],
    ids=["function", "script"],
)


def run_programs(suite: Suite, program: str, names: Sequence[str]) -> pytest.RunResult:
    suite.write(programs=PROGRAMS, test_it=TASKS.format(program=program, names=names))
    return suite.run("--show-capture=no")


def assert_crashed(result: pytest.RunResult, names: Sequence[str], reason: str = "one of its tasks crashed") -> None:
    for name in names:
        result.stdout.fnmatch_lines([f"_* *test_it?{name}? _*", f"{reason}*", "LookupError: the task's*"])


@as_function_and_script
def test_crashed_task_fails_the_test_unless_its_exception_is_retrieved(shared: Suite, program: str) -> None:
    dropped = ["dropped", "gathered_and_dropped", "shielded_and_dropped", "in_server"]
    crashing = [*dropped, "kept_until_return", "kept_until_stop"]
    retrieved = ["retrieved_late", "retrieved_at_stop", "shielded_and_awaited", "gathered_until_stop"]
    harmless = [*retrieved, "gathered_and_cancelled", "crashing_at_stop", "exit_in_task"]
    result = run_programs(shared, program, crashing + harmless)
    # A program that keeps a task is judged at its stop, which is part of the teardown.
    result.assert_outcomes(failed=4, errors=2, passed=9)
    assert result.stdout.str().count("pass check=False to start()") == 6
    assert_crashed(result, crashing)


@as_function_and_script
def test_crash_of_a_directly_built_task_fails_the_test(shared: Suite, program: str) -> None:
    crashing = ["built_directly", "built_directly_and_kept"]
    result = run_programs(shared, program, [*crashing, "built_directly_and_awaited"])
    result.assert_outcomes(failed=2, passed=1)
    assert_crashed(result, crashing)


@as_function_and_script
def test_unretrieved_crash_in_an_executor_fails_the_test(shared: Suite, program: str) -> None:
    crashing = ["job_dropped", "job_kept_until_stop"]
    result = run_programs(shared, program, [*crashing, "job_awaited"])
    result.assert_outcomes(failed=1, errors=1, passed=2)
    assert_crashed(result, crashing)


@as_function_and_script
def test_unretrieved_crash_of_a_coroutine_from_another_thread_fails_the_test(shared: Suite, program: str) -> None:
    crashing = ["submitted_and_dropped", "submitted_and_kept_until_stop"]
    retrieved = ["submitted_and_retrieved", "submitted_and_retrieved_late", "submitted_and_awaited"]
    result = run_programs(shared, program, [*crashing, *retrieved, "submitted_and_cancelled"])
    result.assert_outcomes(failed=1, errors=1, passed=5)
    assert_crashed(result, crashing)


@as_function_and_script
def test_crashed_callback_fails_the_test_unless_the_stop_has_begun(shared: Suite, program: str) -> None:
    crashing = ["callback_soon", "callback_later"]
    result = run_programs(shared, program, [*crashing, "callback_of_cancelled_task", "callback_at_stop"])
    result.assert_outcomes(failed=2, passed=2)
    assert_crashed(result, crashing, "a callback of its event loop crashed")


@as_function_and_script
def test_unchecked_program_may_leave_exceptions_unretrieved(shared: Suite, program: str) -> None:
    tasks = ["dropped", "kept_until_stop", "kept_until_return", "built_directly", "in_server"]
    futures = ["gathered_and_dropped", "job_dropped", "submitted_and_dropped"]
    result = run_programs(shared, f"{program}, check=False", [*tasks, *futures, "callback_soon"])
    result.assert_outcomes(failed=1, passed=8)
    assert_crashed(result, ["callback_soon"], "a callback of its event loop crashed")
