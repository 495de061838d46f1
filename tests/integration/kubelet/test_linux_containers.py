"""Upstream's kubelet behavior on Linux nodes: images, init containers, probes, termination, resizes and addresses."""

from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CONFIG_MAPS, CONTAINER_BEHAVIORS, NODES, PODS, SERVICE_ACCOUNTS
from kube32_sim.kubelet.linux.images import check_image_name
from kube32_sim.kubelet.node import addresses
from kube32_sim.kubelet.sync import PodSyncer
from tests.support.pod_cluster import PodCluster, container
from tests.support.scripts import KEEP, script

HTTP = {"httpGet": {"port": 80}}
without_resize_admission = pytest.mark.pod_cluster(disable_admission_plugins="PodResizeValidator")


def sidecar(name: str, **fields: Any) -> JsonObject:
    return container(name, restartPolicy="Always", **fields)


def with_cpu(cpu: str, **fields: Any) -> JsonObject:
    return container(resources={"requests": {"cpu": cpu}}, **fields)


async def test_slow_pull_delays_the_first_start_only(pods: PodCluster) -> None:
    await pods.set_behavior(imagePull={"duration": "10s"}, runs=[{"exitCode": 1}, {}])
    await pods.create(wait=9)
    assert (await pods.get_status())["phase"] == "Pending"
    assert await pods.get_state() == "ContainerCreating"
    await pods.advance(2)
    assert await pods.get_state() == "Running"
    assert await pods.count_events() == {
        'Pulling: Pulling image "main:1"': 1,
        'Pulled: Successfully pulled image "main:1" in 10s (10s including waiting)': 1,
        "Created: Container created": 2,
        "Started: Container started": 2,
        'Pulled: Container image "main:1" already present on machine and can be accessed by the pod': 1,
    }


@pytest.mark.parametrize(("policy", "pulls"), [("Always", 2), ("Never", 0)])
async def test_pull_policy_applies_to_each_start(pods: PodCluster, policy: str, pulls: int) -> None:
    await pods.set_behavior(imagePull={"duration": "1s"}, runs=[{"exitCode": 1}, {}])
    await pods.create(container(imagePullPolicy=policy), wait=5)
    assert pods.list_statuses()[-1] == "Running Running(1) Ready"
    assert (await pods.count_events()).get('Pulling: Pulling image "main:1"', 0) == pulls


async def test_failing_pull_backs_off_and_recovers(pods: PodCluster) -> None:
    await pods.set_behavior(imagePull={"error": "not found"})
    await pods.create()
    assert (await pods.get_container())["state"] == {"waiting": {"reason": "ErrImagePull", "message": "not found"}}
    await pods.advance(60)
    status = await pods.get_container()
    assert status["state"]["waiting"] == {
        "reason": "ImagePullBackOff",
        "message": 'Back-off pulling image "main:1": ErrImagePull: not found',
    }
    assert "containerID" not in status
    assert await pods.count_events() == {
        'Pulling: Pulling image "main:1"': 3,
        'Failed: Failed to pull image "main:1": not found': 3,
        "Failed: Error: ErrImagePull": 3,
        'BackOff: Back-off pulling image "main:1"': 3,
        "Failed: Error: ImagePullBackOff": 3,
    }
    await pods.client.delete(CONTAINER_BEHAVIORS, "", "b")
    await pods.advance(20)
    assert await pods.get_state() == "Running"
    assert (await pods.count_events())['Pulling: Pulling image "main:1"'] == 4


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"image": "bad:1"}, "ErrImagePull"),
        ({"image": "bad:1", "imagePullPolicy": "Never"}, "ErrImageNeverPull"),
        ({"image": "Bad Name"}, "InvalidImageName"),
    ],
)
async def test_correcting_the_image_starts_the_container_at_once(
    pods: PodCluster, fields: JsonObject, reason: str
) -> None:
    await pods.set_behavior(match={"image": "bad:*"}, imagePull={"error": "not found"})
    await pods.create(container(**fields))
    assert await pods.get_state() == reason
    assert (await pods.count_events())[f"Failed: Error: {reason}"] == 1
    await pods.patch({"containers": [{"name": "main", "image": "good:1"}]})
    assert await pods.get_state() == "Running"
    assert (await pods.get_container())["restartCount"] == 0


@pytest.mark.parametrize(
    "image", ["a", "a/b_c__d--e:V1.x", "localhost:5000/a", "Registry/a", "[::1]:5/a", f"a:1@sha256:{'0' * 64}"]
)
def test_valid_image_name_is_accepted(image: str) -> None:
    assert check_image_name(image) == ""


@pytest.mark.parametrize(
    "image", ["A", "a:", "a::1", "a//b", "https://a/b", "a@sha256:1", "a:${TAG}", "a" * 300, "a..b/c"]
)
def test_invalid_image_name_is_rejected(image: str) -> None:
    assert check_image_name(image)


async def test_init_containers_run_in_order_and_are_retried(pods: PodCluster) -> None:
    await pods.set_behavior(match={"container": "first"}, runs=[{"exitCode": 1}, {"exitCode": 1}, {"duration": "5s"}])
    await pods.create(initContainers=[container("first"), container("second")], wait=3)
    assert (await pods.get_status())["phase"] == "Pending"
    states = [await pods.get_state(name) for name in ("first", "second", "main")]
    assert states == ["CrashLoopBackOff", "PodInitializing", "PodInitializing"]
    assert (await pods.get_condition("Initialized"))["message"] == "containers with incomplete status: [first second]"
    await pods.advance(14)
    assert [await pods.get_state(name) for name in ("first", "second", "main")] == ["Completed:0"] * 2 + ["Running"]
    assert (await pods.get_condition("Ready"))["status"] == "True"


async def test_failed_init_container_fails_a_pod_that_never_restarts(pods: PodCluster) -> None:
    await pods.set_behavior(match={"container": "init"}, runs=[{"exitCode": 2}])
    await pods.create(initContainers=[sidecar("proxy"), container("init")], restartPolicy="Never", wait=1)
    assert (await pods.get_status())["phase"] == "Failed"
    states = [await pods.get_state(name) for name in ("proxy", "init", "main")]
    assert states == ["Error:143", "Error:2", "PodInitializing"]
    assert (await pods.get_condition("Initialized"))["status"] == "False"


async def test_missing_config_holds_back_only_its_container(pods: PodCluster) -> None:
    await pods.set_behavior(match={"container": "init"}, runs=[{"duration": "5s"}])
    needs_config = container(envFrom=[{"configMapRef": {"name": "settings"}}])
    await pods.create(needs_config, container("other"), initContainers=[container("init")])
    assert await pods.get_state("init") == "Running"
    await pods.advance(5)
    assert [await pods.get_state(name) for name in ("main", "other")] == ["CreateContainerConfigError", "Running"]
    await pods.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "settings"}})
    await pods.advance(10)  # The retry counts from the failed start, which followed the init container.
    assert (await pods.get_status())["phase"] == "Running"


async def test_sidecar_must_start_before_later_containers_and_restarts_by_itself(pods: PodCluster) -> None:
    await pods.set_behavior(match={"container": "proxy"}, runs=[{"duration": "20s"}])
    proxy = sidecar("proxy", startupProbe=HTTP | {"initialDelaySeconds": 5})
    await pods.create(initContainers=[proxy], restartPolicy="Never", wait=4)
    assert await pods.get_state() == "PodInitializing"
    await pods.advance(17)
    assert await pods.get_state() == "Running"
    assert (await pods.get_container("proxy"))["restartCount"] == 1
    assert (await pods.get_condition("Ready"))["message"] == "containers with unready status: [proxy]"


async def test_sidecars_stop_last_and_in_reverse_order(pods: PodCluster) -> None:
    await pods.set_behavior(stopAfter="4s")
    await pods.create(initContainers=[sidecar("first"), sidecar("second")], metadata=KEEP)
    await pods.delete()
    await pods.advance(30)
    statuses = [await pods.get_container(name) for name in ("main", "second", "first")]
    assert [status["state"]["terminated"]["finishedAt"][-3:] for status in statuses] == ["04Z", "08Z", "12Z"]


async def test_ephemeral_container_runs_once_and_leaves_the_pod_ready(pods: PodCluster) -> None:
    await pods.set_behavior(match={"container": "debug"}, runs=[{"duration": "5s", "exitCode": 1}])
    await pods.create(wait=60)
    await pods.patch({"ephemeralContainers": [container("debug")]}, "ephemeralcontainers")
    assert await pods.get_state("debug") == "Running"
    await pods.advance(60)
    assert await pods.get_state("debug") == "Error:1"
    assert (await pods.get_condition("Ready"))["status"] == "True"


async def test_ephemeral_container_can_debug_a_pod_that_is_initializing(pods: PodCluster) -> None:
    await pods.create(initContainers=[script("sleep 60", "init")])
    await pods.patch({"ephemeralContainers": [container("debug")]}, "ephemeralcontainers")
    assert await pods.get_state("debug") == "Running"


async def test_readiness_follows_its_delay_and_thresholds(pods: PodCluster) -> None:
    async def is_ready_after(seconds: float) -> bool:
        await pods.advance(seconds)
        return bool((await pods.get_condition("Ready"))["status"] == "True")

    probe = HTTP | {"initialDelaySeconds": 5, "periodSeconds": 10, "successThreshold": 2, "failureThreshold": 2}
    await pods.create(container(readinessProbe=probe))
    assert not await is_ready_after(14)
    assert await is_ready_after(1)
    await pods.advance(1001)
    await pods.set_behavior(probes={"readiness": False})
    assert await is_ready_after(18)  # The probes at 1025 s and 1035 s fail.
    assert not await is_ready_after(1)
    assert any(event.startswith("Unhealthy: Readiness probe failed: ") for event in await pods.count_events())
    await pods.set_behavior(probes={"readiness": True})
    assert not await is_ready_after(19)
    assert await is_ready_after(1)
    assert (await pods.get_container())["restartCount"] == 0


@pytest.mark.parametrize("kind", ["liveness", "startup"])
async def test_failing_probe_restarts_the_container(pods: PodCluster, kind: str) -> None:
    await pods.set_behavior(probes={kind: False}, stopAfter="forever")
    await pods.create(container(**{f"{kind}Probe": HTTP | {"terminationGracePeriodSeconds": 5}}))
    await pods.advance(24)
    status = await pods.get_container()
    assert status["restartCount"] == 0
    assert status["started"] == status["ready"] == (kind == "liveness")
    await pods.advance(1)
    status = await pods.get_container()
    assert status["restartCount"] == 1
    assert status["lastState"]["terminated"]["exitCode"] == 137
    assert f"Killing: Container main failed {kind} probe, will be restarted" in await pods.count_events()


async def test_startup_probe_holds_back_the_liveness_probe(pods: PodCluster) -> None:
    await pods.set_behavior(exec=[{"command": "check *", "exitCode": 1, "stderr": "down"}])
    liveness = {"exec": {"command": ["check", "db"]}, "failureThreshold": 1}
    await pods.create(
        container(startupProbe=HTTP | {"initialDelaySeconds": 60}, livenessProbe=liveness), restartPolicy="Never"
    )
    await pods.advance(59)
    assert await pods.get_state() == "Running"
    await pods.advance(1)
    assert (await pods.get_status())["phase"] == "Failed"
    assert "Unhealthy: Liveness probe failed: down" in await pods.count_events()


async def test_exec_probe_is_run_again_after_the_files_change(pods: PodCluster) -> None:
    command = ["sh", "-c", "trap exit TERM; touch /tmp/healthy; sleep 32; rm /tmp/healthy; sleep 600 & wait"]
    probe = {"exec": {"command": ["cat", "/tmp/healthy"]}, "initialDelaySeconds": 5, "periodSeconds": 5}
    await pods.create(container(command=command, livenessProbe=probe), wait=44)
    assert (await pods.get_container())["restartCount"] == 0
    await pods.advance(1)
    assert (await pods.get_container())["restartCount"] == 1


async def test_fallback_of_an_init_script_does_not_backdate_later_containers(pods: PodCluster) -> None:
    await pods.create(initContainers=[container("init", command=["sh", "-c", "sleep 20; cat /app/version"])], wait=25)
    init_finished = (await pods.get_container("init"))["state"]["terminated"]["finishedAt"]
    assert (await pods.get_container())["state"] == {"running": {"startedAt": init_finished}}
    assert init_finished.endswith(":20Z")


@pytest.mark.parametrize("ready", [True, False])
async def test_steady_probes_need_no_syncs(pods: PodCluster, ready: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    await pods.set_behavior(probes={"readiness": ready})
    await pods.create(container(startupProbe=HTTP, readinessProbe=HTTP, livenessProbe={"exec": {"command": ["check"]}}))
    await pods.advance(60)
    synced = []

    async def record_sync(*arguments: object, **_: object) -> None:
        synced.append(arguments)

    monkeypatch.setattr(PodSyncer, "sync", record_sync)
    await pods.advance(600)
    assert not synced


@pytest.mark.parametrize(
    ("stop_after", "grace", "seconds", "state"),
    [("20s", 30, 20, "Error:143"), ("10s", 10, 10, "Error:143"), ("60s", 10, 10, "Error:137")],
)
async def test_slow_termination_ends_with_the_grace_period(
    pods: PodCluster, stop_after: str, grace: int, seconds: int, state: str
) -> None:
    await pods.set_behavior(stopAfter=stop_after)
    await pods.create(metadata=KEEP, terminationGracePeriodSeconds=grace)
    await pods.delete()
    await pods.expect_exit(state, after=seconds)


async def test_second_delete_shortens_the_grace_period(pods: PodCluster) -> None:
    await pods.set_behavior(stopAfter="forever")
    await pods.create()
    await pods.delete()
    await pods.delete(gracePeriodSeconds=5)
    await pods.advance(5)
    assert not (await pods.client.list(PODS)).items


async def test_changed_image_restarts_the_container_regardless_of_the_policy(pods: PodCluster) -> None:
    await pods.create(container(), container("other"), restartPolicy="Never")
    await pods.patch({"containers": [{"name": "main", "image": "main:2"}]})
    status = await pods.get_container()
    assert (status["image"], status["restartCount"], status["ready"]) == ("docker.io/library/main:2", 1, True)
    assert (await pods.get_container("other"))["restartCount"] == 0
    assert "Killing: Container main definition changed, will be restarted" in await pods.count_events()


@pytest.mark.parametrize(("policy", "restarts"), [("NotRequired", 0), ("RestartContainer", 1)])
async def test_resize_is_reported_in_the_status(pods: PodCluster, policy: str, restarts: int) -> None:
    unrelated = {"resourceName": "memory", "restartPolicy": "RestartContainer"}
    await pods.create(with_cpu("100m", resizePolicy=[{"resourceName": "cpu", "restartPolicy": policy}, unrelated]))
    await pods.patch({"containers": [with_cpu("200m")]}, "resize")
    status = await pods.get_container()
    assert status["resources"] == {"requests": {"cpu": "200m"}}
    assert status["allocatedResources"] == {"cpu": "200m"}
    assert status["restartCount"] == restarts


async def test_status_shows_a_resize_that_is_followed_by_a_new_image(pods: PodCluster) -> None:
    await pods.create(with_cpu("100m"))
    await pods.patch({"containers": [with_cpu("200m")]}, "resize")
    await pods.patch({"containers": [{"name": "main", "image": "main:2"}]})
    await pods.advance(3)
    status = await pods.get_container()
    assert status["resources"] == {"requests": {"cpu": "200m"}}
    assert status["restartCount"] == 1


async def test_shrinking_a_pod_makes_room_for_another(pods: PodCluster) -> None:
    whole_node = (await pods.client.get(NODES, "", "linux-0"))["status"]["allocatable"]["cpu"]
    await pods.create(with_cpu(whole_node))
    await pods.create(with_cpu("1"), name="next")
    await pods.patch({"containers": [with_cpu("100m")]}, "resize")
    await pods.advance(10)
    assert (await pods.get_status("next"))["phase"] == "Running"


async def test_pod_status_has_the_total_requests_and_the_generation(pods: PodCluster) -> None:
    await pods.create(with_cpu("100m"), with_cpu("1") | {"name": "other"})
    await pods.patch({"containers": [with_cpu("200m")]}, "resize")
    assert (await pods.get_status())["allocatedResources"] == {"cpu": "1200m"}
    assert (await pods.get_condition("PodScheduled"))["observedGeneration"] == 2


@pytest.mark.parametrize(
    ("node", "system", "message", "causes"),
    [
        ("linux-0", "linux", "enough allocatable resources: cpu, requested: 1000000, allocatable: ", ["NodeCapacity"]),
        ("linux-0", "windows", 'only supported on linux nodes, node "linux-0" is "windows"', ["UnsupportedPlatform"]),
        ("gone", "linux", 'node "gone" not found', []),
    ],
)
async def test_admission_refuses_a_resize_that_the_node_can_never_grant(
    pods: PodCluster, node: str, system: str, message: str, causes: list[str]
) -> None:
    await pods.create(with_cpu("100m"), nodeName=node)
    await pods.client.patch(NODES, "", "linux-0", {"metadata": {"labels": {"kubernetes.io/os": system}}})
    with pytest.raises(ApiError, match=message) as caught:
        await pods.patch({"containers": [with_cpu("1000")]}, "resize")
    assert caught.value.code == 403
    assert [cause["reason"] for cause in (caught.value.details or {}).get("causes", ())] == causes


@without_resize_admission
async def test_resize_that_does_not_fit_is_infeasible_or_deferred(pods: PodCluster) -> None:
    whole_node = (await pods.client.get(NODES, "", "linux-0"))["status"]["allocatable"]["cpu"]
    await pods.create(with_cpu("100m"))
    await pods.create(with_cpu("100m"), name="neighbor")
    for cpu, reason in (("1000", "Infeasible"), (whole_node, "Deferred")):
        await pods.patch({"containers": [with_cpu(cpu)]}, "resize")
        assert (await pods.get_condition("PodResizePending"))["reason"] == reason
        assert (await pods.get_container())["resources"] == {"requests": {"cpu": "100m"}}
    async with pods.cluster.copy() as cluster:
        for side in (PodCluster(cluster), pods):
            await side.advance(1)
            assert (await side.get_condition("PodResizePending"))["reason"] == "Deferred"
            await side.delete("neighbor")
            assert not await side.get_condition("PodResizePending")
            assert (await side.get_container())["resources"] == {"requests": {"cpu": whole_node}}


async def test_pod_waits_for_an_address_until_a_finished_pod_releases_one(
    pods: PodCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(addresses, "POD_ADDRESSES_PER_NODE", 1)
    await pods.create(name="task", metadata={"annotations": {"sim.kube32.io/run-seconds": "15"}}, restartPolicy="Never")
    await pods.create()
    await pods.advance(14)
    assert "podIP" not in await pods.get_status()
    assert await pods.get_state() == "ContainerCreating"
    (event,) = await pods.count_events()
    assert event.startswith("FailedCreatePodSandBox: ")
    assert "no IP addresses available" in event
    await pods.advance(10)
    assert await pods.get_state() == "Running"
    assert (await pods.get_status())["podIP"] == (await pods.get_status("task"))["podIP"]


async def test_pod_in_the_host_network_has_the_address_of_its_node(pods: PodCluster) -> None:
    await pods.create(hostNetwork=True)
    status = await pods.get_status()
    assert status["podIP"] == status["hostIP"]


async def test_token_volume_keeps_the_specs_of_equal_pods_equal(pods: PodCluster) -> None:
    volumes = []
    for name in ("first", "second"):
        await pods.create(container(), name=name)
        volumes.append((await pods.get_pod(name))["spec"]["volumes"])
    assert volumes[0] == volumes[1]


async def test_token_mount_that_was_copied_from_another_pod_is_rejected(pods: PodCluster) -> None:
    await pods.create(container(), name="original")
    (copied,) = (await pods.get_pod("original"))["spec"]["containers"]
    with pytest.raises(ApiError, match=r'volumeMounts\[0\]\.name: Not found: "kube-api-access-'):
        await pods.create(copied, container("sidecar"), name="copy")


async def test_token_volume_is_mounted_where_the_path_is_free(pods: PodCluster) -> None:
    path = "/var/run/secrets/kubernetes.io/serviceaccount"
    own_mount = {"name": "own", "mountPath": path}
    await pods.create(
        container(),
        container("custom", volumeMounts=[own_mount]),
        initContainers=[container("init")],
        volumes=[{"name": "own", "emptyDir": {}}],
    )
    spec = (await pods.get_pod())["spec"]
    volume = spec["volumes"][1]
    assert volume["name"][:-5] == "kube-api-access-"
    assert [next(iter(source)) for source in volume["projected"]["sources"]] == [
        "serviceAccountToken",
        "configMap",
        "downwardAPI",
    ]
    mount = {"name": volume["name"], "readOnly": True, "mountPath": path}
    assert spec["initContainers"][0]["volumeMounts"] == [mount]
    assert [entry["volumeMounts"] for entry in spec["containers"]] == [[mount], [own_mount]]
    assert await pods.get_state() == "Running"


@pytest.mark.parametrize(
    ("account", "pod", "mounted"), [(False, None, False), (False, True, True), (True, False, False)]
)
async def test_pod_overrides_the_automount_setting_of_its_account(
    pods: PodCluster, account: bool, pod: bool | None, mounted: bool
) -> None:
    await pods.client.create(
        SERVICE_ACCOUNTS, "default", {"metadata": {"name": "app"}, "automountServiceAccountToken": account}
    )
    await pods.create(serviceAccountName="app", automountServiceAccountToken=pod)
    assert ("volumes" in (await pods.get_pod())["spec"]) == mounted


async def test_run_as_non_root_blocks_only_containers_that_run_as_user_0(pods: PodCluster) -> None:
    await pods.create(
        container("root", securityContext={"runAsUser": 0}),
        container("allowed", securityContext={"runAsUser": 0, "runAsNonRoot": False}),
        container("unknown"),
        securityContext={"runAsNonRoot": True},
    )
    states = [await pods.get_state(name) for name in ("root", "allowed", "unknown")]
    assert states == ["CreateContainerConfigError", "Running", "Running"]
    waiting = (await pods.get_container("root"))["state"]["waiting"]
    assert waiting["message"].startswith("container's runAsUser breaks non-root policy (pod: \"p_default(")


async def test_sub_path_expression_must_expand_to_a_path_inside_the_volume(pods: PodCluster) -> None:
    def with_directory(name: str, **variable: Any) -> JsonObject:
        mounts = [{"name": "data", "mountPath": "/data", "subPathExpr": "$(DIR)/logs"}]
        return container(name, volumeMounts=mounts, env=[{"name": "DIR", **variable}])

    await pods.create(
        with_directory("absolute", value="/tmp"),
        with_directory("address", valueFrom={"fieldRef": {"fieldPath": "status.podIP"}}),
        with_directory("label", valueFrom={"fieldRef": {"fieldPath": "metadata.labels['dir']"}}),
        with_directory("parent", value=".."),
        with_directory("plain", value="a"),
        with_directory("undefined") | {"env": []},
        volumes=[{"name": "data", "emptyDir": {}}],
    )
    states = [status["state"] for status in (await pods.get_status())["containerStatuses"]]
    assert [state.get("waiting", {}).get("message") for state in states] == [
        "error SubPath `/tmp/logs` must not be an absolute path",
        None,
        "missing value for DIR",
        "unable to provision SubPath `../logs`: must not contain '..'",
        None,
        "missing value for DIR",
    ]
    assert [await pods.get_state(name) for name in ("plain", "undefined")] == ["Running", "CreateContainerConfigError"]
    await pods.client.patch(PODS, "default", "p", {"metadata": {"labels": {"dir": "a"}}})
    await pods.advance(10)
    assert await pods.get_state("label") == "Running"


async def test_later_starts_need_the_objects_of_their_environment(pods: PodCluster) -> None:
    await pods.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "app"}})
    env_from = [{"configMapRef": {"name": "app"}}]
    await pods.create(container(envFrom=env_from), container("untouched", envFrom=env_from))
    await pods.client.delete(CONFIG_MAPS, "default", "app")
    await pods.patch({"containers": [{"name": "main", "image": "main:2"}]})
    await pods.patch({"ephemeralContainers": [container("debug", envFrom=env_from)]}, "ephemeralcontainers")
    states = [await pods.get_state(name) for name in ("main", "debug", "untouched")]
    assert states == ["CreateContainerConfigError", "CreateContainerConfigError", "Running"]


async def test_variables_keep_their_values_from_the_start_of_the_container(pods: PodCluster) -> None:
    await pods.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "app"}, "data": {"MODE": "old"}})
    probe = {"exec": {"command": ["sh", "-c", "test $MODE = old"]}, "initialDelaySeconds": 5}
    await pods.create(container(envFrom=[{"configMapRef": {"name": "app"}}], readinessProbe=probe))
    await pods.client.patch(CONFIG_MAPS, "default", "app", {"data": {"MODE": "new"}})
    await pods.advance(6)
    assert (await pods.get_container())["ready"]


async def test_unsafe_sysctl_needs_the_permission_of_the_node(pods: PodCluster) -> None:
    sysctls = [{"name": "net/ipv4/tcp_syncookies", "value": "1"}, {"name": "net.core.somaxconn", "value": "1024"}]
    await pods.create(securityContext={"sysctls": sysctls})
    status = await pods.get_status()
    assert (status["phase"], status["reason"]) == ("Failed", "SysctlForbidden")
    assert '"net.core.somaxconn" not allowlisted' in status["message"]
    annotations = {"sim.kube32.io/allowed-unsafe-sysctls": "kernel.msgmax,net.core.*"}
    await pods.client.patch(NODES, "", "linux-0", {"metadata": {"annotations": annotations}})
    await pods.advance(10)
    await pods.create(name="allowed", securityContext={"sysctls": sysctls})
    assert await pods.get_state(name="allowed") == "Running"


async def test_probe_of_an_undeclared_port_name_neither_passes_nor_restarts(pods: PodCluster) -> None:
    probe = {"httpGet": {"port": "web"}}
    await pods.create(
        container(readinessProbe=probe, livenessProbe=probe),
        container("declared", readinessProbe=probe, ports=[{"name": "web", "containerPort": 80}]),
    )
    await pods.advance(60)
    status = await pods.get_container()
    assert (status["ready"], status["restartCount"]) == (False, 0)
    assert (await pods.get_container("declared"))["ready"]
    assert any(text.startswith("Unhealthy: Readiness probe errored") for text in await pods.count_events())


async def test_statuses_are_sorted_by_name_and_report_a_pinned_digest(pods: PodCluster) -> None:
    digest = "sha256:" + "a" * 64
    await pods.create(
        container("web", image=f"host:5000/web:1@{digest}"),
        container("agent", image="host:5000/agent"),
        initContainers=[container("z"), container("a")],
    )
    status = await pods.get_status()
    agent, web = status["containerStatuses"]
    assert agent["imageID"].startswith("host:5000/agent@sha256:")
    assert web["imageID"] == f"host:5000/web@{digest}"
    assert [init["name"] for init in status["initContainerStatuses"]] == ["z", "a"]


@without_resize_admission
async def test_pod_level_resize_takes_effect_only_if_it_fits(pods: PodCluster) -> None:
    def build(cpu: str) -> JsonObject:
        return {"limits": {"cpu": cpu}, "requests": {"cpu": cpu}}

    limit = {"name": "CPUS", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu"}}}
    probe = {"exec": {"command": ["sh", "-c", "test $CPUS = 2"]}, "initialDelaySeconds": 5}
    await pods.create(container(env=[limit], readinessProbe=probe), resources=build("1"))
    await pods.patch({"resources": build("2")}, "resize")
    await pods.patch({"resources": build("1000")}, "resize")
    assert (await pods.get_status())["resources"] == build("2")
    assert (await pods.get_status())["allocatedResources"] == {"cpu": "2"}
    assert (await pods.get_condition("PodResizePending"))["reason"] == "Infeasible"
    await pods.advance(6)
    assert (await pods.get_container())["ready"]
    await pods.create(with_cpu("1"), name="other")
    assert await pods.get_state(name="other") == "Running"


async def test_rule_that_restarts_all_containers_causes_a_warning(pods: PodCluster) -> None:
    await pods.set_behavior(runs=[{"exitCode": 7}, {}])
    rule = {"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": [7]}}
    await pods.create(container(restartPolicy="Never", restartPolicyRules=[rule]), wait=2)
    assert any(text.startswith("NotSimulated: RestartAllContainers") for text in await pods.count_events())


async def test_linux_node_rejects_a_windows_pod(pods: PodCluster) -> None:
    await pods.create(os={"name": "windows"})
    await pods.create(name="linux", os={"name": "linux"})
    assert pods.list_statuses() == ["Failed/PodOSNotSupported"]
    assert await pods.get_state(name="linux") == "Running"


async def test_deferred_resize_does_not_hold_the_resources_that_it_waits_for(pods: PodCluster) -> None:
    for name in "ab":
        await pods.create(with_cpu("1"), name=name)
    await pods.patch({"containers": [with_cpu("3500m")]}, "resize", name="a")
    await pods.patch({"containers": [with_cpu("3")]}, "resize", name="b")
    assert (await pods.get_condition("PodResizePending", name="a"))["reason"] == "Deferred"
    assert (await pods.get_container(name="b"))["allocatedResources"] == {"cpu": "3"}
