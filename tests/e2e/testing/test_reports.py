"""Test what the plugin adds to pytest's failure reports and warnings summary."""

import pytest

from tests.support.plugin import Suite

FAILURES = """
import contextlib
import pytest
from kubernetes import client, config

def pod(name, **container):
    containers = [{"name": "main", "image": "app:1", **container}]
    return {"metadata": {"name": name}, "spec": {"restartPolicy": "Never", "containers": containers}}

@pytest.mark.kube32(profile="kubernetes", clock="virtual")
def test_stuck(kube32):
    api = client.CoreV1Api(config.new_client_from_config())
    api.create_namespaced_pod("default", pod("huge", resources={"requests": {"cpu": "900"}}))
    with contextlib.suppress(client.ApiException):
        api.create_namespaced_pod("nowhere", pod("lost"))
    assert False

@pytest.mark.kube32(profile="kubernetes", clock="virtual")
def test_frozen(kube32):
    api = client.CoreV1Api(config.new_client_from_config())
    kube32.set_behavior(duration="30s", exit_code=0)
    api.create_namespaced_pod("default", pod("batch"))
    assert any(api.read_namespaced_pod("batch", "default").status.phase == "Succeeded" for _ in range(5))

@pytest.mark.kube32(clock="virtual")
def test_unrelated(kube32):
    api = client.CoreV1Api(config.new_client_from_config())
    kube32.advance("1m")
    assert any(api.list_namespaced_pod("default").items for _ in range(5))

def test_earlier_rejection(kube32_session):
    with contextlib.suppress(client.ApiException):
        client.CoreV1Api(config.new_client_from_config()).read_node("missing")

def test_later_failure(kube32_session):
    assert False
"""

WARNINGS = """
import pytest
from kubernetes import client, config

@pytest.mark.kube32(profile="kubernetes")
def test_client(kube32):
    with config.new_client_from_config() as api_client:
        for _ in range(2):
            client.CoreV1Api(api_client).list_namespaced_endpoints("default")

def test_fixture(kube32):
    policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "deny"}}
    kube32.create(policy | {"spec": {"podSelector": {}}})
"""


def test_failure_report_describes_the_cluster(suite: Suite) -> None:
    suite.write(test_app=FAILURES)
    result = suite.run("--tb=short")
    result.assert_outcomes(failed=4, passed=1)
    result.stdout.fnmatch_lines(
        [
            "*test_stuck*",
            "*kube32-sim: cluster of the kube32 fixture*",
            "  pods that are not ready or have restarted, in namespace default:",
            "    pod huge: Pending: 0/2 nodes are available: 2 Insufficient cpu*",
            "  warning events:",
            "    * Warning FailedScheduling pod/huge: *",
            "  rejected requests:",
            '    create pods/lost in nowhere: 404 namespaces "nowhere" not found',
            "*test_frozen*",
            "  hint: the virtual clock stood still with work due, while a client kept polling (get pods/batch in *",
        ]
    )
    assert result.stdout.str().count("hint:") == 1
    assert result.stdout.str().count("kube32-sim: cluster of") == 2


@pytest.mark.slow
def test_api_warnings_appear_in_the_summary_without_failing_the_test(suite: Suite) -> None:
    suite.write(test_app=WARNINGS)
    result = suite.run("-W", "error::UserWarning", "-rP")
    result.assert_outcomes(passed=2)
    assert "kube32_sim.warnings" not in result.stdout.str()
    assert result.stdout.str().count("ApiWarning: list endpoints in default: v1 Endpoints is deprecated") == 1
    result.stdout.fnmatch_lines(["*ApiWarning: networkpolicy*: kube32-sim stores NetworkPolicies but *"])


@pytest.mark.slow
def test_api_warnings_can_be_ignored_or_made_errors(suite: Suite) -> None:
    suite.write(test_app=WARNINGS)
    filters = ("-W", "error::kube32_sim.testing.ApiWarning", "-W", "ignore:list endpoints")
    result = suite.run(*filters)
    result.assert_outcomes(passed=2, errors=1)
    assert "Endpoints is deprecated" not in result.stdout.str()


def test_fault_rule_that_injected_nothing_is_reported(suite: Suite) -> None:
    suite.write(
        test_faults="""
        def test_cleared(kube32):
            kube32.api_fault("create", "podz", 500)
            kube32.clear_api_faults()

        def test_failing(kube32):
            kube32.api_fault("list", "pods", 429)
            assert False
        """
    )
    suite.run().stdout.fnmatch_lines(
        [
            "*hint: fault rule fault-1 (429 for list pods) injected nothing: 0 requests matched",
            "*ApiWarning: fault rule fault-1 (500 for create podz) injected nothing*",
        ]
    )


def test_report_lists_the_faults_injected_during_the_failed_test(suite: Suite) -> None:
    suite.write(
        test_faults="""
        from urllib.request import urlopen

        def test_earlier(kube32_session):
            kube32_session.api_fault("watch", "nodes", "reset")
            urlopen(kube32_session.url + "/api/v1/nodes?watch=1").read()

        def test_later(kube32_session):
            with urlopen(kube32_session.url + "/api/v1/pods?watch=1"):
                kube32_session.api_fault("watch", "pods", "reset")
            kube32_session.clear_api_faults()
            assert False
        """
    )
    result = suite.run("--tb=short")
    result.stdout.fnmatch_lines(
        ["  injected API faults:", "    fault-1 (* for watch nodes): 1 request"], consecutive=True
    )
    result.stdout.fnmatch_lines(["*test_later*", "  injected API faults:", "    fault-2 (* for watch pods): 1 request"])
    assert result.stdout.str().count("for watch nodes)") == 1


NOT_SIMULATED = """
import pytest

pytestmark = pytest.mark.kube32(profile="kubernetes")

def create_job(kube32, program):
    spec = {"restartPolicy": "Never", "containers": [{"name": "main", "image": "app:1", "command": [program]}]}
    job = {"backoffLimit": 1, "template": {"spec": spec}}
    kube32.create({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "j"}, "spec": job})

def test_wait_fails(kube32):
    create_job(kube32, "first")
    kube32.wait_for("job/j", "condition=Complete", timeout="1h")

def test_assertion_fails(kube32):
    create_job(kube32, "second")
    kube32.advance("1m")
    assert False

def test_passes(kube32):
    create_job(kube32, "third")
    kube32.wait_for("job/j", "condition=Failed")

@pytest.mark.kube32(on_unsimulated="assume")
def test_assumes(kube32):
    create_job(kube32, "fourth")
    kube32.wait_for("job/j", "condition=Complete")
"""


IGNORED_EXEC = """
from kubernetes import client, config, stream

def test_ignores_the_exit_code(kube32):
    spec = {"containers": [{"name": "c", "image": "db:1"}]}
    kube32.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "db"}, "spec": spec})
    kube32.wait_for("pod/db", "condition=Ready")
    config.load_kube_config()
    connect = client.CoreV1Api().connect_get_namespaced_pod_exec
    assert "ERROR" not in stream.stream(connect, "db", "default", command=["psql", "-l"], stdout=True)
"""


@pytest.mark.slow
def test_exec_that_is_not_simulated_causes_a_warning(suite: Suite) -> None:
    suite.write(test_app=IGNORED_EXEC)
    result = suite.run()
    result.assert_outcomes(passed=1)
    result.stdout.fnmatch_lines(["*ApiWarning: pod/db: exec of `psql -l`: *not simulated*on_exec*"])


def test_command_that_is_not_simulated_fails_its_job_and_is_reported_once(suite: Suite) -> None:
    suite.write(test_app=NOT_SIMULATED)
    result = suite.run("--tb=short", "-rN")
    result.assert_outcomes(failed=2, passed=2)
    for program in ("first", "second", "third", "fourth"):
        assert result.stdout.str().count(f'is not run: the program "{program}"') == 1, program
