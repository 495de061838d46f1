"""Test which counts of 0 appear in the statuses of Jobs and DaemonSets."""

import pytest

from kube32_sim import Cluster
from tests.conformance.field_cases.helpers import apply_case


@pytest.mark.parametrize("strict", [False, True])
def test_kube32_writes_counts_of_zero(strict: bool) -> None:
    with Cluster(clock="virtual", strict=strict) as cluster:
        apply_case(cluster, 89)
        daemonset = cluster.get("daemonset/agent")["status"]
        assert daemonset["numberAvailable"] == 0
        assert daemonset["updatedNumberScheduled"] == 0
        assert "numberUnavailable" not in daemonset

        job = cluster.patch("job/task", {"metadata": {"labels": {"edited": "true"}}})["status"]
        assert job["succeeded"] == 0
        assert job["failed"] == 0

        (pod,) = cluster.list("pods")
        cluster.patch(f"pod/{pod['metadata']['name']}", {"status": {"phase": "Succeeded"}}, subresource="status")
        cluster.wait_for("job/task", "condition=Complete")
        assert cluster.get("job/task")["status"]["active"] == 0


def test_kubernetes_omits_counts_of_zero() -> None:
    with Cluster(clock="virtual", profile="kubernetes") as cluster:
        apply_case(cluster, 89)
        assert "numberAvailable" not in cluster.get("daemonset/agent")["status"]
        assert "succeeded" not in cluster.get("job/task")["status"]
