"""The sequences of statuses that a watch receives from a Linux node, and the answers to `logs` along the way."""

from typing import Any

import pytest

from kube32_sim.client import CONFIG_MAPS, PODS
from tests.support.pod_cluster import PodCluster, container, running_pod_cluster
from tests.support.scripts import KEEP, script

pytestmark = pytest.mark.pod_cluster(pod_start_latency=None, pod_stop_latency=None)

CREATING = "Pending ContainerCreating"
HTTP = {"httpGet": {"port": 80}}
SIDECAR = container("proxy", restartPolicy="Always")


def with_post_start(name: str, *command: str) -> dict[str, Any]:
    return container(name, lifecycle={"postStart": {"exec": {"command": list(command)}}})


async def test_new_pod_is_in_container_creating_and_has_no_log(pods: PodCluster) -> None:
    """Code that reads a pod's log right after its creation fails on a real node, and must fail here too."""
    await pods.create(container(image="busybox", command=["sh", "-c", "echo hello; sleep 600"]), restartPolicy="Never")
    await pods.advance(0.49)
    assert pods.list_statuses() == [CREATING]
    status = await pods.get_status()
    assert "hostIP" in status
    assert "podIP" not in status
    assert (await pods.get_condition("PodReadyToStartContainers"))["status"] == "False"
    assert await pods.count_events() == {}
    assert await pods.read_log() == '400: container "main" in pod "p" is waiting to start: ContainerCreating'
    await pods.advance(0.01)
    assert pods.list_statuses() == [CREATING, "Running Running Ready"]
    assert "podIP" in await pods.get_status()
    assert await pods.read_log() == "hello\n"


@pytest.mark.parametrize("profile", ["kubernetes", "kube32"])
async def test_without_latency_the_same_statuses_are_published_at_once(profile: str) -> None:
    async with running_pod_cluster(profile, nodes="linux=1", pod_start_latency=0, pod_stop_latency=0) as pods:
        await pods.create()
        await pods.delete()
        assert pods.list_statuses() == [CREATING, "Running Running Ready", "Failed Error:143", "deleted"]


async def test_object_that_is_created_during_the_start_latency_is_found(pods: PodCluster) -> None:
    await pods.create(container(envFrom=[{"configMapRef": {"name": "settings"}}]))
    await pods.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "settings"}})
    await pods.advance(0.5)
    assert pods.list_statuses() == [CREATING, "Running Running Ready"]


async def test_pod_has_a_sandbox_but_no_address_during_its_first_pull(pods: PodCluster) -> None:
    await pods.set_behavior(imagePull={"duration": "5s", "error": "not found"})
    await pods.create(wait=5)
    assert (await pods.get_condition("PodReadyToStartContainers"))["status"] == "True"
    assert "podIP" not in await pods.get_status()
    await pods.advance(3)
    assert pods.list_statuses() == [CREATING, "Pending ErrImagePull", "Pending ImagePullBackOff"]
    assert "podIP" in await pods.get_status()


async def test_container_is_reported_before_each_of_its_probes(pods: PodCluster) -> None:
    await pods.create(container(startupProbe=HTTP, readinessProbe=HTTP), wait=1)
    flags = [(status["started"], status["ready"]) for status in pods.list_container_statuses()]
    assert flags == [(False, False), (False, False), (True, False), (True, True)]


async def test_init_containers_and_sidecars_are_reported_one_by_one(pods: PodCluster) -> None:
    await pods.create(initContainers=[container("prepare"), SIDECAR], wait=1)
    assert pods.list_statuses() == [
        "Pending PodInitializing PodInitializing PodInitializing",
        "Pending Completed:0 PodInitializing PodInitializing",
        "Pending Completed:0 Running PodInitializing",
        "Running Completed:0 Running Running Ready",
    ]


@pytest.mark.parametrize(("code", "state", "phase"), [(0, "Completed:0", "Succeeded"), (3, "Error:3", "Failed")])
async def test_exit_is_reported_before_the_final_phase(pods: PodCluster, code: int, state: str, phase: str) -> None:
    await pods.set_behavior(runs=[{"duration": "2s", "exitCode": code}])
    await pods.create(restartPolicy="Never", wait=3)
    assert pods.list_statuses() == [CREATING, "Running Running Ready", f"Running {state}", f"{phase} {state}"]
    held = {condition["type"]: condition for condition in pods.revisions[-2]["status"]["conditions"]}
    assert held["Ready"]["reason"] == ("PodFailed" if code else "PodCompleted")
    assert held["PodReadyToStartContainers"]["status"] == "True"
    assert (await pods.get_condition("PodReadyToStartContainers"))["status"] == "False"


async def test_container_that_exits_at_once_is_never_seen_running(pods: PodCluster) -> None:
    await pods.set_behavior(runs=[{"duration": 0}])
    await pods.create(restartPolicy="Never", wait=1)
    assert pods.list_statuses() == [CREATING, "Pending Completed:0", "Succeeded Completed:0"]


async def test_sidecar_stops_after_the_exit_of_the_main_container_is_reported(pods: PodCluster) -> None:
    await pods.set_behavior(match={"container": "main"}, runs=[{"exitCode": 0}])
    await pods.create(initContainers=[SIDECAR], restartPolicy="Never", wait=2)
    assert pods.list_statuses()[-3:] == [
        "Running Running Completed:0",
        "Running Error:143 Completed:0",
        "Succeeded Error:143 Completed:0",
    ]


async def test_exit_is_reported_before_the_restart(pods: PodCluster) -> None:
    """A watcher of a real pod sees the container as terminated before it sees the restart."""
    await pods.set_behavior(runs=[{"duration": "3s", "reason": "OOMKilled"}, {"duration": "forever"}])
    await pods.create(wait=8)
    assert pods.list_statuses()[1:] == ["Running Running Ready", "Running OOMKilled:137", "Running Running(1) Ready"]
    _, _, exited, restarted = pods.list_container_statuses()
    assert (exited["ready"], exited["started"], exited["lastState"]) == (False, False, {})
    assert restarted["lastState"] == exited["state"]
    assert (await pods.get_condition("Ready"))["lastTransitionTime"] == "2026-01-01T00:00:03Z"


async def test_exit_is_reported_before_each_back_off(pods: PodCluster) -> None:
    await pods.set_behavior(runs=[{"exitCode": 1}])
    await pods.create(wait=15)
    assert pods.list_statuses()[2:] == [
        "Running Error:1",
        *("Running Running(1) Ready", "Running Error:1(1)", "Running CrashLoopBackOff(1)"),
        *("Running Running(2) Ready", "Running Error:1(2)", "Running CrashLoopBackOff(2)"),
    ]


@pytest.mark.parametrize(
    ("policy", "expected"),
    [
        ("Never", ["Pending Error:1 PodInitializing", "Failed Error:1 PodInitializing"]),
        ("Always", ["Pending Error:1 PodInitializing", "Pending Running(1) PodInitializing"]),
    ],
)
async def test_failed_init_container_is_reported(pods: PodCluster, policy: str, expected: list[str]) -> None:
    await pods.set_behavior(match={"container": "prepare"}, runs=[{"exitCode": 1}])
    await pods.create(initContainers=[container("prepare")], restartPolicy=policy, wait=2)
    assert pods.list_statuses()[2:] == expected


@pytest.mark.parametrize(
    "spec",
    [
        {"initContainers": [SIDECAR]},
        {"initContainers": [container("proxy", restartPolicy="OnFailure")]},
        {"containers": [container("proxy", restartPolicy="OnFailure")]},
    ],
)
async def test_container_with_its_own_policy_restarts_after_its_exit(pods: PodCluster, spec: dict[str, Any]) -> None:
    await pods.set_behavior(match={"container": "proxy"}, runs=[{"exitCode": 1}, {"duration": "forever"}])
    await pods.create(restartPolicy="Never", wait=2, **spec)
    states = [next(iter(status["state"])) for status in pods.list_container_statuses("proxy")]
    assert states[-3:] == ["running", "terminated", "running"]


async def test_container_that_fails_its_liveness_probe_is_replaced_in_one_status(pods: PodCluster) -> None:
    await pods.set_behavior(probes={"liveness": False})
    await pods.create(container(livenessProbe=HTTP), wait=21)
    assert pods.list_statuses() == [CREATING, "Running Running Ready", "Running Running(1) Ready"]


async def test_post_start_hook_keeps_the_pod_pending_and_holds_back_later_containers(pods: PodCluster) -> None:
    """A real kubelet reports a container as running only once its postStart hook has returned."""
    await pods.create(with_post_start("main", "sleep", "60"), container("second"), wait=60)
    assert pods.list_statuses() == [f"{CREATING} ContainerCreating"]
    assert (await pods.count_events())["Started: Container started"] == 1
    assert await pods.read_log() == '400: container "main" in pod "p" is waiting to start: ContainerCreating'
    await pods.advance(1)
    assert pods.list_statuses()[1:] == ["Running Running Running Ready"]
    started = [(await pods.get_container(name))["state"]["running"]["startedAt"] for name in ("main", "second")]
    assert started == ["2026-01-01T00:00:00Z", "2026-01-01T00:01:00Z"]


async def test_deletion_waits_for_a_post_start_hook(pods: PodCluster) -> None:
    await pods.create(with_post_start("main", "sleep", "60"), wait=1)
    await pods.delete()
    await pods.advance(59)
    assert pods.list_statuses() == [CREATING]
    await pods.advance(1)
    assert pods.list_statuses() == [CREATING, "Failed Error:143", "deleted"]


async def test_failed_post_start_hook_is_reported_instead_of_the_exit(pods: PodCluster) -> None:
    await pods.create(with_post_start("main", "false"), wait=2)
    assert pods.list_statuses() == [
        CREATING,
        "Running PostStartHookError",
        "Running PostStartHookError(1)",
        "Running CrashLoopBackOff(1)",
    ]


async def test_deleted_pod_is_removed_after_the_stop_latency(pods: PodCluster) -> None:
    await pods.set_behavior(stopAfter="3s", runs=[{"log": "bye\n"}])
    await pods.create(wait=1)
    await pods.delete()
    await pods.advance(3.49)
    assert pods.list_statuses() == [CREATING, "Running Running Ready", "Failed Error:143"]
    assert await pods.read_log() == "bye\n"
    await pods.advance(0.01)
    assert pods.list_statuses()[-1] == "deleted"


@pytest.mark.parametrize(
    ("init", "expected"),
    [
        ([], "Failed ContainerStatusUnknown:137"),
        ([container("a"), container("b")], "Failed ContainerStatusUnknown:137 PodInitializing PodInitializing"),
    ],
)
async def test_pod_that_is_deleted_before_it_starts_fails(pods: PodCluster, init: list[Any], expected: str) -> None:
    await pods.create(initContainers=init)
    await pods.delete()
    name = "a" if init else "main"
    assert (await pods.get_container(name))["state"]["terminated"]["finishedAt"] is None
    assert "podIP" not in await pods.get_status()
    assert await pods.read_log(name) == f'400: container "{name}" in pod "p" is terminated'
    assert await pods.count_events() == {}
    await pods.advance(0.5)
    assert pods.list_statuses()[1:] == [expected, "deleted"]


async def test_rejected_pod_has_no_log(pods: PodCluster) -> None:
    await pods.create(container(resources={"requests": {"cpu": "1000"}}), nodeName="linux-0")
    assert pods.list_statuses() == ["Failed/OutOfcpu"]
    assert await pods.read_log() == '400: container "main" in pod "p" is not available'


async def test_exceeded_deadline_shows_in_the_phase_only_once_the_containers_have_stopped(pods: PodCluster) -> None:
    await pods.set_behavior(stopAfter="5s")
    await pods.create(activeDeadlineSeconds=10, wait=15)
    assert pods.list_statuses()[1:] == ["Running Running Ready", "Running Running", "Failed/DeadlineExceeded Error:143"]


async def test_pod_that_a_client_marks_as_succeeded_is_stopped_and_keeps_that_phase(pods: PodCluster) -> None:
    await pods.set_behavior(stopAfter="5s")
    await pods.create(wait=1)
    await pods.client.patch(PODS, "default", "p", {"status": {"phase": "Succeeded"}}, subresource="status")
    await pods.advance(60)
    assert pods.list_statuses()[2:] == ["Succeeded Running Ready", "Succeeded Running", "Succeeded Error:143"]
    assert (await pods.get_container())["state"]["terminated"]["finishedAt"] == "2026-01-01T00:00:06Z"


async def test_pod_that_a_client_fails_before_it_starts_gets_an_unknown_container_status(pods: PodCluster) -> None:
    await pods.create()
    await pods.client.patch(PODS, "default", "p", {"status": {"phase": "Failed"}}, subresource="status")
    await pods.advance(60)
    assert pods.list_statuses() == [CREATING, "Failed ContainerCreating", "Failed ContainerStatusUnknown:137"]


async def test_partitioned_node_learns_of_a_new_pod_only_once_it_is_healed(pods: PodCluster) -> None:
    await pods.fault("linux-0", "partitioned")
    await pods.create(script("sleep 5"), restartPolicy="Never")
    await pods.create(name="removed")
    await pods.advance(20)
    await pods.delete("removed", gracePeriodSeconds=0)
    await pods.heal("linux-0")
    await pods.advance(1)
    assert pods.list_statuses() == [CREATING, "Running Running Ready"]
    assert await pods.count_events("removed") == {}


async def test_partitioned_node_stops_a_deleted_pod_only_once_it_is_healed(pods: PodCluster) -> None:
    await pods.create(script("trap 'date +%T; exit' TERM; sleep 999 & wait"), metadata=KEEP, wait=1)
    await pods.fault("linux-0", "partitioned")
    await pods.delete()
    await pods.advance(40)
    await pods.heal("linux-0")
    assert await pods.read_log() == "00:00:41\n"
    assert (await pods.get_container())["state"]["terminated"]["finishedAt"] == "2026-01-01T00:00:41Z"


async def test_unhealthy_container_that_exits_with_0_is_restarted_on_failure(pods: PodCluster) -> None:
    probe = {"exec": {"command": ["false"]}, "initialDelaySeconds": 10, "failureThreshold": 1}
    await pods.create(script("trap 'exit 0' TERM; sleep 999 & wait", livenessProbe=probe), restartPolicy="OnFailure")
    await pods.advance(15)
    assert pods.list_statuses() == [CREATING, "Running Running Ready", "Running Running(1) Ready"]
    assert (await pods.get_container())["lastState"]["terminated"]["exitCode"] == 0


async def test_container_that_cannot_start_has_no_started_event(pods: PodCluster) -> None:
    await pods.create(container(image="alpine", command=["bash"]), restartPolicy="Never", wait=1)
    assert pods.list_statuses()[-1] == "Failed StartError:128"
    assert [text.partition(":")[0] for text in await pods.count_events()] == ["Pulled", "Created", "Failed"]


async def test_unreachable_node_serves_no_logs_and_later_reports_only_the_latest_status(pods: PodCluster) -> None:
    await pods.set_behavior(runs=[{"duration": "5s", "exitCode": 1}, {"duration": "forever"}])
    await pods.create(wait=1)
    await pods.fault("linux-0", "partitioned")
    await pods.advance(10)
    address = f"{(await pods.get_status())['hostIP']}:10250"
    url = f"https://{address}/containerLogs/default/p/main"
    assert await pods.read_log() == f'500: Get "{url}": dial tcp {address}: i/o timeout'
    await pods.heal("linux-0")
    assert pods.list_statuses() == [CREATING, "Running Running Ready", "Running Running(1) Ready"]


async def test_containers_are_reported_as_terminated_after_a_power_loss(pods: PodCluster) -> None:
    await pods.create(wait=1)
    await pods.fault("linux-0", "stopped")
    await pods.heal("linux-0")
    assert pods.list_statuses()[2:] == ["Running Error:255", "Running Running(1) Ready"]
