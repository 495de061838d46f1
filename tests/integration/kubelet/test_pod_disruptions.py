"""Pod faults, node pressure, graceful shutdown, storage limits and `runAsNonRoot`."""

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.client import DAEMONSETS, DEPLOYMENTS, JOBS, NODES, PODS, PRIORITY_CLASSES, Resource
from tests.support import objects
from tests.support.pod_cluster import PodCluster, container, running_pod_cluster
from tests.support.scripts import script

NODE = "linux-0"
CRITICAL = {"priorityClassName": "system-node-critical"}
SCRATCH = {"volumeMounts": [{"name": "scratch", "mountPath": "/scratch"}]}


def with_memory(request: str = "64Mi") -> JsonObject:
    return container(resources={"requests": {"memory": request}})


async def get_node_condition(pods: PodCluster, kind: str) -> tuple[str, str]:
    conditions = (await pods.client.get(NODES, "", NODE))["status"]["conditions"]
    return next((item["status"], item["reason"]) for item in conditions if item["type"] == kind)


async def list_node_events(pods: PodCluster) -> set[str]:
    return {event["reason"] for event in await pods.list_events(NODE) if event["source"]["component"] == "kubelet"}


async def list_failed(pods: PodCluster) -> set[str]:
    failed = await pods.client.list(PODS, "default", field_selector="status.phase=Failed")
    return {pod["metadata"]["name"] for pod in failed.items}


@pytest.mark.parametrize(("fault", "state"), [("crash", "Error:1"), ("crash:7", "Error:7"), ("oom", "OOMKilled:137")])
async def test_container_is_killed_once(pods: PodCluster, fault: str, state: str) -> None:
    await pods.create(script("echo up; sleep 9999"), wait=5)
    await pods.fault("pod/p", fault)
    await pods.advance(600)
    assert pods.list_statuses()[2:] == [f"Running {state}", "Running Running(1) Ready"]
    assert (await pods.get_container())["lastState"]["terminated"]["finishedAt"] == "2026-01-01T00:00:05Z"
    assert await pods.read_log(previous=True) == "up\n"
    assert not pods.revisions[-1]["metadata"].get("annotations")
    await pods.fault("pod/p", fault)
    assert (await pods.get_container())["restartCount"] == 2


async def test_fault_kills_only_the_selected_container(pods: PodCluster) -> None:
    await pods.create(container(), container("proxy"), restartPolicy="Never")
    await pods.fault("pod/p", "oom", container="proxy")
    assert pods.list_statuses()[-1] == "Running Running OOMKilled:137"


@pytest.mark.parametrize(("fault", "state"), [("crash", "Error:1"), ("oom", "OOMKilled:137")])
async def test_container_on_a_board_is_killed(fault: str, state: str) -> None:
    async with running_pod_cluster("kube32") as pods:
        await pods.create(restartPolicy="Never")
        await pods.fault("pod/p", fault)
        assert pods.list_statuses() == ["Running Running Ready", f"Failed {state}"]


@pytest.mark.parametrize(
    ("target", "fault"), [("pod/p", "evict"), *(("esp32-node-01", kind) for kind in ("memory-pressure", "shutdown"))]
)
async def test_boards_refuse_the_other_faults(target: str, fault: str) -> None:
    async with running_pod_cluster("kube32") as pods:
        await pods.create()
        revision = pods.cluster.store.revision
        with pytest.raises(ValueError, match=r"cannot inject .* is a board"):
            await pods.fault(target, fault)
        assert pods.cluster.store.revision == revision


@pytest.mark.parametrize(
    ("spec", "fault", "selected", "problem"),
    [
        ({"nodeSelector": {"a": "b"}}, "evict", "", "it has not been scheduled"),
        ({"nodeName": "gone"}, "oom", "", "its node gone does not exist"),
        ({"containers": [container(image="Bad")]}, "oom", "", 'container "main" is not running'),
        ({"containers": [script("true")], "restartPolicy": "Never"}, "crash", "", "its phase is Succeeded"),
        ({}, "crash", "other", 'it has no container "other"; choose one of: main'),
        ({}, "evict", "main", "evict applies to a whole pod"),
        ({}, "crash:256", "", "must be one of crash, crash:CODE"),
        ({}, "stopped", "", "must be one of crash, crash:CODE"),
        (CRITICAL, "evict", "", "never evicts a pod with a critical priority"),
    ],
)
async def test_fault_that_does_not_apply_changes_nothing(
    pods: PodCluster, spec: JsonObject, fault: str, selected: str, problem: str
) -> None:
    await pods.create(**spec)
    revision = pods.cluster.store.revision
    with pytest.raises(ValueError, match=problem):
        await pods.fault("pod/p", fault, container=selected)
    assert pods.cluster.store.revision == revision


async def test_pod_fault_for_a_bare_name_says_how_to_name_a_pod(pods: PodCluster) -> None:
    with pytest.raises(ValueError, match="name the target as pod/NAME"):
        await pods.fault("p", "oom")


async def test_pod_on_a_stopped_node_cannot_crash(pods: PodCluster) -> None:
    await pods.create()
    await pods.fault(NODE, "stopped")
    with pytest.raises(ValueError, match="its node linux-0 is stopped"):
        await pods.fault("pod/p", "crash")


async def test_evicted_pod_gets_two_seconds_and_loses_its_log(pods: PodCluster) -> None:
    await pods.set_behavior(stopAfter="forever", runs=[{"log": "working\n"}])
    await pods.create(with_memory(), metadata={"annotations": {"sim.kube32.io/memory-usage": "1Gi"}})
    await pods.fault("pod/p", "evict")
    await pods.advance(1.9)
    assert await pods.get_condition("DisruptionTarget") == {}
    await pods.advance(0.1)
    assert pods.list_statuses()[1:] == ["Running Running Ready", "Failed/Evicted Error:137"]
    message = (
        "The node was low on resource: memory. Threshold quantity: 100Mi, available: 50Mi. "
        "Container main was using 1Gi, request is 64Mi, has larger consumption of memory. "
    )
    assert (await pods.get_status())["message"] == message
    condition = await pods.get_condition("DisruptionTarget")
    assert (condition["status"], condition["reason"], condition["message"]) == ("True", "TerminationByKubelet", message)
    assert list(await pods.count_events())[-2:] == [f"Evicted: {message}", "Killing: Stopping container main"]
    container_id = (await pods.get_container())["containerID"]
    assert await pods.read_log() == f"unable to retrieve container logs for {container_id}"


async def test_pod_can_be_evicted_before_its_containers_start() -> None:
    async with running_pod_cluster(pod_start_latency=5) as pods:
        await pods.create()
        await pods.fault("pod/p", "evict")
        await pods.advance(10)
        assert pods.list_statuses() == ["Pending ContainerCreating", "Failed/Evicted ContainerStatusUnknown:137"]


async def test_memory_pressure_evicts_one_pod_at_a_time_in_order_of_rank(pods: PodCluster) -> None:
    priority_class = {"metadata": {"name": "high"}, "value": 1000}
    await pods.client.create(PRIORITY_CLASSES, "", priority_class)
    await pods.create(with_memory(), name="a-within-request")
    await pods.create(name="b-important", priorityClassName="high")
    await pods.create(name="c-best-effort")
    await pods.create(with_memory(), name="d-greedy", metadata={"annotations": {"sim.kube32.io/memory-usage": "1Gi"}})
    await pods.create(name="critical", **CRITICAL)
    await pods.fault(NODE, "memory-pressure")
    assert await get_node_condition(pods, "MemoryPressure") == ("True", "KubeletHasInsufficientMemory")
    order: list[str] = []
    for _ in range(5):
        order += await list_failed(pods) - set(order)
        await pods.advance(10)
    assert order == ["d-greedy", "c-best-effort", "b-important", "a-within-request"]
    await pods.heal(NODE)
    reasons = {"Starting", "NodeHasInsufficientMemory", "EvictionThresholdMet", "NodeHasSufficientMemory"}
    assert await list_node_events(pods) == reasons


async def test_node_under_pressure_does_not_reject_a_running_pod_whose_image_changes(pods: PodCluster) -> None:
    await pods.create(name="victim", metadata={"annotations": {"sim.kube32.io/memory-usage": "1Gi"}})
    await pods.create()
    await pods.fault(NODE, "memory-pressure")
    await pods.patch({"containers": [container(image="main:2")]})
    await pods.advance(2)
    assert await list_failed(pods) == {"victim"}


async def test_kubelet_keeps_the_pace_of_evictions_under_memory_pressure(pods: PodCluster) -> None:
    for name in "abc":
        await pods.create(name=name)
    await pods.fault(NODE, "memory-pressure")
    await pods.advance(4)
    await pods.advance(2)
    assert await pods.list_phases() == ["Failed", "Running", "Running"]
    await pods.advance(5)
    assert await pods.list_phases() == ["Failed", "Failed", "Running"]


@pytest.mark.parametrize(
    ("fault", "condition", "rejected"),
    [("memory-pressure", "MemoryPressure", {"p"}), ("disk-pressure", "DiskPressure", {"p", "burstable", "tolerant"})],
)
async def test_node_under_pressure_is_tainted_and_rejects_pods(
    pods: PodCluster, fault: str, condition: str, rejected: set[str]
) -> None:
    await pods.create(name="victim")
    await pods.fault(NODE, fault)
    taints = (await pods.client.get(NODES, "", NODE))["spec"]["taints"]
    assert [taint["key"] for taint in taints] == [f"node.kubernetes.io/{fault}"]
    await pods.create(nodeName=NODE)
    await pods.create(with_memory(), name="burstable", nodeName=NODE)
    await pods.create(name="tolerant", nodeName=NODE, tolerations=[{"operator": "Exists"}])
    await pods.create(name="critical", nodeName=NODE, **CRITICAL)
    assert await list_failed(pods) == {"victim", *rejected}
    status = await pods.get_status()
    assert status["reason"] == "Evicted"
    assert status["message"] == f"Pod was rejected: The node had condition: [{condition}]. "
    await pods.heal(NODE)
    await pods.advance(60)
    assert (await get_node_condition(pods, condition))[0] == "False"
    assert await list_failed(pods) == {"victim", *rejected}


@pytest.mark.parametrize("fault", ["memory-pressure", "disk-pressure", "shutdown"])
async def test_deployment_moves_to_a_healthy_node(fault: str) -> None:
    async with running_pod_cluster(nodes="linux=2") as pods:
        await pods.client.create(DEPLOYMENTS, "default", objects.deployment("web", replicas=2))
        await pods.cluster.settle()
        await pods.fault(NODE, fault)
        await pods.advance(120)
        running_pods = await pods.client.list(PODS, "default", field_selector="status.phase=Running")
        assert [pod["spec"]["nodeName"] for pod in running_pods.items] == ["linux-1", "linux-1"]
        assert len(await list_failed(pods)) <= 2


@pytest.mark.sample(3)
@pytest.mark.pod_cluster(nodes=2)
@pytest.mark.parametrize(
    ("resource", "body"),
    [
        (DEPLOYMENTS, objects.deployment("x", 2)),
        (DAEMONSETS, objects.workload("x")),
        (JOBS, objects.job("x", objects.pod_template("x", restartPolicy="OnFailure"), parallelism=2, completions=2)),
    ],
)
@pytest.mark.parametrize("downtime", [5, 60])
async def test_workload_keeps_its_pods_in_a_power_cycle(
    pods: PodCluster, downtime: int, resource: Resource, body: JsonObject
) -> None:
    """A 5 s outage goes undetected. After 60 s the node is tainted, but its pods are not yet evicted."""
    await pods.set_behavior(runs=[{"duration": "forever"}])
    await pods.client.create(resource, "default", body)
    await pods.advance(10)
    names = {pod["spec"]["nodeName"]: pod["metadata"]["name"] for pod in (await pods.client.list(PODS)).items}
    await pods.fault(NODE, "stopped")
    await pods.advance(downtime)
    assert await pods.list_phases() == ["Running", "Running"]
    await pods.heal(NODE)
    assert await pods.list_phases() == ["Running", "Running"]
    assert not any("deletionTimestamp" in pod["metadata"] for pod in pods.revisions)
    assert pods.list_statuses(names[NODE])[-1] == "Running Running(1) Ready"
    assert pods.list_statuses(names["linux-1"])[-1] == "Running Running Ready"


async def test_shutdown_stops_regular_pods_then_critical_ones_and_powers_off(pods: PodCluster) -> None:
    await pods.set_behavior(stopAfter="forever")
    await pods.create()
    await pods.create(name="critical", **CRITICAL)
    await pods.fault(NODE, "shutdown")
    assert await get_node_condition(pods, "Ready") == ("False", "KubeletNotReady")
    await pods.create(name="late", nodeName=NODE)
    assert (await pods.get_status("late"))["reason"] == "NodeShutdown"
    await pods.advance(120)
    status = await pods.get_status()
    assert (status["phase"], status["reason"]) == ("Failed", "Terminated")
    assert status["message"] == "Pod was terminated in response to imminent node shutdown."
    assert (await pods.get_condition("DisruptionTarget"))["reason"] == "TerminationByKubelet"
    ends = [(await pods.get_container(name=name))["state"]["terminated"]["finishedAt"] for name in ("p", "critical")]
    assert ends == ["2026-01-01T00:00:20Z", "2026-01-01T00:00:30Z"]
    assert (await get_node_condition(pods, "Ready"))[0] == "Unknown"
    assert await list_node_events(pods) == {"Starting", "Shutdown", "NodeNotReady"}
    await pods.heal(NODE)
    assert (await get_node_condition(pods, "Ready"))[0] == "True"


async def test_node_powers_off_thirty_seconds_after_its_shutdown_began(pods: PodCluster) -> None:
    await pods.fault(NODE, "shutdown")
    await pods.advance(15)
    for seconds, fault in ((14, "shutdown"), (1, "stopped")):
        await pods.advance(seconds)
        assert (await pods.client.get(NODES, "", NODE))["metadata"]["annotations"][FAULT] == fault


def scratch(**empty_dir: str) -> list[JsonObject]:
    return [{"name": "scratch", "emptyDir": empty_dir}]


async def test_pod_is_evicted_at_the_next_check_after_exceeding_a_size_limit(pods: PodCluster) -> None:
    """A real kubelet evicts a pod that exceeds its storage limit, which the simulated one once never did."""
    text = "dd if=/dev/zero of=/scratch/out bs=1M count=3; sleep 30"
    await pods.create(script(text, **SCRATCH), volumes=scratch(sizeLimit="1Mi"), restartPolicy="Never", wait=9)
    assert pods.list_statuses()[-1] == "Running Running Ready"
    await pods.advance(3)
    status = await pods.get_status()
    message = 'Usage of EmptyDir volume "scratch" exceeds the limit "1Mi". '
    assert (status["phase"], status["reason"], status["message"]) == ("Failed", "Evicted", message)
    assert f"Evicted: {message}" in await pods.count_events()
    assert await pods.get_condition("DisruptionTarget") == {}


@pytest.mark.parametrize("text", ["count=1; sleep 30", "count=3; sleep 5; rm /scratch/out; sleep 30", "count=3"])
async def test_pod_that_is_within_its_limit_at_each_check_succeeds(pods: PodCluster, text: str) -> None:
    writer = script(f"dd if=/dev/zero of=/scratch/out bs=1M {text}", **SCRATCH)
    await pods.create(writer, volumes=scratch(sizeLimit="1Mi"), restartPolicy="Never", wait=60)
    assert (await pods.get_status())["phase"] == "Succeeded"


@pytest.mark.parametrize(
    ("path", "other_limit", "message"),
    [
        ("/scratch/out", "1Mi", "Pod ephemeral local storage usage exceeds the total limit of containers 2Mi. "),
        ("/tmp/out", "1Gi", 'Container main exceeded its local ephemeral storage limit "1Mi". '),
    ],
)
async def test_pod_is_evicted_for_ephemeral_storage(
    pods: PodCluster, path: str, other_limit: str, message: str
) -> None:
    text = f"sleep 25; dd if=/dev/zero of={path} bs=1M count=3; sleep 600"
    writer = script(text, resources={"limits": {"ephemeral-storage": "1Mi"}}, **SCRATCH)
    other = container("other", resources={"limits": {"ephemeral-storage": other_limit}})
    await pods.create(writer, other, volumes=scratch(), wait=32)
    assert (await pods.get_status())["message"] == message


@pytest.mark.parametrize(
    ("image", "user", "run_as", "problem"),
    [
        ("app", 0, None, "image will run as root"),
        ("app", "0:0", None, "image will run as root"),
        ("busybox", None, None, "image will run as root"),
        ("app", "nginx", None, "image has non-numeric user (nginx), cannot verify user is non-root"),
        ("app", "nginx", 1000, ""),
        ("busybox", "1000", None, ""),
        ("app", None, None, ""),
    ],
)
async def test_run_as_non_root_checks_the_user_of_the_image(
    pods: PodCluster, image: str, user: int | str | None, run_as: int | None, problem: str
) -> None:
    await pods.set_behavior(user=user, runs=[{"duration": "forever"}])
    await pods.create(container(image=image), securityContext={"runAsNonRoot": True, "runAsUser": run_as})
    assert await pods.get_state() == ("CreateContainerConfigError" if problem else "Running")
    if problem:
        message = (await pods.get_container())["state"]["waiting"]["message"]
        assert message.startswith(f'container has runAsNonRoot and {problem} (pod: "p_default(')


@pytest.mark.parametrize("user", [-1, "", "two words"])
async def test_invalid_user_is_rejected(pods: PodCluster, user: int | str) -> None:
    with pytest.raises(ApiError, match=r"spec\.user: .* must be a user ID or name"):
        await pods.set_behavior(user=user)


async def test_log_counts_as_ephemeral_storage(pods: PodCluster) -> None:
    limits = {"resources": {"limits": {"ephemeral-storage": "200Ki"}}}
    await pods.create(script("for i in 1 2 3; do sleep 4; head -c 99999 /dev/zero; done; sleep 99", **limits), wait=19)
    assert await pods.get_state() == "Running"
    await pods.advance(5)
    assert pods.list_statuses()[-1] == "Failed/Evicted Error:137"


@pytest.mark.parametrize("cause", ["evict", "deadline", "liveness", "client"])
async def test_stop_kills_a_container_that_ignores_sigterm(pods: PodCluster, cause: str) -> None:
    probe = {"exec": {"command": ["false"]}, "initialDelaySeconds": 10, "failureThreshold": 1}
    main = script("sleep 999", livenessProbe=probe) if cause == "liveness" else script("sleep 999")
    await pods.create(main, restartPolicy="Never", activeDeadlineSeconds=10 if cause == "deadline" else 999, wait=10)
    if cause == "evict":
        await pods.fault("pod/p", "evict")
    elif cause == "client":
        await pods.client.patch(PODS, "default", "p", {"status": {"phase": "Failed"}}, subresource="status")
    await pods.advance(1)
    await pods.advance(60)
    assert await pods.get_state() == "Error:137"


async def test_stale_disruption_target_is_reset_in_a_cluster_without_budgets(pods: PodCluster) -> None:
    await pods.create()
    target = {"type": "DisruptionTarget", "status": "True", "lastTransitionTime": "2026-01-01T00:00:00Z"}
    patch = {"status": {"conditions": [target]}}
    await pods.client.patch(PODS, "default", "p", patch, kind="strategic", subresource="status")
    await pods.advance(119)
    assert (await pods.get_condition("DisruptionTarget"))["status"] == "True"
    await pods.advance(2)
    assert (await pods.get_condition("DisruptionTarget"))["status"] == "False"
