"""Use the simulator's late imports in tests whose mocks unload every module that was imported under them."""

import pytest

from tests.support.plugin import Suite

MOCKED_MODULE = """
import sys, pytest
from unittest.mock import MagicMock, patch

@pytest.fixture(autouse=True)
def micropython():
    with patch.dict(sys.modules, machine=MagicMock()):
        yield
"""
# The module imports neither the simulator nor a client, because that would load their libraries before any mock.
HEADER = """
import subprocess, pytest

pytestmark = pytest.mark.parametrize("turn", [1, 2])

def build(api_version, kind, name, **fields):
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}

def start_script(cluster, script):
    container = {"name": "main", "image": "busybox", "command": ["sh", "-c", script]}
    cluster.apply(build("v1", "Pod", "script", spec={"restartPolicy": "Never", "containers": [container]}))

def wait_for_output(cluster):
    cluster.wait_for("pod/script", "jsonpath={.status.phase}=Succeeded", timeout="1h")
    return cluster.logs("script")

def kubectl(*args):
    return subprocess.run(["kubectl", *args], check=True, stdout=subprocess.PIPE, text=True).stdout
"""
SCRIPT = """
def test_scheduler_and_shell(kube32, turn):
    start_script(kube32, f"echo led{turn} | grep -E 'l.d{turn}+'")
    assert wait_for_output(kube32) == f"led{turn}\\n"
"""
FEATURES = """
@pytest.mark.kube32(tls_self_signed=True)
def test_tls_tokens_and_protobuf(kube32, turn):
    token = kubectl("create", "token", "default").strip()
    assert "system:serviceaccount:default:default" in kubectl("auth", "whoami", f"--token={token}")
    kubectl("create", ["job", "deployment"][turn - 1], "led", "--image=led:1")
    assert "apiserver_request_total" in kubectl("get", "--raw=/metrics")

def test_factory_yaml_and_sqlite(kube32_factory, tmp_path, turn):
    cluster = kube32_factory(store=f"sqlite:{tmp_path}/store.db")
    cluster.apply(f"apiVersion: v1\\nkind: ConfigMap\\nmetadata:\\n  name: pins-{turn}\\n")
    with cluster.copy(store="memory") as copy:
        assert copy.get(f"configmap/pins-{turn}")

def test_time_zone(kube32, turn):
    kubectl("create", "cronjob", "tick", "--image=busybox", "--schedule=* * * * *")
    kube32.patch("cronjob/tick", {"spec": {"timeZone": ["Europe/Paris", "Asia/Tokyo"][turn - 1]}})
    kube32.advance("1m")
    assert kube32.list("jobs")

def test_script_that_outlives_a_test(kube32_session, turn):
    if turn == 1:
        start_script(kube32_session, "sleep 1800; sh -c 'exit 4'; echo $?")
        kube32_session.wait_for("pod/script", "condition=Ready")
    else:
        assert wait_for_output(kube32_session) == "4\\n"
"""
CEL = """
def build_crd(rule):
    size = {"type": "integer", "x-kubernetes-validations": [{"rule": rule}]}
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"size": size}}}
    spec = {"group": "example.com", "scope": "Namespaced", "names": {"kind": "Led", "plural": "leds"},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}]}
    return build("apiextensions.k8s.io/v1", "CustomResourceDefinition", "leds.example.com", spec=spec)

def test_crd_rules(kube32, turn):
    with pytest.raises(Exception, match="compilation failed"):
        kube32.apply(build_crd(f"self.nothing({turn})"))
    for rule in ("self < 5", f"self < {turn}"):
        kube32.apply(build_crd(rule))
        with pytest.raises(Exception, match="failed rule"):
            kube32.apply(build("example.com/v1", "Led", "red", size=9))

def test_admission_policy(kube32, turn):
    api = "admissionregistration.k8s.io/v1"
    def apply_policy(expression):
        rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["secrets"]}
        spec = {"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": expression}],
                "variables": [{"name": "length", "expression": "object.metadata.name.size()"}]}
        kube32.apply(build(api, "ValidatingAdmissionPolicy", "names", spec=spec))

    with pytest.raises(Exception, match="is invalid.*compilation failed"):
        apply_policy(f"nothing({turn})")
    apply_policy("variables.length > 1")  # A session's cluster keeps the compiled policy of the first turn.
    binding = {"policyName": "names", "validationActions": ["Deny"]}
    kube32.apply(build(api, "ValidatingAdmissionPolicyBinding", "names", spec=binding))
    kube32.create(build("v1", "Secret", f"long-{turn}"))
    with pytest.raises(Exception, match="failed expression"):
        kube32.create(build("v1", "Secret", "s"))

def test_mutating_policy(kube32, turn):
    api = "admissionregistration.k8s.io/v1"
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["configmaps"]}
    mutation = {"patchType": "ApplyConfiguration", "applyConfiguration": {"expression": "Object{immutable: true}"}}
    spec = {"matchConstraints": {"resourceRules": [rule]}, "mutations": [mutation], "reinvocationPolicy": "Never"}
    kube32.apply(build(api, "MutatingAdmissionPolicy", "freeze", spec=spec))
    kube32.apply(build(api, "MutatingAdmissionPolicyBinding", "freeze", spec={"policyName": "freeze"}))
    assert kube32.create(build("v1", "ConfigMap", f"pins-{turn}"))["immutable"] is True
"""
EARLIER_MOCKS = {
    "class": MOCKED_MODULE.replace("autouse=True", "scope='class'")
    + """
@pytest.mark.usefixtures("micropython")
class TestScript:
    def test_without_a_cluster(self): pass
    def test_with_a_cluster(self, kube32): pass
""",
    "test": MOCKED_MODULE
    + """
def test_without_a_cluster(): pass
def test_with_a_cluster(request): request.getfixturevalue("kube32")
""",
}


@pytest.mark.sample(1)
@pytest.mark.parametrize("clock", ["ticking", "shared"])
def test_clusters_work_after_a_mocked_module(suite: Suite, clock: str) -> None:
    suite.write(conftest=MOCKED_MODULE, test_it=HEADER + SCRIPT + FEATURES)
    suite.run(f"-okube32_clock={clock}", "-okube32_profile=kubernetes").assert_outcomes(passed=10)


TIMESTAMPS = """
import sys, urllib.request
from datetime import datetime
from email.utils import parsedate_to_datetime
from unittest.mock import MagicMock, patch

@pytest.fixture(autouse=True)
def micropython(turn):
    with patch.dict(sys.modules, {"time": MagicMock()} if turn == 1 else {}):
        yield

def test_timestamps(kube32, turn):
    kube32.apply(build("v1", "Pod", "led", spec={"containers": [{"name": "led", "image": "led:1"}]}))
    [pod] = kube32.wait_for("pod/led", "condition=Ready")
    created = datetime.fromisoformat(pod["metadata"]["creationTimestamp"])
    with urllib.request.urlopen(kube32.url + "/version") as response:
        assert abs(parsedate_to_datetime(response.headers["Date"]) - created).total_seconds() < 60

    lease = build("coordination.k8s.io/v1", "Lease", "led", spec={"renewTime": "2026-01-01T02:00:00.000001+02:00"})
    assert kube32.create(lease)["spec"]["renewTime"] == "2026-01-01T00:00:00.000001Z"
    event = build("v1", "Event", "led", involvedObject={}, lastTimestamp="2026-01-01T02:00:00+02:00")
    assert kube32.create(event)["lastTimestamp"] == "2026-01-01T00:00:00Z"
"""


@pytest.mark.sample(1)
@pytest.mark.parametrize("clock", ["ticking", "shared", "virtual"])
def test_clusters_work_under_and_after_a_stub_of_time(suite: Suite, clock: str) -> None:
    suite.write(test_it=HEADER + TIMESTAMPS)
    suite.run(f"-okube32_clock={clock}").assert_outcomes(passed=2)


@pytest.mark.slow
def test_late_imports_work_under_a_stub_of_time(suite: Suite) -> None:
    suite.write(conftest=MOCKED_MODULE.replace("machine=", "time="), test_it=HEADER + SCRIPT + FEATURES)
    suite.run("-okube32_profile=kubernetes").assert_outcomes(passed=10)


@pytest.mark.sample(1)
@pytest.mark.parametrize("fixture", ["kube32_session", "kube32"])
def test_cel_works_after_a_mocked_module(suite: Suite, fixture: str) -> None:
    suite.write(conftest=MOCKED_MODULE, test_it=HEADER + CEL.replace("kube32", fixture))
    suite.run("-okube32_profile=kubernetes").assert_outcomes(passed=6)


@pytest.mark.slow
@pytest.mark.parametrize("place", EARLIER_MOCKS)
def test_libraries_survive_a_mock_that_begins_before_the_first_fixture(suite: Suite, place: str) -> None:
    suite.write(
        test_a=EARLIER_MOCKS[place],
        test_b="def test_own_import(): import numpy",
        test_c=HEADER + "@pytest.mark.kube32(profile='kubernetes', tls_self_signed=True)" + SCRIPT,
    )
    suite.run().assert_outcomes(passed=5)


@pytest.mark.slow
def test_libraries_survive_a_nested_run_of_pytest(suite: Suite) -> None:
    nested = """
import yaml  # As the official client does. The nested run would import it before any fixture, and then unload it.

def test_own_plugin(pytester, monkeypatch):
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    pytester.makepyfile("def test_inner(kube32): pass")
    pytester.runpytest_inprocess("-pkube32_sim.testing.plugin").assert_outcomes(passed=1)
"""
    suite.write(
        test_a=nested,
        test_b="def test_own_import(): import numpy",
        test_c=HEADER + "@pytest.mark.kube32(profile='kubernetes', tls_self_signed=True)" + SCRIPT,
    )
    suite.run("-ppytester").assert_outcomes(passed=4)


@pytest.mark.slow
def test_suite_cluster_restores_a_library_whose_stub_was_deleted(suite: Suite) -> None:
    tests = """
import sys

def test_stub():
    sys.modules["cryptography"] = object()
    del sys.modules["cryptography"]

def test_own_import():
    import cryptography.x509
    assert cryptography.x509.Name
"""
    suite.write(test_it=tests)
    suite.run("--kube32-cluster").assert_outcomes(passed=2)


@pytest.mark.slow
def test_suite_cluster_works_after_a_mocked_module(suite: Suite) -> None:
    test = """
def test_grep(turn):
    kubectl("run", f"p{turn}", "--image=busybox", "--restart=Never", "--", "sh", "-c", f"echo {turn} | grep -E {turn}+")
    kubectl("wait", f"pod/p{turn}", "--for=jsonpath={.status.phase}=Succeeded", "--timeout=60s")
"""
    suite.write(conftest=MOCKED_MODULE, test_it=HEADER + test)
    suite.run("--kube32-cluster", "-okube32_profile=kubernetes").assert_outcomes(passed=2)


@pytest.mark.slow
@pytest.mark.parametrize("clock", ["ticking", "shared"])
def test_scheduler_works_after_pyfakefs(suite: Suite, clock: str) -> None:
    suite.write(test_it=HEADER + SCRIPT.replace("(kube32, turn)", "(kube32, fs, turn)"))
    result = suite.run("-ppyfakefs.pytest_plugin", f"-okube32_clock={clock}", "-okube32_profile=kubernetes")
    result.assert_outcomes(passed=2)


@pytest.mark.slow
def test_preloaded_library_can_be_hidden_as_the_reference_says(suite: Suite) -> None:
    tests = """
import sys, pytest
from unittest.mock import patch

def test_with_a_cluster(kube32): pass

@pytest.fixture(scope="module")
def without_cryptography():
    with patch.dict(sys.modules, {"cryptography": None, "cryptography.x509": None}):
        yield

@pytest.mark.parametrize("turn", [1, 2])
def test_missing_library(without_cryptography, turn):
    with pytest.raises(ImportError):
        from cryptography.x509 import Name
"""
    suite.write(test_it=tests)
    suite.run().assert_outcomes(passed=3)


@pytest.mark.slow
def test_default_profile_ignores_a_broken_library(suite: Suite) -> None:
    suite.write(
        numpy="import warnings; warnings.warn('too old'); raise RuntimeError('built for another processor')",
        test_it="def test_it(kube32): assert kube32.list('nodes')",
    )
    suite.run().assert_outcomes(passed=1, warnings=0)
