"""Run a user's tests under the clone's own pytest settings, while a decoy plays the user's real cluster."""

import os
import re
import shutil
import subprocess
import sys
import threading
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from urllib.parse import urlsplit
from xml.etree import ElementTree

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.util.threads import list_threads
from kube32_sim.testing import Kube32
from tests.support.programs import DEFAULT_KUBECTL
from tests.support.servers import CLONE, command_environment
from tests.support.waiting import WORKLOAD_TIMEOUT

HEADER = """
import contextlib, os, pathlib, subprocess, sys, urllib.request, pytest, yaml
from kubernetes import client, config

CORDON = ["kubectl", "cordon", "esp32-node-01"]
REAL = pathlib.Path(os.environ["REAL_KUBECONFIG"])

def connect(path=None):
    config.load_kube_config(path)
    return client.CoreV1Api()

def cordon(core):
    core.patch_node("esp32-node-01", {"spec": {"unschedulable": True}})

def assert_cordoned(kube32):
    kube32.assert_object("node/esp32-node-01", {"spec": {"unschedulable": True}})
"""
MISTAKES = {
    "client_at_import": "core = connect()\ndef test_it(kube32): cordon(core)",
    "request_at_import": "cordon(connect())\ndef test_it(kube32): pass",
    "no_fixture": "def test_it(): cordon(connect())",
    "caught_error": "def test_it():\n  with contextlib.suppress(Exception): cordon(connect(str(REAL)))",
    "expected_failure": "@pytest.mark.xfail\ndef test_it(): cordon(connect())",
    "by_name": "def test_it(kube32): cordon(connect('~/.kube/config'))",
    "by_name_at_import": "core = connect('~/.kube/config')\ndef test_it(kube32): cordon(core)",
    "by_pathlib": "def test_it(kube32): cordon(client.CoreV1Api(config.new_client_from_config_dict("
    "yaml.safe_load(REAL.read_text()))))",
    "by_link": "def test_it(tmp_path): os.symlink(REAL, tmp_path / 'link'); cordon(connect(f'{tmp_path}/link'))",
    "kubectl": "def test_it(): subprocess.run(CORDON)",
    "kubectl_by_system": "def test_it(): os.system(' '.join(CORDON))",
    "kubectl_without_variable": "def test_it(kube32): subprocess.run(CORDON, env=os.environ | {'KUBECONFIG': ''})",
    "kubectl_with_variable": "def test_it(kube32): subprocess.run(CORDON, env=os.environ | {'KUBECONFIG': REAL})",
    "kubectl_with_path": "def test_it(kube32): subprocess.run([*CORDON, f'--kubeconfig={REAL}'])",
    "system_no_variable": """
def test_it(monkeypatch):
    monkeypatch.delenv("KUBECONFIG", raising=False)
    os.system(" ".join(CORDON))
""",
    "subdirectory": "def test_it(kube32): cordon(connect('~/.kube/configs/work'))",
    "login": """
def test_it():
    subprocess.run(["kubectl", "config", "set-cluster", "kube32-sim", "--server", os.environ["REAL_URL"]])
    subprocess.run(CORDON)
""",
    "in_cluster_config": "def test_it(): config.load_incluster_config()",
    "in_cluster_variables": "URL = 'http://{KUBERNETES_SERVICE_HOST}:{KUBERNETES_SERVICE_PORT}'.format(**os.environ)\n"
    "def test_it(kube32): urllib.request.urlopen(f'{URL}/api/v1/nodes').close()",
}
CORRECT_USES = {
    "offline_kubectl": "def test_it(): subprocess.run(['kubectl', 'version', '--client'], check=True)",
    "client_in_test": "def test_it(kube32): cordon(connect()); assert_cordoned(kube32)",
    "unused_client_at_import": "connect()\ndef test_it(kube32): cordon(connect()); assert_cordoned(kube32)",
    "kubectl_with_fixture": "def test_it(kube32): subprocess.run(CORDON); assert_cordoned(kube32)",
    "kubectl_with_option": """
def test_it(kube32):
    subprocess.run([*CORDON, "--kubeconfig", kube32.kubeconfig], env=os.environ | {"KUBECONFIG": ""})
    assert_cordoned(kube32)
""",
    "own_home": """
def test_it(kube32, tmp_path, monkeypatch):
    (tmp_path / ".kube").mkdir()
    (tmp_path / ".kube/config").symlink_to(kube32.kubeconfig)
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("KUBECONFIG")
    subprocess.run(CORDON)
    assert connect("~/.kube/config").read_node("esp32-node-01").spec.unschedulable
""",
}


@dataclass(frozen=True)
class Clone:
    """A directory with the clone's pytest settings and plugins, and the environment of its user."""

    root: Path
    environment: dict[str, str]

    def save(self, place: str, sources: dict[str, str]) -> list[str]:
        """Write a module for each source, and return their paths."""
        (self.root / place).mkdir(parents=True, exist_ok=True)
        files = {os.path.join(place, f"test_{name}.py"): source for name, source in sources.items()}
        for path, source in files.items():
            (self.root / path).write_text(HEADER + source)
        return list(files)

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        # For the other styles of traceback, pytest would parse megabytes of the client's source at each failure.
        options = ("--junitxml=report.xml", "--continue-on-collection-errors", "--tb=native")
        return subprocess.run(
            [sys.executable, "-m", "pytest", f"--basetemp={self.root.parent / 'tmp'}", *options, *arguments],
            cwd=self.root,
            env=self.environment,
            capture_output=True,
            text=True,
            check=False,
            timeout=WORKLOAD_TIMEOUT,
        )

    def list_passed(self) -> set[str]:
        """Return the names of the sources that have passed in the last run."""
        cases = ElementTree.parse(self.root / "report.xml").iter("testcase")
        passed = (case for case in cases if not any(child.tag in ("error", "failure", "skipped") for child in case))
        return {case.attrib["classname"].rpartition(".")[2].removeprefix("test_") for case in passed}


@pytest.fixture
def decoy(tmp_path: Path) -> Iterator[Kube32]:
    with Cluster(kubeconfig=tmp_path / "home/.kube/config") as cluster:
        (tmp_path / "home/.kube/configs").mkdir()
        shutil.copy(cluster.kubeconfig, tmp_path / "home/.kube/configs/work")
        yield cluster


@pytest.fixture
def clone(tmp_path: Path, decoy: Kube32) -> Clone:
    root = tmp_path / "clone"
    (root / "tests").mkdir(parents=True)
    for name in ("pyproject.toml", "tests/__init__.py", "tests/conftest.py", "tests/quick.txt"):
        shutil.copy(CLONE / name, root / name)
    (root / "tests/support").symlink_to(CLONE / "tests/support")
    environment = command_environment(
        HOME=str(tmp_path / "home"),
        PATH=f"{Path(DEFAULT_KUBECTL.path()).parent}{os.pathsep}{os.environ['PATH']}",
        REAL_KUBECONFIG=decoy.kubeconfig,
        REAL_URL=decoy.url,
        KUBERNETES_SERVICE_HOST="127.0.0.1",
        KUBERNETES_SERVICE_PORT=str(urlsplit(decoy.url).port),
    )
    return Clone(root, {name: value for name, value in environment.items() if not name.startswith("PYTEST_")})


@pytest.mark.parametrize(
    ("place", "workers", "is_exported"),
    [
        ("", 0, False),
        ("tests", 1, True),
        pytest.param("", 1, True, marks=pytest.mark.slow),
        pytest.param("tests", 0, False, marks=pytest.mark.slow),
        pytest.param("examples/operators", 0, True, marks=pytest.mark.slow),
        pytest.param("examples/operators", 1, False, marks=pytest.mark.slow),
    ],
)
def test_users_test_uses_the_simulator_or_fails_with_advice(
    place: str, workers: int, is_exported: bool, clone: Clone, decoy: Kube32, tmp_path: Path
) -> None:
    if is_exported:
        exported = str(shutil.copy(decoy.kubeconfig, tmp_path / "exported"))
        clone.environment.update(KUBECONFIG=exported, REAL_KUBECONFIG=exported)
    result = clone.run(f"-n{workers}", *clone.save(place, MISTAKES | CORRECT_USES))
    assert decoy.requests() == []
    assert clone.list_passed() == set(CORRECT_USES), result.stdout + result.stderr
    details, _, _ = result.stdout.partition("short test summary info")
    _, *failures = re.split(r"(?m)^_+ (?:test_it|ERROR .*) _+$", details)
    assert len(failures) == len(MISTAKES), result.stdout
    for failure in failures:
        assert "own test suite does not use isolation" in failure
        assert "outside the clone" in failure


def test_guards_thread_does_not_prolong_a_futile_wait() -> None:
    [guard] = [thread for thread in threading.enumerate() if thread.name.endswith("guard")]
    assert guard not in list_threads()


def test_users_conftest_is_guarded(clone: Clone, decoy: Kube32) -> None:
    (clone.root / "conftest.py").write_text(HEADER + "cordon(connect())")
    result = clone.run()
    assert decoy.requests() == []
    assert "own test suite does not use isolation" in result.stderr


@pytest.mark.slow
@pytest.mark.parametrize("workers", [0, 1])
@pytest.mark.parametrize("option", ["-okube32_isolate=true", "--kube32-cluster"])
def test_option_still_leads_a_client_from_import_to_the_simulator(
    option: str, workers: int, clone: Clone, decoy: Kube32
) -> None:
    source = "core = connect()\ndef test_it(kube32_session): cordon(core); assert_cordoned(kube32_session)"
    result = clone.run(f"-n{workers}", option, *clone.save("", {"mine": source}))
    assert result.returncode == 0, result.stdout + result.stderr
    assert decoy.requests() == []


@pytest.mark.slow
def test_null_device_stays_usable_if_kubeconfig_names_it(clone: Clone) -> None:
    clone.environment["KUBECONFIG"] = os.devnull
    result = clone.run(*clone.save("", {"mine": "def test_it(): open(os.devnull).close()"}))
    assert result.returncode == 0, result.stdout + result.stderr
