"""Test the plugin's settings, templates and clocks under firmware 0.2."""

import pytest

from tests.support.plugin import Suite

TESTS = """
import time

import pytest
from kubernetes import client, config

from tests.support.release_app import APP, wait_for_app


@pytest.fixture(scope="session")
def kube32_template(kube32_session):
    kube32_session.apply(APP)
    wait_for_app(kube32_session)
    return kube32_session


@pytest.mark.parametrize("replicas", [3, 1])
def test_scale(kube32, replicas):
    apps = client.AppsV1Api(config.new_client_from_config())
    assert apps.read_namespaced_stateful_set("db", "default").status.ready_replicas == 2
    apps.patch_namespaced_stateful_set_scale("db", "default", {"spec": {"replicas": replicas}})
    kube32.wait_for("statefulset/db", f"jsonpath={{.status.readyReplicas}}={replicas}")


def test_lost_board(kube32):
    kube32.fault("generic-1", "stopped")
    if kube32.options.clock == "shared":
        time.sleep(400)
    else:
        kube32.advance(400)
    core = client.CoreV1Api(config.new_client_from_config())
    left = core.list_namespaced_pod("default", field_selector="spec.nodeName=generic-1").items
    assert sorted(pod.metadata.labels["app"] for pod in left) == ["agent", "db"]
"""


@pytest.mark.slow
@pytest.mark.parametrize("clock", ["shared", "ticking", "virtual"])
def test_suite_with_a_template_and_the_official_client(suite: Suite, clock: str) -> None:
    settings = ("kube32_firmware = 0.2", "kube32_strict = true", "kube32_nodes = generic=2", f"kube32_clock = {clock}")
    suite.settings("\n".join(("[pytest]", *settings)))
    suite.write(test_app=TESTS)
    suite.run().assert_outcomes(passed=3, warnings=0)
