"""Test that the threads of a started function decide no later test, and never hang pytest.

tests/installed/shared_clock has the cases that need no library and no look at pytest's result.
"""

from __future__ import annotations

import pytest

from tests.support.plugin import SETTINGS, Suite

TIME_LIMIT = 120  # real seconds after which a run counts as hanging


@pytest.fixture
def shared(suite: Suite) -> Suite:
    suite.settings(f"{SETTINGS}kube32_clock = shared\nkube32_isolate = true\n")
    return suite


def test_pytest_exits_after_jobs_that_wait_for_ever(shared: Suite) -> None:
    shared.write(
        test_it="""
        import asyncio, queue, threading
        from concurrent.futures import ThreadPoolExecutor

        pool = ThreadPoolExecutor(2)
        work = queue.Queue()

        def test_to_thread(kube32):
            async def main():
                await asyncio.to_thread(work.get)
            kube32.start(main)

        def test_submit(kube32):
            kube32.start(lambda: pool.submit(work.get).result())

        def test_job_of_a_spared_thread(kube32):
            go = threading.Event()
            kube32.start(threading.Thread(target=lambda: go.wait() and pool.submit(work.get)).start).stop()
            go.set()
            kube32.advance(1)
        """
    )
    shared.run(timeout=TIME_LIMIT).assert_outcomes(passed=3, warnings=0)


def test_job_of_a_module_level_pool_does_not_let_the_next_test_pass(shared: Suite) -> None:
    shared.write(
        test_it="""
        import time, pytest
        from concurrent.futures import ThreadPoolExecutor
        from kubernetes import client, config

        pool = ThreadPoolExecutor(1)

        def delete_later():
            time.sleep(600)
            config.load_kube_config()
            client.CoreV1Api().delete_namespaced_secret("old", "default")

        def test_starts_the_thread(kube32):
            kube32.start(pool.submit, int)

        def test_leaves_a_job(kube32):
            kube32.start(pool.submit, delete_later)

        def test_broken_program(kube32):
            kube32.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "old"}})
            kube32.start(time.sleep, 10_000)
            kube32.wait_for("secret/old", "delete", timeout="20m")
        """
    )
    result = shared.run(timeout=TIME_LIMIT)
    result.assert_outcomes(passed=2, failed=1)
    result.stdout.fnmatch_lines(["FAILED *test_broken_program*"])
