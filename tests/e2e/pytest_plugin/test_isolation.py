"""Run test suites while a second simulator plays the production cluster in the user's `~/.kube/config`."""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from kube32_sim.cluster.cluster import Cluster
from kube32_sim.testing import Kube32
from tests.support.plugin import Suite
from tests.support.programs import HELM

pytest_plugins = ["pytester"]

SELECTORS = (
    "KUBERNETES_SERVICE_PORT_HTTPS",
    "KUBERNETES_MASTER",
    "HELM_KUBEAPISERVER",
    "K8S_AUTH_HOST",
    "KUBE_CONFIG_PATH",
    "KUBE_CONFIG_PATHS",
    "KUBE_HOST",
)
REFUSAL = "*tried to reach {0.url}, which is listed in {0.kubeconfig}. Create *--kube32-cluster*kube32_isolate = false*"
HELPERS = """
import contextlib, os, pathlib, socket, subprocess, sys, urllib.request, pytest, yaml

REAL_HOME, REAL_URL = os.environ["REAL_HOME"], os.environ["REAL_URL"]

def server(path="~/.kube/config"):
    return yaml.safe_load(pathlib.Path(path).expanduser().read_text())["clusters"][0]["cluster"]["server"]

def reach(resource="secrets"):
    urllib.request.urlopen(f"{REAL_URL}/api/v1/{resource}").close()

def try_to_reach():
    with contextlib.suppress(Exception):
        reach()
"""


@pytest.fixture(autouse=True)
def keep_modules(monkeypatch: pytest.MonkeyPatch) -> None:
    """Stop pytester from unloading the modules that a cluster imports, since C extensions cannot be loaded twice."""
    monkeypatch.setattr("_pytest.pytester.SysModulesSnapshot.restore", lambda _: None)


@pytest.fixture
def tls() -> bool:
    return False


@pytest.fixture
def production(suite: Suite, monkeypatch: pytest.MonkeyPatch, tls: bool) -> Iterator[Kube32]:
    """The user's cluster. The suites ask it for Secrets only by mistake, and for other resources on purpose."""
    with Cluster(nodes=0, tls_self_signed=tls, kubeconfig=suite.home / ".kube/config") as cluster:
        monkeypatch.setenv("REAL_HOME", str(suite.home))
        monkeypatch.setenv("REAL_URL", cluster.url)
        suite.write(helpers=HELPERS)
        content = cluster.kubeconfig.read_bytes()
        yield cluster
        assert cluster.requests("list", "secrets") == []
        assert cluster.kubeconfig.read_bytes() == content


LIFETIMES = """
from helpers import *
from unittest import mock

ENVIRONMENT = dict(os.environ)
SOCKET = dict(vars(socket.socket))

def is_isolated():
    return server() != REAL_URL

def assert_unaffected():
    assert {**os.environ, "PYTEST_CURRENT_TEST": ""} == {**ENVIRONMENT, "PYTEST_CURRENT_TEST": ""}
    assert vars(socket.socket) == SOCKET
    reach("nodes")

@pytest.fixture
def early():
    assert "no-simulated-cluster" in server() == server(os.environ["KUBECONFIG"])
    with pytest.raises(OSError, match="Create the client after the kube32 fixture"):
        urllib.request.urlopen(server())
    yield
    assert "no-simulated-cluster" in server()

def test_defaults_lead_nowhere_and_then_to_the_cluster(early, kube32, monkeypatch, pytestconfig):
    monkeypatch.undo()
    assert server() == server(os.environ["KUBECONFIG"]) == server(pytestconfig.option.kube_config) == kube32.url
    assert [name for name, value in os.environ.items() if value == "selects"] == []
    assert (pathlib.Path.home() / "notes").readlink() == pathlib.Path(REAL_HOME, "notes")
    assert not {"kubernetes", "kubernetes_asyncio", "kr8s", "lightkube"} & set(sys.modules)
    pathlib.Path("private-home").write_text(os.environ["HOME"])

def test_factory_sets_no_default(early, kube32_factory):
    urllib.request.urlopen(kube32_factory().url + "/version").close()
    assert os.environ["HOME"] == pathlib.Path("private-home").read_text()

def test_request_at_run_time(request, monkeypatch):
    monkeypatch.setenv("KUBECONFIG", "temporary")
    assert request.getfixturevalue("kube32").url == server()

@pytest.fixture(scope="session")
def chosen(request):
    return request.getfixturevalue("kube32_session")

@pytest.mark.parametrize("number", range(2))
def test_fixture_that_chose_the_simulator(chosen, number):
    assert server() == chosen.url

def test_cached_fixture_at_run_time(request):
    assert request.getfixturevalue("kube32_session").url == server()

@pytest.fixture(scope="class")
def add_cleanup(request):
    assert is_isolated()
    return request.addfinalizer

class TestIsolatedFixtureEndsInAnotherTest:
    def test_first(self, add_cleanup, kube32):
        add_cleanup(lambda: is_isolated() or reach())

    def test_last(self):
        assert_unaffected()

@pytest.fixture(scope="class")
def real():
    yield
    assert_unaffected()

class TestRealFixtureEndsInAnIsolatedTest:
    def test_first(self, real): ...
    def test_last(self, kube32): ...

@pytest.fixture(scope="class")
def staging():
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("KUBECONFIG", "staging")
        yield

class TestFixtureSetsKubeconfig:
    def test_first(self, staging, kube32):
        assert server(os.environ["KUBECONFIG"]) == kube32.url

    def test_last(self, staging):
        assert os.environ["KUBECONFIG"] == "staging"

@pytest.fixture(scope="module")
def saved_environment():
    with mock.patch.dict(os.environ):
        yield

@pytest.fixture(scope="session")
def chart(kube32_session):
    yield
    assert server() == kube32_session.url

@pytest.mark.usefixtures("saved_environment")
def test_without_a_fixture(pytestconfig):
    assert_unaffected()
    assert server(pytestconfig.option.kube_config) == REAL_URL

def test_restored_environment_does_not_end_isolation(chart, saved_environment): ...
"""
OPTION_PLUGIN = """
import os

def pytest_addoption(parser):
    parser.addoption("--kube-config", default=os.environ.get("KUBECONFIG", os.path.expanduser("~/.kube/config")))
"""


@pytest.mark.usefixtures("production")
def test_isolation_lasts_as_long_as_a_test_and_its_fixtures(suite: Suite, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in SELECTORS:
        monkeypatch.setenv(name, "selects")
    (suite.home / "notes").mkdir()
    (suite.home / "notes/canary").touch()
    suite.write(test_it=LIFETIMES, conftest=OPTION_PLUGIN)
    suite.run().assert_outcomes(passed=14)
    assert not Path((suite.home / "private-home").read_text()).exists()
    assert (suite.home / "notes/canary").exists()


ATTEMPTS = """
from helpers import *
import threading, unittest

def test_uncaught(kube32_factory):
    reach()

def test_caught_in_a_thread(kube32_factory):
    thread = threading.Thread(target=try_to_reach)
    thread.start()
    thread.join()

def test_skipped(kube32_factory):
    try_to_reach()
    pytest.skip("no cluster")

@pytest.mark.xfail
def test_expected_failure(kube32_factory):
    reach()

@pytest.mark.usefixtures("kube32_factory")
class TestCase(unittest.TestCase):
    def test_other_failure(self):
        try_to_reach()
        self.fail()

def test_teardown(kube32_factory, request):
    request.addfinalizer(try_to_reach)

def test_innocent(kube32_factory): ...
"""


def test_attempt_fails_the_test_however_it_ends(suite: Suite, production: Kube32) -> None:
    suite.write(test_it=ATTEMPTS)
    result = suite.run("--tb=short", "-rN")
    result.assert_outcomes(failed=5, errors=1, passed=2)
    result.stdout.fnmatch_lines(["_* *test_* *_", REFUSAL.format(production)] * 6)


CLIENTS = """
from helpers import *
import asyncio, kopf, kr8s, kubernetes, kubernetes_asyncio, lightkube, logging
from lightkube.resources.core_v1 import Node, Secret

run = asyncio.new_event_loop().run_until_complete
kubernetes.config.load_kube_config()
run(kubernetes_asyncio.config.load_kube_config())

def with_kubernetes():
    api = kubernetes.client.CoreV1Api()
    return api.list_node, api.list_secret_for_all_namespaces

def with_kubernetes_asyncio():
    async def create():
        return kubernetes_asyncio.client.CoreV1Api()
    api = run(create())
    return lambda: run(api.list_node()), lambda: run(api.list_secret_for_all_namespaces())

def with_kr8s():
    api = kr8s.api()
    return lambda: list(api.get("nodes")), lambda: list(api.get("secrets"))

def with_lightkube():
    api = lightkube.Client()
    return lambda: list(api.list(Node)), lambda: list(api.list(Secret))

@pytest.fixture(scope="module", params=[with_kubernetes, with_kubernetes_asyncio, with_kr8s, with_lightkube])
def create(request):
    return request.param

@pytest.fixture(scope="module")
def early(create):
    return create()

def test_real_cluster(early):
    early[0]()

@pytest.mark.parametrize("connection", ["pooled", "new"])
def test_early_client_is_refused(early, kube32_session, connection):
    with contextlib.suppress(Exception):
        early[1]()

def test_new_client(create, kube32):
    create()[1]()
    assert kube32.requests("list", "secrets")

def test_real_cluster_again(early):
    early[0]()

@pytest.mark.parametrize("login", [kopf.login_via_client, kopf.login_with_kubeconfig])
def test_kopf(kube32, login):
    assert login(logger=logging.getLogger(), settings=kopf.OperatorSettings()).server == kube32.url

@pytest.mark.parametrize("command", ["kubectl get secrets --kubeconfig ~/.kube/config", "unset KUBECONFIG; helm list"])
def test_command(kube32, command):
    subprocess.run(command, shell=True, check=True)
    assert kube32.requests("list", "secrets")
"""


@pytest.mark.slow
@pytest.mark.parametrize("tls", [False, True])
def test_clients_are_redirected_or_refused(
    suite: Suite, production: Kube32, monkeypatch: pytest.MonkeyPatch, tls: bool
) -> None:
    monkeypatch.setenv("PATH", str(Path(HELM[4].path()).parent), prepend=os.pathsep)
    monkeypatch.setenv("HELM_KUBEAPISERVER", production.url)
    suite.write(test_it=CLIENTS)
    result = suite.run("-o", f"kube32_tls_self_signed={str(tls).lower()}", "--tb=short")
    result.assert_outcomes(passed=16, failed=8)
    result.stdout.fnmatch_lines(["_* test_early_client_is_refused*", REFUSAL.format(production)] * 8)
    assert len(production.requests("list", "nodes")) == 8


LATE_IMPORT = """
from helpers import *

def test_imports(kube32):
    from kubernetes import config
    config.load_kube_config()

def test_real_cluster():
    from kubernetes import client, config
    assert client.Configuration.get_default_copy().host == client.Configuration().host
    client.ApiClient.set_default(config.new_client_from_config())
    assert client.VersionApi().api_client.configuration.host == REAL_URL

def test_default_client_is_replaced(kube32):
    from kubernetes import client
    assert client.VersionApi().api_client.configuration.host == kube32.url
"""


@pytest.mark.slow
@pytest.mark.usefixtures("production")
def test_library_imported_under_isolation_forgets_the_simulator(suite: Suite) -> None:
    suite.write(test_it=LATE_IMPORT)
    suite.run().assert_outcomes(passed=3)


WHOLE_PROCESS = """
from helpers import *
import atexit
from kubernetes import client

URL = server()
atexit.register(try_to_reach)

def test_own_cluster(kube32):
    assert server() == kube32.url != URL

def test_defaults(pytestconfig):
    assert server() == server(pytestconfig.option.kube_config) == client.Configuration.get_default_copy().host == URL
    assert URL != REAL_URL

def test_attempt():
    try_to_reach()
"""


@pytest.mark.slow
def test_cluster_option_isolates_the_process_and_its_workers(suite: Suite, production: Kube32) -> None:
    suite.write(test_it=WHOLE_PROCESS, other_plugin=OPTION_PLUGIN)
    result = suite.run("--kube32-cluster", "-p", "other_plugin", "-n", "1")
    result.assert_outcomes(passed=2, failed=1)
    result.stdout.fnmatch_lines(["_* test_attempt *", REFUSAL.format(production)])


EXPLORED = """
from helpers import *

def test_attempt(kube32):
    assert server() == kube32.url
    try_to_reach()
"""


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("--kube32-cluster",)])
def test_runs_of_exploration_are_isolated(suite: Suite, production: Kube32, options: tuple[str, ...]) -> None:
    suite.write(test_it=EXPLORED)
    result = suite.run("--kube32-explore", "--kube32-explore-jobs=1", *options)
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines([REFUSAL.format(production)])


DISABLED = """
from helpers import *

def test_both_clusters(kube32_session):
    assert (server(), server(os.environ["KUBECONFIG"])) == (REAL_URL, kube32_session.url)
    reach("nodes")

def test_kubeconfig_stays_set():
    assert "KUBECONFIG" in os.environ
"""


@pytest.mark.slow
@pytest.mark.usefixtures("production")
def test_setting_disables_isolation(suite: Suite) -> None:
    suite.write(test_it=DISABLED)
    suite.run("-o", "kube32_isolate=false").assert_outcomes(passed=2)
    suite.run("-o", "kube32_isolate=maybe").stderr.fnmatch_lines(["ERROR: kube32_isolate must be true or false"])
