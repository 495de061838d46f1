"""Run suites whose `kube32` fixture starts as a copy of `kube32_template`."""

from pathlib import Path

import pytest

from tests.support.plugin import Suite
from tests.support.servers import CLONE

EXAMPLE = (CLONE / "examples/templates/test_template.py").read_text()
MORE_TESTS = """
import os, pathlib, subprocess

def read_default():
    return pathlib.Path(os.environ["KUBECONFIG"]).read_text()

@pytest.fixture
def early():
    return subprocess.run(["kubectl", "delete", "deployment/web"], capture_output=True, text=True)

def test_early_fixture_cannot_change_the_template(early, kube32):
    assert "this cluster is the template" in early.stderr
    assert kube32.get("deployment/web")
    assert read_default() == pathlib.Path(kube32.kubeconfig).read_text()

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
import subprocess, urllib.error, urllib.request, pytest

WATCHES = []

@pytest.fixture(scope="session")
def kube32_template(kube32_session):
    subprocess.run(["kubectl", "create", "deployment", "web", "--image=web"], check=True)
    WATCHES.append(urllib.request.urlopen(f"{kube32_session.url}/api/v1/secrets?watch=1", timeout=120))
    yield kube32_session
    subprocess.run(["kubectl", "delete", "deployment/web"], check=True)

def test_request_is_forbidden(kube32_template):
    with pytest.raises(urllib.error.HTTPError, match="403") as caught:
        urllib.request.urlopen(f"{kube32_template.url}/api/v1/secrets")
    assert b"in a test that has kube32" in caught.value.read()

def test_earlier_watch_ends(kube32_template):
    assert WATCHES[0].read() == b""

def test_methods_work(kube32_template):
    kube32_template.patch("deployment/web", {"spec": {"replicas": 2}})

def test_hint_in_a_copy_names_the_setting(kube32):
    subprocess.run(["kubectl", "rollout", "history", "deployment/web"], check=True)
"""
LOCAL_OPERATOR = """
import pytest
from kube32_sim.cluster.python_api.handle import get_running_cluster

POD = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "operator"}}
WATCH = "kubectl get --raw /api/v1/%s?watch=1"

@pytest.fixture(scope="session")
def kube32_template(kube32_session):
    script = f"kubectl get --raw /api/v1/namespaces/idle && exec sleep 600; {WATCH % 'nodes'} & {WATCH % 'secrets'}"
    kube32_session.run_locally(image="operator", command=["sh", "-c", script])
    kube32_session.apply(POD | {"spec": {"containers": [{"name": "main", "image": "operator"}]}})
    for kind in ("nodes", "secrets"):
        kube32_session.wait_for_watch(kind, timeout=120)
    return kube32_session

def test_local_program_is_served_by_the_template(kube32_template):
    kube32_template.run_locally(image="task", command=["sh", "-c", WATCH % "services"])
    spec = {"restartPolicy": "Never", "containers": [{"name": "main", "image": "task"}]}
    kube32_template.apply(POD | {"metadata": {"name": "task"}, "spec": spec})
    kube32_template.wait_for_watch("services", timeout=120)

def test_operator_watches_the_copy_but_the_task_does_not(monkeypatch, request):
    monkeypatch.setattr("kube32_sim.testing.templates.OTHER_WATCHES_TIMEOUT", 120)
    assert get_running_cluster(request.getfixturevalue("kube32")).engine.watchers() == 2

@pytest.fixture
def idle(kube32_template, monkeypatch):
    kube32_template.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "idle"}})
    monkeypatch.setattr("kube32_sim.testing.templates.WATCH_TIMEOUT", 0)

def test_operator_never_watches(idle, kube32): ...
"""


@pytest.fixture
def suite(pytester: pytest.Pytester, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Suite:
    return Suite(pytester, monkeypatch, tmp_path)


@pytest.mark.parametrize("options", [(), pytest.param(("-n", "2"), marks=pytest.mark.slow)], ids=["serial", "xdist"])
def test_each_test_gets_its_own_copy(suite: Suite, options: tuple[str, ...]) -> None:
    suite.write(test_it=EXAMPLE + MORE_TESTS)
    result = suite.run("-o", "kube32_tls_self_signed=true", *options)
    result.assert_outcomes(passed=4, failed=1, errors=2)
    output = result.stdout.str()
    assert "copy of kube32_template: a copy cannot change profile from 'kube32' to 'kubernetes'" in output
    assert "copy of kube32_template: it must return a cluster" in output
    assert "cluster of the kube32 fixture" in output
    assert "kube32-sim: cluster of the kube32_session fixture" not in output
    assert "a client sent requests to the cluster of the kube32_session fixture" in output  # The early fixture did.


@pytest.mark.slow
def test_template_refuses_clients_from_its_return_until_its_teardown(suite: Suite) -> None:
    suite.write(test_it=STALE_CLIENT)
    result = suite.run()
    result.assert_outcomes(passed=4)
    result.stdout.fnmatch_lines(["*no rollout history*use the pytest setting kube32_profile = kubernetes*"])


@pytest.mark.slow
def test_copy_waits_for_the_watches_of_local_programs(suite: Suite) -> None:
    suite.write(test_it=LOCAL_OPERATOR)
    result = suite.run("-o", "kube32_tls_self_signed=true", "-o", "kube32_authorization_mode=AlwaysAllow")
    result.assert_outcomes(passed=2, errors=1)
    result.stdout.fnmatch_lines(["*pod/operator in default had an open watch in kube32_template, but opened none*"])


LAZY_ANNOTATIONS = """
import typing, urllib.error, urllib.request, pytest

if typing.TYPE_CHECKING:
    from kube32_sim.testing import Kube32

@pytest.fixture(scope="session")
def kube32_template(kube32_session: Kube32) -> Kube32:
    return kube32_session

def test_copy(kube32: Kube32): ...

def test_client_of_the_template(kube32: Kube32, kube32_template: Kube32):
    with pytest.raises(urllib.error.HTTPError, match="403"):
        urllib.request.urlopen(f"{kube32_template.url}/api/v1/secrets")
"""


def test_annotations_of_a_test_may_name_what_only_type_checkers_import(suite: Suite) -> None:
    suite.write(test_it=LAZY_ANNOTATIONS)
    result = suite.run()
    result.assert_outcomes(passed=2, warnings=1)
