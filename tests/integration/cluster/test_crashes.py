"""Tests that a crash in background work is logged, fails /readyz and is raised to the caller."""

import asyncio
from collections.abc import Callable
from typing import NoReturn

import aiohttp
import pytest

from kube32_sim.apimachinery.util.crashes import BackgroundTaskError
from kube32_sim.client import CONFIG_MAPS
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.operations import ClusterOperations


def crash(*_: object) -> NoReturn:
    raise LookupError("broken")


def crash_task(cluster: Engine) -> None:
    async def work() -> None:
        crash()

    cluster.clock.spawn(work(), "example")


def crash_timer(cluster: Engine) -> None:
    cluster.clock.call_at(cluster.clock.now(), crash)


def crash_listener(cluster: Engine) -> None:
    cluster.store.subscribe(crash, [("", "configmaps")])


async def fetch(url: str) -> tuple[int, str]:
    async with aiohttp.ClientSession() as session, session.get(url) as response:
        return response.status, await response.text()


@pytest.mark.parametrize("clock", ["virtual", "real"])
@pytest.mark.parametrize("inject", [crash_task, crash_timer, crash_listener])
@pytest.mark.logs_exception
async def test_crash_is_logged_fails_readiness_and_is_raised(
    inject: Callable[[Engine], None], clock: str, caplog: pytest.LogCaptureFixture
) -> None:
    async with Engine(nodes=0, controllers="none", clock=clock) as cluster:
        assert await fetch(f"{cluster.url}/readyz") == (200, "ok")
        inject(cluster)
        await cluster.client.create(CONFIG_MAPS, "default", {"metadata": {"name": "a"}})
        with pytest.raises(BackgroundTaskError, match="crashed with LookupError: broken") as raised:
            await ClusterOperations(cluster).wait_for("pod/none", "create", timeout="30s")
        assert isinstance(raised.value.__cause__, LookupError)
        assert "LookupError: broken" in caplog.text
        with pytest.raises(BackgroundTaskError):
            await cluster.settle()
        status, text = await fetch(f"{cluster.url}/readyz")
        assert status == 503
        assert "[-]background-tasks failed" in text
        assert await fetch(f"{cluster.url}/livez") == (200, "ok")


@pytest.mark.logs_exception
async def test_advance_reports_a_crash_in_python_and_over_http(virtual_cluster: Engine) -> None:
    virtual_cluster.clock.call_at(virtual_cluster.clock.now() + 5, crash)
    with pytest.raises(BackgroundTaskError, match="a timer crashed"):
        await virtual_cluster.advance("10s")
    url = f"{virtual_cluster.url}/apis/sim.kube32.io/v1alpha1/clocks/cluster/advance"
    async with aiohttp.ClientSession() as session, session.post(url, json={"spec": {"duration": "1s"}}) as response:
        assert response.status == 500
        assert "LookupError: broken" in await response.text()


async def test_cancelled_and_awaited_tasks_are_not_crashes(virtual_cluster: Engine) -> None:
    async def work() -> None:
        crash()

    clock = virtual_cluster.clock
    sleeper = clock.spawn(clock.sleep(5), "sleeper")
    await clock.settle()
    sleeper.cancel()
    await asyncio.gather(sleeper, clock.spawn(work(), "awaited", awaited=True), return_exceptions=True)
    await virtual_cluster.settle()
