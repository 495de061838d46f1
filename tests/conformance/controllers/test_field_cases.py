"""Test the field cases about controllers."""

import pytest

from kube32_sim import Cluster
from kube32_sim.testing import Kube32
from tests.conformance.field_cases.helpers import apply_case, find_case, list_running
from tests.support.objects import manifest


@pytest.mark.parametrize("strict", [False, True])
def test_kube32_writes_counts_of_zero(strict: bool) -> None:
    with Cluster(clock="virtual", strict=strict) as cluster:
        apply_case(cluster, "zero-counts-are-left-out")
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


def test_kubernetes_omits_counts_of_zero(cluster: Kube32) -> None:
    apply_case(cluster, "zero-counts-are-left-out")
    assert "numberAvailable" not in cluster.get("daemonset/agent")["status"]
    assert "succeeded" not in cluster.get("job/task")["status"]


@pytest.mark.parametrize(
    ("case", "name", "condition"),
    [
        ("job-never-completes", "job/setup", "Complete"),
        ("conversion-webhook", "crd/gadgets.example.com", "Established"),
    ],
)
def test_applied_object_reaches_expected_status_condition(
    cluster: Kube32, case: str, name: str, condition: str
) -> None:
    apply_case(cluster, case)
    cluster.wait_for(name, f"condition={condition}", timeout=1)


def test_deployment_keeps_and_reuses_its_old_replica_set(cluster: Kube32) -> None:
    apply_case(cluster, "no-replicasets")
    for image, expected in (("shop:2", {"1": 0, "2": 2}), ("shop:1", {"1": 2, "2": 0})):
        cluster.apply(find_case("no-replicasets").read_text().replace("shop:1", image))
        cluster.advance(5)
        specs = [item["spec"] for item in cluster.list("replicasets")]
        replicas = [(spec["template"]["spec"]["containers"][0]["image"][-1], spec["replicas"]) for spec in specs]
        assert sorted(replicas) == list(expected.items())


def test_stateful_set_runs_its_pods(cluster: Kube32) -> None:
    apply_case(cluster, "statefulset")
    assert list(list_running(cluster)) == ["cache-0", "cache-1"]
    cluster.assert_object("statefulset/cache", {"status": {"readyReplicas": 2, "updatedReplicas": 2}})


def test_claim_binds_to_matching_volume(cluster: Kube32) -> None:
    apply_case(cluster, "claim-binding")
    cluster.assert_object("pv/disk-a", {"status": {"phase": "Bound"}})
    status = {"phase": "Bound", "capacity": {"storage": "2Gi"}}
    cluster.assert_object("pvc/files", {"spec": {"volumeName": "disk-a"}, "status": status})


def test_cron_job_starts_job_at_next_full_minute(cluster: Kube32) -> None:
    apply_case(cluster, "cronjob")
    cluster.advance(60)
    assert [job["metadata"]["name"] for job in cluster.list("jobs")] == [f"report-{int(cluster.now.timestamp()) // 60}"]
    assert cluster.get("cronjob/report")["status"]["lastScheduleTime"] == "2026-01-01T00:01:00Z"


def test_namespace_keeps_its_objects_for_five_seconds_after_deletion(cluster: Kube32) -> None:
    cluster.apply([manifest("Namespace", "shop"), manifest("Secret", "s")], namespace="shop")
    cluster.delete("namespace/shop")
    cluster.advance(4)
    assert len(cluster.list("secrets", namespace="shop")) == 1
    cluster.advance(1)
    assert cluster.list("namespaces", fields="metadata.name=shop") == []
