"""Test that a job of a `ThreadPoolExecutor` belongs to the function that has submitted it."""

import asyncio
import queue
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import suppress

import pytest

from kube32_sim.testing import Kube32


@pytest.fixture
def pool(kube32: Kube32) -> Iterator[ThreadPoolExecutor]:
    """A pool whose only thread an earlier program has started."""
    executor = ThreadPoolExecutor(1)
    kube32.start(executor.submit, int).stop()
    yield executor
    executor.shutdown(wait=False)


def test_job_of_asyncio_that_waits_on_a_queue_is_stopped(kube32: Kube32) -> None:
    steps = []

    def take_item() -> None:
        try:
            queue.Queue().get()
        finally:
            time.sleep(20)
            steps.append("job")

    async def run() -> None:
        await asyncio.to_thread(take_item)

    kube32.start(run).stop()
    assert steps == ["job"]


def test_job_that_waits_on_an_event_frees_its_thread(kube32: Kube32, pool: ThreadPoolExecutor) -> None:
    kube32.start(pool.submit, threading.Event().wait).stop()
    assert pool.submit(str, "free").result(1000) == "free"


def test_running_and_queued_jobs_do_nothing_after_the_stop(kube32: Kube32, pool: ThreadPoolExecutor) -> None:
    deleted = []

    def delete_later(number: int) -> None:
        time.sleep(600)
        deleted.append(number)

    kube32.start(lambda: list(pool.map(delete_later, range(10)))).stop()
    kube32.advance("2h")
    assert deleted == []
    assert pool.submit(str, "free").result(1000) == "free"


def test_thread_that_a_job_has_started_is_stopped(kube32: Kube32, pool: ThreadPoolExecutor) -> None:
    fired = []
    kube32.start(pool.submit, lambda: threading.Timer(600, fired.append, [1]).start()).stop()
    kube32.advance("1h")
    assert fired == []


def test_pool_replaces_the_thread_of_a_job_that_swallows_everything(kube32: Kube32, pool: ThreadPoolExecutor) -> None:
    work = queue.Queue()

    def swallow_everything() -> None:
        while True:
            with suppress(BaseException):
                work.get()

    kube32.start(pool.submit, swallow_everything).stop()
    job = pool.submit(work.get)
    kube32.advance(1)
    work.put("item")
    assert job.result(1000) == "item"


def test_callback_that_reads_the_result_keeps_the_pools_thread(kube32: Kube32, pool: ThreadPoolExecutor) -> None:
    kube32.start(lambda: pool.submit(time.sleep, 600).add_done_callback(Future.result)).stop()
    assert pool.submit(str, "free").result(1000) == "free"


def test_jobs_that_their_callbacks_submit_again_end(kube32: Kube32, pool: ThreadPoolExecutor) -> None:
    polls = []

    def submit(_: object = None) -> None:
        pool.submit(lambda: time.sleep(600) or polls.append(1)).add_done_callback(submit)

    kube32.start(lambda: submit() or submit()).stop()
    kube32.advance("1h")
    assert polls == []


def test_stop_spares_the_job_of_another_program(kube32: Kube32) -> None:
    jobs = []
    with ThreadPoolExecutor(1) as pool:
        owner_of_thread = kube32.start(lambda: pool.submit(int) and time.sleep(10_000))
        kube32.start(lambda: jobs.append(pool.submit(time.sleep, 600)))
        owner_of_thread.stop()
        assert jobs[0].exception(1000) is None


def test_stop_spares_the_job_of_the_test(kube32: Kube32) -> None:
    with ThreadPoolExecutor(1) as pool:
        owner_of_thread = kube32.start(lambda: pool.submit(int) and time.sleep(10_000))
        job = pool.submit(time.sleep, 600)
        owner_of_thread.stop()
        assert job.exception(1000) is None


def test_start_returns_once_the_job_waits(kube32: Kube32, pool: ThreadPoolExecutor) -> None:
    steps = []
    kube32.start(pool.submit, lambda: steps.append(sum(range(2_000_000))) or time.sleep(1000))
    assert len(steps) == 1


def test_correct_job_outlasts_the_function_that_has_submitted_it(kube32: Kube32, pool: ThreadPoolExecutor) -> None:
    jobs = []
    pool.submit(time.sleep, 600)  # The program's job is still queued when its function returns.
    kube32.start(lambda: jobs.append(pool.submit(time.sleep, 600)))
    assert jobs[0].exception(2000) is None


def test_correct_cleanup_can_dismiss_its_job_with_a_sentinel(kube32: Kube32) -> None:
    work = queue.Queue()
    results = []

    async def run() -> None:
        consumer = asyncio.create_task(asyncio.to_thread(work.get))
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(5)
            work.put("sentinel")
            results.append(await consumer)

    kube32.start(run).stop()
    assert results == ["sentinel"]


def test_correct_cleanup_can_submit_a_job(kube32: Kube32, pool: ThreadPoolExecutor) -> None:
    steps = []

    def run() -> None:
        try:
            time.sleep(1000)
        finally:
            pool.submit(lambda: time.sleep(10) or steps.append("flushed")).result()

    kube32.start(run).stop()
    assert steps == ["flushed"]
