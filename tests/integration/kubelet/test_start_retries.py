"""Starts that depend on the cluster's state or on a ContainerBehavior, and what happens when those change."""

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import (
    CLAIMS,
    CONFIG_MAPS,
    CONTAINER_BEHAVIORS,
    NODES,
    SECRETS,
    SERVICE_ACCOUNTS,
    VOLUMES,
    Resource,
)
from tests.support.pod_cluster import PodCluster, container, running_pod_cluster
from tests.support.pod_starts import (
    CONFIG,
    RUNTIME_CLASSES,
    SCRIPTS,
    STARTS,
    create_sources,
    describe_start,
    from_secret,
    host_path,
    mount,
    unnamed_pod,
)
from tests.support.scripts import script
from tests.support.snapshots import load_objects, save_all

NODE = "linux-0"
SETUP_FAILURES = [
    ("CreateContainerError", "CreateContainerError Failed: Error: busy"),
    ("FailedCreatePodSandBox", "ContainerCreating FailedCreatePodSandBox: Failed to create pod sandbox: busy"),
]


@pytest.fixture(autouse=True)
async def sources(pods: PodCluster) -> None:
    await create_sources(pods)


async def start(pods: PodCluster, pod: JsonObject, name: str = "p") -> str:
    await pods.create(name=name, **pod["spec"])
    return await describe_start(pods, name)


async def test_failed_start_backs_off_until_its_cause_is_corrected(pods: PodCluster) -> None:
    await start(pods, unnamed_pod(mount("/app", SCRIPTS), command=["/app/new.sh"]))
    await pods.advance(5)
    assert await pods.get_state() == "CrashLoopBackOff"
    assert (await pods.get_container())["lastState"]["terminated"]["startedAt"] == "1970-01-01T00:00:00Z"
    assert not any(status.endswith("Ready") for status in pods.list_statuses())
    await pods.client.patch(CONFIG_MAPS, "default", "app", {"data": {"new.sh": "#!/bin/sh\nsleep 600"}})
    await pods.advance(5)
    assert await pods.get_state() == "Running"


@pytest.mark.parametrize("optional", [False, True])
async def test_equal_pod_is_checked_again_after_its_secret_has_changed(pods: PodCluster, optional: bool) -> None:
    pod = unnamed_pod(env=from_secret("password", optional=optional))
    assert await start(pods, pod, "first") == STARTS
    await pods.client.patch(SECRETS, "default", "app", {"stringData": {"password": "\0"}})
    assert "nul byte" in await start(pods, pod)


async def test_equal_pod_is_checked_again_after_its_volume_has_changed(pods: PodCluster) -> None:
    pod = unnamed_pod(mount("/app", SCRIPTS), command=["/app/run.sh"])
    assert await start(pods, pod, "first") == STARTS
    await pods.client.patch(CONFIG_MAPS, "default", "app", {"data": {"run.sh": "true"}})
    assert "exec format error" in await start(pods, pod)


async def test_container_gets_the_variables_as_they_are_after_its_init_containers(pods: PodCluster) -> None:
    main = script("echo $VALUE; sleep 600", env=from_secret("password"))
    await pods.create(main, initContainers=[script("sleep 5", "init")])
    await pods.client.patch(SECRETS, "default", "app", {"data": {"password": "bmV3"}})
    await pods.advance(6)
    assert await pods.read_log() == "new\n"


async def test_container_waits_if_its_secret_was_deleted_during_an_init_container(pods: PodCluster) -> None:
    await pods.create(container(env=from_secret("password")), initContainers=[script("sleep 5", "init")])
    await pods.client.delete(SECRETS, "default", "app")
    await pods.advance(6)
    assert await pods.get_state() == "CreateContainerConfigError"


async def test_container_does_not_wait_if_its_key_was_added_during_an_init_container(pods: PodCluster) -> None:
    await pods.create(container(env=from_secret("token")), initContainers=[script("sleep 5", "init")])
    await pods.client.patch(SECRETS, "default", "app", {"stringData": {"token": "a"}})
    await pods.advance(6)
    assert await describe_start(pods) == STARTS


@pytest.mark.parametrize("cause", ["exit", "fault"])
async def test_deleted_secret_stops_only_the_next_attempt(pods: PodCluster, cause: str) -> None:
    await pods.create(script("sleep 60", env=from_secret("password")))
    await pods.client.delete(SECRETS, "default", "app")
    await pods.advance(30)
    assert await describe_start(pods) == STARTS
    await (pods.advance(31) if cause == "exit" else pods.fault("pod/p", "crash"))
    assert await pods.get_state() == "CreateContainerConfigError"
    await pods.client.create(SECRETS, "default", {"metadata": {"name": "app"}, "stringData": {"password": "a"}})
    await pods.advance(10)
    assert await pods.get_state() == "Running"


async def test_first_restart_fails_if_the_mounted_program_has_been_broken(pods: PodCluster) -> None:
    await start(pods, unnamed_pod(mount("/app", SCRIPTS), command=["/app/run.sh"]))
    await pods.client.patch(CONFIG_MAPS, "default", "app", {"data": {"run.sh": "true"}})
    await pods.advance(601)
    assert "exec format error" in await describe_start(pods)


@pytest.mark.parametrize(
    ("pod", "period"),
    [
        (unnamed_pod(env=from_secret("missing")), 12.5),
        (unnamed_pod(resources={"limits": {"memory": "1Mi"}}), 12.5),
        (unnamed_pod(mount("/a", {"configMap": {"name": "missing"}})), 122),
    ],
    ids=["configuration", "sandbox", "mount"],
)
async def test_event_of_a_waiting_pod_counts_retries_in_few_writes(
    pods: PodCluster, pod: JsonObject, period: float
) -> None:
    outcome = await start(pods, pod)
    await pods.advance(period)
    await pods.advance(10_000 * period)
    assert await describe_start(pods) == outcome
    assert list((await pods.count_events()).values()) == [10_002]
    assert pods.cluster.store.revision < 1000


@pytest.mark.parametrize("cause", ["corrected", "deleted", "partitioned"])
async def test_event_stops_repeating_when_the_retries_end(pods: PodCluster, cause: str) -> None:
    await start(pods, unnamed_pod(env=from_secret("token")))
    if cause == "corrected":
        await pods.client.patch(SECRETS, "default", "app", {"stringData": {"token": "a"}})
    elif cause == "deleted":
        await pods.delete(gracePeriodSeconds=0)
    else:
        await pods.fault(NODE, cause)
    await pods.advance(100)
    assert set((await pods.count_events()).values()) == {1}


async def test_running_container_of_a_snapshot_survives_checks_that_it_would_fail(pods: PodCluster) -> None:
    await pods.create(container(), container("waits", env=from_secret("missing")))
    header, *objects = await save_all(pods.cluster)
    (pod,) = (each for each in objects if each["kind"] == "Pod")
    pod["spec"]["containers"][0] |= {"workingDir": "relative"}
    pod["spec"]["securityContext"] = {"runAsGroup": 1}
    async with running_pod_cluster(nodes=0) as loaded:
        await load_objects(loaded.cluster, objects, header)
        await loaded.advance(100)
        status = await loaded.get_container()
        assert (status["ready"], status["restartCount"]) == (True, 0)


async def test_only_a_directory_in_the_path_of_a_program_can_have_a_space(pods: PodCluster) -> None:
    assert (await start(pods, unnamed_pod(command=["/opt/My App/run"]))).startswith(STARTS)
    for index, word in enumerate(["/bin/sh app/run", "/app/run /etc/a", "/app/run now", "python app/main.py"]):
        assert (await start(pods, unnamed_pod(command=[word]), f"p{index}")).startswith("StartError")


async def test_behavior_replaces_the_program_but_not_the_mounts(pods: PodCluster) -> None:
    await pods.set_behavior(script="sleep 600", runs=[{"duration": "forever", "message": "fine"}])
    pod = unnamed_pod(mount("/app", CONFIG), command=["/app/a"], imagePullPolicy="Never")
    assert await start(pods, pod, "a") == STARTS
    assert (await start(pods, unnamed_pod(mount("/etc", CONFIG)))).endswith("read-only file system")


async def test_node_has_the_host_paths_that_it_created(pods: PodCluster) -> None:
    await start(pods, unnamed_pod(mount("/a", host_path("/data/a", "DirectoryOrCreate"))), "first")
    assert await start(pods, unnamed_pod(mount("/a", host_path("/data", "Directory")))) == STARTS


@pytest.mark.parametrize(
    ("resource", "namespace", "name"), [(SERVICE_ACCOUNTS, "default", "app"), (RUNTIME_CLASSES, "", "runc")]
)
async def test_pod_waits_for_what_was_deleted_after_its_creation(
    pods: PodCluster, resource: Resource, namespace: str, name: str
) -> None:
    await pods.client.create(SERVICE_ACCOUNTS, "default", {"metadata": {"name": "app"}})
    spec = {"serviceAccountName": "app", "runtimeClassName": "runc"}
    assert await start(pods, unnamed_pod(spec=spec), "first") == STARTS
    await pods.create(schedulingGates=[{"name": "wait"}], **spec)
    await pods.client.delete(resource, namespace, name)
    await pods.patch({"schedulingGates": None})
    assert await pods.get_state() == "ContainerCreating"
    assert (await describe_start(pods)).endswith(f'"{name}" not found')


@pytest.mark.pod_cluster(controllers="*,-taint-eviction")
async def test_node_rejects_a_pod_that_does_not_tolerate_its_no_execute_taint(pods: PodCluster) -> None:
    taints = [{"key": "a", "value": "b", "effect": "NoExecute"}, {"key": "c", "effect": "NoSchedule"}]
    await pods.client.patch(NODES, "", NODE, {"spec": {"taints": taints}})
    for value, outcome in (("b", STARTS), ("other", "TaintToleration")):
        pod = unnamed_pod(spec={"nodeName": NODE, "tolerations": [{"key": "a", "value": value}]})
        assert await start(pods, pod, value) == outcome


async def create_claim(pods: PodCluster, name: str, path: str, mode: str = "Filesystem") -> JsonObject:
    """Bind a claim to a new local volume, and return a pod's source for it."""
    common = {"accessModes": ["ReadWriteOnce"], "storageClassName": "", "volumeMode": mode}
    term = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
    volume = {
        "capacity": {"storage": "1Gi"},
        "local": {"path": path},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
    }
    claim = {"resources": {"requests": {"storage": "1Gi"}}, "volumeName": name}
    await pods.client.create(VOLUMES, "", {"metadata": {"name": name}, "spec": common | volume})
    await pods.client.create(CLAIMS, "default", {"metadata": {"name": name}, "spec": common | claim})
    await pods.advance(1)
    return {"persistentVolumeClaim": {"claimName": name}}


async def test_assumptions_about_a_persistent_volume_are_named(pods: PodCluster) -> None:
    source = await create_claim(pods, "ssd", "/mnt/ssd")
    assert "the path /mnt/ssd" in await start(pods, unnamed_pod(mount("/a", source)))
    source = await create_claim(pods, "mnt", "/mnt")
    assert await start(pods, unnamed_pod(mount("/a", source, subPath="b", readOnly=True)), "good") == STARTS
    source["persistentVolumeClaim"]["readOnly"] = True
    assert "already has the subPath b" in await start(pods, unnamed_pod(mount("/a", source, subPath="b")), "doubtful")


async def test_block_volume_cannot_be_mounted(pods: PodCluster) -> None:
    pod = unnamed_pod(mount("/a", await create_claim(pods, "disk", "/dev/sdb", "Block")))
    assert (await start(pods, pod)).endswith("volume v0 has volumeMode Block, but is specified in volumeMounts")


async def test_pod_that_bypasses_the_scheduler_waits_for_its_claims(pods: PodCluster) -> None:
    pod = unnamed_pod(mount("/a", {"persistentVolumeClaim": {"claimName": "a"}}), spec={"nodeName": NODE})
    assert "error processing PVC default/a: failed to fetch PVC" in await start(pods, pod, "volume")
    pod = unnamed_pod(spec={"nodeName": NODE, "resourceClaims": [{"name": "gpu", "resourceClaimName": "a"}]})
    assert "prepare dynamic resources: fetch ResourceClaim a" in await start(pods, pod, "device")


async def test_device_path_must_be_absolute(pods: PodCluster) -> None:
    volumes = [{"name": "disk", **await create_claim(pods, "disk", "/dev/sdb", "Block")}]
    for name, path, state in (("good", "/dev/a", "Running"), ("bad", "dev/a", "CreateContainerConfigError")):
        await pods.create(container(volumeDevices=[{"name": "disk", "devicePath": path}]), name=name, volumes=volumes)
        assert await pods.get_state(name=name) == state


async def test_ephemeral_container_needs_a_running_target(pods: PodCluster) -> None:
    await pods.create(container(), container("broken", image="A"), initContainers=[container("init")])
    states = {"main": "Running", "broken": "CreateContainerConfigError", "init": "CreateContainerError"}
    debuggers = [container(f"debug-{target}", targetContainerName=target) for target in states]
    await pods.patch({"ephemeralContainers": debuggers}, "ephemeralcontainers")
    assert {target: await pods.get_state(f"debug-{target}") for target in states} == states


@pytest.mark.parametrize(("reason", "outcome"), SETUP_FAILURES)
async def test_setup_failure_ends_on_time_in_an_idle_cluster(pods: PodCluster, reason: str, outcome: str) -> None:
    await pods.set_behavior(runs=[{"reason": reason, "message": "busy", "duration": 305}])
    await pods.create()
    await pods.advance(200)
    await pods.advance(104)
    assert await describe_start(pods) == outcome
    await pods.advance(1)
    assert pods.list_statuses()[-1] == "Running Running Ready"


@pytest.mark.parametrize(("reason", "outcome"), SETUP_FAILURES)
async def test_final_setup_failure_lasts_until_the_behavior_is_deleted(
    pods: PodCluster, reason: str, outcome: str
) -> None:
    await pods.set_behavior(runs=[{"reason": reason, "message": "busy"}])
    await pods.create(wait=600)
    assert await describe_start(pods) == outcome
    await pods.client.delete(CONTAINER_BEHAVIORS, "", "b")
    await pods.advance(10)
    assert await pods.get_state() == "Running"


async def test_setup_failure_can_delay_a_restart(pods: PodCluster) -> None:
    await pods.set_behavior(runs=[{"exitCode": 1}, {"reason": "CreateContainerError"}, {"duration": "forever"}])
    await pods.create(wait=11)
    assert pods.list_statuses()[-2:] == ["Running CreateContainerError", "Running Running(1) Ready"]


async def test_setup_failure_cannot_have_an_exit_code(pods: PodCluster) -> None:
    with pytest.raises(ApiError, match="move exitCode and log to the next entry"):
        await pods.set_behavior(runs=[{"reason": "FailedCreatePodSandBox", "exitCode": 1}])
