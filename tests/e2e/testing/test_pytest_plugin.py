"""Test the pytest plugin's cluster isolation, configuration and cleanup in user test suites."""

import pytest

from tests.support.fleets import described_node, write_fleet
from tests.support.plugin import SETTINGS, Suite

POD = """
import pytest

POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "led"},
    "spec": {"containers": [{"name": "led", "image": "blinky:1.4"}]},
}
"""

SYNCHRONOUS = (
    POD
    + """
import os
import subprocess
import urllib.request


@pytest.mark.parametrize("number", range(2))
def test_each_test_gets_a_new_cluster(kube32, number):
    assert kube32.list("pods") == []
    kube32.apply(POD)
    kube32.wait_for("pod/led", "condition=Ready")
    assert urllib.request.urlopen(f"{kube32.url}/api/v1/namespaces/default/pods/led").status == 200


def test_fixture_sets_kubeconfig_variable_and_leaves_tmp_path_empty(kube32, kube32_factory, tmp_path):
    assert os.environ["KUBECONFIG"] == kube32.kubeconfig
    assert "KUBERNETES_SERVICE_HOST" not in os.environ
    listed = subprocess.run(["kubectl", "get", "nodes", "-o", "name"], check=True, capture_output=True, text=True)
    assert listed.stdout == "node/esp32-node-01\\nnode/esp32-node-02\\n"
    kube32_factory()
    assert os.listdir(tmp_path) == []


def test_isolation_continues_without_fixture():
    assert "KUBERNETES_SERVICE_HOST" not in os.environ


@pytest.mark.kube32(nodes=1, board="esp32-c3")
class TestOptions:
    def test_class_marker_applies(self, kube32):
        (node,) = kube32.list("nodes")
        assert node["metadata"]["labels"]["kube32.io/board"] == "esp32-c3"

    @pytest.mark.kube32(nodes=3)
    def test_closest_marker_wins(self, kube32):
        assert [node["metadata"]["labels"]["kube32.io/board"] for node in kube32.list("nodes")] == ["esp32-c3"] * 3

    @pytest.mark.kube32(clock="real", controllers="none")
    def test_markers_are_merged(self, kube32):
        options = kube32.options
        assert (options.clock, options.controllers, options.nodes) == ("real", "none", 1)


def test_two_clusters(kube32, kube32_factory):
    other = kube32_factory(nodes=1)
    other.apply(POD)
    assert (len(kube32.list("pods")), len(other.list("pods")), len(other.list("nodes"))) == (0, 1, 1)
    assert os.environ["KUBECONFIG"] == kube32.kubeconfig != other.kubeconfig


def test_session_cluster_accepts_pod(kube32_session):
    kube32_session.apply(POD)


def test_session_cluster_retains_pod(kube32_session, kube32):
    assert [len(cluster.list("pods")) for cluster in (kube32_session, kube32)] == [1, 0]
"""
)


def test_sync_suite_passes_without_touching_user_kubeconfig(suite: Suite, monkeypatch: pytest.MonkeyPatch) -> None:
    user_config = suite.home / ".kube" / "config"
    user_config.parent.mkdir()
    user_config.write_text("current-context: production\n")
    monkeypatch.setenv("HOME", str(suite.home))
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "10.0.0.1")
    suite.settings(f"{SETTINGS}filterwarnings = error\n")
    suite.write(test_synchronous=SYNCHRONOUS)
    suite.run("--strict-markers", "--strict-config").assert_outcomes(passed=10)
    assert user_config.read_text() == "current-context: production\n"
    assert [path.name for path in user_config.parent.iterdir()] == ["config"]


ASYNC_SCENARIO = (
    POD
    + """
import asyncio


async def scenario(kube32):
    beats = 0

    async def beat():
        nonlocal beats
        while True:
            beats += 1
            await asyncio.sleep(0)

    beating = asyncio.create_task(beat())
    await kube32.aio.apply(POD)
    await kube32.aio.wait_for("pod/led", "condition=Ready")
    await kube32.aio.assert_object("pod/led", {"status": {"phase": "Running"}})
    await kube32.aio.advance("10m")
    with pytest.raises(TimeoutError, match="condition=Blue was not met"):
        await kube32.aio.wait_for("pod/led", "condition=Blue", timeout="200ms")
    beating.cancel()
    assert beats > 5
    kube32.assert_object("pod/led", {"status": {"phase": "Running"}})
"""
)
STRICT = ASYNC_SCENARIO + "@pytest.mark.asyncio\nasync def test_scenario(kube32):\n    await scenario(kube32)\n"
ANYIO = ASYNC_SCENARIO + (
    "@pytest.fixture\ndef anyio_backend():\n    return 'asyncio'\n"
    "@pytest.mark.anyio\nasync def test_scenario(kube32):\n    await scenario(kube32)\n"
)
AUTO = ASYNC_SCENARIO + (
    "@pytest.fixture\nasync def led(kube32):\n    return (await kube32.aio.apply(POD))[0]\n"
    "async def test_scenario(kube32, led):\n    assert led['metadata']['name'] == 'led'\n    await scenario(kube32)\n"
)


@pytest.mark.slow
def test_fixture_works_with_asyncio_and_anyio_markers(suite: Suite) -> None:
    suite.write(test_strict=STRICT, test_anyio=ANYIO)
    suite.run("-panyio", "--asyncio-mode=strict").assert_outcomes(passed=2)


@pytest.mark.slow
def test_fixture_works_in_asyncio_auto_mode_with_xdist(suite: Suite, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "10.0.0.1")
    suite.write(test_auto=AUTO, test_synchronous=SYNCHRONOUS)
    result = suite.run("--asyncio-mode=auto", "-n", "2", "--dist=loadfile")
    result.assert_outcomes(passed=11)


FAILING = (
    POD
    + """
import json, threading, socket
from kube32_sim.testing import matching

PORTS = []


def test_value_mismatch(kube32):
    PORTS.append(kube32.port)
    kube32.apply(POD)
    kube32.wait_for("pod/led", "condition=Ready")
    kube32.assert_object("pod/led", {"status": {"phase": "Pending"}, "spec": {"containers": [{"name": "motor"}]}})


def test_compared(kube32):
    PORTS.append(kube32.port)
    assert kube32.apply(POD)[0] == matching({"spec": {"nodeName": "esp32-node-10"}})


def test_never_true(kube32):
    PORTS.append(kube32.port)
    spec = {"containers": [{"name": "led", "image": "i", "resources": {"requests": {"memory": "64Mi"}}}]}
    kube32.apply({**POD, "spec": spec})
    kube32.wait_for("pod/led", "condition=Ready", timeout="1m")


@pytest.mark.kube32(node=3)
def test_misspelt(kube32): ...


@pytest.mark.kube32(kubeconfig="mine")
def test_reserved_option(kube32): ...


@pytest.mark.kube32(nodes=-1)
def test_impossible(kube32): ...


@pytest.mark.kube32(3)
def test_positional_option(kube32): ...


@pytest.mark.kube32(nodes=1)
def test_marker_on_session_fixture(kube32_session): ...


def test_failed_clusters_are_closed():
    assert len(PORTS) == 3
    for port in PORTS:
        with socket.socket() as one, pytest.raises(ConnectionRefusedError):
            one.connect(("127.0.0.1", port))
    assert [thread.name for thread in threading.enumerate() if "kube32" in thread.name] == ["kube32-sim"]
"""
)
PRINT_THREADS_CONFTEST = """
import atexit, threading

@atexit.register  # The process's address is served until pytest's last cleanup, which follows every hook.
def print_threads():
    names = [thread.name for thread in threading.enumerate()]
    print("threads at the end:", names)
"""


@pytest.mark.slow
def test_failure_output_shows_actual_state_and_cause(suite: Suite) -> None:
    suite.write(test_failing=FAILING, conftest=PRINT_THREADS_CONFTEST)
    result = suite.run("-vv")
    result.assert_outcomes(failed=3, errors=5, passed=1)
    text = result.stdout.str()
    for line in (
        "E       AssertionError: pod/led in default does not match the expected fields",
        'E           expected: "Pending"',
        "E         .spec.containers[name=motor]",
        "E           actual:   missing; found: led",
        "E       assert Pod led == matching(...)",
        'E           expected: "esp32-node-10"',
        "TimeoutError: pod/led in default: condition=Ready was not met within 1m0s (simulated time, ",
        "kube32: unknown option node; did you mean nodes?",
        "kube32: kubeconfig cannot be set: the fixture writes its own file",
        'invalid value "-1" for nodes: must be between 0 and 32768',
        "takes only keyword arguments, such as kube32(nodes=3)",
        "@pytest.mark.kube32 does not apply to kube32_session; configure that fixture with pytest settings",
        "threads at the end: ['MainThread']",
    ):
        assert line in text, f"{line}\n{text}"
    assert "Insufficient memory" in text
    assert "During handling" not in text
    assert "kube32_sim/cluster/sync" not in text, "a failure shows the test's line, and not the plugin's own"


def test_native_toml_settings_pass_strict_config_and_a_misspelled_one_does_not(suite: Suite) -> None:
    suite.write(test_it="def test_it(kube32): assert len(kube32.list('nodes')) == 3 and kube32.options.strict")
    settings = "[tool.pytest]\nkube32_nodes = 3\nkube32_strict = true\nkube32_isolate = false\n"
    (suite.home / "pyproject.toml").write_text(settings)
    suite.run("-c", "pyproject.toml", "--strict-config").assert_outcomes(passed=1)
    (suite.home / "pyproject.toml").write_text(f"{settings}kube32_node = 3")
    suite.run("-c", "pyproject.toml", "--strict-config").stderr.fnmatch_lines(["*Unknown config option: kube32_node"])


IDLE = """
import sys

def test_nothing_is_imported():
    loaded = {name for name in sys.modules if name.startswith(("kube32_", "aiohttp", "uvloop", "orjson"))}
    assert loaded <= {
        "kube32_sim",
        "kube32_sim.apimachinery",
        "kube32_sim.apimachinery.mock_defenses",
        "kube32_sim.apimachinery.mock_defenses.fake_files",
        "kube32_sim.apimachinery.mock_defenses.unmocked",
        "kube32_sim.apimachinery.util",
        "kube32_sim.apimachinery.util.client_libraries",
        "kube32_sim.apimachinery.util.hosts",
        "kube32_sim.apimachinery.util.threads",
        "kube32_sim.testing",
        "kube32_sim.testing.clusters",
        "kube32_sim.testing.environment",
        "kube32_sim.testing.isolation",
        "kube32_sim.testing.isolation.address",
        "kube32_sim.testing.isolation.asking",
        "kube32_sim.testing.isolation.backups",
        "kube32_sim.testing.isolation.imports",
        "kube32_sim.testing.isolation.defaults",
        "kube32_sim.testing.isolation.refuser",
        "kube32_sim.testing.isolation.guard",
        "kube32_sim.testing.isolation.kubeconfig_files",
        "kube32_sim.testing.isolation.leftover_threads",
        "kube32_sim.testing.isolation.libraries",
        "kube32_sim.testing.isolation.plugin",
        "kube32_sim.testing.isolation.turned_away",
        "kube32_sim.testing.isolation.workers",
        "kube32_sim.testing.isolation.user_clusters",
        "kube32_sim.testing.isolation.wrappers",
        "kube32_sim.testing.executables",
        "kube32_sim.testing.executables.plugin",
        "kube32_sim.testing.options",
        "kube32_sim.testing.owners",
        "kube32_sim.testing.patch_repair",
        "kube32_sim.testing.patches",
        "kube32_sim.testing.plugin",
        "kube32_sim.testing.report_hooks",
        "kube32_sim.version",
    }
"""


def test_unused_plugin_does_not_import_the_simulator(suite: Suite) -> None:
    suite.write(test_idle=IDLE)
    suite.run().assert_outcomes(passed=1)


FIRST_CLUSTER = """
import sys

UNUSED = (
    "grpc", "jwt", "kubernetes", "prometheus_client", "rich", "sqlite3", "time_machine",
    "kube32_controllers.upstream",
    "kube32_sim.cli",
    "kube32_sim.features.preview.resource",
    "kube32_sim.features.snapshot.importer",
    "kube32_sim.features.why.resource",
    "kube32_sim.kubelet.runtime.local.manager",
    "kube32_sim.scheduler.kestrel.algorithm",
    "kube32_sim.storage.etcd",
    "kube32_sim.storage.sqlite.store",
    "kube32_sim.testing.kind",
    "kube32_sim.testing.report",
    "kube32_sim.testing.shared_clock",
)

def test_it(kube32):
    assert kube32.list("nodes")
    assert [name for name in UNUSED if name in sys.modules] == []
"""


def test_first_cluster_does_not_import_what_it_does_not_use(suite: Suite, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")  # Other plugins import some of those libraries.
    suite.write(test_it=FIRST_CLUSTER)
    suite.run("-pkube32_sim.testing.plugin").assert_outcomes(passed=1)


NOT_REWRITTEN = """
import sys
from kube32_sim import Cluster

def test_only_the_test_is_rewritten():
    rewritten = [name for name, module in list(sys.modules.items()) if "@pytest_ar" in getattr(module, "__dict__", ())]
    assert __name__ in rewritten
    assert "kube32_sim.cluster.engine" not in rewritten
    assert "kube32_controllers.common.node_monitor" not in rewritten
"""


@pytest.mark.slow
def test_pytest_does_not_rewrite_the_simulator(suite: Suite) -> None:
    # Pytest finds the packages to rewrite in the list of files that an installed wheel has.
    record = "kube32_sim/__init__.py,,\nkube32_controllers/__init__.py,,\n"
    (suite.distribution / "RECORD").write_text(record)
    suite.write(test_it=NOT_REWRITTEN)
    suite.run().assert_outcomes(passed=1)


@pytest.mark.slow
def test_plugin_can_be_disabled(suite: Suite) -> None:
    suite.write(test_left_out="def test_it(kube32): ...")
    result = suite.run("-p", "no:kube32_sim")
    result.assert_outcomes(errors=1)
    result.stdout.fnmatch_lines(["*fixture 'kube32' not found*"])


@pytest.mark.slow
def test_ini_settings_configure_clusters(suite: Suite) -> None:
    suite.settings(
        f"{SETTINGS}kube32_nodes = esp32-c3=2,linux=1\nkube32_clock = real\nkube32_reconcile_interval = 100ms\n"
    )
    suite.write(
        test_settings="""
import pytest

def test_both(kube32, kube32_session):
    for cluster in (kube32, kube32_session):
        assert [node["metadata"]["name"] for node in cluster.list("nodes")] == ["esp32-c3-0", "esp32-c3-1", "linux-0"]
        assert (cluster.options.clock, cluster.options.reconcile_interval) == ("real", 0.1)

@pytest.mark.kube32(nodes=1, clock="virtual")
def test_marker_overrides_settings(kube32):
    assert (len(kube32.list("nodes")), kube32.options.clock) == (1, "virtual")
"""
    )
    suite.run("--strict-config").assert_outcomes(passed=2)
    suite.settings(f"{SETTINGS}kube32_seed = many\n")
    suite.run("-k", "both").stdout.fnmatch_lines(['*invalid value "many" for kube32_seed: must be an integer*'])


@pytest.mark.slow
def test_teardown_raises_a_background_crash(suite: Suite) -> None:
    suite.write(
        test_crash="""
        def test_crashes_a_listener(kube32):
            kube32._running.engine.store.subscribe(lambda event: 1 / 0, [("", "configmaps")])
            kube32.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}})
        """
    )
    result = suite.run()
    result.assert_outcomes(failed=1, errors=1)
    result.stdout.fnmatch_lines(["*BackgroundTaskError: a store listener*ZeroDivisionError*"])


@pytest.mark.slow
def test_fleet_file_is_relative_to_the_configuration_file(suite: Suite, monkeypatch: pytest.MonkeyPatch) -> None:
    (suite.home / "boards.toml").write_text('[tiny]\nmemory = "64Ki"\n')
    write_fleet(suite.home / "fleet.yaml", described_node("bay-1", "tiny"))
    suite.settings(SETTINGS + "kube32_nodes = fleet.yaml\nkube32_board_file = boards.toml\n")
    write_fleet(suite.home / "other.yaml", described_node("bay-2", "tiny"))
    suite.write(
        test_fleet="""
        import pytest

        def test_setting(kube32):
            kube32.wait_for("node/bay-1", "condition=Ready")

        @pytest.mark.kube32(nodes="other.yaml")
        def test_marker(kube32):
            kube32.wait_for("node/bay-2", "condition=Ready")
        """
    )
    monkeypatch.chdir(suite.home.parent)
    suite.run(str(suite.home)).assert_outcomes(passed=2)
