"""Run suites whose `kube32` fixture starts as a copy of `kube32_template`."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.support.plugin import Suite
from tests.support.servers import CLONE

pytest_plugins = ["pytester"]

EXAMPLE = (CLONE / "examples/templates/test_template.py").read_text()
MORE_TESTS = """
import os, pathlib, subprocess

def read_default():
    return pathlib.Path(os.environ["KUBECONFIG"]).read_text()

@pytest.fixture
def early():
    assert "no-simulated-cluster" in read_default()
    yield
    assert "no-simulated-cluster" in read_default()

def test_early_fixture_cannot_change_the_template(early, kube32):
    assert kube32.url in read_default()

@pytest.fixture
def deliberate(kube32_template):
    assert kube32_template.url in read_default()

def test_fixture_can_ask_for_the_template(tmp_path, deliberate, kube32): ...

@pytest.mark.kube32(nodes=3, clock="virtual")
def test_kubectl_reaches_the_copy(kube32, kube32_session, kube32_factory):
    subprocess.run(["kubectl", "delete", "deployment/web"], check=True)
    assert [len(each.list("deployments")) for each in (kube32, kube32_session, kube32_factory())] == [0, 1, 0]
    assert len(kube32.list("nodes")) == 3

def test_failure(kube32):
    kube32.patch("deployment/web", {"spec": {"template": {"spec": {"nodeSelector": {"a": "b"}}}}})
    kube32.advance(10)
    assert False

@pytest.mark.kube32(profile="kubernetes")
def test_other_profile(kube32): ...

@pytest.mark.parametrize("kube32_template", ["text"])
def test_wrong_value(kube32): ...
"""
STALE_CLIENT = """
import os, subprocess

@pytest.fixture(scope="module")
def kubectl():
    command = ["kubectl", "--kubeconfig", os.environ["KUBECONFIG"]]
    subprocess.run([*command, "get", "nodes"], check=True)
    return lambda *words: subprocess.run([*command, *words], check=True, capture_output=True, text=True).stdout

@pytest.fixture(scope="module")
def token(kubectl):
    kubectl("create", "serviceaccount", "operator")
    return kubectl("create", "token", "operator").strip()

def test_mistake(kubectl, kube32):
    kubectl("get", "secrets")
    subprocess.run(["kubectl", "rollout", "history", "deployment/web"], check=True)

def test_on_purpose(kubectl, kube32, kube32_session):
    kubectl("get", "pods")

def test_program_of_the_template(kubectl, token, kube32):
    kubectl("auth", "whoami", "--token", token)
"""
EXPLORED = """
import urllib.request

def test_explored(kube32):
    url = f"{kube32.url}/apis/apps/v1/namespaces/default/deployments/web"
    urllib.request.urlopen(urllib.request.Request(url, method="DELETE")).close()
"""


@pytest.fixture
def suite(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Suite:
    return Suite(pytester, monkeypatch, tmp_path)


@pytest.mark.parametrize("options", [(), pytest.param(("-n", "2"), marks=pytest.mark.slow)], ids=["serial", "xdist"])
def test_each_test_gets_its_own_copy(suite: Suite, options: tuple[str, ...]) -> None:
    suite.write(test_it=EXAMPLE + MORE_TESTS)
    result = suite.run("-o", "kube32_tls_self_signed=true", *options)
    result.assert_outcomes(passed=5, failed=1, errors=2)
    output = result.stdout.str()
    assert "copy of kube32_template: a copy cannot change profile from 'kube32' to 'kubernetes'" in output
    assert "copy of kube32_template: it must return a cluster" in output
    assert "cluster of the kube32 fixture" in output
    assert "cluster of the kube32_session fixture" not in output


@pytest.mark.slow
def test_exploration_injects_faults_into_the_copy(suite: Suite) -> None:
    suite.write(test_it=EXAMPLE + EXPLORED)
    result = suite.run("-v", "-k", "test_explored", "--kube32-explore", "--kube32-explore-max-runs=2")
    result.stdout.fnmatch_lines(["*test_explored: 2 faults*", "*delete*deployments*"])


@pytest.mark.slow
def test_client_of_the_template_causes_a_warning(suite: Suite) -> None:
    suite.write(test_it=EXAMPLE + STALE_CLIENT)
    result = suite.run("-o", "kube32_tls_self_signed=true")
    result.assert_outcomes(passed=5)
    [warning] = [line for line in result.outlines if "went to kube32_template" in line]
    assert "ApiWarning: list secrets in default" in warning
    result.stdout.fnmatch_lines(["*no rollout history*use the pytest setting kube32_profile = kubernetes*"])
