"""Test which threads count as code that runs beside a test."""

import threading
from concurrent.futures import ThreadPoolExecutor
from multiprocessing.pool import ThreadPool

import anyio.to_thread

from kube32_sim.features.pacing.idle_threads import is_idle_helper
from tests.support.waiting import until


def test_pools_thread_is_idle_from_the_end_of_its_job():
    """The job's caller can go on while the thread still delivers the result, as after `await to_thread(...)`."""
    may_return = threading.Event()
    verdicts = []

    def judge():
        verdicts.append(is_idle_helper(threading.current_thread()))

    def job():
        judge()
        may_return.wait()

    with ThreadPoolExecutor(1) as pool:
        pool.submit(job).add_done_callback(lambda future: judge())
        may_return.set()
    assert verdicts == [False, True]


def test_pool_of_the_official_client_is_idle_only_without_a_job():
    may_return = threading.Event()
    older = set(threading.enumerate())
    with ThreadPool(1) as pool:
        threads = set(threading.enumerate()) - older
        until(lambda: all(map(is_idle_helper, threads)), "idle threads")
        pool.apply_async(may_return.wait)
        assert not all(map(is_idle_helper, threads))
        may_return.set()
        until(lambda: all(map(is_idle_helper, threads)), "idle threads")


async def test_anyios_worker_is_idle_only_without_a_job():
    def job():
        return threading.current_thread(), is_idle_helper(threading.current_thread())

    thread, was_idle = await anyio.to_thread.run_sync(job)
    assert not was_idle
    until(lambda: is_idle_helper(thread), "idle threads")


def test_users_thread_that_waits_is_no_idle_helper():
    may_return = threading.Event()
    thread = threading.Thread(target=may_return.wait)
    thread.start()
    assert not is_idle_helper(thread)
    may_return.set()
