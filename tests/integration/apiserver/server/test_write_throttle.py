"""Check that writes are limited per event loop iteration so that neither they nor the reads starve."""

from contextlib import AsyncExitStack

from kube32_sim.cluster.engine import Engine
from tests.support.objects import config_map
from tests.support.waiting import eventually
from tests.support.wire import connected

MAPS = "/api/v1/namespaces/default/configmaps"
WRITERS = 150


async def test_read_overtakes_queued_writes() -> None:
    async with Engine(nodes=0, clock="virtual") as cluster, AsyncExitStack() as stack:
        writers = [await stack.enter_async_context(connected(cluster.port)) for _ in range(WRITERS)]
        reader = await stack.enter_async_context(connected(cluster.port))
        await reader("GET", "/api/v1/namespaces/default")
        written: list[str] = []
        cluster.store.subscribe(lambda event: written.append(event.stored.name), [("", "configmaps")])
        for number, wire in enumerate(writers):
            await wire.send_request("POST", MAPS, config_map(f"m{number}"))
        response = await reader("GET", "/api/v1/namespaces/default")
        assert response.status == 200
        assert len(written) < WRITERS / 2, "the read waited for the queued writes"
        await eventually(lambda: len(written) == WRITERS, "all writes")
        for wire in writers:
            assert (await wire.read_response()).status == 201


async def test_queued_writes_keep_pace_with_many_reads() -> None:
    async with Engine(nodes=0, clock="virtual") as cluster, AsyncExitStack() as stack:
        writers = [await stack.enter_async_context(connected(cluster.port)) for _ in range(WRITERS)]
        readers = [await stack.enter_async_context(connected(cluster.port)) for _ in range(WRITERS)]
        for wire in writers + readers:
            await wire("GET", "/readyz")
        written: list[str] = []
        cluster.store.subscribe(lambda event: written.append(event.stored.name), [("", "configmaps")])
        for number, wire in enumerate(writers):
            await wire.send_request("POST", MAPS, config_map(f"m{number}"))
        for _ in range(2):
            for wire in readers:
                await wire.send_request("GET", "/api/v1/namespaces")
            for wire in readers:
                assert (await wire.read_response()).status == 200
        assert len(written) == WRITERS
