"""What a board does differently from a Linux node: restarts, waits for memory, modules and firmware updates."""

from base64 import b64encode

import pytest

from kube32_sim.apimachinery.meta import find_condition
from kube32_sim.client import NODES
from tests.support import objects
from tests.support.firmware import stage_firmware
from tests.support.pod_cluster import PodCluster, container, sim_annotations
from tests.support.wasm import build_module

pytestmark = pytest.mark.pod_cluster(profile="kube32", board="esp32-s3")

NODE = "esp32-node-01"


async def test_backoff_begins_with_the_first_restart_and_continues_in_a_copy(pods: PodCluster) -> None:
    await pods.create(metadata=sim_annotations(run_seconds="1", exit_code="137"), wait=15)
    async with pods.cluster.copy() as copy:
        for side in (pods, PodCluster(copy)):
            await side.advance(17)
            status = await side.get_container()
            assert status["lastState"]["terminated"]["reason"] == "OOMKilled"
            assert status["lastState"]["terminated"]["startedAt"] == "2026-01-01T00:00:11Z"
            assert status["state"] == {"running": {"startedAt": "2026-01-01T00:00:32Z"}}
            assert (await side.get_status())["startTime"] == "2026-01-01T00:00:00Z"


@pytest.mark.parametrize(("code", "reason"), [("0", "Completed"), ("3", "Failed")])
async def test_exit_of_the_first_container_ends_the_pod_with_an_event(pods: PodCluster, code: str, reason: str) -> None:
    metadata = sim_annotations(run_seconds="0", exit_code=code)
    await pods.create(container(), container("ignored"), metadata=metadata, restartPolicy="Never")
    assert len((await pods.get_status())["containerStatuses"]) == 1
    assert f"{reason}: Container main exited with code {code}" in await pods.count_events()


async def test_pod_that_is_deleted_during_its_backoff_keeps_its_exit_code(pods: PodCluster) -> None:
    await pods.create(metadata=sim_annotations(run_seconds="1", exit_code="3") | {"finalizers": ["example.com/keep"]})
    await pods.advance(5)
    await pods.delete()
    await pods.advance(20)
    assert await pods.get_state() == "Error:3"
    assert (await pods.get_container())["restartCount"] == 0


async def test_container_exits_on_time_before_it_becomes_ready(pods: PodCluster) -> None:
    await pods.create(metadata=sim_annotations(run_seconds="2", ready_after_seconds="60"), restartPolicy="Never")
    await pods.advance(2)
    assert await pods.list_phases() == ["Succeeded"]


async def test_pod_that_waits_for_memory_is_retried_every_five_seconds_with_one_event(pods: PodCluster) -> None:
    large = container(resources={"limits": {"memory": "200Ki"}})
    await pods.create(large, name="holder")
    await pods.create(large, nodeName=NODE)
    await pods.advance(11)
    assert pods.list_statuses() == ["Pending InsufficientMemory"]
    assert [(event["reason"], event["count"]) for event in await pods.list_events()] == [("InsufficientMemory", 1)]
    await pods.delete("holder")
    await pods.advance(9)
    assert (await pods.get_status())["startTime"] == "2026-01-01T00:00:15Z"
    assert await pods.list_phases() == ["Running"]


async def test_restart_waits_for_memory_that_was_taken_during_the_backoff(pods: PodCluster) -> None:
    large = container(resources={"limits": {"memory": "200Ki"}})
    await pods.create(large, metadata=sim_annotations(run_seconds="0"))
    await pods.create(large, name="holder", nodeName=NODE)
    await pods.advance(10)
    assert await pods.get_state() == "InsufficientMemory"
    assert "containerID" not in await pods.get_container()


@pytest.mark.pod_cluster(profile="kube32", board="esp32-s3", strict=True)
@pytest.mark.parametrize(
    ("image", "module", "state"),
    [
        pytest.param("wasm://embedded/echo", b"", "Running", id="embedded"),
        pytest.param("wasm://inline/a", build_module(), "Running", id="inline"),
        pytest.param("wasm://inline/a", b"not wasm", "StartError:128", id="invalid"),
        pytest.param("wasm://sd/a", b"", "ErrImagePull", id="no-card"),
        pytest.param("nginx", b"", "ErrImagePull", id="registry"),
    ],
)
async def test_strict_board_runs_only_loadable_modules(pods: PodCluster, image: str, module: bytes, state: str) -> None:
    annotations = {"kube32.io/wasm-base64": b64encode(module).decode()} if module else {}
    assert await pods.run_once(container(image=image), metadata={"annotations": annotations}) == state


async def request_firmware(pods: PodCluster, digest: str | None) -> None:
    await pods.client.patch(NODES, "", NODE, {"metadata": {"annotations": {"kube32.io/firmware": digest}}})


async def get_firmware_step_after(pods: PodCluster, seconds: float) -> str:
    await pods.advance(seconds)
    return str(find_condition(await pods.client.get(NODES, "", NODE), "FirmwareUpdate")["reason"])


async def test_firmware_is_downloaded_booted_and_confirmed_after_thirty_seconds(pods: PodCluster) -> None:
    assert await get_firmware_step_after(pods, 0) == "UpToDate"
    await request_firmware(pods, await stage_firmware(pods.cluster.url, "2.0"))
    for seconds, step in ((4.5, "Downloading"), (1, "Rebooting"), (32, "Verifying"), (1, "UpToDate")):
        assert await get_firmware_step_after(pods, seconds) == step
    node = await pods.client.get(NODES, "", NODE)
    assert node["metadata"]["annotations"]["kube32.io/firmware-slot"] == "ota_1"
    assert node["metadata"]["annotations"]["kube32.io/firmware-version"] == "2.0"
    assert find_condition(node, "FirmwareUpdate")["lastTransitionTime"] == "2026-01-01T00:00:38Z"
    reasons = {event["reason"] for event in await pods.list_events(NODE)}
    assert reasons >= {"FirmwareDownloading", "FirmwareActivated", "FirmwareUpdated"}


async def test_firmware_download_ends_when_the_request_is_withdrawn(pods: PodCluster) -> None:
    await request_firmware(pods, await stage_firmware(pods.cluster.url, "2.0"))
    assert await get_firmware_step_after(pods, 1) == "Downloading"
    await request_firmware(pods, None)
    assert await get_firmware_step_after(pods, 1) == "UpToDate"


@pytest.mark.pod_cluster(profile="kube32", nodes=0, strict=True)
async def test_imported_board_of_unknown_type_has_neither_modules_nor_firmware(pods: PodCluster) -> None:
    annotations = {"sim.kube32.io/runs-as": "{}", "kube32.io/firmware": "0" * 64}
    await pods.client.create(NODES, "", objects.node(NODE, metadata={"annotations": annotations}))
    await pods.create(container(image="nginx"), nodeName=NODE)
    assert await pods.get_state() == "Running"
    assert not await pods.list_events(NODE, "FirmwareUpdateFailed")


# Without controllers, the pod is not evicted from the unreachable node, so its restarts count the reboots.
@pytest.mark.pod_cluster(profile="kube32", board="esp32-s3", controllers="none")
@pytest.mark.parametrize(("fault", "seconds"), [("stopped", 2), ("partitioned", 300)])
async def test_board_reboots_to_roll_back_unconfirmed_firmware(pods: PodCluster, fault: str, seconds: int) -> None:
    await request_firmware(pods, await stage_firmware(pods.cluster.url, "2.0"))
    assert await get_firmware_step_after(pods, 10) == "Verifying"
    await pods.create(nodeName=NODE)
    await pods.fault(f"node/{NODE}", fault)
    await pods.advance(seconds)
    await pods.heal(NODE)
    assert await get_firmware_step_after(pods, 5) == "RolledBack"
    assert (await pods.get_container())["restartCount"] == 1
    await request_firmware(pods, None)
    assert await get_firmware_step_after(pods, 1) == "UpToDate"
