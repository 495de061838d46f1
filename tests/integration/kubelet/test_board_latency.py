"""A board notices a new or deleted pod only after a delay, which stands for the wait until its next poll."""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client import NODES
from kube32_sim.cluster.engine import Engine
from tests.support.pod_cluster import PodCluster, container, running_pod_cluster, sim_annotations
from tests.support.restart import RestartableCluster

BOARD = "esp32-node-01"
RUNNING = "Running Running Ready"
MOST_OF_A_BOARD = container(resources={"requests": {"memory": "1000Ki"}})


@pytest_asyncio.fixture
async def pods() -> AsyncIterator[PodCluster]:
    async with running_pod_cluster("kube32", pod_start_latency=2, pod_stop_latency=2) as cluster:
        yield cluster


@pytest.mark.parametrize("nodes", ["generic=1", "linux=1"])
@pytest.mark.parametrize("profile", ["kube32", "kestrel"])
async def test_both_latencies_default_to_half_a_second(profile: str, nodes: str) -> None:
    async with Engine(clock="virtual", profile=profile, nodes=nodes) as cluster:
        pods = PodCluster(cluster)
        await pods.create(wait=0.375)
        assert await pods.list_phases() == ["Pending"]
        await pods.advance(0.125)
        assert await pods.list_phases() == ["Running"]
        await pods.delete()
        await pods.advance(0.375)
        assert "deleted" not in pods.list_statuses()
        await pods.advance(0.125)
        assert "deleted" in pods.list_statuses()


async def test_start_and_deletion_each_have_their_own_latency() -> None:
    async with running_pod_cluster("kube32", pod_start_latency=1, pod_stop_latency=4) as pods:
        await pods.create(wait=1)
        await pods.delete()
        await pods.advance(3.5)
        assert pods.list_statuses() == [RUNNING]
        await pods.advance(0.5)
        assert pods.list_statuses() == [RUNNING, "deleted"]


async def test_edit_of_a_deleted_pod_does_not_move_its_removal(pods: PodCluster) -> None:
    await pods.create(wait=2)
    await pods.delete()
    await pods.advance(1)
    await pods.annotate(log="hello")
    await pods.advance(1)
    assert pods.list_statuses() == [RUNNING, "deleted"]


async def test_new_pod_is_bound_and_pending_without_an_address(pods: PodCluster) -> None:
    await pods.create(wait=1.5)
    (created,) = pods.revisions
    assert created["spec"]["nodeName"] == BOARD
    assert created["status"]["phase"] == "Pending"
    assert "podIP" not in created["status"]
    await pods.advance(0.5)
    assert pods.list_statuses() == [RUNNING]


async def test_edit_of_a_new_pod_does_not_move_its_start(pods: PodCluster) -> None:
    await pods.create(wait=1)
    await pods.annotate(log="hello")
    assert await pods.list_phases() == ["Pending"]
    await pods.advance(1)
    assert await pods.list_phases() == ["Running"]


async def test_scheduler_counts_a_pod_that_the_board_has_not_noticed(pods: PodCluster) -> None:
    await pods.create(MOST_OF_A_BOARD, wait=1)
    await pods.client.patch(NODES, "", BOARD, {"metadata": {"labels": {"room": "attic"}}})
    await pods.create(MOST_OF_A_BOARD, name="second", wait=10)
    assert "nodeName" not in (await pods.get_pod("second"))["spec"]


async def test_evicted_pod_is_new_to_its_next_board() -> None:
    async with running_pod_cluster("kube32", nodes="generic=2", pod_start_latency="1m") as pods:
        await pods.create(wait=60)
        first_board = (await pods.get_pod())["spec"]["nodeName"]
        await pods.fault(f"node/{first_board}", "stopped")
        await pods.advance("6m")
        assert (await pods.get_pod())["spec"]["nodeName"] != first_board
        assert await pods.list_phases() == ["Pending"]
        await pods.advance("1m")
        assert await pods.list_phases() == ["Running"]


async def test_deleted_pod_keeps_its_name_and_status(pods: PodCluster) -> None:
    await pods.create(metadata=sim_annotations(run_seconds="1"), wait=2)
    status = await pods.get_status()
    await pods.delete()
    await pods.advance(1.5)
    assert await pods.get_status() == status
    with pytest.raises(ApiError, match="already exists"):
        await pods.create()
    await pods.advance(0.5)
    assert pods.list_statuses() == [RUNNING, "deleted"]


async def test_deleted_pod_keeps_its_memory(pods: PodCluster) -> None:
    await pods.create(MOST_OF_A_BOARD, wait=10)
    await pods.delete()
    await pods.create(MOST_OF_A_BOARD, name="second", wait=1.5)
    assert "nodeName" not in (await pods.get_pod("second"))["spec"]
    await pods.advance(5)
    assert pods.list_statuses("second") == [RUNNING]


async def test_replacement_gets_the_pin_of_a_pod_that_was_just_deleted(pods: PodCluster) -> None:
    blinker = container(resources={"requests": {"esp32.io/gpio-4": "1"}})
    await pods.create(blinker, wait=2)
    await pods.delete()
    await pods.create(blinker, name="second")
    assert await pods.list_phases() == ["Pending", "Running"]
    await pods.advance(2)
    assert pods.list_statuses("second") == [RUNNING]


async def test_second_delete_frees_the_name_at_once(pods: PodCluster) -> None:
    await pods.create(wait=2)
    await pods.delete()
    await pods.advance(1)
    await pods.delete()
    await pods.create(wait=1.5)
    assert await pods.list_phases() == ["Pending"]
    await pods.advance(0.5)
    assert await pods.list_phases() == ["Running"]


async def test_pod_that_is_deleted_before_the_poll_never_starts(pods: PodCluster) -> None:
    await pods.create(wait=1)
    await pods.delete()
    await pods.advance(2)
    assert pods.list_statuses() == ["deleted"]
    assert await pods.count_events() == {}


@pytest.mark.parametrize("fault", ["stopped", "partitioned"])
async def test_board_that_goes_offline_before_the_poll_starts_the_pod_later(pods: PodCluster, fault: str) -> None:
    await pods.create(metadata=sim_annotations(run_seconds="5"), restartPolicy="Never", wait=1)
    await pods.fault(BOARD, fault)
    await pods.advance(10)
    assert await pods.list_phases() == ["Pending"]
    await pods.heal(BOARD)
    await pods.advance(2)
    assert pods.list_statuses() == [RUNNING]


@pytest.mark.parametrize("fault", ["stopped", "partitioned"])
async def test_board_that_goes_offline_before_the_poll_removes_the_pod_later(pods: PodCluster, fault: str) -> None:
    await pods.create(wait=2)
    await pods.delete()
    await pods.advance(1)
    await pods.fault(BOARD, fault)
    await pods.advance(10)
    assert pods.list_statuses() == [RUNNING]
    await pods.heal(BOARD)
    await pods.advance(2)
    assert pods.list_statuses() == [RUNNING, "deleted"]


async def test_restart_of_the_server_begins_both_waits_again(tmp_path: Path) -> None:
    async with RestartableCluster(tmp_path, nodes=1, pod_start_latency=2, pod_stop_latency=2) as server:
        pods = PodCluster(server.cluster)
        await pods.create(name="old", wait=2)
        await pods.delete("old")
        await pods.create(name="new", wait=1)

        pods = PodCluster(await server.restart())
        await pods.advance(1.5)
        assert await pods.list_phases() == ["Pending", "Running"]
        await pods.advance(0.5)
        assert pods.list_statuses("old") == [RUNNING, "deleted"]
        assert pods.list_statuses("new") == [RUNNING]
