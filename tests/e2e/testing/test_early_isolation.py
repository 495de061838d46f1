"""Run suites under the default settings, while a second simulator plays the cluster in the user's `~/.kube/config`."""

import sys

import pytest

from kube32_sim import Cluster
from kube32_sim.testing import Kube32
from tests.support.plugin import SETTINGS, Suite

APP = """
import contextlib, os, pathlib, urllib.request, yaml

def write():
    kubeconfig = pathlib.Path(os.environ.get("KUBECONFIG", "~/.kube/config")).expanduser()
    server = yaml.safe_load(kubeconfig.read_text())["clusters"][0]["cluster"]["server"]
    body, headers = b'{"metadata": {"generateName": "a"}}', {"Content-Type": "application/json"}
    request = urllib.request.Request(f"{server}/api/v1/namespaces/default/configmaps", body, headers)
    urllib.request.urlopen(request).close()

def try_to_write():
    with contextlib.suppress(OSError):
        write()
"""
AT_IMPORT = "import app\napp.try_to_write()\n"
TESTS = """
import app

def test_with_fixture(kube32):
    app.write()

def test_without_fixture():
    app.write()
"""
OFFICIAL_CLIENT = """
import os, sys
from kubernetes import client, config
from kube32_sim import Cluster

def write(name):
    config.load_kube_config()
    client.CoreV1Api().create_namespaced_config_map("default", {"metadata": {"name": name}})

def test_it():
    for _ in range(2):
        with Cluster(nodes=0) as cluster:
            os.environ["KUBECONFIG"] = cluster.kubeconfig
            write("simulated")
            cluster.get("configmap/simulated")
"""


@pytest.fixture(autouse=True)
def write_app(suite: Suite) -> None:
    suite.write(app=APP)


@pytest.mark.parametrize("options", [(), pytest.param(("-n", "1"), marks=pytest.mark.slow)], ids=["serial", "xdist"])
def test_write_at_import_is_refused(suite: Suite, production: Kube32, options: tuple[str, ...]) -> None:
    suite.write(conftest=AT_IMPORT, test_it=AT_IMPORT + TESTS)
    suite.run("-k", "with_fixture", *options).assert_outcomes(passed=1)
    assert production.requests("create") == []


def test_node_id_of_a_test_without_the_fixture_is_isolated(suite: Suite, production: Kube32) -> None:
    suite.write(test_it=TESTS)
    result = suite.run("test_it.py::test_without_fixture")
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(["*add the kube32 fixture*"])
    assert production.requests("create") == []


FORGETFUL = "import app\ndef test_it({}): app.write()"
OWN_FIXTURE = "import pytest\n@pytest.fixture\ndef {}({}): ...\n"
GLOB = "import glob\npytest_plugins = [path[:-3] for path in glob.glob('fixtures_*.py')]\n"
# The source of test_b.py and of the files beside it. None of them shows that the test needs isolation.
LAYOUTS = {
    "no mention of the simulator": {"test_b": FORGETFUL.format("")},
    "fixture only in another file": {"test_a": TESTS, "test_b": FORGETFUL.format("")},
    "unused fixture": {"conftest": AT_IMPORT + OWN_FIXTURE.format("cluster", "kube32"), "test_b": FORGETFUL.format("")},
    "namesake of the fixture": {"conftest": OWN_FIXTURE.format("kube32", ""), "test_b": FORGETFUL.format("kube32")},
    "parameter": {
        "test_b": "import app, pytest\n@pytest.mark.parametrize('kube32', [1])\ndef test_it(kube32): app.write()"
    },
    "mock": {"test_b": "import app, unittest.mock\n@unittest.mock.patch('os.nice')\ndef test_it(kube32): app.write()"},
    "annotation": {"test_b": "import app\ndef helper(cluster: 'Kube32'): ...\ndef test_it(): app.write()"},
    "function": {"test_b": "import app\ndef Cluster(): ...\ndef test_it(): Cluster(); app.write()"},
}


@pytest.mark.sample(1)
@pytest.mark.parametrize("layout", LAYOUTS)
def test_single_file_is_isolated_and_learns_why(suite: Suite, production: Kube32, layout: str) -> None:
    suite.write(**LAYOUTS[layout])
    result = suite.run("test_b.py")
    result.assert_outcomes(failed=1)
    result.stdout.fnmatch_lines(
        ["E *kube32-sim is installed*add the kube32 fixture*kube32_isolate = false*real cluster*"]
    )
    assert production.requests() == []


@pytest.mark.slow
@pytest.mark.parametrize("source", ["glob", "installed plugin"])
def test_write_at_import_is_refused_wherever_the_fixture_comes_from(
    suite: Suite, production: Kube32, source: str
) -> None:
    suite.write(fixtures_a=OWN_FIXTURE.format("cluster", "kube32"), test_b=AT_IMPORT + FORGETFUL.format("cluster"))
    if source == "glob":
        suite.write(conftest=GLOB + AT_IMPORT)
    else:
        with (suite.distribution / "entry_points.txt").open("a") as file:
            file.write("\ncompany = fixtures_a")
    suite.run().assert_outcomes(passed=1)
    assert production.requests() == []


def test_project_that_opts_out_reaches_its_cluster(suite: Suite, production: Kube32) -> None:
    suite.write(conftest=AT_IMPORT, test_it=AT_IMPORT + FORGETFUL.format(""))
    suite.settings(f"{SETTINGS}kube32_isolate = false")
    suite.run().assert_outcomes(passed=1)
    assert len(production.requests("create")) == 3


SERVER_OPTIONS = """
import os, subprocess, pytest

@pytest.mark.parametrize("option", ["--server ", "--server=", "-s "])
def test_users_address(kube32, option):
    subprocess.run(f"kubectl create configmap a {option}{os.environ['REAL_URL']}".split())

def test_users_address_in_a_shell_command(kube32):
    subprocess.run(f"kubectl create configmap a --server '{os.environ['REAL_URL']}'; true", shell=True)

def test_own_address(kube32):
    subprocess.run(["kubectl", "create", "configmap", "a", "--server", kube32.url], check=True)

def test_address_as_data(kube32):
    subprocess.run(["kubectl", "create", "configmap", "a", f"--from-literal=url={os.environ['REAL_URL']}"], check=True)
"""


def test_subprocess_with_the_address_of_a_users_cluster_is_refused(
    suite: Suite, production: Kube32, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("REAL_URL", production.url)
    suite.write(test_it=SERVER_OPTIONS)
    result = suite.run()
    result.assert_outcomes(failed=4, passed=2)
    result.stdout.fnmatch_lines([f"*a subprocess was given the address of {production.url}*"])
    assert production.requests() == []


SYSTEM_CALLS = """
import os, pickle

def test_argument(kube32):
    os.system("kubectl create configmap a --kubeconfig ~/.kube/config")

def test_variable(kube32, monkeypatch):
    monkeypatch.setenv("KUBECONFIG", os.path.expanduser("~/.kube/config"))
    assert os.system("kubectl create configmap a") == 0
    kube32.get("configmap/a")

def test_status(kube32, monkeypatch):
    monkeypatch.delenv("KUBECONFIG")
    assert os.waitstatus_to_exitcode(os.system("kubectl create configmap a; exit 3")) == 3
    assert os.waitstatus_to_exitcode(os.system("kill -9 $$")) == -9
    assert pickle.loads(pickle.dumps(os.system)) is os.system
"""


def test_os_system_is_guarded_like_a_subprocess(suite: Suite, production: Kube32) -> None:
    suite.write(test_it=SYSTEM_CALLS)
    result = suite.run()
    result.assert_outcomes(failed=1, passed=2)
    result.stdout.fnmatch_lines(["_* test_argument *", "*a subprocess was given the kubeconfig of*"])
    assert production.requests("create") == []


@pytest.mark.slow
def test_client_follows_the_variable_to_a_cluster_in_a_test(suite: Suite, production: Kube32) -> None:
    suite.write(test_it=OFFICIAL_CLIENT)
    suite.run().assert_outcomes(passed=1)
    assert production.requests("create") == []


def test_client_follows_the_variable_to_a_cluster_and_back_in_a_script(
    suite: Suite, pytester: pytest.Pytester, production: Kube32
) -> None:
    ending = """
test_it()
try:
    write("after-close")
except config.ConfigException:
    del os.environ["KUBECONFIG"]
with Cluster(nodes=0) as cluster:
    assert cluster.kubeconfig
    write("on-purpose")
"""
    suite.write(script=OFFICIAL_CLIENT + ending)
    assert pytester.run(sys.executable, "script.py").ret == 0
    assert len(production.requests("create")) == 1
    production.get("configmap/on-purpose")


def test_cluster_replaces_the_kubeconfig_of_a_stopped_simulator_only(suite: Suite, production: Kube32) -> None:
    with Cluster(nodes=0, kubeconfig=suite.home / ".kube/stopped"):
        pass
    tests = """
import pytest
from kube32_sim import Cluster, OptionError

def test_stopped():
    with Cluster(nodes=0, kubeconfig=".kube/stopped"):
        pass

def test_running():
    with pytest.raises(OptionError, match="still running"), Cluster(nodes=0, kubeconfig=".kube/config"):
        pass
"""
    suite.write(test_it=tests)
    suite.run().assert_outcomes(passed=2)
    assert production.requests() == []


@pytest.mark.slow
@pytest.mark.parametrize("block", ["Cluster(nodes=0, kubeconfig='other')", "mock.patch.dict(os.environ)"])
def test_variable_that_names_a_closed_cluster_never_leads_back_to_the_users(
    suite: Suite, pytester: pytest.Pytester, production: Kube32, block: str
) -> None:
    suite.write(script=f"{OFFICIAL_CLIENT}\nfrom unittest import mock\ntest_it()\nwith {block}: pass\nwrite('late')")
    result = pytester.run(sys.executable, "script.py")
    result.stderr.fnmatch_lines(["*ConfigException: Invalid kube-config file*"])
    assert production.requests("create") == []
