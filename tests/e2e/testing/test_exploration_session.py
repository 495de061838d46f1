"""Test what exploration learns from real stacks and threads, and what it carries from one test to the next."""

from __future__ import annotations

import pytest

from tests.support.plugin import Suite

pytestmark = pytest.mark.slow

APP = """
import contextlib, threading, time, urllib.request

is_watching = threading.Event()

def send(url, method, path):
    request = urllib.request.Request(f"{url}/api/v1/namespaces/default/{path}", method=method)
    return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request)

def read(url):
    send(url, "GET", "secrets").close()

def is_healthy(url):
    with contextlib.suppress(OSError):
        return send(url, "GET", "secrets").status == 200

def delete_later(url):
    is_watching.wait()
    time.sleep(0.5)
    send(url, "DELETE", "secrets/a").close()

def wait_for_deletion(url):
    events = send(url, "GET", "secrets?watch=1")
    is_watching.set()
    return any(b"DELETED" in line for line in events)
"""
FIRST_FAULT = ("--kube32-explore", "--kube32-explore-max-runs=1", "-v")


def test_later_test_starts_with_a_new_fault_and_refers_to_a_known_cause(suite: Suite) -> None:
    suite.write(
        app=APP,
        test_it="""
        import app

        def test_reads(kube32):
            app.read(kube32.url)

        def test_other_site(kube32):
            assert app.is_healthy(kube32.url)

        def test_same_site(kube32):
            with open("runs", "a") as file:
                file.write(".")
            assert app.is_healthy(kube32.url)
        """,
    )
    result = suite.run(*FIRST_FAULT)

    result.assert_outcomes(passed=1, failed=2)
    result.stdout.fnmatch_lines(
        [
            "Wrong result: list-secrets-1:500 *",
            "Wrong result: list-secrets-1:outage *",
            "  as reported for test_it.py::test_other_site",
        ]
    )
    assert (suite.home / "runs").read_text() == "...", "two runs without faults, and one with the fault"


def test_caught_error_is_a_report_and_write_of_the_tests_thread_is_no_recovery(suite: Suite) -> None:
    suite.write(
        app=APP,
        test_it="""
        import threading, pytest, app

        def test_missing(kube32):
            with pytest.raises(OSError) as caught:
                app.send(kube32.url, "GET", "secrets/a")
            status = caught.value.status
            assert status == 404

        def test_monitor(kube32):
            kube32.create({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "a"}})
            threading.Thread(target=app.delete_later, args=(kube32.url,)).start()
            assert app.wait_for_deletion(kube32.url)
        """,
    )
    result = suite.run(*FIRST_FAULT)

    result.stdout.fnmatch_lines(["  watch-secrets-1:close wrong result"])
    result.stdout.fnmatch_lines(["  get-secrets-1:500 gave up: the test caught HTTPError*"])


@pytest.mark.parametrize("options", [(), ("--kube32-cluster", "-n", "1")], ids=["fixture", "suite with xdist"])
def test_spent_budget_still_confirms_a_suspect_and_runs_other_tests_once(
    suite: Suite, options: tuple[str, ...]
) -> None:
    suite.write(
        app=APP,
        test_it="""
        import pathlib, app
        from kube32_sim.testing.exploration.budget import Budget

        # The budget is spent as soon as the first fault has been injected.
        SPENT = pathlib.Path("spent")
        Budget.remaining = property(lambda self: 0 if SPENT.exists() else 3600)
        Budget.has_share_left = lambda self: not SPENT.exists()

        def test_first(kube32):
            if not app.is_healthy(kube32.url):
                SPENT.touch()
                assert False

        def test_second(kube32):
            app.read(kube32.url)
            with open("runs", "a") as file:
                file.write(".")
        """,
    )
    result = suite.run("--kube32-explore", "--kube32-explore-budget=1h", "--kube32-explore-jobs=1", *options)

    result.assert_outcomes(failed=1, passed=1)
    result.stdout.fnmatch_lines(
        [
            "*test_first: 1 fault: 1 wrong result",
            "  3 faults left out by --kube32-explore-budget: *",
            "*test_second: not explored: left out by --kube32-explore-budget",
            "--kube32-explore-budget left out 3 faults and 1 test; *",
        ]
    )
    assert (suite.home / "runs").read_text() == "."


def test_budget_includes_the_time_before_the_first_test(suite: Suite) -> None:
    suite.write(app=APP, test_it="import app\ndef test_reads(kube32): app.read(kube32.url)")
    result = suite.run("--kube32-explore", "--kube32-explore-budget=1ms")
    result.stdout.fnmatch_lines(["*test_reads: not explored: left out by --kube32-explore-budget"])


def test_invalid_budget_is_a_usage_error(suite: Suite) -> None:
    result = suite.run("--kube32-explore", "--kube32-explore-budget=0")
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines(["*argument --kube32-explore-budget: *such as*"])
