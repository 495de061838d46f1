"""Prepare a cluster once, and give each test its own copy."""

import pytest

WEB = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: "web:1"}]}
"""


@pytest.fixture(scope="session")
def kube32_template(kube32_session):
    kube32_session.apply(WEB)
    kube32_session.wait_for("deployment/web", "condition=Available")
    return kube32_session


def test_web_can_be_removed(kube32):
    kube32.delete("deployment/web")
    assert kube32.list("deployments") == []


def test_web_is_still_there(kube32):
    assert kube32.get("deployment/web")["status"]["readyReplicas"] == 1
