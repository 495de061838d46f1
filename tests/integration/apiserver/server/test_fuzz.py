"""Fuzz API requests and check for server errors, dropped watchers and store corruption."""

import asyncio
import json
import logging
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any

import pytest

from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.client import CONFIG_MAPS
from kube32_sim.client import NAMESPACES as NAMESPACE_TYPE
from kube32_sim.cluster.engine import Engine
from tests.integration.apiserver.server.helpers import handler_of
from tests.support.fuzzing import NAMESPACES, Fuzzer, FuzzRequest
from tests.support.objects import config_map
from tests.support.seeds import choose_size
from tests.support.stores import check_consistency
from tests.support.wire import RawConnection, RawResponse, connected, encode_head

TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"
METADATA = "application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io"
ADVANCE_EVERY = 50
EXPECTED_5XX = (501, 504)  # unimplemented features and future resourceVersions


def encode_request(request: FuzzRequest) -> bytes:
    headers = {"Host": "localhost", **request.headers}
    if request.body is not None:
        headers["Content-Length"] = str(len(request.body))
    clean = {name: value.encode().decode("latin-1") for name, value in headers.items()}
    return encode_head(f"{request.method} {request.path} HTTP/1.1", clean) + (request.body or b"")


def check_response(request: FuzzRequest, response: RawResponse) -> None:
    details = f"{request.method} {request.path} {request.headers} {(request.body or b'')[:400]!r}"
    details += f": {response.status} {response.body[:400]!r}"
    assert response.status < 500 or response.status in EXPECTED_5XX, details
    if response.status >= 400 and response.body and response.header("content-type") == "application/json":
        status = json.loads(response.body)
        assert (status["kind"], status["code"], status["status"]) == ("Status", response.status, "Failure"), details


class ReconnectingClient:
    """A raw HTTP client that reconnects when its connection closes."""

    def __init__(self, port: int) -> None:
        self._port = port
        self._stack = AsyncExitStack()
        self._wire: RawConnection | None = None

    async def send_fuzz_request(self, request: FuzzRequest) -> RawResponse | None:
        """Send a request. Return None if the server closes the connection, as it may for malformed HTTP."""
        if self._wire is None:
            self._wire = await self._stack.enter_async_context(connected(self._port))
        try:
            await self._wire.send(encode_request(request))
            response = await self._wire.read_head()
            while response.status == 100:
                response = await self._wire.read_head()
            await self._finish(request, response)
        except ConnectionError, asyncio.IncompleteReadError:
            await self.close()
            return None
        return response

    async def _finish(self, request: FuzzRequest, response: RawResponse) -> None:
        chunked = response.header("transfer-encoding") == "chunked"
        if chunked and request.is_watch and response.status == 200:
            return await self.close()
        if chunked:
            assert self._wire is not None
            response.body = b"".join([chunk async for chunk in self._wire.chunks()])
        elif request.method != "HEAD" and response.status not in (204, 304):
            assert self._wire is not None
            response.body = await self._wire._read_exactly(int(response.header("content-length")))
        if response.header("connection") == "close":
            await self.close()
        return None

    async def close(self) -> None:
        await self._stack.aclose()
        self._wire = None


@asynccontextmanager
async def watch_all_resources(cluster: Engine) -> AsyncIterator[list[RawConnection]]:
    """Watch every watchable resource in a mix of response formats."""
    async with AsyncExitStack() as stack:
        wires: list[RawConnection] = []
        for resource_type in cluster.registry.table:
            if "watch" not in resource_type.verbs:
                continue
            prefix = (
                f"/apis/{resource_type.group}/{resource_type.version}"
                if resource_type.group
                else f"/api/{resource_type.version}"
            )
            accept = ("application/json", TABLE, METADATA)[len(wires) % 3]
            for media_type in {accept, TABLE}:
                wire = await stack.enter_async_context(connected(cluster.port))
                await wire.send_request("GET", f"{prefix}/{resource_type.plural}?watch=true", Accept=media_type)
                assert (await wire.read_head()).status == 200
                wires.append(wire)
        yield wires


async def drain(wire: RawConnection, counts: dict[str, int]) -> None:
    wire.timeout = None  # many resources have no events for a long time
    async for event in wire.events():
        counts[event["type"]] = counts.get(event["type"], 0) + 1


async def fuzz(seed: int, count: int, controllers: str, caplog: Any, profile: str = "kube32") -> None:
    caplog.set_level(logging.ERROR)
    nodes = 0 if controllers == "none" else 1
    async with (
        Engine(nodes=nodes, controllers=controllers, clock="virtual", seed=seed, profile=profile) as cluster,
        watch_all_resources(cluster) as wires,
    ):
        assert isinstance(cluster.clock, VirtualClock)
        for name in NAMESPACES:
            await cluster.client.create(NAMESPACE_TYPE, "", {"metadata": {"name": name}})
            await cluster.client.create(CONFIG_MAPS, name, config_map("kept", k="v"))
        counts: dict[str, int] = {}
        readers = [asyncio.create_task(drain(wire, counts)) for wire in wires]
        fuzzer, client, disconnects = Fuzzer(seed), ReconnectingClient(cluster.port), 0
        for number in range(count):
            request = fuzzer.next_request()
            response = await client.send_fuzz_request(request)
            if response is None:
                disconnects += 1
            else:
                check_response(request, response)
            if number % ADVANCE_EVERY == 0:
                await cluster.clock.advance(1.0)
        await client.close()
        await cluster.clock.advance(60.0)
        check_consistency(cluster.store)
        inflight = handler_of(cluster).inflight
        assert (inflight.reads.free_seats, inflight.writes.free_seats, len(inflight.deadlines._in_flight)) == (
            400,
            200,
            0,
        )
        assert cluster.broadcaster.count_watchers() >= len(wires), "a watcher was cut off"
        assert not any(reader.done() for reader in readers)
        await cluster.stop()
        await asyncio.gather(*readers)
    assert disconnects < count / 20
    assert counts["ADDED"] > count / 50
    errors = [record for record in caplog.records if record.levelno >= logging.ERROR]
    assert not errors, "\n".join(logging.Formatter().format(record) for record in errors[:3])


@pytest.mark.parametrize(("seed", "controllers"), [(1, "none"), (3, "*")])
@pytest.mark.slow
async def test_fuzzed_requests_cause_no_server_errors(seed: int, controllers: str, caplog: Any) -> None:
    await fuzz(seed, 1800, controllers, caplog)


@pytest.mark.slow
@pytest.mark.parametrize("seed", choose_size((100, 101, 102, 105), long=range(100, 110)))
async def test_long_fuzz_run_causes_no_server_errors(seed: int, caplog: Any) -> None:
    count = choose_size(4000, long=10_000)
    await fuzz(seed, count, "none" if seed % 2 else "*", caplog, "kube32" if seed % 3 else "kubernetes")
