"""Test that the threads of a started function decide no later test, and never hang pytest.

tests/installed/shared_clock has the cases that need no library and no look at pytest's result.
"""

import sys

import pytest

from tests.support.plugin import SETTINGS, Suite

TIME_LIMIT = 120  # real seconds after which a run counts as hanging


@pytest.fixture
def shared(suite: Suite) -> Suite:
    suite.settings(f"{SETTINGS}kube32_clock = shared\n")
    return suite


def test_pytest_exits_after_jobs_that_wait_for_ever(shared: Suite) -> None:
    shared.write(
        test_it="""
        import asyncio, queue, threading
        from concurrent.futures import ThreadPoolExecutor

        pool, own_pool = ThreadPoolExecutor(2), ThreadPoolExecutor(1)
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

        def test_thread_that_the_test_has_started(kube32):
            own_pool.submit(int).result()
            kube32.start(own_pool.submit, work.get)
        """
    )
    shared.run(timeout=TIME_LIMIT).assert_outcomes(passed=4, warnings=0)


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


CLEANER = """
    import queue, threading
    from kubernetes import client, config, watch

    work = queue.Queue()

    def handle(secret):
        if secret.metadata.name == "old":
            client.CoreV1Api().delete_namespaced_secret("old", "default")

    def worker():
        while True:
            handle(work.get())

    def main():
        config.load_kube_config()
        threading.Thread(target=worker, daemon=True).start()
        for event in watch.Watch().stream(client.CoreV1Api().list_namespaced_secret, "default"):
            if event["type"] == "ADDED":
                work.put(event["object"])
"""


def test_each_test_is_decided_by_its_own_worker(shared: Suite) -> None:
    shared.write(
        cleaner=CLEANER,
        test_it="""
        import pytest, cleaner

        @pytest.mark.parametrize("number", [1, 2, 3])
        def test_old_secret_is_deleted(kube32, number):
            kube32.start(cleaner.main)
            kube32.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "old"}})
            kube32.wait_for("secret/old", "delete", timeout="10s")

        def test_other_secret_is_kept(kube32, monkeypatch):
            monkeypatch.setattr(cleaner, "handle", lambda secret: {}["crash"])
            kube32.start(cleaner.main)
            kube32.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "other"}})
            kube32.advance("1m")
            kube32.get("secret/other")
        """,
    )
    result = shared.run(timeout=TIME_LIMIT)
    result.assert_outcomes(passed=3, failed=1, warnings=0)
    result.stdout.fnmatch_lines(["KeyError: 'crash'", "FAILED *test_other_secret_is_kept*"])


def test_exception_of_a_thread_that_was_left_behind_is_a_warning(shared: Suite) -> None:
    shared.write(
        test_it="""
        import queue, threading

        work = queue.Queue()

        def worker():
            key = work.get()
            sum(range(1_000_000))  # The test function returns meanwhile.
            raise KeyError(key)

        def main():
            threading.Thread(target=worker, daemon=True).start()

        def test_first(kube32):
            kube32.start(main)

        def test_later(kube32):
            work.put("phase")
        """
    )
    result = shared.run(timeout=TIME_LIMIT)
    result.assert_outcomes(passed=2, warnings=1)
    result.stdout.fnmatch_lines(
        [
            "*::test_later",
            "*ApiWarning: a thread that the program main left behind in an earlier*",
            "*KeyError: 'phase'",
        ]
    )


def test_correct_worker_that_a_fixture_dismisses_late_gets_no_warning(shared: Suite) -> None:
    shared.write(
        test_it="""
        import threading, pytest
        from urllib.request import urlopen

        @pytest.fixture
        def own_event():
            yield (event := threading.Event())
            event.set()

        @pytest.fixture
        def semaphore():
            yield (semaphore := threading.Semaphore(0))
            semaphore.release()

        @pytest.fixture(scope="class")
        def class_event():
            yield (event := threading.Event())
            event.set()

        def main(wait, url):
            threading.Thread(target=lambda: wait() and urlopen(url), daemon=True).start()

        @pytest.mark.parametrize("number", [1, 2, 3])
        def test_semaphore(semaphore, kube32, number):
            kube32.start(main, semaphore.acquire, kube32.url)

        @pytest.mark.parametrize("number", [1, 2, 3])
        def test_function_scope(own_event, kube32, number):
            kube32.start(main, own_event.wait, kube32.url)

        class TestClassScope:
            @pytest.mark.parametrize("number", [1, 2, 3])
            def test_it(self, class_event, kube32, number):
                if number == 1:
                    kube32.start(main, class_event.wait, kube32.url)

        def test_later(kube32):
            kube32.advance(1)
        """
    )
    shared.run(timeout=TIME_LIMIT).assert_outcomes(passed=10, warnings=0)


CONTROLLER_WITH_SENTINELS = """
    import queue, time
    from concurrent.futures import ThreadPoolExecutor
    from kubernetes import client, config

    work = queue.Queue()

    def handle(name):
        client.CoreV1Api().read_namespaced_secret(name, "default")

    class Controller:
        def take_work(self):
            while (name := work.get()) is not None:
                handle(name)
                work.task_done()
            work.task_done()

        def run(self):
            config.load_kube_config()
            self.job = ThreadPoolExecutor(1).submit(self.take_work)
            while True:
                time.sleep(60)
                work.put("kept")

        def stop(self):
            work.put(None)
            work.join()
            self.job.result()
"""


def test_fixture_that_starts_a_function_can_dismiss_its_jobs_with_sentinels(shared: Suite) -> None:
    """The reference and Troubleshooting recommend this. If the tests called `start`, the first teardown would hang."""
    shared.write(
        app=CONTROLLER_WITH_SENTINELS,
        test_it="""
        import pytest, app

        @pytest.fixture
        def controller(kube32):
            kube32.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "kept"}})
            controller = app.Controller()
            kube32.start(controller.run)
            yield controller
            controller.stop()

        @pytest.mark.parametrize("number", [1, 2])
        def test_correct_program(kube32, controller, number):
            kube32.advance("90s")
            assert len(kube32.requests("get", "secret/kept")) == 1

        # A leftover sentinel would end this program's job before its mistake, and so let the test pass.
        def test_broken_program(kube32, controller, monkeypatch):
            delete = lambda name: app.client.CoreV1Api().delete_namespaced_secret(name, "default")
            monkeypatch.setattr(app, "handle", delete)
            kube32.advance("90s")
            assert kube32.list("secrets")
        """,
    )
    result = shared.run(timeout=TIME_LIMIT)
    result.assert_outcomes(passed=2, failed=1, warnings=0)
    result.stdout.fnmatch_lines(['> *assert kube32.list("secrets")', "FAILED *test_broken_program*"])


def test_spared_thread_that_blocks_on_a_pipe_does_not_delay_each_later_test(shared: Suite) -> None:
    shared.write(
        test_it=f"""
        import os, queue, threading, pytest

        work = queue.Queue()

        def main():
            threading.Thread(target=lambda: os.read(work.get(), 1), daemon=True).start()

        def test_first(kube32):
            kube32.start(main).stop()
            work.put(os.pipe()[0])

        @pytest.mark.parametrize("number", range({TIME_LIMIT}))  # Each would wait for two seconds.
        def test_later(number):
            pass
        """
    )
    shared.run(timeout=TIME_LIMIT).assert_outcomes(passed=1 + TIME_LIMIT, warnings=0)


def test_end_of_a_test_waits_for_a_spared_thread_only_if_it_has_been_woken(shared: Suite) -> None:
    shared.write(
        test_it="""
        import os, queue, threading, pytest
        from kube32_sim.testing.shared_clock.driver import Driver

        work = queue.Queue()
        reader, writer = os.pipe()
        awaited = []

        @pytest.fixture(scope="module", autouse=True)
        def record_waits():
            def wait_until_idle(driver, groups, *args, original=Driver.wait_until_idle):
                awaited.extend(groups)
                return original(driver, groups, *args)

            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(Driver, "wait_until_idle", wait_until_idle)
                yield

        def worker():
            while True:
                os.read(work.get(), 1)
                work.task_done()

        def test_start(kube32):
            kube32.start(threading.Thread(target=worker, daemon=True).start)

        @pytest.mark.parametrize("number", [1, 2], scope="class")
        class TestRound:
            def test_leave_it_idle(self, number, kube32):
                kube32.advance(1)
                awaited.clear()

            def test_wake_it(self, number):
                assert not awaited
                work.put(reader)

            def test_leave_it_blocked(self, number):
                assert len(awaited) == 1

            def test_let_it_finish(self, number):
                assert len(awaited) == 1
                os.write(writer, b"x")
                work.join()
        """
    )
    shared.run(timeout=TIME_LIMIT).assert_outcomes(passed=9, warnings=0)


@pytest.mark.slow
def test_correct_programs_keep_the_threads_of_their_libraries(shared: Suite, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("USER", "operator")  # kopf fails under a user ID without a name.
    shared.write(
        test_it="""
        import time, kopf, kr8s, pytest
        from kubernetes import client, config

        pytestmark = pytest.mark.parametrize("number", [1, 2, 3])
        config.load_kube_config()
        core = client.CoreV1Api()
        LABEL = {"metadata": {"labels": {"checked": "yes"}}}

        @kopf.timer("nodes", initial_delay=60, interval=3600)
        def label(patch, **_):
            patch.update(LABEL)

        def with_async_req():
            while True:
                for node in core.list_node(async_req=True).get().items:
                    core.patch_node(node.metadata.name, LABEL, async_req=True).get()
                time.sleep(60)

        def with_kr8s():
            while True:
                for node in kr8s.get("nodes"):
                    node.patch(LABEL)
                time.sleep(60)

        def with_kopf():
            kopf.run(standalone=True, clusterwide=True)

        @pytest.mark.parametrize("main", [with_async_req, with_kr8s, with_kopf])
        def test_nodes_are_labelled(kube32, main, number):
            kube32.start(main)
            kube32.advance("2m")
            assert len(kube32.list("nodes", labels="checked")) == 2
        """
    )
    # On Windows, the pool of `async_req` waits on a pipe, which holds the clock.
    selection, passed = (["-k", "not async_req"], 6) if sys.platform == "win32" else ([], 9)
    result = shared.run("-Werror::kube32_sim.testing.ApiWarning", *selection, timeout=TIME_LIMIT)
    result.assert_outcomes(passed=passed)


def test_mocks_of_the_platform_and_of_threads_hold_no_later_test(shared: Suite) -> None:
    shared.write(
        board="import time\ntime.sleep(10_000)",
        test_it="""
        import sys, time, pytest
        from unittest import mock

        @pytest.fixture(params=["esp32", "darwin"])
        def platform(request, monkeypatch):
            monkeypatch.setattr(sys, "platform", request.param)

        def test_platform(platform, kube32):
            kube32.start("board.py")
            time.sleep(3600)

        @pytest.mark.kube32(clock="ticking")
        def test_platform_on_another_clock(platform, kube32):
            kube32.advance("1h")

        def test_thread(kube32):
            with mock.patch("threading.Thread"):
                kube32.start(time.sleep, 10_000)

        def test_later(kube32):
            time.sleep(3600)
        """,
    )
    shared.run(timeout=TIME_LIMIT).assert_outcomes(passed=6, warnings=0)


def test_crash_of_the_clock_fails_the_running_test_and_no_later_one(shared: Suite) -> None:
    shared.write(
        test_it="""
        import asyncio, threading, time, pytest
        from unittest.mock import Mock
        from kube32_sim.testing.shared_clock.driver import Driver

        WAITS = {
            "sleep": lambda kube32: time.sleep(3600),
            "event": lambda kube32: threading.Event().wait(),
            "asyncio": lambda kube32: asyncio.run(asyncio.sleep(3600)),
            "advance": lambda kube32: kube32.advance("1h"),
        }

        @pytest.fixture
        def break_clock(monkeypatch):
            crash = Mock(side_effect=LookupError("planted"))
            return lambda: monkeypatch.setattr(Driver, "_wake_overdue_threads", crash)

        @pytest.mark.parametrize("wait", WAITS)
        def test_crash(kube32, break_clock, wait):
            break_clock()
            WAITS[wait](kube32)

        @pytest.fixture
        def advanced(kube32, break_clock):
            break_clock()
            kube32.advance("1h")

        def test_crash_in_a_fixture(advanced):
            pass

        def test_later(kube32):
            time.sleep(3600)
        """
    )
    result = shared.run(timeout=TIME_LIMIT)
    result.assert_outcomes(passed=1, failed=4, errors=6)  # Each cluster's teardown raises the crash too.
    result.stdout.fnmatch_lines(["*_ test_crash?sleep? _*", "*the shared clock crashed with LookupError: planted; *"])
