"""Situations from public bug reports about pod states, logs and evictions. Each docstring names its report."""

import pytest

from kube32_sim.client import EVENTS, JOBS, PODS
from tests.support.pod_cluster import PodCluster, container
from tests.support.scripts import SHARED, script

pytestmark = pytest.mark.pod_cluster(pod_start_latency=None, pod_stop_latency=None)

NODE = "linux-0"
EXITS_CLEANLY = "trap 'exit 0' TERM; while true; do sleep 1; done"


async def test_log_of_an_initialized_pod_can_still_be_unavailable(pods: PodCluster) -> None:
    """brigadecore/brigade#1381: the log was requested as soon as the pod had the Initialized condition."""
    await pods.create()
    assert (await pods.get_condition("Initialized"))["status"] == "True"
    assert await pods.read_log() == '400: container "main" in pod "p" is waiting to start: ContainerCreating'


async def test_log_of_a_container_behind_an_init_container_is_unavailable(pods: PodCluster) -> None:
    """TangleML/tangle#139: collecting the logs of all pods failed on one that was still initializing."""
    await pods.set_behavior(match={"container": "download"}, runs=[{"duration": "1m"}])
    await pods.create(initContainers=[container("download")], wait=30)
    assert await pods.read_log() == '400: container "main" in pod "p" is waiting to start: PodInitializing'


async def test_pending_pod_can_have_a_terminated_container(pods: PodCluster) -> None:
    """apache/airflow#15336: a reviewer doubted that the two can be seen together."""
    await pods.set_behavior(runs=[{"duration": 0, "exitCode": 1}])
    await pods.create(restartPolicy="Never", wait=1)
    assert "Pending Error:1" in pods.list_statuses()


async def test_failed_init_container_leaves_the_main_container_waiting(pods: PodCluster) -> None:
    """kubernetes/kubernetes#108733 and the manual test in kubernetes/kubernetes#108366."""
    await pods.set_behavior(match={"container": "second"}, runs=[{"exitCode": 103}])
    await pods.create(initContainers=[container("first"), container("second")], restartPolicy="Never", wait=5)
    assert pods.list_statuses()[-1] == "Failed Completed:0 Error:103 PodInitializing"
    assert (await pods.get_condition("Initialized"))["message"] == "containers with incomplete status: [second]"


async def test_pod_with_a_stuck_post_start_hook_outlives_its_grace_period(pods: PodCluster) -> None:
    """kubernetes/kubernetes#116032."""
    await pods.create(container(lifecycle={"postStart": {"exec": {"command": ["sleep", "86400"]}}}), wait=1)
    await pods.delete()
    await pods.advance(3600)
    assert await pods.read_log() == '400: container "main" in pod "p" is waiting to start: ContainerCreating'
    assert "Killing: Stopping container main" not in await pods.count_events()


async def test_job_succeeds_although_its_pod_was_evicted_for_a_size_limit(pods: PodCluster) -> None:
    """kubernetes/kubernetes#120182: the server in the pod exits with 0 on SIGTERM."""
    main = script(f"dd if=/dev/zero of=/shared/file bs=1M count=2; {EXITS_CLEANLY}", **SHARED)
    volumes = [{"name": "shared", "emptyDir": {"sizeLimit": "1Mi"}}]
    template = {"spec": {"restartPolicy": "Never", "containers": [main], "volumes": volumes}}
    await pods.client.create(JOBS, "default", {"metadata": {"name": "job"}, "spec": {"template": template}})
    await pods.advance(20)
    assert (await pods.client.list(EVENTS, "default", field_selector="reason=Evicted")).items
    assert (await pods.client.get(JOBS, "default", "job"))["status"]["succeeded"] == 1


async def test_shutdown_leaves_both_completed_and_failed_pods(pods: PodCluster) -> None:
    """kubernetes/kubernetes#113278: cleaning up by reason misses the pods that exited cleanly."""
    await pods.create(script(EXITS_CLEANLY), name="clean")
    await pods.create()
    await pods.advance(5)
    await pods.fault(NODE, "shutdown")
    await pods.advance(30)
    assert pods.list_statuses("clean")[-1] == "Succeeded Completed:0"
    assert pods.list_statuses()[-1] == "Failed/Terminated Error:143"


async def test_disk_pressure_evicts_a_pod_and_stops_each_of_its_containers(pods: PodCluster) -> None:
    """actions/actions-runner-controller#780: the runner's log was gone after the eviction."""
    await pods.set_behavior(runs=[{"log": "building\n"}])
    await pods.create(container("runner"), container("docker"), wait=5)
    await pods.fault(NODE, "disk-pressure")
    evicted, *killed = list(await pods.count_events())[-3:]
    assert evicted.startswith("Evicted: The node was low on resource: ephemeral-storage. Threshold quantity: 10Gi, ")
    assert killed == ["Killing: Stopping container runner", "Killing: Stopping container docker"]
    assert "building" not in await pods.read_log("runner")


async def test_pod_that_a_full_disk_rejects_has_no_container_statuses(pods: PodCluster) -> None:
    """operate-first/apps#1352."""
    await pods.fault(NODE, "disk-pressure")
    await pods.create(nodeName=NODE)
    status = await pods.get_status()
    assert (status["phase"], status["reason"]) == ("Failed", "Evicted")
    assert status["message"].endswith("The node had condition: [DiskPressure]. ")
    assert "startTime" in status
    assert "containerStatuses" not in status


async def test_replacement_of_an_evicted_pod_cannot_be_scheduled_to_the_only_node(pods: PodCluster) -> None:
    """canonical/k8s-snap#1456."""
    await pods.fault(NODE, "disk-pressure")
    await pods.create()
    message = (await pods.get_condition("PodScheduled"))["message"]
    assert message.startswith("0/1 nodes are available: 1 node(s) had untolerated taint")


async def test_image_with_a_named_user_does_not_start_as_non_root(pods: PodCluster) -> None:
    """kubernetes-up-and-running/kuard#43."""
    await pods.set_behavior(user="nobody:nobody")
    await pods.create(securityContext={"runAsNonRoot": True}, wait=1)
    uid = (await pods.client.get(PODS, "default", "p"))["metadata"]["uid"]
    assert list(await pods.count_events())[-1] == (
        "Failed: Error: container has runAsNonRoot and image has non-numeric user (nobody), cannot verify user is "
        f'non-root (pod: "p_default({uid})", container: main)'
    )


async def test_log_of_a_running_pod_times_out_if_its_kubelet_is_unreachable(pods: PodCluster) -> None:
    """kubernetes/kubernetes#102139."""
    await pods.create(wait=1)
    await pods.fault(NODE, "partitioned")
    assert pods.list_statuses()[-1] == "Running Running Ready"
    assert (await pods.read_log()).endswith(":10250: i/o timeout")
