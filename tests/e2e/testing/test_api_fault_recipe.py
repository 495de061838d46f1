"""Run the recipe in the guide on API errors against a suite with one planted bug for each of its faults."""

import re

import pytest

from tests.support.documents import Page, blocks
from tests.support.plugin import Suite

pytestmark = pytest.mark.slow

GUIDE = Page("docs/how-to/faults.md").text
(CONFTEST,) = blocks(GUIDE, "python")
PLANTED_BUGS = """
import time, unittest
from kubernetes import client, config, watch

def approve(api, name, *, work_seconds=0, reopens=True, retries=(409, 410)):
    "Approve a ConfigMap, and return whether a watch has shown the result."
    while True:
        try:
            selector = f"metadata.name={name}"
            stream = watch.Watch().stream
            for event in stream(api.list_namespaced_config_map, "default", field_selector=selector, timeout_seconds=60):
                if event["object"].data:
                    return True
                time.sleep(work_seconds)
                event["object"].data = {"approved": "yes"}
                api.replace_namespaced_config_map(name, "default", event["object"])
            if not reopens:
                return False
        except client.ApiException as error:
            if error.status not in retries:
                raise

def check(name, **options):
    with config.new_client_from_config() as api_client:
        api = client.CoreV1Api(api_client)
        api.create_namespaced_config_map("default", {"metadata": {"name": name}})
        assert approve(api, name, **options)

class TestApproval(unittest.TestCase):
    def test_correct_code(self):
        check("a", work_seconds=1.5)

    def test_second_watch_is_not_reopened(self):
        check("b")
        check("c", work_seconds=1.5, reopens=False)

    def test_expiry_is_not_handled(self):
        check("d", retries=[409])

    def test_conflict_is_not_retried(self):
        check("e", retries=[410])

def test_conflict_is_not_retried_on_its_own_cluster(kube32):
    check("f", retries=[410])

def test_cluster_may_be_closed_early(kube32):
    kube32.close()
"""


def test_planted_bugs_do_not_show_without_a_fault(suite: Suite) -> None:
    suite.write(conftest=CONFTEST, test_it=PLANTED_BUGS)
    suite.run("--kube32-cluster").assert_outcomes(passed=6)


@pytest.mark.parametrize(
    ("fault", "failures"),
    [
        ("closed-watch", ["test_second_watch_is_not_reopened"]),
        ("expired-watch", ["test_expiry_is_not_handled"]),
        ("conflict", ["test_conflict_is_not_retried", "test_conflict_is_not_retried_on_its_own_cluster"]),
    ],
)
def test_each_fault_finds_only_its_planted_bug(
    suite: Suite, monkeypatch: pytest.MonkeyPatch, fault: str, failures: list[str]
) -> None:
    (options,) = re.findall(rf"^API_FAULT={fault} pytest (.*)", GUIDE, re.M)
    monkeypatch.setenv("API_FAULT", fault)
    suite.write(conftest=CONFTEST, test_it=PLANTED_BUGS)

    result = suite.run(*options.split())

    assert re.findall(r"^FAILED \S+::(\w+)", result.stdout.str(), re.M) == failures
    result.assert_outcomes(passed=6 - len(failures), failed=len(failures))
