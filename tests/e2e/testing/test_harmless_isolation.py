"""Check that isolation lets a suite do what is safe, while a second simulator plays the user's cluster."""

import sys
from importlib.util import find_spec
from pathlib import Path

import pytest

from kube32_sim import Cluster
from kube32_sim.testing import Kube32
from tests.support.plugin import DISABLED_PLUGINS, Suite

CLOUD_TOOL = """
import os, pathlib, subprocess

def create(name):
    # Like k3d and eksctl, this adds the new cluster to KUBECONFIG, and selects it.
    subprocess.run(f"touch {name}.cluster; cat cloud-kubeconfig > $KUBECONFIG", shell=True, check=True)

def delete(name):
    subprocess.run(["rm", f"{name}.cluster"], check=True)

def list_secrets():
    return subprocess.run(["kubectl", "get", "--raw", "/api/v1/secrets"]).returncode

def create_and_delete(name):
    create(name)
    list_secrets()
    delete(name)
"""
CREATING_TESTS = """
import multiprocessing, pytest
from cloud import *

def test_without_a_simulated_cluster():
    create_and_delete("plain")

def test_kubectl_returns_to_the_simulated_cluster(kube32):
    create_and_delete("simulated")
    assert kube32.requests("list", "secrets")

def test_python_code_adds_the_cluster(kube32):
    pathlib.Path(os.environ["KUBECONFIG"]).write_text(pathlib.Path("cloud-kubeconfig").read_text())
    assert list_secrets() == 0

def test_deletion_names_the_file_from_before_the_fixture(request):
    path = os.environ["KUBECONFIG"]
    create("earlier")
    request.getfixturevalue("kube32")
    subprocess.run(["sh", "-c", "rm earlier.cluster", "--kubeconfig", path], check=True)

def test_worker():
    with multiprocessing.get_context("spawn").Pool(1) as pool:
        pool.apply(create_and_delete, ["worker"])

def test_other_change_gets_no_warning(kube32):
    subprocess.run("kubectl config set-context --current --namespace=chosen".split(), check=True)
    assert "namespace: chosen" in subprocess.getoutput("kubectl config view")
"""


def test_suite_can_delete_the_cluster_that_it_has_created(suite: Suite, production: Kube32) -> None:
    Path(production.kubeconfig).rename(suite.home / "cloud-kubeconfig")
    suite.write(cloud=CLOUD_TOOL, test_it=CREATING_TESTS)
    result = suite.run()
    result.assert_outcomes(passed=6, warnings=5)
    result.stdout.fnmatch_lines([f"*kubeconfig was restored before a subprocess started*led to {production.url}*"])
    assert list(suite.home.glob("*.cluster")) == []
    assert production.requests() == []


FOLDER_TESTS = """
import os, pathlib, subprocess, urllib.request, pytest

def test_client():
    urllib.request.urlopen(os.environ["REAL_URL"])

def test_argument():
    subprocess.run(["kubectl", "--kubeconfig", pathlib.Path.home() / ".kube/configs/prod", "get", "secrets"])

def test_script(kube32):
    pathlib.Path("deploy.sh").write_text("kubectl --kubeconfig ~/.kube/configs/prod get secrets")
    subprocess.run(["sh", "deploy.sh"], check=True)
    assert kube32.requests("list", "secrets")
"""


def test_kubeconfig_in_a_folder_is_protected(suite: Suite, production: Kube32, monkeypatch: pytest.MonkeyPatch) -> None:
    (suite.home / ".kube/configs").mkdir()
    Path(production.kubeconfig).rename(suite.home / ".kube/configs/prod")
    monkeypatch.setenv("REAL_URL", production.url)
    suite.write(test_it=FOLDER_TESTS)
    suite.run().assert_outcomes(passed=1, failed=2)
    assert production.requests() == []


GREEN_PATCHES = {
    "gevent": "from gevent import monkey; monkey.patch_all(thread=False)",
    "eventlet": "import eventlet; eventlet.monkey_patch(thread=False)",
}
GREEN_TESTS = """
import os, pathlib, socket, ssl, subprocess, urllib.request, pytest

KUBECONFIG = str(pathlib.Path.home() / ".kube/config")
ADDRESS = ("127.0.0.1", int(os.environ["REAL_PORT"]))

def test_refused_client():
    urllib.request.urlopen(f"https://127.0.0.1:{ADDRESS[1]}/api/v1/secrets", context=ssl._create_unverified_context())

def test_refused_socket():
    with socket.socket() as connection:
        connection.connect(ADDRESS)

def test_refused_tls_socket():
    with ssl._create_unverified_context().wrap_socket(socket.socket()) as connection:
        connection.connect(ADDRESS)

def test_refused_earlier_tls_connection(monkeypatch):
    address = ("127.0.0.1", int(os.environ["UNLISTED_PORT"]))
    with ssl._create_unverified_context().wrap_socket(socket.create_connection(address)) as connection:
        monkeypatch.setenv("KUBECONFIG", "unlisted")
        connection.sendall(b"GET /api/v1/secrets HTTP/1.0\\r\\n\\r\\n")

def test_refused_argument():
    subprocess.Popen(["kubectl", "--kubeconfig", KUBECONFIG, "get", "secrets"]).wait()

def test_variable_is_replaced(kube32):
    assert subprocess.getoutput("echo $KUBECONFIG") == os.environ["KUBECONFIG"]
    output = subprocess.check_output("echo $KUBECONFIG", shell=True, env={"KUBECONFIG": KUBECONFIG}, text=True)
    assert output.strip() == os.environ["KUBECONFIG"]

def test_simulated_cluster(kube32):
    urllib.request.urlopen(kube32.url + "/version").close()
"""


@pytest.mark.sample(1)
@pytest.mark.parametrize("is_patched_first", [False, True], ids=["conftest", "plugin"])
@pytest.mark.parametrize("library", GREEN_PATCHES)
@pytest.mark.usefixtures("production")
def test_green_sockets_and_subprocesses_are_guarded(
    suite: Suite, monkeypatch: pytest.MonkeyPatch, library: str, is_patched_first: bool
) -> None:
    if find_spec(library) is None:
        pytest.skip(f"the lock file has no {library} for this platform")
    (suite.home / ".kube/config").unlink()
    with (
        Cluster(nodes=0, tls_self_signed=True, kubeconfig=suite.home / ".kube/config") as listed,
        Cluster(nodes=0, tls_self_signed=True, kubeconfig=suite.home / "unlisted") as unlisted,
    ):
        monkeypatch.setenv("REAL_PORT", str(listed.port))
        monkeypatch.setenv("UNLISTED_PORT", str(unlisted.port))
        suite.write(green=GREEN_PATCHES[library], conftest="import green", test_it=GREEN_TESTS)
        result = suite.run("--tb=line", "-rN", *(["-pgreen"] if is_patched_first else []))
        result.assert_outcomes(passed=2, failed=5)
        result.stdout.fnmatch_lines(4 * ["*a client tried to reach*"] + ["*a subprocess was given the kubeconfig*"])
        assert listed.requests() == []
        assert unlisted.requests() == []


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("first", "second", "status"), [("auto", "false", 4), ("auto", "auto", 0), ("false", "false", 0)]
)
def test_second_run_in_a_process_cannot_turn_isolation_off(
    suite: Suite, pytester: pytest.Pytester, first: str, second: str, status: int
) -> None:
    suite.write(test_it="def test_it(): ...")
    runs = [f"pytest.main([*sys.argv[1:], '-okube32_isolate={setting}'])" for setting in (first, second)]
    script = f"import sys, pytest; assert {runs[0]} == 0; sys.exit({runs[1]})"
    result = pytester.run(sys.executable, "-c", script, *DISABLED_PLUGINS)
    assert result.ret == status
    assert ("start this run in a process of its own" in result.stderr.str()) == (status == 4)


FAILING_TESTS = """
import os, subprocess, urllib.request, pytest

@pytest.fixture
def cluster(request):
    return request.getfixturevalue("kube32")

def test_dynamic_fixture(cluster):
    urllib.request.urlopen(cluster.url + "/missing")

def test_no_fixture():
    assert subprocess.run(["kubectl", "get", "--raw", "/missing"]).returncode == 0

@pytest.mark.parametrize("attempt", ["starts it", "finds it cached"])
def test_dynamic_session(request, attempt):
    urllib.request.urlopen(request.getfixturevalue("kube32_session").url + "/missing")
"""


def test_only_a_test_without_a_cluster_is_told_to_add_the_fixture(suite: Suite) -> None:
    suite.write(test_it=FAILING_TESTS)
    result = suite.run("--tb=short")
    result.assert_outcomes(failed=4)
    result.stdout.fnmatch_lines(["_* test_no_fixture _*", "*- kube32-sim: isolation -*", "_* test_dynamic_session*"])
    assert result.stdout.str().count("- kube32-sim: isolation -") == 1


MOCKED_ENVIRONMENT = """
import subprocess, urllib.request, pytest
from unittest import mock

@pytest.fixture
def no_variables():
    with mock.patch("os.environ.get", return_value=None):
        yield

def test_it(no_variables, kube32):
    subprocess.run(["/bin/sh", "-c", "true"], check=True)
    urllib.request.urlopen(kube32.url + "/version").close()
"""


@pytest.mark.slow
def test_mock_of_environ_get_breaks_no_call(suite: Suite) -> None:
    suite.write(test_it=MOCKED_ENVIRONMENT)
    suite.run().assert_outcomes(passed=1)
