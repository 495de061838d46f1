"""Use a cluster through `async with Cluster()`, and copy one through either handle."""

import asyncio
import pickle
from pathlib import Path
from unittest.mock import Mock

import aiohttp
import pytest
import yaml

from kube32_sim import ApiError, Cluster, ServeOptions
from kube32_sim.testing import AsyncKube32
from tests.support import objects

POD = {"apiVersion": "v1", "kind": "Pod", **objects.pod("led")}


async def test_handle_records_requests_and_expired_events_from_the_start() -> None:
    async with Cluster(clock="virtual") as cluster, aiohttp.ClientSession(cluster.url) as session:
        await session.get("/api/v1/nodes")
        await cluster.fault("esp32-node-02", "stopped")
        await cluster.advance("2h")
        assert "NodeNotReady" in [event["reason"] for event in await cluster.events("node/esp32-node-02")]
        assert [str(request) for request in await cluster.requests()] == ["list nodes"]


async def test_temporary_kubeconfig_names_the_cluster_and_ends_with_it() -> None:
    async with Cluster(nodes=0) as cluster:
        path = Path(cluster.kubeconfig)
        assert yaml.safe_load(path.read_text())["clusters"][0]["cluster"]["server"] == cluster.url  # noqa: ASYNC240
    assert not path.exists()  # noqa: ASYNC240


async def test_closed_cluster_refuses_calls() -> None:
    async with Cluster(nodes=0) as cluster:
        await cluster.close()
        assert cluster.is_closed
        with pytest.raises(RuntimeError, match="this cluster is closed"):
            await cluster.list("pods")
        with pytest.raises(RuntimeError, match="this cluster is closed"):
            cluster.kubeconfig  # noqa: B018


async def test_handle_works_from_another_loop() -> None:
    async with Cluster(clock="virtual") as cluster:
        assert await asyncio.to_thread(asyncio.run, cluster.list("pods")) == []


async def test_wait_for_a_failed_job_continues_while_another_task_could_replace_it() -> None:
    job = {
        "apiVersion": "batch/v1",
        "kind": "Job",
        **objects.job("etl", objects.pod_template("etl", restartPolicy="Never"), backoffLimit=0),
    }
    async with Cluster(profile="kubernetes", clock="virtual") as cluster:
        await cluster.set_behavior(duration="1s", exit_code=1)
        await cluster.create(job)
        await cluster.wait_for("job/etl", "condition=Failed")
        other_task = asyncio.create_task(asyncio.Event().wait())
        before = cluster.now
        with pytest.raises(TimeoutError):
            await cluster.wait_for("job/etl", "condition=Complete", timeout="1m")
        other_task.cancel()
        assert (cluster.now - before).total_seconds() == 60


async def test_awaitable_copy_has_the_objects_and_leaves_the_original_alone() -> None:
    async with Cluster(clock="virtual") as original:
        await original.apply(POD)
        async with original.copy() as copy:
            await copy.delete("pod/led", grace_period=0)
            assert await copy.list("pods") == []
        assert len(await original.list("pods")) == 1


async def test_cluster_can_be_copied_in_both_forms() -> None:
    with Cluster(clock="virtual") as original:
        uid = original.create(POD)["metadata"]["uid"]
        with original.copy() as blocking:
            async with original.aio.copy() as awaitable:
                assert blocking.get("pod/led")["metadata"]["uid"] == uid
                assert (await awaitable.get("pod/led"))["metadata"]["uid"] == uid
                assert len({original.url, blocking.url, awaitable.url}) == 3
        assert not original.is_closed


async def test_cluster_of_an_async_block_has_a_blocking_copy() -> None:
    async with Cluster(nodes=1) as original:
        with original.copy() as copy:
            assert len(copy.list("nodes")) == 1


def test_cluster_runs_once_at_a_time_and_starts_afresh() -> None:
    cluster = Cluster(clock="virtual")
    with cluster as first:
        first.create(POD)
        with pytest.raises(RuntimeError, match="already running"), cluster:
            pass
        assert not first.is_closed
    with cluster as second:
        assert second.list("pods") == []


def test_cluster_with_serve_options_takes_a_free_port() -> None:
    with Cluster(ServeOptions(nodes=1)) as cluster:
        assert cluster.port != 6443


def test_cluster_that_has_not_started_says_how_to_get_a_handle() -> None:
    with pytest.raises(AttributeError, match="no attribute 'start'; start it with `with Cluster"):
        Cluster().start()


async def _run_command(cluster: AsyncKube32, error: type[BaseException] = ZeroDivisionError) -> None:
    """Send an exec request whose `on_exec` function raises, and ignore the failure, as code under test may."""
    await cluster.on_exec(Mock(side_effect=error))
    await cluster.apply(POD)
    await cluster.wait_for("pod/led", "condition=Ready")
    path = "/api/v1/namespaces/default/pods/led/exec?command=date&stdout=true"
    async with (
        aiohttp.ClientSession(cluster.url) as session,
        session.ws_connect(path, protocols=["v4.channel.k8s.io"]) as socket,
    ):
        async for _ in socket:
            pass


@pytest.mark.logs_exception
async def test_end_of_either_block_raises_the_error_of_an_exec_function() -> None:
    with pytest.raises(ZeroDivisionError, match="passed to on_exec"):
        async with Cluster(clock="virtual") as cluster:
            await _run_command(cluster)
    with Cluster(clock="virtual") as original, pytest.raises(ZeroDivisionError), original.copy() as copy:
        await _run_command(copy.aio)


class EmptyError(Exception):
    def __len__(self) -> int:
        return 0


@pytest.mark.logs_exception
@pytest.mark.parametrize(
    ("error", "raised"), [(EmptyError, EmptyError), (StopIteration, RuntimeError), (SystemExit, RuntimeError)]
)
async def test_no_exception_of_an_exec_function_is_lost(error: type[BaseException], raised: type[Exception]) -> None:
    with pytest.raises(raised, match="passed to on_exec"):
        async with Cluster(clock="virtual") as cluster:
            await _run_command(cluster, error)


@pytest.mark.logs_exception
async def test_error_of_an_exec_function_does_not_replace_that_of_the_block() -> None:
    async def fail_twice() -> None:
        async with Cluster(clock="virtual") as cluster:
            await _run_command(cluster)
            await cluster.get("pod/missing")

    with pytest.raises(ApiError):
        await fail_twice()


async def test_api_error_can_be_sent_to_another_process() -> None:
    async with Cluster(nodes=0) as cluster:
        with pytest.raises(ApiError) as raised:
            await cluster.get("pod/missing")
    received = pickle.loads(pickle.dumps(raised.value))
    assert (str(received), received.to_status()) == (str(raised.value), raised.value.to_status())
