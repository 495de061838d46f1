"""Virtual time, resourceVersions, watches and pagination continue across a restart."""

import asyncio
from pathlib import Path

import pytest

from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.clock.virtual import EPOCH
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import CLOCKS, CONFIG_MAPS, LEASES, NAMESPACES, PODS
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.python_api.operations import ClusterOperations
from tests.support.objects import config_map, pod
from tests.support.ports import reserve_port
from tests.support.restart import RestartableCluster, RestartMode, contents
from tests.support.stores import check_consistency
from tests.support.waiting import WAIT_TIMEOUT

BARE: JsonObject = {"nodes": 0, "controllers": "none"}


@pytest.mark.sample(2)
@pytest.mark.parametrize("mode", ["stop", "crash"])
@pytest.mark.parametrize("via", ["library", "http"])
async def test_virtual_clock_resumes_from_last_advance(tmp_path: Path, mode: RestartMode, via: str) -> None:
    """The time is persisted even if the advance caused no writes."""
    async with RestartableCluster(tmp_path, **BARE) as server:
        for step in (1, 2):
            if via == "library":
                await server.cluster.advance("1h1s")
            else:
                async with HttpClient(server.cluster.access) as client:
                    obj = {"spec": {"duration": "1h1s"}}
                    await client.create(CLOCKS, "", obj, subresource="advance", name="cluster")
            cluster = await server.restart(mode)
            assert cluster.clock.now() == EPOCH + step * 3601


async def test_time_reached_by_wait_for_is_persisted(tmp_path: Path) -> None:
    async with RestartableCluster(tmp_path, **BARE) as server:
        clock = server.cluster.clock
        clock.call_at(EPOCH + 100, lambda: None)
        await ClusterOperations(server.cluster).wait_for(
            "namespace/default", lambda _: clock.now() >= EPOCH + 100, timeout="200s"
        )
        assert (await server.restart()).clock.now() == EPOCH + 100


async def test_stored_timestamps_are_not_in_future_after_crash_during_advance(tmp_path: Path) -> None:
    async with RestartableCluster(tmp_path) as server:
        cluster = server.cluster
        await cluster.client.create(PODS, "default", pod("p", annotations={"sim.kube32.io/run-seconds": "7"}))
        for _ in range(100):  # Simulate an interrupted advance.
            await cluster.clock.step(EPOCH + 600)
        crash_time = cluster.clock.now()
        await server.restart("crash")
        now = server.cluster.clock.now()
        assert EPOCH + 5 < now <= crash_time < EPOCH + 600
        ran = (await server.cluster.client.get(PODS, "default", "p"))["status"]["startTime"]
        assert EPOCH <= parse_time(ran) <= now
        renewed = [item["spec"]["renewTime"] for item in (await server.cluster.client.list(LEASES)).items]
        assert len(renewed) == 2
        assert all(EPOCH < parse_time(text) <= now for text in renewed)
        created = [item["metadata"]["creationTimestamp"] for item in (await server.cluster.client.list(PODS)).items]
        assert all(parse_time(text) <= now for text in created)


@pytest.mark.parametrize("mode", ["stop", "crash"])
async def test_objects_are_restored_byte_for_byte(tmp_path: Path, mode: RestartMode) -> None:
    async with RestartableCluster(tmp_path, **BARE, port=reserve_port()) as server:
        client = server.cluster.client
        for number in range(20):
            await client.create(
                CONFIG_MAPS, "default", config_map(f"m{number}", text='ä\u2028"\\ \U0001f600', n=str(number))
            )
        for number in range(0, 20, 3):
            await client.patch(CONFIG_MAPS, "default", f"m{number}", {"data": {"n": "changed"}})
        await client.patch(CONFIG_MAPS, "default", "m1", {"metadata": {"finalizers": ["me.io/x"]}})
        for number in range(0, 20, 4):
            await client.delete(CONFIG_MAPS, "default", f"m{number}")
        await client.delete(CONFIG_MAPS, "default", "m1")
        before, revision = contents(server.cluster), server.cluster.store.revision
        cluster = await server.restart(mode, port=server.cluster.port)
        assert contents(cluster) == before
        assert cluster.store.revision == revision
        assert (await cluster.client.get(CONFIG_MAPS, "default", "m1"))["metadata"]["deletionTimestamp"]
        created = await cluster.client.create(CONFIG_MAPS, "default", config_map("new"))
        assert int(created["metadata"]["resourceVersion"]) > revision
        await cluster.client.patch(CONFIG_MAPS, "default", "m1", {"metadata": {"finalizers": None}})
        assert "default/m1" not in {key for _, _, key in contents(cluster)}
        check_consistency(cluster.store)  # type: ignore[attr-defined]


async def test_watch_resumes_from_revision_before_restart(tmp_path: Path) -> None:
    async with RestartableCluster(tmp_path, **BARE) as server:
        async with HttpClient(server.cluster.access) as client:
            start = (await client.list(CONFIG_MAPS, "default")).resource_version
            await client.create(CONFIG_MAPS, "default", config_map("a"))
            await client.create(NAMESPACES, "", {"metadata": {"name": "other"}})
            middle = (await client.create(CONFIG_MAPS, "default", config_map("b")))["metadata"]["resourceVersion"]
            await client.patch(CONFIG_MAPS, "default", "a", {"data": {"x": "y"}})
            await client.delete(CONFIG_MAPS, "default", "b")
        cluster = await server.restart()
        async with HttpClient(cluster.access) as client:
            assert await read_events(client, start, 4) == [
                ("ADDED", "a"),
                ("ADDED", "b"),
                ("MODIFIED", "a"),
                ("DELETED", "b"),
            ]
            assert await read_events(client, middle, 2) == [("MODIFIED", "a"), ("DELETED", "b")]
            newer = asyncio.get_running_loop().create_task(read_events(client, middle, 3))
            await client.create(CONFIG_MAPS, "default", config_map("c"))
            assert (await newer)[2] == ("ADDED", "c")


async def read_events(client: HttpClient, since: str, number: int) -> list[tuple[str, str]]:
    seen: list[tuple[str, str]] = []
    async with asyncio.timeout(WAIT_TIMEOUT), client.watch(CONFIG_MAPS, "default", resource_version=since) as events:
        async for event in events:
            seen.append((event.type, event.object["metadata"].get("name") or event.object["reason"]))
            if len(seen) == number:
                break
    return seen


async def test_compacted_revision_stays_expired_after_restart(tmp_path: Path) -> None:
    async with RestartableCluster(tmp_path, **BARE) as server:
        client = server.cluster.client
        start = (await client.list(CONFIG_MAPS, "default")).resource_version
        for name in "abc":
            await client.create(CONFIG_MAPS, "default", config_map(name))
        server.cluster.store.compact(server.cluster.store.revision)
        later = (await client.create(CONFIG_MAPS, "default", config_map("d")))["metadata"]["resourceVersion"]
        cluster = await server.restart()
        async with HttpClient(cluster.access) as http:
            assert await read_events(http, start, 1) == [("ERROR", "Expired")]
            await http.create(CONFIG_MAPS, "default", config_map("e"))
            assert await read_events(http, later, 1) == [("ADDED", "e")]


async def test_continue_token_stays_valid_after_restart(tmp_path: Path) -> None:
    async with RestartableCluster(tmp_path, **BARE, port=reserve_port()) as server:
        for number in range(10):
            await server.cluster.client.create(CONFIG_MAPS, "default", config_map(f"m{number}"))
        first = await page(server, "limit=4")
        await server.cluster.client.delete(CONFIG_MAPS, "default", "m7")
        await server.restart(port=server.cluster.port)
        rest = await page(server, f"limit=20&continue={first['metadata']['continue']}")
        assert rest["metadata"]["resourceVersion"] == first["metadata"]["resourceVersion"]
        seen = [item["metadata"]["name"] for item in (*first["items"], *rest["items"])]
        assert [name for name in seen if name.startswith("m")] == [f"m{number}" for number in range(10)]


async def page(server: RestartableCluster, query: str) -> JsonObject:
    async with HttpClient(server.cluster.access) as client:
        response: JsonObject = await client.request("GET", f"/api/v1/namespaces/default/configmaps?{query}")
        return response
