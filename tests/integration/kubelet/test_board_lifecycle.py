"""What a board does differently from a Linux node: restarts, waits for memory and firmware updates."""

from __future__ import annotations

import pytest

from kube32_sim.apimachinery.meta import find_condition
from kube32_sim.client import NODES
from tests.support.firmware import stage_firmware
from tests.support.pod_cluster import PodCluster, container, sim_annotations

pytestmark = pytest.mark.pod_cluster(profile="kube32", board="esp32-s3")

NODE = "esp32-node-01"


async def test_backoff_begins_with_the_first_restart_and_continues_in_a_copy(pods: PodCluster) -> None:
    await pods.create(metadata=sim_annotations(run_seconds="1", exit_code="137"))
    await pods.advance(15)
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
    assert list((await pods.count_events()).values()) == [1]
    await pods.delete("holder")
    await pods.advance(9)
    assert (await pods.get_status())["startTime"] == "2026-01-01T00:00:15Z"


async def test_firmware_is_downloaded_booted_and_confirmed_after_thirty_seconds(pods: PodCluster) -> None:
    digest = await stage_firmware(pods.cluster.url, "2.0")
    await pods.client.patch(NODES, "", NODE, {"metadata": {"annotations": {"kube32.io/firmware": digest}}})
    for seconds, step in ((4.5, "Downloading"), (1, "Rebooting"), (32, "Verifying"), (1, "UpToDate")):
        await pods.advance(seconds)
        node = await pods.client.get(NODES, "", NODE)
        assert find_condition(node, "FirmwareUpdate")["reason"] == step
    assert node["metadata"]["annotations"]["kube32.io/firmware-slot"] == "ota_1"
    assert node["metadata"]["annotations"]["kube32.io/firmware-version"] == "2.0"
