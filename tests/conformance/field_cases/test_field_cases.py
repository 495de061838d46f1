"""Test manifests from bug reports and popular charts under the `kubernetes` profile.

Each file in `manifests/` is named after the problem that it once reproduced.
"""

import re
from pathlib import Path

import pytest
import yaml

from kube32_sim import Cluster
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.cli import main
from kube32_sim.client import PODS
from kube32_sim.cluster.sync.handle import BlockingCluster
from tests.conformance.field_cases.helpers import apply_case, find_case
from tests.support.objects import manifest, pod, with_kind
from tests.support.snapshots import load_files


def list_running(cluster: BlockingCluster) -> dict[str, str]:
    """Return the node of each running pod, by pod name."""
    pods = cluster.list("pods", fields="status.phase=Running")
    return {item["metadata"]["name"]: item["spec"]["nodeName"] for item in pods}


@pytest.mark.parametrize(
    ("number", "name", "condition"), [(1, "job/setup", "Complete"), (11, "crd/gadgets.example.com", "Established")]
)
def test_applied_object_reaches_expected_status_condition(
    cluster: BlockingCluster, number: int, name: str, condition: str
) -> None:
    apply_case(cluster, number)
    cluster.wait_for(name, f"condition={condition}", timeout=1)


def test_deployment_keeps_and_reuses_its_old_replica_set(cluster: BlockingCluster) -> None:
    apply_case(cluster, 2)
    for image, expected in (("shop:2", {"1": 0, "2": 2}), ("shop:1", {"1": 2, "2": 0})):
        cluster.apply(find_case(2).read_text().replace("shop:1", image))
        cluster.advance(5)
        specs = [item["spec"] for item in cluster.list("replicasets")]
        replicas = [(spec["template"]["spec"]["containers"][0]["image"][-1], spec["replicas"]) for spec in specs]
        assert sorted(replicas) == list(expected.items())


def test_stateful_set_runs_its_pods(cluster: BlockingCluster) -> None:
    apply_case(cluster, 3)
    assert list(list_running(cluster)) == ["cache-0", "cache-1"]
    cluster.assert_object("statefulset/cache", {"status": {"readyReplicas": 2, "updatedReplicas": 2}})


def test_claim_binds_to_matching_volume(cluster: BlockingCluster) -> None:
    apply_case(cluster, 4)
    cluster.assert_object("pv/disk-a", {"status": {"phase": "Bound"}})
    status = {"phase": "Bound", "capacity": {"storage": "2Gi"}}
    cluster.assert_object("pvc/files", {"spec": {"volumeName": "disk-a"}, "status": status})


@pytest.mark.parametrize(
    ("number", "per_node", "reason"),
    [
        (5, 0, "Insufficient cpu"),
        (6, 1, ""),
        (7, 2, ""),
        (8, 1, "node(s) didn't have free ports for the requested pod ports"),
    ],
)
def test_scheduler_and_preview_place_pods_as_upstream_does(
    cluster: BlockingCluster, capsys: pytest.CaptureFixture[str], number: int, per_node: int, reason: str
) -> None:
    assert main.run(["preview", "-f", str(find_case(number)), "--kubeconfig", str(cluster.kubeconfig)]) == bool(reason)
    preview = capsys.readouterr().out
    assert reason in preview
    predicted = re.findall(r"^.*?(linux-\d)", preview, re.MULTILINE)  # Tied nodes follow the selected one.
    apply_case(cluster, number)
    assert sorted(list_running(cluster).values()) == sorted(predicted) == sorted(["linux-0", "linux-1"] * per_node)
    pending = cluster.list("pods", fields="status.phase=Pending")
    messages = [item["status"]["conditions"][0]["message"].partition(".")[0] for item in pending]
    assert messages == ([f"0/2 nodes are available: 2 {reason}"] if reason else [])


def test_pod_runs_on_node_that_advertises_its_extended_resource(cluster: BlockingCluster) -> None:
    gpu = {"example.com/gpu": "1"}
    cluster.patch("node/linux-1", {"status": {"capacity": gpu, "allocatable": gpu}}, subresource="status")
    apply_case(cluster, 9)
    assert list_running(cluster) == {"trainer": "linux-1"}


def test_preview_counts_running_pods(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    new = tmp_path / "new.yaml"
    new.write_text(yaml.safe_dump(with_kind("Pod", pod("new", requests={"memory": "24Gi"}))))
    assert main.run(["preview", "-f", str(new), "--nodes", str(find_case(10))]) == 1
    assert "1 Insufficient memory" in capsys.readouterr().out


def test_metrics_api_reports_nodes_and_pods(cluster: BlockingCluster) -> None:
    apply_case(cluster, 12)
    assert len(cluster.list("nodes.metrics.k8s.io")) == 2
    (metrics,) = cluster.list("pods.metrics.k8s.io")
    assert metrics["containers"] == [{"name": "main", "usage": {"cpu": "1000000n", "memory": "32768Ki"}}]


def test_cron_job_starts_job_at_next_full_minute(cluster: BlockingCluster) -> None:
    apply_case(cluster, 13)
    cluster.advance(60)
    assert [job["metadata"]["name"] for job in cluster.list("jobs")] == [f"report-{int(cluster.now.timestamp()) // 60}"]
    assert cluster.get("cronjob/report")["status"]["lastScheduleTime"] == "2026-01-01T00:01:00Z"


def test_patch_cannot_set_deletion_timestamp(cluster: BlockingCluster) -> None:
    apply_case(cluster, 14)
    with pytest.raises(ApiError, match=r"metadata\.deletionTimestamp: .*field is immutable") as error:
        cluster.patch("configmap/guarded", {"metadata": {"deletionTimestamp": "2020-01-01T00:00:00Z"}})
    assert error.value.code == 422


def test_namespace_keeps_its_objects_for_five_seconds_after_deletion(cluster: BlockingCluster) -> None:
    cluster.apply([manifest("Namespace", "shop"), manifest("Secret", "s")], "shop")
    cluster.delete("namespace/shop")
    cluster.advance(4)
    assert len(cluster.list("secrets", "shop")) == 1
    cluster.advance(1)
    assert cluster.list("namespaces", fields="metadata.name=shop") == []


def test_pod_mounts_its_service_account_token(cluster: BlockingCluster) -> None:
    apply_case(cluster, 23)
    spec = cluster.get("pod/app")["spec"]
    (mount,) = spec["containers"][0]["volumeMounts"]
    assert mount["mountPath"] == "/var/run/secrets/kubernetes.io/serviceaccount"
    assert [volume["name"] for volume in spec["volumes"]] == [mount["name"]]


async def test_running_job_of_a_real_cluster_keeps_running_after_the_load() -> None:
    async with Cluster(profile="kubernetes", clock="virtual") as cluster:
        await load_files(cluster, str(find_case(30)))
        await cluster.advance(60)
        assert [item["status"]["phase"] for item in (await cluster.client.list(PODS)).items] == ["Running"]


def test_pod_beyond_the_attachment_limit_waits_for_a_detachment(cluster: BlockingCluster) -> None:
    apply_case(cluster, 20)
    assert list_running(cluster) == {"first": "linux-0"}
    assert "1 node(s) exceed max volume count" in cluster.get("pod/second")["status"]["conditions"][0]["message"]
    cluster.delete("pod/first")
    cluster.advance(5)
    assert list_running(cluster) == {"second": "linux-0"}


def test_provisioner_can_ask_for_another_node_before_the_pod_is_bound(cluster: BlockingCluster) -> None:
    selected_node = "volume.kubernetes.io/selected-node"
    apply_case(cluster, 21)
    assert cluster.get("pvc/data")["metadata"]["annotations"][selected_node] == "linux-0"
    cluster.patch("node/linux-0", {"spec": {"unschedulable": True}})
    cluster.patch("pvc/data", {"metadata": {"annotations": {selected_node: None}}})
    cluster.advance(15)
    assert cluster.get("pvc/data")["metadata"]["annotations"][selected_node] == "linux-1"
    assert "nodeName" not in cluster.get("pod/db")["spec"]


def test_request_for_an_administrators_certificate_is_forbidden(cluster: BlockingCluster) -> None:
    message = "use of kubernetes.io/kube-apiserver-client signer with system:masters group is not allowed"
    with pytest.raises(ApiError, match=message) as caught:
        apply_case(cluster, 29)
    assert caught.value.code == 403


def test_replicas_run_while_devices_are_free(cluster: BlockingCluster) -> None:
    apply_case(cluster, 22)
    assert len(cluster.list("resourceclaims")) == 3
    running = list_running(cluster)
    assert list(running.values()) == ["linux-1", "linux-1"]
    [pending] = cluster.list("pods", fields="status.phase=Pending")
    assert "2 cannot allocate all claims" in pending["status"]["conditions"][0]["message"]

    cluster.delete(f"pod/{min(running)}")
    cluster.advance(60)
    assert pending["metadata"]["name"] in list_running(cluster)
    assert len(cluster.list("resourceclaims")) == 3


def test_container_status_shows_a_resize_and_a_new_image(cluster: BlockingCluster) -> None:
    apply_case(cluster, 24)
    resources = {"requests": {"cpu": "200m"}}
    (container,) = cluster.get("pod/app")["spec"]["containers"]
    container["resources"] = resources
    cluster.patch("pod/app", {"spec": {"containers": [container]}}, subresource="resize")
    container["image"] = "registry.example/app:2"
    cluster.patch("pod/app", {"spec": {"containers": [container]}})
    cluster.advance(3)
    (status,) = cluster.get("pod/app")["status"]["containerStatuses"]
    assert status["resources"] == resources
    assert status["restartCount"] == 1


def test_policy_against_crd_updates_does_not_block_deletion(cluster: BlockingCluster) -> None:
    apply_case(cluster, 25)
    with pytest.raises(ApiError, match="These CRDs must not be changed"):
        cluster.patch("crd/gadgets.example.com", {"metadata": {"labels": {"changed": "true"}}})
    cluster.delete("crd/gadgets.example.com")
    cluster.advance(1)
    assert not cluster.list("crds")
