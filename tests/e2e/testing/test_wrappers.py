"""Run deploy scripts that name `~/.kube/config`, while a second simulator plays the cluster in that file."""

import os
import sys
from pathlib import Path

import pytest

from kube32_sim import Cluster
from kube32_sim.testing import Kube32
from tests.support.plugin import DISABLED_PLUGINS, Suite
from tests.support.programs import HELM

HEADER = """
import os, pathlib, subprocess, pytest

def run_script(text):
    # The guard reads the arguments of a subprocess, but not a script's file.
    pathlib.Path("deploy.sh").write_text(text)
    return subprocess.run(["sh", "-e", "deploy.sh"], check=True, stdout=subprocess.PIPE, text=True).stdout
"""
REDIRECTED = """
@pytest.mark.parametrize("command", [
    "export KUBECONFIG=~/.kube/config; kubectl",
    "export KUBECONFIG=/missing:~/.kube/config; kubectl",
    "unset KUBECONFIG; kubectl",
    "kubectl --kubeconfig ~/.kube/config",
    "cd ~/.kube; kubectl --kubeconfig=config",
    'kubectl --kubeconfig "$HOME/.kube/Ann\\'s copy"',
])
def test_kubectl(kube32, command):
    run_script(f"{command} create configmap a '--from-literal=text=a:b  *'")
    assert kube32.get("configmap/a")["data"] == {"text": "a:b  *"}
"""
UNCHANGED = """
from kube32_sim import Cluster

def test_home(kube32):
    assert run_script("cat ~/.netrc; git config user.name; echo done > ~/out") == "machine example\\nAnn\\n"
    assert (pathlib.Path.home() / "out").read_text() == "done\\n"

def test_other_kubeconfig(kube32, kube32_factory):
    other = kube32_factory(nodes=0)
    run_script(f"export KUBECONFIG={other.kubeconfig}; kubectl create configmap a")
    other.get("configmap/a")

def test_file_that_now_has_the_suites_cluster(kube32):
    with Cluster(nodes=0, kubeconfig=pathlib.Path.home() / ".kube/stopped") as own:
        run_script("export KUBECONFIG=~/.kube/stopped; kubectl create configmap a")
        own.get("configmap/a")
"""


@pytest.mark.parametrize("options", [(), pytest.param(("-n", "1"), marks=pytest.mark.slow)], ids=["serial", "xdist"])
def test_kubectl_of_a_script_gets_the_simulator(suite: Suite, production: Kube32, options: tuple[str, ...]) -> None:
    (suite.home / ".kube/Ann's copy").write_bytes(Path(production.kubeconfig).read_bytes())
    suite.write(test_it=HEADER + REDIRECTED)
    suite.run(*options).assert_outcomes(passed=6)
    assert production.requests() == []


@pytest.mark.slow
def test_helm_of_a_script_gets_the_simulator(suite: Suite, production: Kube32, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(Path(HELM[4].path()).parent), prepend=os.pathsep)
    test = """
def test_it(kube32):
    run_script("export KUBECONFIG=~/.kube/config; helm list")
    assert kube32.requests("list", "secrets")
"""
    suite.write(test_it=HEADER + test)
    suite.run().assert_outcomes(passed=1)
    assert production.requests() == []


@pytest.mark.usefixtures("production")
def test_script_keeps_the_home_and_the_suites_own_clusters(suite: Suite) -> None:
    (suite.home / ".netrc").write_text("machine example\n")
    (suite.home / ".gitconfig").write_text("[include]\npath = ~/identity\n")
    (suite.home / "identity").write_text("[user]\nname = Ann\n")
    with Cluster(nodes=0, kubeconfig=suite.home / ".kube/stopped"):
        pass
    suite.write(test_it=HEADER + UNCHANGED)
    suite.run().assert_outcomes(passed=3)


@pytest.mark.slow
@pytest.mark.usefixtures("production")
def test_users_own_wrapper_does_not_find_ours_again(suite: Suite, monkeypatch: pytest.MonkeyPatch) -> None:
    program = suite.home / "tools/kubectl"
    program.parent.mkdir()
    program.write_text("#!/bin/sh\ncommand -v kubectl\n")
    program.chmod(0o700)
    monkeypatch.setenv("PATH", str(program.parent), prepend=os.pathsep)
    suite.write(test_it=HEADER + f"def test_it(kube32): assert run_script('kubectl').strip() == {str(program)!r}")
    suite.run().assert_outcomes(passed=1)


@pytest.mark.slow
def test_script_of_a_run_that_opts_out_reaches_the_users_cluster(suite: Suite, production: Kube32) -> None:
    test = "def test_it(): run_script('export KUBECONFIG=~/.kube/config; kubectl create configmap a')"
    suite.write(test_it=HEADER + test)
    suite.run("-okube32_isolate=false").assert_outcomes(passed=1)
    production.get("configmap/a")


SMOKE = """
def smoke():
    run_script("export KUBECONFIG=~/.kube/config; kubectl get nodes")

@pytest.fixture(scope="session")
def dynamic(request):
    request.getfixturevalue("kube32_session")

@pytest.fixture(scope="session")
def indirect(dynamic):
    yield
    smoke()

@pytest.fixture(scope="session")
def outer(request):
    request.getfixturevalue("indirect")

@pytest.fixture
def around():
    smoke()
    yield
    smoke()

def test_first_request(outer): smoke()
def test_setup_and_teardown(around, kube32_session): ...
def test_cached_fixture(outer): smoke()

def test_request_midway(request):
    request.getfixturevalue("kube32_session")
    smoke()

def test_real_cluster(): smoke()
def test_no_connection(): run_script("kubectl --kubeconfig ~/.kube/config config unset users")
def test_real_cluster_quietly(): run_script("kubectl --kubeconfig ~/.kube/config get nodes 2>/dev/null")
"""


@pytest.mark.parametrize("options", [(), pytest.param(("-n", "1"), marks=pytest.mark.slow)], ids=["serial", "xdist"])
def test_script_is_refused_unless_its_test_has_asked_for_a_cluster(
    suite: Suite, production: Kube32, options: tuple[str, ...]
) -> None:
    suite.write(test_it=HEADER + SMOKE)
    result = suite.run("--tb=short", *options)
    result.assert_outcomes(passed=5, failed=2)
    reason = "a script gave your own kubeconfig * has not asked for a simulated cluster*"
    result.stdout.fnmatch_lines(["_* test_real_cluster _*", "*connection*refused*", "_* test_real_cluster_q*", reason])
    assert production.requests() == []


@pytest.mark.slow
@pytest.mark.usefixtures("production")
def test_every_test_of_a_suite_cluster_has_asked(suite: Suite, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("REAL_HOME", str(suite.home))
    suite.write(test_it=HEADER + "def test_it(): run_script('kubectl --kubeconfig $REAL_HOME/.kube/config get nodes')")
    suite.run("--kube32-cluster").assert_outcomes(passed=1)


@pytest.mark.slow
@pytest.mark.usefixtures("production")
def test_helm_renders_but_cannot_connect_without_a_cluster(suite: Suite, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(Path(HELM[4].path()).parent), prepend=os.pathsep)
    tests = """
def test_simulated(kube32_session): ...
def test_template(): run_script("export KUBECONFIG=~/.kube/config; helm create app; helm template app")
def test_list(): run_script("export KUBECONFIG=~/.kube/config; helm list || true")
"""
    suite.write(test_it=HEADER + tests)
    result = suite.run()
    result.assert_outcomes(passed=3, warnings=1)
    result.stdout.fnmatch_lines(["test_it.py::test_list", "*ApiWarning: a script gave your own kubeconfig *"])


@pytest.mark.skipif(sys.platform != "linux", reason="needs a mount namespace")
@pytest.mark.slow
def test_wrappers_work_in_a_temporary_directory_that_is_mounted_noexec(
    suite: Suite, production: Kube32, pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TMPDIR", str(pytester.mkdir("noexec")))
    (suite.home / ".kube/Ann's copy").write_bytes(Path(production.kubeconfig).read_bytes())
    suite.write(test_it=HEADER + REDIRECTED)
    mount_and_run = 'mount -t tmpfs -o noexec tmpfs "$TMPDIR" && exec "$@"'
    command = [sys.executable, "-m", "pytest", *DISABLED_PLUGINS]
    pytester.run("unshare", "-rm", "sh", "-c", mount_and_run, "sh", *command).assert_outcomes(passed=6)
    assert production.requests() == []
