"""The boards of `--firmware 0.2`, apart from their probes: CPU, Nodes, statuses and usage."""

import json

import pytest

from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.client import AUTOSCALERS, CLAIMS, DEPLOYMENTS, NODES
from tests.support.firmware import stage_firmware
from tests.support.pod_cluster import PodCluster, container, running_pod_cluster, sim_annotations

pytestmark = pytest.mark.pod_cluster(profile="kube32", firmware="0.2")

ECHO = "wasm://embedded/echo"
ECHO_DIGEST = "sha256:4b1532edf0767436f24f10a8e163b9a456cfbf63ce0d00fb8147f3a711a1182a"
NODE = "esp32-node-01"


def echo(cpu=None):
    return container(image=ECHO, resources={"requests": {"memory": "16Ki"} | ({"cpu": cpu} if cpu else {})})


async def get_node(pods, name=NODE):
    return await pods.client.get(NODES, "", name)


async def test_pod_that_is_bound_beyond_the_cpu_fails(pods: PodCluster) -> None:
    await pods.create(echo("1500m"), name="first", nodeName=NODE)
    await pods.create(echo("750m"), nodeName=NODE)
    status = await pods.get_status()
    assert (status["phase"], status["reason"]) == ("Failed", "OutOfcpu")
    assert status["message"].endswith("enough resource: cpu, requested: 750m, used: 1500m, capacity: 2")
    await pods.create(echo("500m"), name="exact", nodeName=NODE)
    await pods.create(echo(), name="none", nodeName=NODE)
    assert await pods.list_phases() == ["Failed", "Running", "Running", "Running"]


@pytest.mark.pod_cluster(profile="kube32", firmware="0.1")
async def test_older_firmware_ignores_cpu_requests(pods: PodCluster) -> None:
    await pods.create(echo("3"), nodeName=NODE)
    assert await pods.get_state() == "Running"


@pytest.mark.parametrize(("policy", "phase"), [("Always", "Failed"), ("Never", "Running")])
async def test_pod_keeps_its_cpu_during_a_backoff_but_not_after_its_end(
    pods: PodCluster, policy: str, phase: str
) -> None:
    await pods.create(echo("2"), name="first", metadata=sim_annotations(run_seconds="1"), restartPolicy=policy, wait=2)
    await pods.create(echo("1"), nodeName=NODE)
    assert (await pods.get_status())["phase"] == phase


async def test_restored_pods_keep_their_cpu(pods: PodCluster) -> None:
    await pods.create(echo("2"), name="first")
    async with pods.cluster.copy() as engine:
        copy = PodCluster(engine)
        await copy.create(echo("1m"), nodeName=NODE)
        assert (await copy.get_status())["reason"] == "OutOfcpu"


@pytest.mark.pod_cluster(profile="kube32", firmware="0.2", nodes=2)
async def test_node_describes_its_modules_system_and_storage(pods: PodCluster) -> None:
    node = await get_node(pods)
    assert {"names": [f"embedded/echo@{ECHO_DIGEST}"], "sizeBytes": 3394} in node["status"]["images"]
    info = node["status"]["nodeInfo"]
    assert (info["operatingSystem"], info["architecture"]) == ("freertos", "xtensa")
    assert info["osImage"] == "kube32 0.2.0 (ESP-IDF v6.1)"
    assert node["metadata"]["labels"]["kubernetes.io/os"] == "freertos"
    assert get_annotations(node)["kube32.io/firmware-version"] == "0.2.0"
    for name, medium, size in ((NODE, "flash", "384Ki"), ("esp32-node-02", "sd", "8Gi")):
        annotations = get_annotations(await get_node(pods, name))
        assert annotations["kube32.io/storage-medium"] == medium
        assert annotations["kube32.io/storage-capacity"] == size


@pytest.mark.pod_cluster(profile="kube32", firmware="0.1")
async def test_node_of_older_firmware_does_not(pods: PodCluster) -> None:
    node = await get_node(pods)
    assert "images" not in node["status"]
    assert node["status"]["nodeInfo"]["osImage"] == "ESP-IDF v6.1"
    assert "kubernetes.io/os" not in node["metadata"]["labels"]
    assert "kube32.io/storage-medium" not in get_annotations(node)


async def test_board_that_is_replaced_by_a_linux_node_loses_its_modules_and_storage(tmp_path, database: str) -> None:
    fleet = tmp_path / "fleet.json"
    for node_type, has_modules in (("generic", True), ("linux", False)):
        metadata = {"name": NODE, "annotations": {"sim.kube32.io/runs-as": node_type}}
        fleet.write_text(json.dumps({"apiVersion": "v1", "kind": "Node", "metadata": metadata}))
        async with running_pod_cluster("kube32", firmware="0.2", store=database, nodes=fleet) as pods:
            await pods.advance(1)
            node = await get_node(pods)
            assert bool(node["status"].get("images")) == has_modules
            assert ("kube32.io/storage-medium" in get_annotations(node)) == has_modules


async def test_updated_board_names_its_new_release_also_after_a_restart(database: str) -> None:
    async with running_pod_cluster("kube32", firmware="0.2", store=database) as pods:
        digest = await stage_firmware(pods.cluster.url, "0.2.1")
        await pods.client.patch(NODES, "", NODE, {"metadata": {"annotations": {"kube32.io/firmware": digest}}})
        await pods.advance(60)
        assert (await get_node(pods))["status"]["nodeInfo"]["osImage"] == "kube32 0.2.1 (ESP-IDF v6.1)"
    async with running_pod_cluster("kube32", store=database) as pods:
        await pods.advance(60)
        assert (await get_node(pods))["status"]["nodeInfo"]["osImage"] == "kube32 0.2.1 (ESP-IDF v6.1)"


async def test_board_that_rolls_back_names_its_old_release(pods: PodCluster) -> None:
    digest = await stage_firmware(pods.cluster.url, "0.2.1")
    await pods.fault(f"node/{NODE}", "bad-firmware")
    await pods.client.patch(NODES, "", NODE, {"metadata": {"annotations": {"kube32.io/firmware": digest}}})
    await pods.advance(60)
    assert await pods.list_events(NODE, "FirmwareRolledBack")
    assert (await get_node(pods))["status"]["nodeInfo"]["osImage"] == "kube32 0.2.0 (ESP-IDF v6.1)"


@pytest.mark.pod_cluster(profile="kube32", firmware="0.2", strict=True)
@pytest.mark.parametrize(("policy", "state"), [("Never", "Completed:0"), ("Always", "CrashLoopBackOff")])
async def test_strict_status_has_the_image_id_and_only_the_time_of_ready(
    pods: PodCluster, policy: str, state: str
) -> None:
    await pods.create(echo(), metadata=sim_annotations(run_seconds="5"), restartPolicy=policy)
    for expected, time in (("Running", "2026-01-01T00:00:00Z"), (state, "2026-01-01T00:00:05Z")):
        assert await pods.get_state() == expected
        status = await pods.get_container()
        assert (status["image"], status["imageID"]) == (ECHO, ECHO_DIGEST)
        assert (await pods.get_condition("Ready"))["lastTransitionTime"] == time
        assert "lastTransitionTime" not in await pods.get_condition("ContainersReady")
        await pods.advance(5)


@pytest.mark.pod_cluster(profile="kube32", firmware="0.2", strict=True)
async def test_strict_status_has_no_image_id_without_a_module(pods: PodCluster) -> None:
    await pods.create(container(image="wasm://inline"))
    assert await pods.get_state() == "ErrImagePull"
    assert "imageID" not in await pods.get_container()


async def test_autoscaler_leaves_idle_pods_alone_and_follows_a_behavior(pods: PodCluster) -> None:
    labels = {"app": "web"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [echo("100m")]}}
    deployment = {"replicas": 1, "selector": {"matchLabels": labels}, "template": template}
    await pods.client.create(DEPLOYMENTS, "default", {"metadata": {"name": "web"}, "spec": deployment})
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    autoscaler = {"metadata": {"name": "web"}, "spec": {"scaleTargetRef": target, "maxReplicas": 3}}
    await pods.client.create(AUTOSCALERS, "default", autoscaler)
    await pods.advance(600)
    assert await pods.list_phases() == ["Running"]
    await pods.set_behavior(match={"image": ECHO}, usage={"cpu": "200m"})
    await pods.advance(600)
    assert await pods.list_phases() == ["Running"] * 3


@pytest.mark.parametrize("firmware", ["baseline", "0.1", "0.2"])
async def test_new_board_types_run_pods_under_every_firmware(firmware: str) -> None:
    async with running_pod_cluster("kube32", firmware=firmware, nodes="esp-mosaico=1,atoms3r-cam=1") as pods:
        sensor = {"annotations": {"kube32.io/i2c-device": "bus=0,addr=0x69"}}
        await pods.create(echo(), name="imu", metadata=sensor, nodeName="esp-mosaico-0")
        await pods.create(echo(), nodeName="atoms3r-cam-0")
        assert await pods.list_phases() == ["Running", "Running"]


async def test_users_own_definition_of_a_new_board_type_keeps_its_memory_and_address(tmp_path, database: str) -> None:
    board_file = tmp_path / "boards.toml"
    board_file.write_text('[esp-mosaico]\nmemory = "256Ki"\n')
    for options in ({"board_file": board_file, "nodes": "esp-mosaico=1"}, {"nodes": None}):
        async with running_pod_cluster("kube32", firmware="0.2", store=database, **options) as pods:
            await pods.advance(1)
            status = (await get_node(pods, "esp-mosaico-0"))["status"]
            assert status["allocatable"]["memory"] == "256Ki"
            assert status["addresses"][0]["address"] == "172.16.73.167"  # as in release 3.0.0


@pytest.mark.pod_cluster(profile="kube32", firmware="0.2", nodes=2)
@pytest.mark.parametrize(("storage_class", "node"), [("kube32-local", NODE), ("kube32-sd", "esp32-node-02")])
async def test_files_in_a_local_claim_outlast_its_pod(pods: PodCluster, storage_class: str, node: str) -> None:
    claim = {
        "accessModes": ["ReadWriteOnce"],
        "storageClassName": storage_class,
        "resources": {"requests": {"storage": "16Ki"}},
    }
    await pods.client.create(CLAIMS, "default", {"metadata": {"name": "data"}, "spec": claim})
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]
    for name, script in (("writer", "echo kept > /data/note"), ("reader", "cat /data/note")):
        main = echo() | {"image": "busybox", "command": ["sh", "-c", script]}
        main["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
        await pods.create(main, name=name, volumes=volumes, restartPolicy="Never", wait=5)
        assert (await pods.get_pod(name))["spec"]["nodeName"] == node
    assert await pods.read_log(name="reader") == "kept\n"
