"""Before a board rejects a pod, it waits for the deleted pods that hold resources."""

from pathlib import Path
from typing import Any

import pytest

from kube32_sim.cluster.engine import Engine
from tests.support.pod_cluster import PodCluster, container, running_pod_cluster, sim_annotations
from tests.support.restart import RestartableCluster

BOARD = "cardputer-0"
RUNNING = "Running Running Ready"
REJECTED = "Failed/CapabilityAdmissionFailed CapabilityAdmissionFailed:1"
PIN = {"esp32.io/gpio-2": "1"}
I2C_DEVICE = {"annotations": {"kube32.io/i2c-device": "bus=0,addr=0x77"}}

pytestmark = pytest.mark.pod_cluster(profile="kube32", nodes="cardputer=1", pod_stop_latency=2)


async def create(pods: PodCluster, name: str, requests: dict[str, str] | None = None, **fields: Any) -> None:
    main = container(resources={"requests": {"memory": "8Ki", **(requests or {})}})
    await pods.create(main, name=name, **{"nodeName": BOARD, **fields})


@pytest.mark.parametrize(
    ("requests", "metadata"),
    [
        (PIN, {}),
        ({"esp32.io/gpio": "11"}, {}),
        ({"esp32.io/uart-1": "1"}, {}),
        ({"esp32.io/i2c-bus-0": "1"}, {}),
        ({}, I2C_DEVICE),
        ({"memory": "60Ki"}, {}),
    ],
    ids=["pin", "pins by count", "UART", "I2C bus", "I2C device", "memory"],
)
async def test_successor_starts_when_the_deleted_pod_has_stopped(
    pods: PodCluster, requests: dict[str, str], metadata: dict[str, Any]
) -> None:
    await create(pods, "old", requests, metadata=metadata)
    await pods.delete("old")
    await create(pods, "new", requests, metadata=metadata, wait=1.5)
    assert pods.list_statuses("new") == []
    assert await pods.count_events("new") == {}
    await pods.advance(0.5)
    assert pods.list_statuses("new") == [RUNNING]


async def test_pod_that_fits_does_not_wait(pods: PodCluster) -> None:
    await create(pods, "old", PIN)
    await pods.delete("old")
    await create(pods, "new")
    assert pods.list_statuses("new") == [RUNNING]


async def test_fault_of_a_waiting_pod_is_injected_when_it_starts(pods: PodCluster) -> None:
    await create(pods, "old", PIN)
    await pods.delete("old")
    await create(pods, "new", PIN, metadata={"annotations": {"sim.kube32.io/fault": "crash"}}, wait=60)
    assert (await pods.get_container(name="new"))["restartCount"] == 1


async def test_second_delete_ends_the_wait(pods: PodCluster) -> None:
    await create(pods, "old", PIN)
    await pods.delete("old")
    await create(pods, "new", PIN)
    await pods.delete("old")
    assert pods.list_statuses("new") == [RUNNING]


async def test_finalizer_does_not_prolong_the_wait(pods: PodCluster) -> None:
    await create(pods, "old", PIN, metadata={"finalizers": ["example.com/keep"]})
    await pods.delete("old")
    await create(pods, "new", PIN, wait=2)
    assert pods.list_statuses("new") == [RUNNING]
    await create(pods, "third", PIN)
    assert pods.list_statuses("third") == [REJECTED]


async def test_pod_waits_for_every_pod_that_was_deleted_before_its_first_attempt(pods: PodCluster) -> None:
    await create(pods, "other")
    await create(pods, "old", PIN)
    await pods.delete("other")
    await pods.advance(1)
    await pods.delete("old")
    await create(pods, "new", PIN, wait=2)
    assert pods.list_statuses("new") == [RUNNING]


async def test_later_deletions_do_not_postpone_a_rejection(pods: PodCluster) -> None:
    await create(pods, "owner", PIN)
    await create(pods, "earlier")
    await create(pods, "later")
    await pods.delete("earlier")
    await create(pods, "new", PIN, wait=1)
    await pods.delete("later")
    assert pods.list_statuses("new") == []
    await pods.advance(1)
    assert pods.list_statuses("new") == [REJECTED]


async def test_waiting_pod_can_be_deleted(pods: PodCluster) -> None:
    await create(pods, "old", PIN)
    await pods.delete("old")
    await create(pods, "new", PIN, wait=1)
    await pods.delete("new")
    await pods.advance(2)
    assert pods.list_statuses("new") == ["deleted"]


async def test_restart_of_a_container_waits_too(pods: PodCluster) -> None:
    await create(pods, "crashing", PIN, metadata=sim_annotations(run_seconds="5"), wait=6)
    await create(pods, "borrower", PIN, wait=8)
    await pods.delete("borrower")
    await pods.advance(2)
    assert pods.list_statuses("crashing")[-1] == "Running Running(1) Ready"


@pytest.mark.parametrize("fault", ["stopped", "partitioned"])
async def test_wait_outlasts_a_fault_of_the_board(pods: PodCluster, fault: str) -> None:
    await create(pods, "old", PIN)
    await pods.delete("old")
    await create(pods, "new", PIN, wait=1)
    await pods.fault(BOARD, fault)
    await pods.advance(10)
    await pods.heal(BOARD)
    assert pods.list_statuses("new") == [RUNNING]


@pytest.mark.parametrize(
    ("board", "node"), [("s31-coreboard=1", "s31-coreboard-0"), ("cardputer=1", BOARD)], ids=["running", "waiting"]
)
async def test_successor_gets_the_last_place_on_a_board(board: str, node: str) -> None:
    async with running_pod_cluster("kube32", nodes=board, firmware="0.1", pod_stop_latency=2) as pods:
        for number in range(64):
            await create(pods, f"p{number}", nodeName=node)
        await pods.delete("p63")
        await create(pods, "new", nodeName=node, wait=2)
        assert "Failed" not in await pods.list_phases()
        assert pods.list_statuses("new") != []


async def replace_owner_of_the_pin(pods: PodCluster) -> None:
    # A new kubelet syncs the pods in the order of their names, so it reaches "new" first.
    await create(pods, "old", PIN, wait=1)
    await pods.delete("old")
    await create(pods, "new", PIN)


async def test_successor_survives_a_restart_of_the_server(tmp_path: Path) -> None:
    async with RestartableCluster(tmp_path, nodes="cardputer=1") as server:
        await replace_owner_of_the_pin(PodCluster(server.cluster))
        pods = PodCluster(await server.restart())
        await pods.advance(0.5)
        assert pods.list_statuses("new") == [RUNNING]


async def test_successor_survives_in_a_copy() -> None:
    async with Engine(clock="virtual", nodes="cardputer=1") as template:
        await replace_owner_of_the_pin(PodCluster(template))
        async with template.copy() as copy:
            pods = PodCluster(copy)
            await pods.advance(0.5)
            assert pods.list_statuses("new") == [RUNNING]
