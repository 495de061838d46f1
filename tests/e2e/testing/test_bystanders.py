"""Run the suite of a project that uses no Kubernetes client, with and without the plugin."""

import re
import sys

import pytest

from kube32_sim.client.kubeconfig import Access, write_kubeconfig
from tests.support.plugin import Suite

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="the suite forks and waits for signals")

TESTS = """
import os, pickle, signal, socket, subprocess, sys, threading, pytest
from unittest import mock

def test_only_thread():
    assert threading.active_count() == 1

def test_no_heavy_import():
    assert not {"aiohttp", "yaml", "kube32_sim.options"} & set(sys.modules)

@pytest.mark.filterwarnings("error")
def test_fork_gets_no_warning(recwarn):
    for _ in range(20):
        os.waitpid(os.fork() or os._exit(0), 0)
    assert not recwarn.list

def test_blocked_signal_waits():
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    os.kill(os.getpid(), signal.SIGUSR1)
    assert signal.sigwait([signal.SIGUSR1]) == signal.SIGUSR1

def test_mock_of_a_lookup_is_not_called():
    with mock.patch("socket.getaddrinfo") as lookup, socket.create_server(("127.0.0.1", 0)) as server:
        with socket.socket() as client:
            client.connect(server.getsockname())
    lookup.assert_not_called()

class Shell:
    run = os.system

def test_builtin_function_stays_one():
    assert Shell().run("true") == 0
    assert pickle.loads(pickle.dumps(os.system)) is os.system

def test_failed_program():
    subprocess.run(["/missing"])

def test_failed_bind():
    with socket.socket() as server:
        server.bind(("127.0.0.1", -1))

def test_skipped():
    pytest.skip()

def test_variables():
    with open("variables", "w") as file:
        file.write("\\n".join(f"{name}={value}" for name, value in os.environ.items()))
"""
KUBECONFIG = "apiVersion: v1\nclusters:\n- cluster:\n    server: https://cluster.invalid\n  name: production\n"


def test_results_and_output_are_the_same_and_few_variables_differ(suite: Suite, monkeypatch) -> None:
    def run(*options: str) -> tuple[str, set[str]]:
        result = suite.run("-q", "--tb=short", "--disable-plugin-autoload", *options)
        result.assert_outcomes(passed=7, failed=2, skipped=1)
        output = re.sub(r" in [\d.]+s.*", "", result.stdout.str() + result.stderr.str())
        return output, set((suite.home / "variables").read_text().splitlines())

    for name in ("http_proxy", "https_proxy", "all_proxy", "HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY"):
        monkeypatch.delenv(name, raising=False)
    (suite.home / ".kube").mkdir()
    (suite.home / ".kube/config").write_text(KUBECONFIG)
    write_kubeconfig(suite.home / ".kube/kube32-sim", Access("http://127.0.0.1:6443"))  # as `serve` leaves it
    suite.write(test_it=TESTS)
    suite.settings("[pytest]")
    output, variables = run("-p", "kube32_sim.testing.plugin")
    plain_output, plain_variables = run()
    assert output == plain_output
    changed = {line.partition("=")[0] for line in variables ^ plain_variables}
    assert changed == {"KUBECONFIG", "KUBERC", "KUBE32_USER_CLUSTERS", "PATH"}


ASSERTIONS = """
import os

def test_other_variable():
    assert "MISSING" in os.environ

def test_our_variable():
    assert "KUBECONFIG" not in os.environ
"""


def test_only_an_assertion_about_our_variable_gets_a_hint(suite: Suite, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("BACKED_UP_FILES", "/home/user/.kube/config")
    suite.write(test_it=ASSERTIONS)
    result = suite.run("-vv", "-rN", "--disable-plugin-autoload", "-pkube32_sim.testing.plugin")
    result.assert_outcomes(failed=2)
    result.stdout.fnmatch_lines(["_* test_our_variable *", "*Isolation sets KUBECONFIG.*"])
    assert result.stdout.str().count("Isolation sets KUBECONFIG.") == 1


SANDBOX = """
import sys

def forbid(event, arguments):
    if event == {event!r}:
        raise PermissionError("the sandbox forbids this")

sys.addaudithook(forbid)
"""
SANDBOXED_TESTS = """
import os

def test_is_isolated():
    with open(os.environ["KUBECONFIG"]) as file:
        assert "server: http://127.0.0.1:1\\n" in file.read()
"""


@pytest.mark.parametrize("event", ["socket.__new__", pytest.param("socket.bind", marks=pytest.mark.slow)])
def test_suite_runs_in_a_sandbox_that_forbids_sockets(suite: Suite, event: str) -> None:
    suite.write(sandbox=SANDBOX.format(event=event), test_it=SANDBOXED_TESTS)
    suite.run("--disable-plugin-autoload", "-psandbox", "-pkube32_sim.testing.plugin").assert_outcomes(passed=1)


NESTED_RUNS = """
import os, socket, subprocess, urllib.request, pytest

def test_nested_runs_leave_nothing_behind(pytester):
    pytester.makepyfile("def test_inner(): ...")
    before = dict(os.environ), socket.socket.connect, subprocess.Popen.__init__
    for _ in range(2):
        result = pytester.runpytest_inprocess("--disable-plugin-autoload", "-pkube32_sim.testing.plugin")
        result.assert_outcomes(passed=1)
    os.environ["PYTEST_CURRENT_TEST"] = before[0]["PYTEST_CURRENT_TEST"]
    assert (os.environ, socket.socket.connect, subprocess.Popen.__init__) == before

def test_outer_run_is_still_isolated():
    with pytest.raises(RuntimeError):
        urllib.request.urlopen(os.environ["REAL_URL"])
"""


def test_run_inside_a_test_hands_the_process_back(suite: Suite, production, monkeypatch) -> None:
    monkeypatch.setenv("REAL_URL", production.url)
    suite.write(test_it=NESTED_RUNS)
    result = suite.run("-p", "pytester")
    result.assert_outcomes(passed=1, failed=1)
    result.stdout.fnmatch_lines(["_* test_outer_run_is_still_isolated *", "*a client tried to reach*"])
