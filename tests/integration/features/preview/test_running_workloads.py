"""Test the warnings about running pods that a change leaves alone, but that could not be replaced after it."""

import pytest

from tests.integration.features.preview.exports import (
    MODE_VARIABLE,
    build_object,
    namespace,
    pod_denying_policy,
    running,
    service,
    updated,
    webhook,
)
from tests.integration.features.preview.helpers import NODES, machine, quota
from tests.support import objects

WEB = running("web", "a")
CONFIGURED = running(
    "web", "a", containers=[objects.container(env=[MODE_VARIABLE])], nodeSelector={"kubernetes.io/hostname": "a"}
)
EXISTING = [*NODES, objects.config_map_manifest(MODE="old"), *CONFIGURED]
EXACT_QUOTA = quota(pods="1")
BREAKING_CHANGES = {
    "must specify cpu": [quota(cpu="1")],
    "Insufficient cpu": [
        build_object("v1", "LimitRange", "limits", limits=[{"type": "Container", "min": {"cpu": "9"}}])
    ],
    "violates PodSecurity": [namespace("default", labels={"pod-security.kubernetes.io/enforce": "restricted"})],
    "untolerated taint": [machine("a", taints=[{"key": "retired", "effect": "NoSchedule"}])],
    "key MODE": [updated(objects.config_map_manifest(), "data", MODE=None)],
    "ValidatingAdmissionPolicy": pod_denying_policy(),
}


@pytest.mark.parametrize(("reason", "manifests"), BREAKING_CHANGES.items(), ids=BREAKING_CHANGES)
def test_change_that_prevents_a_replacement_is_named(passing_preview, reason, manifests):
    err = passing_preview(EXISTING, manifests)
    assert "Deployment/web could not be replaced" in err
    assert reason in err


def test_harmless_change_gets_no_warning(passing_preview):
    assert "Warning" not in passing_preview(EXISTING, [EXACT_QUOTA, objects.config_map_manifest(MODE="new")])


def test_pod_that_could_not_be_replaced_before_the_change_is_not_named(passing_preview):
    assert "Warning" not in passing_preview([*NODES, *running("web", "a", nodeSelector={"a": "b"})], [EXACT_QUOTA])


def test_workloads_beyond_the_limit_are_named(passing_preview, monkeypatch):
    monkeypatch.setattr("kube32_sim.features.preview.questions.apply.running_workloads.MAX_REPLACED_PODS", 0)
    assert "Deployment/web: not checked, because replacements are tried" in passing_preview(EXISTING, [EXACT_QUOTA])


@pytest.mark.parametrize(("name", "is_named"), [("typo", True), ("web", False)])
def test_new_webhook_without_a_backend_is_named(passing_preview, name, is_named):
    err = passing_preview([*NODES, *WEB, service("web")], [webhook(name)])
    assert ("the missing Service default/typo" in err) == is_named
