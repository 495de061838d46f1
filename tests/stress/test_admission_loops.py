"""Test that a mutating policy cannot keep a controller writing for ever."""

import io
import logging
import sys
from typing import Any

import pytest

from kube32_sim import Cluster
from kube32_sim.testing import Kube32
from tests.support import policies
from tests.support.capped import run_capped
from tests.support.objects import (
    deployment_manifest,
    service,
    with_kind,
    workload,
)

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="needs a cap on CPU time")


def install_policy(cluster: Kube32, operation: str, resource: str, *operations: str) -> None:
    """Install a policy with JSON Patch operations. In them, `CHANGING` is a string that differs for each write."""
    changing = "(oldObject == null ? 'new' : oldObject.metadata.resourceVersion)"
    patch = f"[{', '.join(f'JSONPatch{{{each}}}' for each in operations)}]".replace("CHANGING", changing)
    rule = {"operations": [operation], "apiGroups": ["*"], "apiVersions": ["*"], "resources": [resource]}
    api_version = {"apiVersion": "admissionregistration.k8s.io/v1"}
    cluster.apply(api_version | {"kind": "MutatingAdmissionPolicy"} | policies.mutating_policy(patch, rules=[rule]))
    binding = {"kind": "MutatingAdmissionPolicyBinding", "metadata": {"name": "b"}, "spec": {"policyName": "p"}}
    cluster.apply(api_version | binding)


def setting(path: str, value: str) -> str:
    return f"op: 'add', path: '{path}', value: {value}"


STAMP = setting("/metadata/annotations", "{'stamp': CHANGING}")
LOOPS = {
    "undone spec": ("UPDATE", "replicasets", setting("/spec/replicas", "2"), STAMP),
    "undone status": ("UPDATE", "replicasets/status", setting("/status/replicas", "int(CHANGING)")),
    "other template": ("CREATE", "replicasets", setting("/spec/template/metadata/annotations", "{'a': 'b'}")),
    "lost labels": ("CREATE", "pods", setting("/metadata/labels", "{'app': 'other'}")),
    "other name": ("CREATE", "pods", setting("/metadata/name", "'same'")),
    "endpoints": ("UPDATE", "endpoints", setting("/subsets", "[]"), STAMP),
}


def run_loop(case: str) -> Any:
    """Return the warnings that a day under a policy logs, and the ready replicas after the policy's removal."""
    warnings = io.StringIO()
    logging.basicConfig(stream=warnings)
    with Cluster(profile="kubernetes", clock="virtual") as cluster:
        cluster.apply([deployment_manifest("web", 2), with_kind("Service", service("web", {"app": "web"}))])
        cluster.wait_for("deployment/web", "rollout")
        install_policy(cluster, *LOOPS[case])
        cluster.patch("deployment/web", {"spec": {"replicas": 3, "template": {"spec": {"hostname": "new"}}}})
        cluster.advance("24h")
        cluster.delete("mutatingadmissionpolicy/p")
        (web,) = cluster.wait_for("deployment/web", lambda web: web["status"]["updatedReplicas"] == 3)
        return warnings.getvalue(), web["status"]["updatedReplicas"]


@pytest.mark.sample(1)
@pytest.mark.parametrize("case", LOOPS)
def test_controller_that_admission_keeps_undoing_is_paused_and_recovers(case: str) -> None:
    warnings, updated = run_capped(run_loop, case)
    assert "simulator's limit of 100 such writes" in warnings
    assert updated == 3


@pytest.mark.slow
@pytest.mark.parametrize("change", [STAMP, setting("/metadata/labels/tier", "'set-by-policy'")])
def test_policy_may_change_every_pod_of_a_large_workload(change: str) -> None:
    with Cluster(profile="kubernetes", nodes=3, clock="virtual") as cluster:
        install_policy(cluster, "CREATE", "pods", change)
        web = {"apiVersion": "apps/v1", "kind": "ReplicaSet", **workload("web", replicas=250)}
        web["spec"]["template"]["metadata"]["labels"]["tier"] = "set-by-user"
        cluster.apply(web)
        cluster.settle()
        assert len(cluster.list("pods")) == 250
