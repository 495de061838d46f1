"""Test how `--kube32-explore` and `--kube32-fault` run tests, end them, and report to pytest."""

from __future__ import annotations

import signal
import subprocess
import sys
import textwrap
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from xml.etree import ElementTree

import pytest

from tests.support.plugin import DISABLED_PLUGINS, Suite
from tests.support.waiting import until

PRELUDE = """
import asyncio, http.client, os, pathlib, re, signal, socket, subprocess, threading, time
import pytest

def send(kube32, method="GET", path="secrets", body=None):
    connection = http.client.HTTPConnection("127.0.0.1", kube32.port)
    connection.request(method, "/api/v1/namespaces/default/" + path, body, {"Content-Type": "application/json"})
    return connection.getresponse().status
"""
IGNORES_ERRORS = """
def test_ignores_errors(kube32):
    is_fine = send(kube32) == 200
    assert is_fine
"""
FIRST_FAULT = ("--kube32-explore", "--kube32-explore-max-runs=1")


def write_tests(suite: Suite, *sources: str) -> None:
    suite.write(test_it=PRELUDE + "".join(map(textwrap.dedent, sources)))


def is_running(pid: str) -> bool:
    state = subprocess.run(["ps", "-o", "stat=", "-p", pid], capture_output=True, text=True, check=False).stdout
    return bool(state.strip()) and not state.strip().startswith("Z")


def test_findings_are_grouped_into_an_ordinary_failure(suite: Suite) -> None:
    write_tests(suite, IGNORES_ERRORS, "def test_plain(): ...")
    result = suite.run("--kube32-explore", "--junitxml=report.xml")

    result.assert_outcomes(failed=1, passed=1)
    result.stdout.fnmatch_lines(
        [
            "  found in test_ignores_errors: Wrong result: list-secrets-1:*",
            "Wrong result: list-secrets-1:500 (the request gets a 500)",
            "* FAULT: the request gets a 500",
            "* list secrets in default: 500",
            "  repeat: pytest test_it.py::test_ignores_errors --kube32-fault list-secrets-1:500",
            "  same cause (Wrong result): list-secrets-1:429",
            "test_it.py::test_ignores_errors: 4 faults: 2 wrong result, 2 gave up",
        ]
    )
    (failure,) = ElementTree.parse(suite.home / "report.xml").iter("failure")
    assert "--kube32-fault list-secrets-1:500" in str(failure.text)


@pytest.mark.slow
def test_xdist_workers_report_findings_and_summaries(suite: Suite) -> None:
    write_tests(suite, IGNORES_ERRORS)
    result = suite.run(*FIRST_FAULT, "-n", "1")
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(
        [
            "Wrong result: list-secrets-1:500 *",
            "*::test_ignores_errors: 1 fault: 1 wrong result",
            "  3 faults left out by --kube32-explore-max-runs: *:outage, list-secrets-1:reset, list-secrets-1:429",
        ]
    )


@pytest.mark.slow
def test_tests_that_cannot_be_explored_are_reported_as_such(suite: Suite) -> None:
    write_tests(
        suite,
        """
        def test_fails(kube32):
            assert send(kube32) == 123

        def test_varies(kube32):
            send(kube32)
            pathlib.Path("ran").touch(exist_ok=False)

        def test_sends_nothing(kube32): ...

        def test_skips(kube32):
            pytest.skip()
        """,
    )
    result = suite.run("--kube32-explore")
    result.assert_outcomes(failed=1, passed=2, skipped=1)
    result.stdout.fnmatch_lines(
        [
            "E * assert 200 == 123",
            "*test_fails: not explored: it does not pass without faults",
            "*test_varies: not explored: it varies without faults: another run failed with FileExistsError*",
            "*test_sends_nothing: no faults apply*",
        ]
    )


@pytest.mark.slow
def test_finding_in_a_test_that_is_marked_xfail_sets_the_exit_status(suite: Suite) -> None:
    write_tests(suite, "@pytest.mark.xfail" + IGNORES_ERRORS)
    assert suite.run(*FIRST_FAULT).ret == pytest.ExitCode.TESTS_FAILED


@pytest.mark.slow
@pytest.mark.skipif(pytest.version_tuple < (9,), reason="subtests were added in pytest 9")
def test_subtest_that_fails_without_faults_fails_the_test(suite: Suite) -> None:
    write_tests(
        suite,
        """
        def test_parts(kube32, subtests):
            with subtests.test():
                assert send(kube32) == 123
        """,
    )
    result = suite.run(*FIRST_FAULT)
    assert result.ret == pytest.ExitCode.TESTS_FAILED
    result.stdout.fnmatch_lines(["E * assert 200 == 123", "*test_parts: not explored: it does not pass without faults"])


@pytest.mark.slow
def test_failures_that_are_due_to_the_test_are_not_findings(suite: Suite) -> None:
    write_tests(
        suite,
        """
        def send_patiently(kube32, *request):
            while True:
                try:
                    if send(kube32, *request) < 429:
                        return
                except OSError:
                    pass
                time.sleep(0.5)

        CREATE = ("POST", "secrets", '{"metadata": {"name": "a"}}')

        def test_timeout_is_too_short_for_a_retry(kube32):
            threading.Thread(target=send_patiently, args=(kube32, *CREATE)).start()
            while not kube32.requests():
                time.sleep(0.01)
            kube32.wait_for("secret/a", "create", timeout="100ms")

        @pytest.mark.kube32_accept("list-*", reason="known")
        """,
        IGNORES_ERRORS.lstrip(),
    )
    result = suite.run("--kube32-explore", "--kube32-explore-max-runs=2", "-v")
    result.assert_outcomes(passed=2)
    result.stdout.fnmatch_lines(
        [
            "*too_short_for_a_retry: 2 faults: 2 survived",
            "  list-secrets-1:500 accepted (wrong result)",
        ]
    )


@pytest.mark.slow
def test_wait_that_times_out_after_a_lost_pod_is_a_hang_only_if_the_code_still_waits(suite: Suite) -> None:
    suite.write(
        conftest="""
        from kube32_sim.testing.exploration import exploration

        derive_faults = exploration.derive_faults
        exploration.derive_faults = lambda run: [f for f in derive_faults(run) if f.id == "pod-1-pending:deleted"]
        """
    )
    write_tests(
        suite,
        """
        pytestmark = pytest.mark.kube32(profile="kubernetes")
        POD = '{"metadata": {"name": "a"}, "spec": {"containers": [{"name": "a", "image": "pause"}]}}'

        def launch(kube32, *final_statuses):
            send(kube32, "POST", "pods", POD)
            while send(kube32, "GET", "pods/a/log") not in final_statuses:
                time.sleep(0.1)

        def test_stuck(kube32):
            thread = threading.Thread(target=launch, args=(kube32, 200), daemon=True)
            thread.start()
            thread.join(8)
            assert not thread.is_alive()

        def test_gives_up(kube32):
            threading.Thread(target=threading.Event().wait, daemon=True).start()  # like an idle thread pool
            threading.Thread(target=launch, args=(kube32, 200, 404)).start()
            kube32.wait_for("pod/a", "condition=Ready")
        """,
    )
    result = suite.run("--kube32-explore")
    result.stdout.fnmatch_lines(["*test_stuck: 1 fault: 1 hang", "*test_gives_up: 1 fault: 1 inconclusive"])


@pytest.mark.slow
def test_timeout_of_the_code_itself_is_not_a_hang(suite: Suite) -> None:
    suite.write(
        conftest="""
        from kube32_sim.testing.exploration import exploration

        exploration.RETRY_ALLOWANCE = exploration.CLIENT_TIMEOUT = 1.0
        """,
        app="""
        import asyncio

        async def wait(status):
            if status != 200:
                await asyncio.wait_for(asyncio.Event().wait(), 60)
        """,
    )
    write_tests(suite, "import app\n@pytest.mark.asyncio\nasync def test_waits(kube32): await app.wait(send(kube32))")
    result = suite.run(*FIRST_FAULT, "--junitxml=report.xml")
    result.stdout.fnmatch_lines(
        ["  suspected in test_waits: hang after list-secrets-1:500 *", "*test_waits: 1 fault: 1 gave up"]
    )
    (case,) = ElementTree.parse(suite.home / "report.xml").iter("testcase")
    assert float(case.attrib["time"]) >= 3, "the duration includes both runs, which lasted until their limits"


@pytest.mark.slow
def test_long_read_timeout_survives_a_silent_log(suite: Suite) -> None:
    suite.write(conftest="from kube32_sim.testing.exploration import exploration\nexploration.CLIENT_TIMEOUT = 2.0")
    write_tests(
        suite,
        """
        @pytest.mark.kube32(profile="kubernetes")
        def test_follows(kube32):
            spec = {"containers": [{"name": "c", "image": "busybox", "command": ["sh", "-c", "date; sleep infinity"]}]}
            kube32.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": spec})
            kube32.wait_for("pod/p", "condition=Ready")
            connection = http.client.HTTPConnection("127.0.0.1", kube32.port, timeout=300)
            try:
                connection.request("GET", "/api/v1/namespaces/default/pods/p/log?follow=true")
                connection.getresponse().readline()
            except TimeoutError:
                pass
            connection.close()
        """,
    )
    suite.run("--kube32-fault", "get-pods-log-1:silent").stdout.fnmatch_lines(["*test_follows: Survived: *"])


@pytest.mark.slow
def test_test_that_relies_on_real_time_is_still_explored(suite: Suite) -> None:
    write_tests(
        suite,
        """
        def test_clock_keeps_pace(kube32):
            start = kube32.now
            for _ in range(2):
                send(kube32)
            time.sleep(0.5)
            assert (kube32.now - start).total_seconds() < 15
        """,
    )
    result = suite.run(*FIRST_FAULT)
    result.assert_outcomes(passed=1)
    result.stdout.fnmatch_lines(["*: 1 fault: 1 survived"])


@pytest.mark.slow
def test_runs_can_take_turns_with_a_shared_port(suite: Suite) -> None:
    write_tests(
        suite,
        """
        @pytest.fixture(scope="session")
        def database():
            with socket.socket(socket.AF_UNIX) as server:
                server.bind("database")
                yield
            os.remove("database")

        def test_before(database): ...

        def test_explored(database, kube32):
            send(kube32)

        def test_after(database): ...
        """,
    )
    result = suite.run("--kube32-explore", "--kube32-explore-jobs=1")
    result.assert_outcomes(passed=3)
    result.stdout.fnmatch_lines(["*test_explored: 4 faults: 2 survived, 2 gave up"])


# Only Linux lets a run adopt its orphans, so elsewhere a daemon is found only if it stays in the process group.
HANGS = f"""
def start_daemon():
    script = "sleep 600 >/dev/null 2>&1 & echo $! $PPID >> pids"
    subprocess.run(["sh", "-c", script], start_new_session={sys.platform == "linux"}, check=True)

def test_blocks_signals(kube32):
    if send(kube32) != 200:
        start_daemon()
        signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
        threading.Event().wait()
"""


@pytest.mark.slow
def test_hung_runs_end_and_leave_no_process(suite: Suite) -> None:
    # Each test needs the 500, although an earlier one has tried it.
    suite.write(
        conftest="""
        from kube32_sim.testing.exploration import exploration

        exploration.prioritize = lambda faults, tried: faults
        """
    )
    write_tests(
        suite,
        HANGS,
        """
        async def ignore_cancellation():
            while True:
                try:
                    await asyncio.Event().wait()
                except BaseException:
                    pass

        @pytest.mark.asyncio
        async def test_async(kube32):
            if send(kube32) != 200:
                await asyncio.create_task(ignore_cancellation())

        def test_holds_the_gil(kube32):
            if send(kube32) != 200:
                start_daemon()
                import ctypes
                ctypes.PyDLL(None).sleep(600)
        """,
    )
    result = suite.run(*FIRST_FAULT, "--kube32-explore-timeout=1500ms")
    result.assert_outcomes(failed=3)
    result.stdout.fnmatch_lines(["*still running at * in test_blocks_signals *", "*at * in ignore_cancellation *"])
    assert result.stdout.str().count("1 fault: 1 hang") == 3
    pids = (suite.home / "pids").read_text().split()
    assert len(pids) == 8
    until(lambda: not any(map(is_running, pids)), "the processes have ended")


@contextmanager
def hanging_exploration(suite: Suite, *extra: str) -> Iterator[subprocess.Popen[str]]:
    """Yield pytest's process once a run hangs, and check afterwards that the run has ended."""
    options = ("--kube32-explore", "--kube32-explore-timeout=0", "--kube32-explore-jobs=1", *extra)
    command = [sys.executable, "-m", "pytest", *DISABLED_PLUGINS, *options]
    pids = Path(suite.home, "pids")
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            until(lambda: pids.exists() and pids.read_text(), "a run hangs")
            yield process
        finally:
            process.kill()
    until(lambda: not any(map(is_running, pids.read_text().split())), "the run has ended")


@pytest.mark.slow
def test_interrupt_prints_the_findings_so_far(suite: Suite) -> None:
    write_tests(
        suite,
        HANGS.partition("def test_")[0],
        """
        def test_both(kube32):
            status = send(kube32)
            if status == 429:
                start_daemon()
                time.sleep(600)
            is_fine = status == 200
            assert is_fine
        """,
    )
    with hanging_exploration(suite) as process:
        process.send_signal(signal.SIGINT)
        output, _ = process.communicate()
    assert process.returncode == pytest.ExitCode.INTERRUPTED
    assert "Wrong result: list-secrets-1:500" in output
    assert "4 faults: 1 wrong result, 2 gave up, 1 interrupted" in output


@pytest.mark.slow
def test_interrupted_test_does_not_pass(suite: Suite) -> None:
    write_tests(suite, HANGS)
    with hanging_exploration(suite, "-v", "--kube32-cluster") as process:
        process.send_signal(signal.SIGINT)
        output, _ = process.communicate()
    assert process.returncode == pytest.ExitCode.INTERRUPTED
    assert "4 faults: 4 interrupted" in output
    assert "passed" not in output.lower()


@pytest.mark.slow
def test_runs_end_when_pytest_is_killed(suite: Suite) -> None:
    write_tests(suite, HANGS)
    with hanging_exploration(suite) as process:
        process.kill()


@pytest.mark.slow
def test_one_fault_can_be_repeated_in_a_debugger(suite: Suite, pytester: pytest.Pytester) -> None:
    write_tests(suite, IGNORES_ERRORS)
    options = ("--kube32-fault", "list-secrets-1:429", "--pdb")
    result = pytester.run(sys.executable, "-m", "pytest", *DISABLED_PLUGINS, *options, stdin=b"p 'fine', is_fine\nc\n")
    result.stdout.fnmatch_lines(["*('fine', False)", "Wrong result: list-secrets-1:429 *"])
    assert result.ret == pytest.ExitCode.TESTS_FAILED


@pytest.mark.slow
def test_unknown_fault_lists_the_valid_ones(suite: Suite) -> None:
    write_tests(suite, IGNORES_ERRORS)
    result = suite.run("--kube32-fault", "get-pods-1:500")
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["Unknown fault ID 'get-pods-1:500'.*", "  list-secrets-1:429", "  list-secrets-1:500"])
    result.stdout.no_fnmatch_line("no test was explored*")
