"""Test that a warning about real boards reaches the test that deserves it, and that the documented filter hides it."""

import pytest

from tests.support.documents import Page, blocks
from tests.support.plugin import SETTINGS, Suite

AS_ERRORS = "error::kube32_sim.testing.ApiWarning"
POD = """
POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "box"},
    "spec": {"containers": [{"name": "main", "image": "busybox", "command": ["sleep", "3600"]}]},
}
"""
OPEN_EXEC = """
from kubernetes import client, config
from kubernetes.stream import stream

sessions = []


def test_opens(FIXTURE):
    FIXTURE.wait_for(FIXTURE.apply(POD), "condition=Ready")
    api = client.CoreV1Api(config.new_client_from_config(FIXTURE.kubeconfig))
    options = {"command": ["sh"], "stdin": True, "stdout": True, "_preload_content": False}
    sessions.append(stream(api.connect_get_namespaced_pod_exec, "box", "default", **options))
"""
CLOSE_EXEC = """

def test_closes(kube32_session):
    sessions[0].write_stdin("exit\\n")
    sessions[0].run_forever()
    (request,) = [each for each in kube32_session.requests() if each.subresource == "exec"]
    while request.code is None:  # The server has not finished the session yet.
        kube32_session.settle()
"""
VOLUME_TESTS = """
def test_volume(kube32):
    kube32.apply({**POD, "spec": {**POD["spec"], "volumes": [{"name": "cache", "emptyDir": {}}]}})


def test_scheduler(kube32):
    kube32.apply({**POD, "spec": {**POD["spec"], "schedulerName": "mine"}})
"""


def test_exec_that_stays_open_gets_its_warning(suite: Suite) -> None:
    suite.write(test_it=POD + OPEN_EXEC.replace("FIXTURE", "kube32"))
    assert suite.run().stdout.str().count("kube32 does not serve pods/exec") == 1


def test_exec_that_ends_in_a_later_test_warns_only_the_test_that_opened_it(suite: Suite) -> None:
    suite.write(test_it=POD + OPEN_EXEC.replace("FIXTURE", "kube32_session") + CLOSE_EXEC)
    result = suite.run("-W", AS_ERRORS)
    result.assert_outcomes(passed=2, errors=1)
    result.stdout.fnmatch_lines(["*ERROR at teardown of test_opens*", "*kube32 does not serve pods/exec*"])


@pytest.mark.parametrize(("has_filter", "errors"), [(False, 2), (True, 1)])
def test_documented_filter_hides_only_the_warning_about_a_volume(suite: Suite, has_filter: bool, errors: int) -> None:
    (settings,) = blocks(Page("docs/reference/profiles.md").text, "ini")
    rule = settings.splitlines()[-1] if has_filter else ""
    suite.settings(f"{SETTINGS}filterwarnings =\n    {AS_ERRORS}\n{rule}\n")
    suite.write(test_it=POD + VOLUME_TESTS)
    result = suite.run()
    result.assert_outcomes(passed=2, errors=errors)
    result.stdout.fnmatch_lines(["*ERROR at teardown of test_scheduler*"])
