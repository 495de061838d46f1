"""Run test suites whose clients are created at import, or cached, and so use the pytest process's address."""

import pytest

from tests.support.plugin import SETTINGS, Suite

APP = """
from kubernetes import client, config

config.load_kube_config()
core = client.CoreV1Api()
ADDRESS = core.api_client.configuration.host

def save(name, api=core):
    api.create_namespaced_config_map("default", {"metadata": {"name": name}})
"""
HELPERS = """
import asyncio, contextlib, functools, http.client, json, os, queue, socket, subprocess, threading, time
import urllib.error, urllib.request
import pytest, yaml

def server(path=None):
    with open(path or os.environ["KUBECONFIG"]) as file:
        return yaml.safe_load(file)["clusters"][0]["cluster"]["server"]

ADDRESS = server()
PORT = int(ADDRESS.rpartition(":")[2])

def save(name, url=ADDRESS):
    body, headers = json.dumps({"metadata": {"name": name}}).encode(), {"Content-Type": "application/json"}
    urllib.request.urlopen(urllib.request.Request(f"{url}/api/v1/namespaces/default/configmaps", body, headers)).close()

def saved(cluster):
    return [request.name for request in cluster.requests("create", "configmaps")]

twice = pytest.mark.parametrize("attempt", [1, 2])
"""


@pytest.fixture(autouse=True)
def project(suite: Suite) -> None:
    suite.settings(SETTINGS)
    suite.write(app=APP, helpers=HELPERS)


CLIENTS = """
from helpers import *
import app, kr8s, kubernetes, kubernetes_asyncio, lightkube
from kr8s.objects import ConfigMap
from lightkube.resources import core_v1

BODY = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings", "namespace": "default"}}
LIGHTKUBE = lightkube.Client()
run = asyncio.new_event_loop().run_until_complete

async def create_async_api():
    await kubernetes_asyncio.config.load_kube_config()
    return kubernetes_asyncio.client.CoreV1Api()

ASYNC_API = run(create_async_api())
get_kr8s = functools.cache(kr8s.api)
get_dynamic = functools.cache(lambda: kubernetes.dynamic.DynamicClient(app.core.api_client))
get_cached = functools.cache(lambda: kubernetes.client.CoreV1Api(kubernetes.config.new_client_from_config()))

CALLS = {
    "official": lambda: app.save("settings"),
    "cached": lambda: app.save("settings", get_cached()),
    "pool": lambda: app.core.create_namespaced_config_map("default", BODY, async_req=True).get(),
    "dynamic": lambda: get_dynamic().resources.get(api_version="v1", kind="ConfigMap").create(BODY),
    "asyncio": lambda: run(ASYNC_API.create_namespaced_config_map("default", BODY)),
    "lightkube": lambda: LIGHTKUBE.create(core_v1.ConfigMap.from_dict(BODY)),
    "kr8s": lambda: ConfigMap(BODY, api=get_kr8s()).create(),
}

@twice
@pytest.mark.parametrize("name", CALLS)
def test_client(kube32, name, attempt):
    CALLS[name]()
    assert saved(kube32) == ["settings"]

@pytest.mark.parametrize("name", CALLS)
def test_without_cluster(name):
    with pytest.raises(Exception) as caught:
        CALLS[name]()
    error = caught.value
    while not isinstance(error, ConnectionRefusedError):
        error = error.__cause__ or error.__context__
    assert "add the kube32 fixture" in str(error)
    assert "add the kube32 fixture" in str(caught.value) or name == "kr8s"  # anyio replaces the message.
"""


@pytest.mark.slow
@pytest.mark.parametrize("clock", ["ticking", "shared", "virtual", "real"])
def test_clients_from_import_and_cached_ones_reach_each_cluster(suite: Suite, clock: str) -> None:
    suite.write(test_it=CLIENTS)
    kr8s_filters = (
        "-Wignore:Kubernetes version",
        "-Wignore:'asyncio.iscoroutinefunction' is deprecated:DeprecationWarning:kr8s._vendored.asyncache",
    )
    suite.run(f"-okube32_clock={clock}", *kr8s_filters).assert_outcomes(passed=21, warnings=0)


ROUTES = """
from helpers import *

with pytest.raises(OSError, match="send no request at import"):
    save("at-import")

def test_without_cluster():
    with pytest.raises(urllib.error.URLError, match="add the kube32 fixture") as caught:
        save("lost")
    assert isinstance(caught.value.reason, ConnectionRefusedError)
    assert "add the kube32 fixture" in subprocess.run(["kubectl", "get", "pods"], capture_output=True, text=True).stderr

def test_only_loopback_is_served():
    import psutil
    listeners = [each.laddr for each in psutil.Process().net_connections() if each.status == "LISTEN"]
    assert listeners == [("127.0.0.1", PORT)]

@twice
def test_own_cluster(kube32, kube32_factory, attempt):
    other = kube32_factory()
    save("settings")
    assert (saved(kube32), saved(other)) == (["settings"], [])
    assert server() == server(kube32.kubeconfig) == ADDRESS != kube32.url
    assert server(other.kubeconfig) == other.url

def test_closed_cluster(kube32):
    kube32.close()
    with pytest.raises(urllib.error.URLError, match="no simulated cluster.*close") as caught:
        save("lost")
    assert isinstance(caught.value.reason, ConnectionRefusedError)
    assert "fixture" not in str(caught.value)

def test_own_cluster_stays_when_the_session_starts(kube32, request):
    session = request.getfixturevalue("kube32_session")
    save("settings")
    assert (saved(kube32), saved(session)) == (["settings"], [])

POOLED = http.client.HTTPConnection("127.0.0.1", PORT)

def test_session(kube32_session):
    save("shared")
    assert saved(kube32_session) == ["shared"]
    assert server() == server(kube32_session.kubeconfig) == kube32_session.url
    POOLED.request("GET", "/version")
    POOLED.getresponse().read()

def test_pooled_connection_has_ended(kube32):
    with contextlib.closing(POOLED), pytest.raises(ConnectionError):
        POOLED.request("GET", "/version")
        POOLED.getresponse()

@pytest.mark.kube32(tls_self_signed=True)
def test_tls(kube32):
    assert server() == kube32.url
    with pytest.raises(urllib.error.HTTPError, match="TLS or tokens"):
        save("lost")

@pytest.mark.kube32(token_file="tokens.csv")
def test_tokens(kube32):
    with pytest.raises(urllib.error.HTTPError, match="TLS or tokens"):
        save("lost")
"""


def test_address_leads_to_the_tests_cluster_or_else_the_sessions(suite: Suite) -> None:
    suite.write(test_it=ROUTES)
    (suite.home / "tokens.csv").touch(0o600)
    (suite.home / "tokens.csv").write_text("0123456789abcdef0123456789abcdef,admin,1,system:masters\n")
    result = suite.run()
    result.assert_outcomes(passed=10, warnings=2)
    result.stdout.fnmatch_lines(["*::test_tls", "*a client was refused: *TLS or tokens*"])


SESSION_CLIENT = """
from helpers import *

@pytest.fixture(scope="session")
def url(kube32_session):
    save("prepared", server())
    yield server()
    save("cleaned-up", server())

def test_mistake(url, kube32):
    save("mistake", url)
    assert saved(kube32) == []

def test_both_on_purpose(url, kube32, kube32_session):
    save("wanted", url)

def test_innocent(url, kube32):
    save("own")
"""


def test_client_of_a_session_fixture_stays_with_its_cluster_and_gets_a_warning(suite: Suite) -> None:
    suite.write(test_it=SESSION_CLIENT)
    result = suite.run()
    result.assert_outcomes(passed=3, warnings=1)
    result.stdout.fnmatch_lines(["*::test_mistake", "*sent requests to the cluster of the kube32_session fixture*"])


SUITE_CLIENT = """
from helpers import *

def test_suite(kube32_session):
    save("settings")
    assert saved(kube32_session) == ["settings"]

def test_mistake(kube32):
    save("mistake")
"""


@pytest.mark.slow
def test_client_of_the_suites_cluster_gets_a_warning_beside_the_fixture(suite: Suite) -> None:
    suite.write(test_it=SUITE_CLIENT)
    result = suite.run("--kube32-cluster")
    result.assert_outcomes(passed=2, warnings=1)
    result.stdout.fnmatch_lines(["*::test_mistake", "*this test has its own cluster*--kube32-cluster*"])


TEMPLATE = """
from helpers import *

@pytest.fixture(scope="session")
def kube32_template(kube32_session):
    save("prepared")
    return kube32_session

@twice
def test_copy(kube32, attempt):
    save("settings")
    assert kube32.get("configmap/prepared")
    assert saved(kube32) == ["settings"]

def test_client_of_the_template(kube32, kube32_template):
    with pytest.raises(urllib.error.HTTPError, match="403"):
        save("mistake", server(kube32_template.kubeconfig))
"""


@pytest.mark.slow
@pytest.mark.parametrize("options", [(), ("-n", "2")], ids=["serial", "xdist"])
def test_address_leads_to_the_template_and_then_to_its_copies(suite: Suite, options: tuple[str, ...]) -> None:
    suite.write(test_it=TEMPLATE)
    result = suite.run(*options)
    result.assert_outcomes(passed=3, warnings=1)
    result.stdout.fnmatch_lines(["*::test_client_of_the_template", "*this test has its own cluster*"])


CHANGED_CRD = """
from helpers import *
import app, kubernetes

@pytest.mark.parametrize("scope", ["Namespaced", "Cluster"])
def test_scope(kube32, scope):
    kube32.apply(f'''
        apiVersion: apiextensions.k8s.io/v1
        kind: CustomResourceDefinition
        metadata: {{name: lamps.example.com}}
        spec:
          group: example.com
          scope: {scope}
          names: {{kind: Lamp, plural: lamps}}
          versions: [{{name: v1, served: true, storage: true, schema: {{openAPIV3Schema: {{type: object}}}}}}]
    ''')
    resources = kubernetes.dynamic.DynamicClient(app.core.api_client).resources
    lamps = resources.get(api_version="example.com/v1", kind="Lamp")
    assert lamps.namespaced == (scope == "Namespaced")
"""


@pytest.mark.slow
def test_dynamic_client_does_not_remember_the_crd_of_another_cluster(
    suite: Suite, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("TMPDIR", str(suite.home))
    suite.write(test_it=CHANGED_CRD)
    suite.run().assert_outcomes(passed=2)
    assert list(suite.home.glob("osrcp-*")) == []


THREADS = """
from helpers import *
import gc, weakref
from concurrent.futures import ThreadPoolExecutor
from kube32_sim.cluster.python_api.handle import get_running_cluster

CLUSTERS = weakref.WeakSet()
POOL = ThreadPoolExecutor(1)
CONNECTION = http.client.HTTPConnection("127.0.0.1", PORT)

class Worker(threading.Thread):
    def __init__(self, name):
        super().__init__(name=name, daemon=True)
        self.calls, self.errors = queue.Queue(), queue.Queue()
        self.start()

    def run(self):
        while call := self.calls.get():
            try:
                call()
                self.errors.put("")
            except OSError as error:
                self.errors.put(str(error))

    def call(self, function, *args):
        self.calls.put(lambda: function(*args))
        return self.errors.get()

WORKERS = {"import": Worker("import")}

def watch_twice(is_watching):
    with urllib.request.urlopen(f"{ADDRESS}/api/v1/configmaps?watch=true") as events:
        is_watching.set()
        with contextlib.suppress(http.client.HTTPException, OSError):
            events.read()
    urllib.request.urlopen(f"{ADDRESS}/api/v1/secrets?watch=true").close()

@pytest.fixture(scope="module")
def shared(kube32_session):
    return Worker("shared")

def test_leaves_threads(shared, kube32):
    CLUSTERS.add(get_running_cluster(kube32))
    WORKERS["left"] = worker = Worker("watcher")
    assert worker.call(save, "own") == ""
    POOL.submit(save, "pool").result()
    worker.calls.put(functools.partial(watch_twice, is_watching := threading.Event()))
    is_watching.wait()

def test_watch_is_not_resumed(kube32, kube32_session):
    assert "left it running" in WORKERS["left"].errors.get()
    assert kube32.requests("watch") == kube32_session.requests("watch") == []

def test_connection_of_this_test_is_refused(kube32):
    with contextlib.closing(CONNECTION):
        CONNECTION.connect()
        assert "left it running" in WORKERS["left"].call(CONNECTION.request, "GET", "/version")

def test_later_child_is_refused(kube32):
    WORKERS["left"].call(lambda: WORKERS.update(child=Worker("child")))
    assert "test_leaves_threads left it running" in WORKERS["child"].call(save, "child")

def test_other_threads_are_served(shared, kube32):
    POOL.submit(save, "pool").result()
    shared.call(save, "shared")
    WORKERS["import"].call(save, "import")
    assert saved(kube32) == ["pool", "shared", "import"]

def test_thread_does_not_keep_its_cluster_in_memory():
    gc.collect()
    assert not CLUSTERS
    assert "left it running" in WORKERS["left"].call(save, "left")

def test_leaves_a_thread_on_the_session(kube32_session):
    WORKERS["lazy"] = Worker("lazy")

def test_thread_is_served_while_the_cluster_stays(kube32_session):
    assert WORKERS["lazy"].call(save, "lazy") == ""
    assert "left it running" in WORKERS["left"].call(save, "left")
    assert saved(kube32_session) == ["lazy"]

def test_thread_of_the_session_is_refused_by_another_cluster(kube32):
    assert "start it in a session's fixture" in WORKERS["lazy"].call(save, "lazy")
"""


@pytest.mark.parametrize("clock", ["ticking", pytest.param("shared", marks=pytest.mark.slow)])
def test_thread_that_a_test_leaves_running_is_refused(suite: Suite, clock: str) -> None:
    suite.write(test_it=THREADS)
    result = suite.run(f"-okube32_clock={clock}")
    result.assert_outcomes(passed=9)
    result.stdout.fnmatch_lines(["*thread 'watcher' was refused, because test_it.py::test_leaves_threads left it*"])


FORK = """
from helpers import *

def test_parent(kube32): ...

def test_fork(request):
    from _pytest.runner import runtestprotocol

    if (pid := os.fork()) == 0:
        request.session._setupstate.teardown_exact(request.session.items[2])
        os._exit(any(report.failed for report in runtestprotocol(request.session.items[2], log=False)))
    assert os.waitpid(pid, 0)[1] == 0

def test_new_client(kube32):
    save("settings", server())
    assert saved(kube32) == ["settings"]
"""


@pytest.mark.slow
def test_fork_that_runs_a_test_has_its_own_address(suite: Suite) -> None:
    suite.write(test_it=FORK)
    suite.run().assert_outcomes(passed=3)


FORKED_WORKER = """
from helpers import *
from concurrent.futures import ProcessPoolExecutor
import multiprocessing

WORKERS = ProcessPoolExecutor(1, multiprocessing.get_context("fork"))
POOLED = http.client.HTTPConnection("127.0.0.1", PORT, timeout=30)

def test_forks_with_an_open_connection(kube32):
    POOLED.request("GET", "/version")
    POOLED.getresponse().read()
    WORKERS.submit(int).result()

def test_connection_has_ended(kube32):
    with WORKERS, contextlib.closing(POOLED):
        assert POOLED.sock.recv(1) == b""
"""


@pytest.mark.slow
@pytest.mark.parametrize("clock", ["ticking", "shared"])
def test_connection_ends_even_if_a_forked_worker_has_inherited_it(suite: Suite, clock: str) -> None:
    suite.write(test_it=FORKED_WORKER)
    suite.run(f"-okube32_clock={clock}").assert_outcomes(passed=2)


UNCONFIGURED_CLIENT = """
from helpers import *
import kubernetes, kubernetes_asyncio

CORE = kubernetes.client.CoreV1Api()
assert kubernetes_asyncio.client.Configuration.get_default_copy().host == ADDRESS

@twice
def test_client(kube32, attempt):
    CORE.create_namespaced_config_map("default", {"metadata": {"name": "settings"}})
    assert saved(kube32) == ["settings"]
"""


@pytest.mark.slow
def test_client_from_import_that_loads_no_kubeconfig_reaches_each_cluster(suite: Suite) -> None:
    suite.write(test_it=UNCONFIGURED_CLIENT)
    suite.run().assert_outcomes(passed=2)


OUTER_FIXTURES = """
from helpers import *

@pytest.fixture(scope="module", autouse=True)
def shared(kube32_session):
    save("prepared")
    yield
    save("cleaned-up")

@pytest.fixture
def early():
    save("early")

@pytest.fixture
def late():
    yield
    save("late")

def test_first(kube32): ...
def test_set_up(early, kube32): ...
def test_teardown(late, kube32): ...
def test_last(kube32): ...
"""


@pytest.mark.slow
def test_fixture_that_reaches_the_session_before_or_after_kube32_gets_a_warning(suite: Suite) -> None:
    suite.write(test_it=OUTER_FIXTURES)
    result = suite.run()
    result.assert_outcomes(passed=4, warnings=2)
    result.stdout.fnmatch_lines(["*::test_set_up", "*::test_teardown", "*must depend on kube32*"])


def test_client_can_be_created_at_import_in_a_run_without_a_fixture(suite: Suite) -> None:
    suite.write(test_app="import app\n\ndef test_app(): pass")
    suite.run().assert_outcomes(passed=1)
