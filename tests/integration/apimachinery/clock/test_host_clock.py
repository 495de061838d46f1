"""Test the default clock, which follows the host's date and can be advanced."""

import asyncio
import time  # noqa: TID251 - to move the host's date
from collections.abc import Callable
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.clock import real
from kube32_sim.apis.core.node_state import is_node_ready
from kube32_sim.client import NAMESPACES, NODES, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import ServeOptions
from tests.support.handles import BlockingClient, get_engine
from tests.support.objects import sized_pod
from tests.support.waiting import eventually
from tests.support.wire import connected

HOUR = 3600
DAY = 24 * HOUR


@pytest.fixture
def shift_date(monkeypatch: pytest.MonkeyPatch) -> Callable[[float], None]:
    """Return a function that moves the host's date while no uptime passes, which is how a suspension looks."""
    return lambda seconds: monkeypatch.setattr(real, "read_date", lambda: time.time() + seconds)


def test_default_clock_skips_the_wait_for_an_eviction() -> None:
    with Cluster() as cluster:
        cluster.apply(sized_pod("led", "24Ki"))
        board = cluster.get("pod/led")["spec"]["nodeName"]
        cluster.fault(board, "stopped")
        cluster.advance("6m")
        assert BlockingClient(cluster).get(PODS, "default", "led")["spec"]["nodeName"] != board


def test_etcd_keeps_the_real_clock() -> None:
    assert ServeOptions(store="etcd://127.0.0.1:2379").clock_mode == "real"


async def test_uids_are_random() -> None:
    async with Engine(nodes=0) as first, Engine(nodes=0) as second:
        one, other = [await cluster.client.get(NAMESPACES, "", "default") for cluster in (first, second)]
    assert one["metadata"]["uid"] != other["metadata"]["uid"]


@pytest.mark.parametrize("skip", [0, 60], ids=["before a skip", "after a skip"])
async def test_clock_catches_up_with_the_host_and_no_node_fails(shift_date, skip: float) -> None:
    async with Engine(lease_interval="1s") as cluster:
        await cluster.advance(skip)
        readiness: set[bool] = set()
        cluster.store.subscribe(
            lambda event: readiness.add(is_node_ready(event.stored.get_object())), [NODES.group_resource]
        )
        shift_date(HOUR)
        resumed_at = real.read_date()
        await eventually(lambda: cluster.clock.now() >= resumed_at, "the clock has the host's date")
        await cluster.advance("6m")
        assert resumed_at + 360 <= cluster.clock.now() <= real.read_date() + 360.001
        assert False not in readiness


@pytest.mark.parametrize(
    "options", [{"clock": "ticking"}, {"clock_speed": 2}, {"start_time": "2020-01-01T00:00:00Z"}], ids=str
)
async def test_chosen_clock_and_its_copy_ignore_the_date_of_the_host(shift_date, options) -> None:
    async with Engine(nodes=0, **options) as cluster:
        start = cluster.clock.now()
        shift_date(DAY)
        await cluster.advance(1)
        async with cluster.copy() as copy:
            await copy.advance(1)
            assert start + 2 <= copy.clock.now() < start + DAY / 2


async def test_clock_ticks_on_if_the_date_is_set_back(shift_date) -> None:
    async with Engine(nodes=0) as cluster:
        start = cluster.clock.now()
        shift_date(-DAY)
        fired = asyncio.Event()
        cluster.clock.call_at(start + 0.01, fired.set)
        await eventually(fired.is_set, "the timer fires")
        later = cluster.clock.now()
        await eventually(lambda: cluster.clock.now() > later, "the clock keeps moving")


async def test_clock_ticks_on_from_a_stored_skip(tmp_path: Path) -> None:
    store = f"sqlite:{tmp_path / 'state'}"
    async with Engine(nodes=0, store=store) as cluster:
        await cluster.advance(DAY)
        skipped_to = cluster.clock.now()
    async with Engine(store=store) as cluster:
        resumed_at = cluster.clock.now()
        assert resumed_at >= skipped_to
        await eventually(lambda: cluster.clock.now() > resumed_at, "the clock keeps moving")


async def test_busy_task_delays_no_request_before_the_first_skip() -> None:
    async with Engine(nodes=0) as cluster, connected(cluster.port) as api:
        done = asyncio.Event()

        async def stay_busy() -> None:
            await done.wait()

        task = cluster.clock.spawn(stay_busy(), "busy")
        response = await api("POST", "/api/v1/namespaces/default/configmaps", {"metadata": {"name": "a"}})
        done.set()
        await task
        assert not response.header("Warning")


def test_first_advance_tracks_the_changes_for_a_watch_that_was_already_open() -> None:
    with Cluster() as cluster, closing(HTTPConnection("127.0.0.1", get_engine(cluster).port)) as watcher:
        cluster.apply(sized_pod("led", "24Ki"))
        watcher.request("GET", "/api/v1/pods?watch=true")
        response = watcher.getresponse()
        assert response.status == 200
        cluster.fault(cluster.get("pod/led")["spec"]["nodeName"], "stopped")
        before = get_engine(cluster).store.revision
        cluster.advance("6m")
        assert get_engine(cluster).programs.clients.revisions[PODS.group_resource, ""] > before


async def test_suspension_that_overtakes_a_skip_is_not_replayed(shift_date) -> None:
    async with Engine(nodes=0) as cluster:
        await cluster.advance("6m")
        clock = cluster.clock
        fired_at: list[float] = []
        clock.call_periodically(clock.now() + HOUR, HOUR, lambda: fired_at.append(clock.now()))
        shift_date(DAY)
        resumed_at = real.read_date()
        assert clock.now() >= resumed_at
        await clock.settle()
        assert len(fired_at) == 1
        assert fired_at[0] >= resumed_at


async def test_suspension_that_is_shorter_than_a_skip_does_not_move_the_clock(shift_date) -> None:
    async with Engine(nodes=0) as cluster:
        await cluster.advance(DAY)
        skipped_to = cluster.clock.now()
        shift_date(2 * HOUR)
        await cluster.clock.settle()
        assert skipped_to <= cluster.clock.now() < skipped_to + HOUR
