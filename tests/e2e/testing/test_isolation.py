"""Run test suites while a second simulator plays the production cluster in the user's `~/.kube/config`."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from kube32_sim import Cluster
from kube32_sim.testing import Kube32
from tests.support.plugin import Suite
from tests.support.programs import HELM

SELECTORS = (
    "KUBERNETES_SERVICE_PORT_HTTPS",
    "KUBERNETES_MASTER",
    "HELM_KUBEAPISERVER",
    "K8S_AUTH_HOST",
    "KUBE_CONFIG_PATH",
    "KUBE_CONFIG_PATHS",
    "KUBE_HOST",
)
REFUSAL = "*tried to reach {0.url}, which is listed in {0.kubeconfig}. *kube32_isolate = false*"
HELPERS = """
import contextlib, os, pathlib, socket, subprocess, sys, urllib.request, pytest, yaml

REAL_HOME, REAL_URL = os.environ["REAL_HOME"], os.environ["REAL_URL"]

def server(path=None):
    text = pathlib.Path(path or os.environ["KUBECONFIG"]).expanduser().read_text()
    return yaml.safe_load(text)["clusters"][0]["cluster"]["server"]

def assert_no_cluster(url):
    with pytest.raises(urllib.error.URLError, match="Errno.*add the kube32 fixture"):
        urllib.request.urlopen(url)

def assert_leads_to(url, cluster):
    urllib.request.urlopen(f"{url}/api/v1/limitranges").close()
    assert cluster.requests("list", "limitranges")
    cluster.clear_requests()

def reach(resource="secrets"):
    urllib.request.urlopen(f"{REAL_URL}/api/v1/{resource}").close()

def try_to_reach():
    with contextlib.suppress(Exception):
        reach()

def use_defaults():
    # Only the defaults can protect this call.
    os.spawnlp(os.P_WAIT, "sh", "sh", "-c", "kubectl get --raw /api/v1/secrets > /dev/null 2>&1")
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
        content = Path(cluster.kubeconfig).read_bytes()
        yield cluster
        assert cluster.requests("list", "secrets") == []
        assert Path(cluster.kubeconfig).read_bytes() == content


def test_script_of_start_is_isolated(suite: Suite, production: Kube32) -> None:
    suite.write(
        script="from helpers import *; exec(sys.argv[1])",
        test_it="""
        from helpers import *

        @pytest.mark.xfail
        def test_caught_connection(kube32):
            kube32.start("script.py", "import time; time.sleep(1000); try_to_reach(); time.sleep(1e6)")
            kube32.advance("1h")

        def test_subprocess_argument(kube32):
            kube32.start("script.py", "subprocess.run(['kubectl', 'get', 'secrets', '--kubeconfig=.kube/config'])")

        def test_subprocess_without_variable(kube32):
            kube32.start("script.py", "del os.environ['KUBECONFIG']; subprocess.run(['kubectl', 'get', 'secrets'])")
            kube32.advance("1h")
            assert kube32.requests("list", "secrets")

        def test_own_port(kube32, capfd, monkeypatch):
            kube32.start("script.py", "s = socket.create_server(('127.1', 0)); print(s.getsockname()[1]); s.accept()")
            port = capfd.readouterr().out.strip()
            monkeypatch.setenv("KUBERNETES_SERVICE_PORT", port)
            monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
            socket.create_connection(("127.0.0.1", port)).close()

        def test_variable(kube32):
            kube32.start("script.py", f"assert server() == {server()!r}", env={"KUBECONFIG": ".kube/config"})
        """,
    )
    result = suite.run("-okube32_clock=shared")
    result.assert_outcomes(failed=2, passed=3)
    result.stdout.fnmatch_lines([REFUSAL.format(production), "*a subprocess was given the kubeconfig of*"])
    result.stdout.fnmatch_lines(["*tried to reach *pass kube32.url to it*"])


STOPPED_CLUSTER = """
from helpers import *
import uuid

def list_as_cluster(address):
    cluster = {"name": "stopped", "cluster": {"server": "https://%s:%d" % address}}
    # Each call writes a new file. Another process could read a rewritten one while it is truncated,
    # and the guard would miss a rewrite that keeps the file's size and modification time.
    kubeconfig = pathlib.Path(REAL_HOME, f".kube/{uuid.uuid4()}-stopped")
    kubeconfig.write_text(yaml.safe_dump({"clusters": [cluster]}))
    socket.getaddrinfo("127.0.0.1", 1)  # A lookup makes the guard read the user's kubeconfigs again.
"""
SCRIPT_SERVER = """
from stopped import *

listener = socket.create_server(("127.0.0.1", 0))
pathlib.Path("port").write_text(str(listener.getsockname()[1]))
accepted, client_address = listener.accept()
list_as_cluster(client_address)
if accepted.recv(100) == b"call me back":
    socket.create_connection(client_address)
accepted.sendall(b"HTTP/1.1 200 OK")
listener.accept()  # An exit could reset the connection before the client has read the reply.
"""
CLIENT_ON_A_LISTED_PORT = """
from stopped import *

@pytest.fixture(params=["default-address", "script"])
def client(kube32, request):
    if request.param == "script":
        kube32.start("script.py")
        port = pathlib.Path("port").read_text()
    else:
        assert server() != kube32.url  # The default address has a listener of its own.
        port = server().rpartition(":")[2]
    with socket.create_connection(("127.0.0.1", port), timeout=30) as client:
        list_as_cluster(client.getsockname())
        yield client

def test_reply(client):
    client.sendall(b"GET /version HTTP/1.1\\r\\nHost: localhost\\r\\n\\r\\n")
    assert client.recv(12) == b"HTTP/1.1 200"

def test_connection_to_the_listed_port(client):
    # This test must fail. `pytest.raises` would not help, because even a caught refusal fails its test.
    socket.create_connection(client.getsockname())

@pytest.mark.parametrize("client", ["script"], indirect=True)
def test_scripts_connection_to_the_listed_port(client):
    # This test must fail too, because the script's own guard refuses a new connection to that port.
    client.sendall(b"call me back")
    client.recv(12)  # Wait until the script has crashed.
"""


@pytest.mark.usefixtures("production")
def test_listed_port_gets_replies_but_no_connections(suite: Suite) -> None:
    suite.write(stopped=STOPPED_CLUSTER, script=SCRIPT_SERVER, test_it=CLIENT_ON_A_LISTED_PORT)
    # The other clocks use uvloop, whose replies bypass the guard.
    result = suite.run("-okube32_clock=shared", "-okube32_isolate=true", "-rp")
    result.assert_outcomes(passed=2, failed=3)
    heading, refusal = "_* test_*connection_* _*", "*IsolationError: *tried to reach *listed in *stopped.*"
    result.stdout.fnmatch_lines([heading, refusal] * 3)
    result.stdout.fnmatch_lines(["PASSED *::test_reply*"] * 2)


LIFETIMES = """
from helpers import *
from unittest import mock

def assert_default(cluster):
    assert_leads_to(server(), cluster) if cluster else assert_no_cluster(server())
    assert os.environ["HOME"] == REAL_HOME

@pytest.fixture
def early():
    assert_default(None)
    yield
    assert_default(None)

def test_isolation_has_begun_before_the_first_cluster(early): ...

def test_defaults_lead_nowhere_and_then_to_the_cluster(early, kube32, monkeypatch, pytestconfig):
    monkeypatch.undo()
    assert_default(kube32)
    assert_leads_to(server(pytestconfig.option.kube_config), kube32)
    assert [name for name, value in os.environ.items() if value == "selects"] == []
    assert not {"kubernetes", "kubernetes_asyncio", "kr8s", "lightkube"} & set(sys.modules)
def test_variable_is_patched_beyond_the_end_of_the_cluster(early, kube32, monkeypatch):
    monkeypatch.setenv("KUBECONFIG", "temporary")

def test_factory_sets_no_default(early, kube32_factory):
    urllib.request.urlopen(kube32_factory().url + "/version").close()

@pytest.fixture(scope="session")
def outermost():
    yield
    assert_default(None)

@pytest.fixture
def saved_environment():
    with mock.patch.dict(os.environ):
        yield

def test_shared_cluster_starts_during_a_test(outermost, saved_environment, kube32, request):
    assert_default(request.getfixturevalue("kube32_session"))

def test_removes_the_variable():
    del os.environ["KUBECONFIG"]

def test_shared_cluster_stays_the_default(kube32_session):
    assert_default(kube32_session)

@pytest.fixture(scope="class")
def identity(kube32_session):
    with mock.patch.dict(os.environ, KUBECONFIG="operator", HELM_KUBEASUSER="operator"):
        yield

@pytest.mark.usefixtures("identity")
class TestIdentityOfSharedFixture:
    def test_gives_way_to_a_new_cluster(self, kube32):
        assert_default(kube32)

    @pytest.mark.parametrize("name", ["KUBECONFIG", "HELM_KUBEASUSER"])
    def test_lasts(self, name):
        assert os.environ[name] == "operator"

@pytest.mark.kube32(nodes=1)
def test_marker_without_a_fixture(): ...

@pytest.mark.kube32(nodes=1)
def test_marker_with_a_fixture_at_run_time(request):
    request.getfixturevalue("kube32")
"""
OPTION_PLUGIN = """
import os

def pytest_addoption(parser):
    parser.addoption("--kube-config", default=os.environ.get("KUBECONFIG", os.path.expanduser("~/.kube/config")))
"""


@pytest.mark.usefixtures("production")
def test_defaults_change_only_when_a_cluster_starts_or_stops(suite: Suite, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in SELECTORS:
        monkeypatch.setenv(name, "selects")
    suite.write(test_it=LIFETIMES, conftest=OPTION_PLUGIN)
    result = suite.run()
    result.assert_outcomes(passed=12, warnings=1)
    result.stdout.fnmatch_lines(["*::test_marker_without_a_fixture", "*this test starts no cluster*"])


HOMES = """
from helpers import *
import shutil

def test_replaces_a_dotfile_and_puts_it_back(kube32, tmp_path):
    dotfile = pathlib.Path("~/.toolrc").expanduser()
    shutil.copy(dotfile, tmp_path / "backup")
    dotfile.write_text("the test's")
    shutil.move(tmp_path / "backup", dotfile)

def test_private_home(kube32_session):
    pathlib.Path("private-home").write_text(os.environ["HOME"])
    assert os.listdir(os.environ["HOME"]) == [".kube"]
    subprocess.run("kubectl get secrets --kubeconfig ~/.kube/config", shell=True, check=True)
    assert kube32_session.requests("list", "secrets")
"""


@pytest.mark.usefixtures("production")
def test_dotfile_that_a_test_restores_is_kept(suite: Suite) -> None:
    (suite.home / ".toolrc").write_text("the user's")
    suite.write(test_it=HOMES)
    suite.run("-k", "dotfile", "--junitxml=~/report.xml").assert_outcomes(passed=1)
    assert (suite.home / ".toolrc").read_text() == "the user's"
    assert (suite.home / "report.xml").exists()


@pytest.mark.slow
@pytest.mark.usefixtures("production")
@pytest.mark.parametrize("option", ["-okube32_private_home=true", "--kube32-cluster", "--kube32-kind"])
def test_private_home_has_only_the_kubeconfig_and_no_file_of_an_option(suite: Suite, option: str) -> None:
    suite.write(test_it=HOMES)
    result = suite.run(option, "-k", "private", "--junitxml=$HOME/report.xml", "-okube32_store=sqlite:~/db")
    result.assert_outcomes(passed=1)
    assert not Path((suite.home / "private-home").read_text()).exists()
    assert (suite.home / "report.xml").exists()
    assert (suite.home / "db").exists()


EXIT_HANDLERS = """
from helpers import *
import atexit

atexit.register(use_defaults)
atexit.register(try_to_reach)
"""
BETWEEN_TESTS = """
from concurrent.futures import ThreadPoolExecutor

def pytest_runtest_logfinish():
    with ThreadPoolExecutor() as thread:
        thread.submit(use_defaults).result()
"""
LATE_CLUSTER = """
from helpers import *
from unittest import mock

def teardown_module():
    use_defaults()

@pytest.fixture
def saved_environment():
    with mock.patch.dict(os.environ):
        yield

def test_request_at_run_time(request, saved_environment):
    cluster = request.getfixturevalue("kube32")
    assert_leads_to(server(), cluster)
"""


@pytest.mark.usefixtures("production")
def test_isolation_never_ends(suite: Suite) -> None:
    suite.write(conftest=EXIT_HANDLERS + BETWEEN_TESTS, test_it=LATE_CLUSTER)
    suite.run("-o", "kube32_isolate=auto").assert_outcomes(passed=1)


@pytest.mark.slow
@pytest.mark.usefixtures("production")
@pytest.mark.parametrize(("keyword", "passed"), [("test_it", 1), ("nothing", 0)])
def test_exit_handlers_of_all_xdist_processes_are_isolated(suite: Suite, keyword: str, passed: int) -> None:
    suite.write(conftest=EXIT_HANDLERS, test_it="def test_it(kube32_factory): ...")
    suite.run("-n", "1", "-k", keyword).assert_outcomes(passed=passed)


REAL_TESTS = """
from helpers import *

@pytest.mark.kube32
def test_deselected(): ...

def test_kubectl():
    subprocess.run(["kubectl", "get", "secrets"], check=True, capture_output=True)

def test_unrelated():
    assert 1 == 2
"""


@pytest.mark.usefixtures("production")
def test_deselected_marker_isolates_and_explains_a_test_of_a_real_cluster(suite: Suite) -> None:
    suite.write(test_it=REAL_TESTS)
    result = suite.run("-k", "not deselected", "--tb=short")
    result.assert_outcomes(failed=2)
    result.stdout.fnmatch_lines(["_* test_kubectl *", "*is isolated*a run of their own*", "_* test_unrelated *"])
    assert result.stdout.str().count("kube32-sim: isolation") == 1


AT_IMPORT = """
from helpers import *

ENVIRONMENT = dict(os.environ)
use_defaults()
os.environ.update(HELM_KUBEAPISERVER=REAL_URL)
"""
COPIED_ENVIRONMENT = """
from conftest import *

def test_variables_from_import_are_replaced():
    assert "HELM_KUBEAPISERVER" not in os.environ
    assert_no_cluster(server())

def test_copied_environment(kube32_factory):
    subprocess.run(["kubectl", "get", "secrets"], check=True, env=ENVIRONMENT)
"""


@pytest.mark.usefixtures("production")
def test_true_isolates_code_that_runs_at_import(suite: Suite) -> None:
    suite.write(conftest=AT_IMPORT, test_it=COPIED_ENVIRONMENT)
    (suite.home / "pyproject.toml").write_text("[tool.pytest]\nkube32_isolate = true\n")
    result = suite.run("-c", "pyproject.toml")
    result.assert_outcomes(passed=1, failed=1)
    result.stdout.fnmatch_lines(["_* test_copied_environment *", "*is isolated*add the kube32 fixture*"])


STAGING = """
from helpers import *

def select_staging():
    os.environ["KUBECONFIG"] = "staging"
"""
CHOSEN_BY_A_FIXTURE = """
from conftest import *

@pytest.fixture(scope="module", autouse=True)
def staging(kube32_session):
    select_staging()

def test_client():
    try_to_reach()

def test_argument():
    with contextlib.suppress(Exception):
        subprocess.run(["kubectl", "get", "secrets", "--kubeconfig", "staging"])

def test_variable_is_left_alone_but_not_inherited(kube32_session):
    assert os.environ["KUBECONFIG"] == "staging"
    subprocess.run(["kubectl", "get", "secrets"], check=True)
    assert kube32_session.requests("list", "secrets")
"""
CHOSEN_AT_IMPORT = """
from helpers import *

def test_variable_is_set_back(kube32_factory):
    assert server() != REAL_URL

def test_client():
    try_to_reach()
"""
MODES = [
    "-okube32_isolate=auto",
    pytest.param("-okube32_isolate=true", marks=pytest.mark.slow),
    pytest.param("--kube32-cluster", marks=pytest.mark.slow),
]


@pytest.fixture
def staging(suite: Suite, production: Kube32) -> Iterator[Path]:
    """The kubeconfig of the user's cluster, in a place that only the suite names."""
    path = Path(production.kubeconfig).rename(suite.home / "staging")
    yield path
    path.rename(production.kubeconfig)


@pytest.mark.parametrize("mode", MODES)
def test_kubeconfig_of_a_fixture_is_protected(suite: Suite, production: Kube32, staging: Path, mode: str) -> None:
    suite.write(conftest=STAGING, test_it=CHOSEN_BY_A_FIXTURE)
    result = suite.run(mode, "-rN")
    result.assert_outcomes(passed=1, failed=2)
    result.stdout.fnmatch_lines([f"*{production.url}, which is listed in {staging}. *"] * 2)


@pytest.mark.slow
@pytest.mark.parametrize("mode", [*MODES, "--kube32-kind"])
def test_kubeconfig_of_a_conftest_is_set_back(suite: Suite, production: Kube32, staging: Path, mode: str) -> None:
    suite.write(conftest=STAGING + "select_staging()", test_it=CHOSEN_AT_IMPORT)
    result = suite.run(mode)
    result.assert_outcomes(passed=1, failed=1, warnings=1)
    result.stdout.fnmatch_lines(
        [f"*reach {production.url}, which is listed in {staging}*", "*KUBECONFIG was set back*"]
    )


EDITED_KUBECONFIGS = """
from helpers import *

def configure(arguments, **variables):
    subprocess.run(["kubectl", "config", *arguments.split()], env=os.environ | variables, check=True)

@pytest.fixture(scope="module", autouse=True)
def namespace(kube32_session):
    configure("set-context --current --namespace=chosen")

def test_edits_a_temporary_file():
    configure("set-cluster a --server=https://127.0.0.1:1", KUBECONFIG="made-up")
    configure("set-cluster b --server=https://127.0.0.1:2", KUBECONFIG="made-up")
    configure("set-context --current --namespace=mistake", KUBECONFIG="made-up")

def test_adds_a_cluster_to_the_simulators_file():
    configure(f"set-cluster kube32-sim --server={REAL_URL}")

def test_passes_the_path_of_a_made_up_file():
    configure("set-cluster a --server=https://127.0.0.1:1 --kubeconfig=passed")
    configure("set-cluster a --server=https://127.0.0.1:2 --kubeconfig=passed")
    assert server("passed") == "https://127.0.0.1:2"

def test_later(kube32_session):
    subprocess.run(["kubectl", "get", "secrets"], check=True)
    assert kube32_session.requests("list", "secrets")[0].namespace == "chosen"
"""


@pytest.mark.usefixtures("production")
def test_replaced_kubeconfig_gets_a_warning_and_mistaken_edits_do_not_reach_later_tests(suite: Suite) -> None:
    suite.write(test_it=EDITED_KUBECONFIGS)
    result = suite.run()
    result.assert_outcomes(passed=4, warnings=1)
    result.stdout.fnmatch_lines(["*::test_edits_a_temporary_file", "*instead of */made-up, *pass its path*"])


USERS_FILE_LATER = """
from helpers import *

@pytest.fixture(scope="module", autouse=True)
def inherited_value():
    os.environ["KUBECONFIG"] = f"{REAL_HOME}/.kube/config"

@pytest.mark.parametrize("attempt", [1, 2])
def test_variable_is_left_alone(kube32_factory, attempt):
    assert server() == REAL_URL
"""


@pytest.mark.slow
def test_inherited_kubeconfig_is_replaced_silently_and_may_be_chosen_again(
    suite: Suite, production: Kube32, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KUBECONFIG", str(production.kubeconfig))
    suite.write(test_it=USERS_FILE_LATER)
    suite.run().assert_outcomes(passed=2, warnings=0)


OWN_CLUSTER = """
from helpers import *
from kube32_sim import Cluster

CLUSTER = Cluster(nodes=0, kubeconfig=pathlib.Path("own").absolute()).__enter__()
os.environ["KUBECONFIG"] = "own"

def teardown_module():
    CLUSTER.close()

def test_it(kube32_factory):
    urllib.request.urlopen(server() + "/api/v1/secrets").close()
    subprocess.run(["kubectl", "get", "secrets"], check=True)
    assert len(CLUSTER.requests("list", "secrets")) == 2
"""


@pytest.mark.slow
@pytest.mark.usefixtures("production")
@pytest.mark.parametrize("mode", MODES)
def test_cluster_that_a_suite_starts_at_import_can_be_used(suite: Suite, mode: str) -> None:
    suite.write(test_it=OWN_CLUSTER)
    suite.run(mode).assert_outcomes(passed=1, warnings=0)


@pytest.mark.slow
def test_kubeconfig_that_an_earlier_module_named_is_protected(suite: Suite, staging: Path) -> None:
    suite.write(test_a=STAGING + "select_staging()", test_b=CHOSEN_AT_IMPORT + "os.environ['KUBECONFIG'] = 'missing'")
    suite.run("-k", "client").stdout.fnmatch_lines([f"*which is listed in {staging}*"])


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


EARLY_CLIENTS = """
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

EARLY = {create: create() for create in (with_kubernetes, with_kubernetes_asyncio, with_kr8s, with_lightkube)}
for list_nodes, _ in EARLY.values():
    list_nodes()
"""
CLIENTS = """
from early_clients import *

@pytest.fixture(params=list(EARLY))
def create(request):
    return request.param

@pytest.mark.parametrize("connection", ["pooled", "new"])
def test_early_client_is_refused(create, kube32_session, connection):
    with contextlib.suppress(Exception):
        EARLY[create][1]()

def test_new_client(create, kube32):
    create()[1]()
    assert kube32.requests("list", "secrets")

@pytest.mark.parametrize("login", [kopf.login_via_client, kopf.login_with_kubeconfig])
def test_kopf(kube32, login):
    assert login(logger=logging.getLogger(), settings=kopf.OperatorSettings()).server == server(kube32.kubeconfig)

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
    monkeypatch.setenv("PYTEST_PLUGINS", "early_clients", prepend=",")  # A plugin is loaded before isolation begins.
    suite.write(early_clients=EARLY_CLIENTS, test_it=CLIENTS)
    result = suite.run("-o", f"kube32_tls_self_signed={str(tls).lower()}", "-okube32_private_home=true", "--tb=short")
    result.assert_outcomes(passed=8, failed=8)
    result.stdout.fnmatch_lines(["_* test_early_client_is_refused*", REFUSAL.format(production)] * 8)
    assert len(production.requests("list", "nodes")) == 4


LATE_IMPORT = """
from helpers import *

def test_imports(kube32):
    from kubernetes import config
    config.load_kube_config()

def test_stopped_cluster_is_forgotten():
    from kubernetes import client, config
    assert_no_cluster(client.Configuration.get_default_copy().host)
    assert_no_cluster(config.new_client_from_config().configuration.host)
    client.ApiClient.set_default(client.ApiClient())
    client.Configuration.set_default(client.Configuration(host="chosen"))

def test_default_client_is_replaced(kube32):
    from kubernetes import client
    assert_leads_to(client.VersionApi().api_client.configuration.host, kube32)

def test_chosen_configuration_is_restored():
    from kubernetes import client
    assert client.Configuration.get_default_copy().host == "chosen"
"""


@pytest.mark.slow
@pytest.mark.usefixtures("production")
def test_library_imported_under_isolation_forgets_the_simulator(suite: Suite) -> None:
    suite.write(test_it=LATE_IMPORT)
    suite.run().assert_outcomes(passed=4)


WHOLE_PROCESS = """
from helpers import *
import atexit, shutil
from kubernetes import client

URL = server()
atexit.register(try_to_reach)

@atexit.register
def record_refusal():
    try:
        urllib.request.urlopen(server())
    except OSError as error:
        pathlib.Path("at-exit").write_text(str(error))

def test_own_cluster(kube32):
    assert server() == server("~/.kube/config") == server(kube32.kubeconfig) != URL

def test_defaults(pytestconfig):
    assert server() == server(pytestconfig.option.kube_config) == client.Configuration.get_default_copy().host == URL
    assert URL != REAL_URL

def test_attempt():
    try_to_reach()

@pytest.fixture(scope="session")
def identity():
    os.environ["KUBECONFIG"] = shutil.copy(os.environ["KUBECONFIG"], "operator")

def test_session_fixture_may_choose_an_identity(identity):
    assert os.environ["KUBECONFIG"] == "operator"
"""


@pytest.mark.slow
def test_cluster_option_isolates_the_process_and_its_workers(suite: Suite, production: Kube32) -> None:
    suite.write(test_it=WHOLE_PROCESS, other_plugin=OPTION_PLUGIN)
    result = suite.run("--kube32-cluster", "-p", "other_plugin", "-n", "1")
    result.assert_outcomes(passed=3, failed=1)
    assert "no simulated cluster is running" in (suite.home / "at-exit").read_text()
    result.stdout.fnmatch_lines(["_* test_attempt *", REFUSAL.format(production)])


DISABLED = """
from helpers import *

def test_both_clusters(kube32_session):
    assert (server("~/.kube/config"), server()) == (REAL_URL, kube32_session.url)
    reach("nodes")

def test_kubeconfig_stays_set():
    assert "KUBECONFIG" in os.environ
"""


@pytest.mark.slow
@pytest.mark.usefixtures("production")
def test_setting_disables_isolation(suite: Suite) -> None:
    suite.write(test_it=DISABLED)
    suite.run("-o", "kube32_isolate=false", "-o", "kube32_private_home=true").assert_outcomes(passed=2)
    suite.run("-o", "kube32_isolate=false", "--kube32-cluster").assert_outcomes(passed=2)
    suite.run("-o", "kube32_isolate=maybe").stderr.fnmatch_lines(["ERROR: kube32_isolate must be true, false or auto"])


OPENS_HOME = """
from helpers import *

def test_it(kube32):
    urllib.request.urlopen(server("~/.kube/config") + "/api/v1/secrets").close()
    assert kube32.requests("list", "secrets")
"""


@pytest.mark.slow
@pytest.mark.usefixtures("production")
def test_refusal_names_the_private_home_which_then_helps(suite: Suite) -> None:
    suite.write(test_it=OPENS_HOME)
    suite.run().stdout.fnmatch_lines(["*tried to reach *set kube32_private_home = true*"])
    suite.run("-okube32_private_home=true").assert_outcomes(passed=1)


IN_A_POD = """
from helpers import *
from kubernetes import client, config

config.incluster_config.SERVICE_TOKEN_FILENAME = config.incluster_config.SERVICE_CERT_FILENAME = __file__
config.load_incluster_config()
core = client.CoreV1Api()

def test_client(kube32):
    core.list_secret_for_all_namespaces()
    assert kube32.requests("list", "secrets")

def test_attempt(kube32):
    try_to_reach()

def test_attempt_of_a_script(kube32):
    kube32.start("script.py").wait()
"""


@pytest.mark.slow
def test_in_cluster_setting_still_refuses_the_users_cluster(suite: Suite, production: Kube32) -> None:
    suite.write(test_it=IN_A_POD, script="from helpers import *; try_to_reach()")
    result = suite.run("-okube32_in_cluster=true", "-okube32_clock=shared")
    result.assert_outcomes(passed=1, failed=2)
    refusal = REFUSAL.format(production)
    result.stdout.fnmatch_lines(["_* test_attempt *", refusal, "_* test_attempt_of_a_script *", refusal])


@pytest.mark.slow
def test_in_cluster_setting_refuses_the_cluster_in_which_pytest_runs(
    suite: Suite, production: Kube32, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HOME", str(suite.home / "empty"))
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", production.url.rpartition(":")[2])
    suite.write(test_it=IN_A_POD, script="from helpers import *; try_to_reach()")
    refusal = "*tried to reach *, which is listed in $KUBERNETES_SERVICE_HOST*"
    suite.run("-k", "test_client").stdout.fnmatch_lines(["*host/port is not set*", "hint: *kube32_in_cluster = true*"])
    result = suite.run("-okube32_in_cluster=true", "-okube32_clock=shared")
    result.assert_outcomes(passed=1, failed=2)
    result.stdout.fnmatch_lines(["_* test_attempt *", refusal, "_* test_attempt_of_a_script *", refusal])


BESIDE_PYTEST_SOCKET = """
from helpers import *
import http.client, pytest_socket

def assert_patched(cluster, config):
    with socket.socket() as connection, pytest.raises(RuntimeError, match="tried to reach"):
        connection.connect(("127.0.0.1", int(REAL_URL.rpartition(":")[2])))
    config.pluginmanager.get_plugin("kube32-isolation").guard.pop_refusals()
    with contextlib.closing(http.client.HTTPConnection(cluster.url.removeprefix("http://"))) as pooled:
        pooled.request("GET", "/version")
        pooled.getresponse().read()
        cluster.advance("1h")

@pytest.fixture
def checked(kube32, pytestconfig):
    assert_patched(kube32, pytestconfig)
    yield
    assert_patched(kube32, pytestconfig)

@pytest.mark.parametrize("attempt", [1, 2])
def test_patches(kube32, checked, pytestconfig, request, attempt):
    assert_patched(kube32, pytestconfig)
    request.addfinalizer(lambda: assert_patched(kube32, pytestconfig))

@pytest.mark.allow_hosts(["127.0.0.1"])
def test_filter_still_applies():
    with socket.socket() as connection, pytest.raises(pytest_socket.SocketConnectBlockedError):
        connection.connect(("127.0.0.2", 1))

@pytest.mark.disable_socket
def test_lookups_can_be_disabled():
    with pytest.raises(pytest_socket.SocketBlockedError):
        socket.create_connection(("127.0.0.1", 1))

def test_lookups_are_enabled_again(checked): ...
"""


@pytest.mark.slow
@pytest.mark.usefixtures("production")
@pytest.mark.parametrize("clock", ["ticking", "shared"])
@pytest.mark.parametrize("options", [(), ("--allow-hosts=127.0.0.1",)], ids=["installed", "allow-hosts"])
def test_pytest_socket_removes_no_patch(suite: Suite, clock: str, options: tuple[str, ...]) -> None:
    suite.write(test_it=BESIDE_PYTEST_SOCKET)
    suite.run(f"-okube32_clock={clock}", *options).assert_outcomes(passed=5)


RESTORED = """
import inspect, os, signal, socket, subprocess, threading, time, pytest
from unittest import mock

NAMES = [
    (time, "sleep"), (threading.Thread, "start"), (threading.Condition, "wait"), (signal, "signal"), (os, "putenv"),
    (socket, "getaddrinfo"), (socket.socket, "sendall"), (socket.socket, "close"), (subprocess.Popen, "__init__"),
]
PATCHED = [getattr(owner, name) for owner, name in NAMES]

def test_restores_the_originals():
    for owner, name in NAMES:
        setattr(owner, name, inspect.unwrap(getattr(owner, name)))

def test_patches_are_back():
    assert [getattr(owner, name) for owner, name in NAMES] == PATCHED

@pytest.fixture
def mocks():
    with mock.patch("time.sleep", lambda _: None) as sleep, mock.patch("socket.socket.connect") as connect:
        yield sleep, connect

def test_mocks_stay(mocks):
    assert (time.sleep, socket.socket.connect) == mocks
"""


def test_patches_return_after_a_test_has_restored_the_originals(suite: Suite) -> None:
    suite.write(test_it=RESTORED)
    suite.run("-okube32_clock=shared", "-okube32_isolate=true").assert_outcomes(passed=3)
