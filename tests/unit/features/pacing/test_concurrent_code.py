"""Test which threads count as code that runs beside a test."""

import threading
from concurrent.futures import ThreadPoolExecutor

from kube32_sim.features.pacing.concurrent_code import is_idle_pool_worker


def test_pools_thread_is_idle_from_the_end_of_its_job():
    """The job's caller can go on while the thread still delivers the result, as after `await to_thread(...)`."""
    may_return = threading.Event()
    verdicts = []

    def judge():
        verdicts.append(is_idle_pool_worker(threading.current_thread()))

    def job():
        judge()
        may_return.wait()

    with ThreadPoolExecutor(1) as pool:
        pool.submit(job).add_done_callback(lambda future: judge())
        may_return.set()
    assert verdicts == [False, True]
