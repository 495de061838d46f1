"""Run suites that were written for kind with `--kube32-cluster`."""

import pytest

from tests.support.plugin import Suite

CONFTEST = """
import atexit, os, pathlib, yaml

URL = yaml.safe_load(pathlib.Path(os.environ["KUBECONFIG"]).read_text())["clusters"][0]["cluster"]["server"]
atexit.register(lambda: pathlib.Path("at-exit").write_text(os.environ["KUBECONFIG"]))
"""
TESTS = """
import subprocess
from conftest import URL

def test_kubectl():
    subprocess.run(["kubectl", "get", "node/linux-0"], check=True)
    subprocess.run(["kubectl", "create", "namespace", "once"], check=True)
    subprocess.run(["kubectl", "config", "set-context", "--current", "--namespace=once"], check=True)

def test_fixture(kube32_session):
    assert kube32_session.url == URL
    kube32_session.get("namespace/once")

def test_fails():
    subprocess.run(["kubectl", "get", "secret/missing"], check=True)
"""
CLUSTER = ("--kube32-cluster", "-o", "kube32_profile=kubernetes")


def test_suite_uses_the_cluster_from_import_until_exit(suite: Suite, monkeypatch: pytest.MonkeyPatch) -> None:
    own = suite.home / "own-kubeconfig"
    own.write_text("untouched")
    monkeypatch.setenv("KUBECONFIG", str(own))
    suite.write(conftest=CONFTEST, test_it=TESTS)
    result = suite.run(*CLUSTER)

    result.assert_outcomes(passed=2, failed=1)
    result.stdout.fnmatch_lines(["*get secrets/missing in once: 404*"])
    result.stdout.no_fnmatch_line("*no request arrived*")
    assert own.read_text() == "untouched"
    assert (suite.home / "at-exit").read_text() != str(own)


def test_only_the_fault_that_no_test_has_triggered_gets_a_warning(suite: Suite) -> None:
    suite.write(
        test_it="""
        import urllib.error, urllib.request, pytest

        @pytest.fixture(scope="module", autouse=True)
        def fault_for_a_later_test(kube32_session):
            kube32_session.api_fault("list", "nodes", 503)

        def test_unused_fault(kube32_session):
            kube32_session.api_fault("create", "pods", 500)

        def test_later(kube32_session):
            with pytest.raises(urllib.error.HTTPError, match="503") as raised:
                urllib.request.urlopen(f"{kube32_session.url}/api/v1/nodes")
            raised.value.close()
        """
    )
    result = suite.run(*CLUSTER)
    result.assert_outcomes(passed=2, warnings=1)
    result.stdout.fnmatch_lines(["*ApiWarning: fault rule fault-2 (500 for create pods) injected nothing*"])


@pytest.mark.slow
def test_each_xdist_worker_has_its_own_cluster(suite: Suite) -> None:
    suite.write(conftest=CONFTEST, test_it=TESTS)
    result = suite.run(*CLUSTER, "-n", "2", "--dist=each", "-k", "kubectl")
    result.assert_outcomes(passed=2)
    result.stdout.no_fnmatch_line("*no request arrived*")


@pytest.mark.slow
def test_suite_that_sends_no_request_is_told_so(suite: Suite) -> None:
    suite.write(test_it="def test_other_cluster(): ...")
    suite.run(*CLUSTER).stdout.fnmatch_lines(["*no request arrived*another kubeconfig*"])


@pytest.mark.slow
def test_invalid_setting_is_a_usage_error(suite: Suite) -> None:
    result = suite.run("--kube32-cluster", "-o", "kube32_profile=kind")
    assert result.ret == pytest.ExitCode.USAGE_ERROR
    result.stderr.fnmatch_lines(["ERROR: --kube32-cluster: * for profile: must be one of *"])
