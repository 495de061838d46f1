"""Limits on in-flight requests, request duration, watches, connections and watch backlogs."""

import asyncio
import socket
from contextlib import AsyncExitStack
from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apiserver.endpoints import watch
from kube32_sim.apiserver.filters.inflight import ConcurrencyLimiter, parse_timeout
from kube32_sim.client import CONFIG_MAPS as MAPS_TYPE
from kube32_sim.client import PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import Limits
from tests.integration.apiserver.server.helpers import (
    MAPS,
    assert_error_status,
    connections_of,
    create_config_maps,
    handler_of,
    limited_server,
    sized_config_map,
)
from tests.support.loop_time import pace_event_loop
from tests.support.objects import config_map, restarting_pod
from tests.support.waiting import eventually
from tests.support.wire import RawConnection, connected, encode_head

INCOMPLETE_REQUEST = encode_head(f"POST {MAPS} HTTP/1.1", {"Host": "localhost", "Content-Length": "1000"}) + b"{"
TIMEOUT_MESSAGE = "Timeout: request did not complete within the allotted timeout"


async def test_requests_over_limit_are_queued_in_order() -> None:
    seats = ConcurrencyLimiter(2, wait_seconds=60.0, option="--x")
    seats.free_seats -= 2
    order: list[int] = []

    async def request(number: int) -> None:
        await seats.wait()
        order.append(number)
        seats.release()

    waiting = [asyncio.create_task(request(number)) for number in range(4)]
    await asyncio.sleep(0)
    waiting[1].cancel()
    seats.release()
    await asyncio.gather(*waiting, return_exceptions=True)
    assert order == [0, 2, 3]
    assert seats.free_seats == 1
    seats.release()
    assert seats.free_seats == 2


async def test_queue_timeout_or_overflow_returns_429() -> None:
    seats = ConcurrencyLimiter(1, wait_seconds=0.01, option="--max-requests-inflight")
    seats.free_seats -= 1
    with pytest.raises(ApiError) as caught:
        await seats.wait()
    status = caught.value.to_status()
    assert (status["code"], status["reason"], status["details"]) == (429, "TooManyRequests", {"retryAfterSeconds": 1})
    assert "1 are in flight (--max-requests-inflight)" in status["message"]
    assert caught.value.headers == (("Retry-After", "1"),)
    limiter = ConcurrencyLimiter(1, wait_seconds=60.0, option="--x")
    limiter.free_seats -= 1
    waiting = [asyncio.create_task(limiter.wait()) for _ in range(25)]
    await asyncio.sleep(0)
    with pytest.raises(ApiError):
        await limiter.wait()
    limiter.release()
    await waiting[0]
    for task in waiting[1:]:
        task.cancel()
    await asyncio.gather(*waiting, return_exceptions=True)
    limiter.release()
    assert limiter.free_seats == 1


async def test_concurrency_seat_is_not_lost_when_release_races_with_cancellation() -> None:
    seats = ConcurrencyLimiter(1, wait_seconds=60.0, option="--x")
    seats.free_seats -= 1
    first = asyncio.create_task(seats.wait())
    await asyncio.sleep(0)
    first.cancel()
    seats.release()  # before the cancelled task runs again
    with pytest.raises(asyncio.CancelledError):
        await first
    assert seats.free_seats == 1


async def test_seat_is_returned_if_its_request_is_cancelled_right_after_getting_it() -> None:
    seats = ConcurrencyLimiter(1, wait_seconds=60.0, option="--x")
    seats.free_seats -= 1
    waiting = asyncio.create_task(seats.wait())
    await asyncio.sleep(0)
    seats.release()
    waiting.cancel()
    await asyncio.gather(waiting, return_exceptions=True)
    assert seats.free_seats == 1


async def test_stalled_request_body_holds_no_seat_and_times_out() -> None:
    async with limited_server(max_mutating_requests_inflight=1, request_timeout=0.4) as (cluster, wire):
        async with connected(cluster.port) as one, connected(cluster.port) as two:
            await one.send(INCOMPLETE_REQUEST)
            await two.send(INCOMPLETE_REQUEST)
            await eventually(
                lambda: len(handler_of(cluster).inflight.deadlines._in_flight) == 2, "two bodies in flight"
            )
            assert (await wire("POST", MAPS, sized_config_map("a", 500))).status == 201
            for late in (one, two):
                assert_error_status(await late.read_response(), 504, "Timeout", TIMEOUT_MESSAGE)
        inflight = handler_of(cluster).inflight
        assert (inflight.writes.free_seats, len(inflight.deadlines._in_flight)) == (1, 0)


async def test_timeout_parameter_shortens_request_deadline() -> None:
    async with limited_server() as (cluster, wire):
        for query in ("?timeout=50ms", "?timeout=%2B0.05s"):
            async with connected(cluster.port) as other:
                await other.send(INCOMPLETE_REQUEST.replace(b" HTTP", query.encode() + b" HTTP"))
                assert_error_status(await other.read_response(), 504, "Timeout", TIMEOUT_MESSAGE)
        for query in ("?timeout=1ns", "?timeout=50us"):
            assert_error_status(await wire("GET", MAPS + query), 504, "Timeout", TIMEOUT_MESSAGE)
        for query in ("?timeout=", "?timeout=0", "?timeout=-1s", "?timeout=9000h"):
            assert (await wire("GET", MAPS + query)).status == 200
        for path in ("/version", "/apis", "/healthz"):
            assert (await wire("GET", f"{path}?timeout=32s")).status == 200
            assert (await wire("GET", f"{path}?timeout=soon")).status == 400


@pytest.mark.parametrize(
    ("text", "reason"),
    [("x", "invalid duration"), ("5", "missing unit in duration"), ("1.5", "missing unit in duration")],
)
def test_invalid_timeout_parameter_is_rejected(text: str, reason: str) -> None:
    with pytest.raises(ApiError) as caught:
        parse_timeout({"timeout": [text]})
    assert caught.value.message == f'invalid timeout specified in the request URL - time: {reason} "{text}"'


async def test_client_that_stops_reading_list_is_disconnected() -> None:
    async with limited_server(request_timeout=0.4) as (cluster, _):
        await create_config_maps(cluster, 12, 900_000)
        async with connected(cluster.port, receive_buffer=4096) as stalled:
            await stalled.send_request("GET", MAPS)
            await eventually(lambda: len(handler_of(cluster).inflight.deadlines._in_flight) == 1, "a list in flight")
            await eventually(
                lambda: len(handler_of(cluster).inflight.deadlines._in_flight) == 0, "the client is disconnected"
            )
            with pytest.raises((ConnectionError, asyncio.IncompleteReadError)):
                await stalled.read_response()
        assert handler_of(cluster).inflight.reads.free_seats == 400


async def test_watches_are_exempt_from_request_timeout() -> None:
    async with limited_server(request_timeout=0.1) as (_, wire):
        events = await wire.watch(f"{MAPS}?watch=true&timeoutSeconds=1&allowWatchBookmarks=true")
        assert [event["type"] async for event in events][-1] == "BOOKMARK"


async def test_clock_advance_is_exempt_from_request_timeout() -> None:
    pace_event_loop()
    async with Engine(nodes=1, clock="virtual", limits=Limits(request_timeout=0.1)) as cluster:
        await cluster.client.create(PODS, "default", restarting_pod())
        start = cluster.clock.now()
        async with connected(cluster.port) as wire:
            advance = {"spec": {"duration": "8760000h"}}
            await wire.send_request("POST", "/apis/sim.kube32.io/v1alpha1/clocks/cluster/advance", advance)
            await eventually(lambda: cluster.clock.now() > start + 60, "the advance is running")
            assert len(handler_of(cluster).inflight.deadlines._in_flight) == 0
            async with connected(cluster.port) as other:
                assert (await other("GET", "/api/v1/nodes")).status == 200
        await eventually(lambda: not connections_of(cluster), "all connections are closed")


def test_default_watch_timeouts_are_jittered() -> None:
    streams = watch.StreamTracker(Limits(min_request_timeout=100))
    timeouts = [streams.choose_default_timeout() for _ in range(50)]
    assert all(100 <= seconds < 200 for seconds in timeouts)
    assert len({int(seconds / 10) for seconds in timeouts}) == 10


async def test_header_timeout_does_not_close_idle_keepalive_connection() -> None:
    async with limited_server(read_header_timeout=0.3) as (cluster, idle):
        assert (await idle("GET", "/healthz")).status == 200
        async with connected(cluster.port) as silent, connected(cluster.port) as slow:
            await slow.send(b"GET / HT")
            response = await slow.read_response()
            assert_error_status(response, 408, "Timeout", "timed out reading the request headers")
            assert response.header("connection") == "close"
            assert await silent.rest() == b""
        await idle.send(b"GET /healthz HTTP/1.1\r\nHost: lo")
        await idle.send(b"calhost\r\n\r\n")
        assert (await idle.read_response()).status == 200
        await idle.send(b"GET")
        assert (await idle.read_response()).status == 408


async def test_watch_over_max_watches_returns_429() -> None:
    async with limited_server("kube32", max_watches=2) as (cluster, wire), AsyncExitStack() as stack:
        wires = [await stack.enter_async_context(connected(cluster.port)) for _ in range(2)]
        for connection in wires:
            await connection.watch(f"{MAPS}?watch=true")
        response = await wire("GET", f"{MAPS}?watch=true")
        assert_error_status(response, 429, "TooManyRequests", "too many watches: 2 are open (--max-watches)")
        assert response.header("retry-after") == "1"
        assert (await wire("GET", MAPS)).status == 200
        wires[0].abort()
        await eventually(lambda: len(handler_of(cluster).streams) == 1, "one watch less")
        await wire.watch(f"{MAPS}?watch=true")


async def test_connection_over_max_connections_returns_429() -> None:
    async with limited_server("kube32", max_connections=2) as (cluster, wire), connected(cluster.port) as second:
        assert (await wire("GET", "/healthz")).status == (await second("GET", "/healthz")).status == 200
        async with connected(cluster.port) as third:
            message = "too many connections: 2 are open (--max-connections)"
            assert_error_status(await third.read_response(), 429, "TooManyRequests", message)
        second.abort()
        await eventually(lambda: len(connections_of(cluster)) == 1, "one connection less")
        async with connected(cluster.port) as fresh:
            assert (await fresh("GET", "/healthz")).status == 200


async def test_connections_enable_tcp_keepalive(wire: RawConnection, bare: Engine) -> None:
    assert (await wire("GET", "/healthz")).status == 200
    (connection,) = connections_of(bare)
    peer = connection.transport.get_extra_info("socket")
    assert peer.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE) != 0
    if hasattr(socket, "TCP_KEEPIDLE"):
        assert peer.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) == 15


class FakeStream:
    """A fake watch stream for `StreamTracker`."""

    group_resource = ("", "configmaps")

    def __init__(self, unread: int) -> None:
        self.backlog = unread
        self.terminated = False

    def get_backlog_bytes(self) -> int:
        return self.backlog

    def terminate(self) -> None:
        self.terminated = True


def test_total_backlog_limit_terminates_largest_backlog_first() -> None:
    streams: Any = watch.StreamTracker(Limits(max_total_backlog_bytes=10 << 20))
    readers = [FakeStream((number + 1) << 20) for number in range(4)]
    for reader in readers:
        streams.record_backlog(reader, reader.backlog)
    assert not any(reader.terminated for reader in readers), "10 MiB are allowed"
    streams.record_backlog(readers[0], (1 << 20) + 1)
    assert [reader.terminated for reader in readers] == [False, False, False, True]
    quick = FakeStream(9 << 20)
    streams.record_backlog(quick, 9 << 20)
    assert quick.terminated
    assert not readers[2].terminated


def test_drained_backlog_does_not_count_toward_total() -> None:
    streams: Any = watch.StreamTracker(Limits(max_total_backlog_bytes=10 << 20))
    readers = [FakeStream(4 << 20) for _ in range(3)]
    for reader in readers[:2]:
        streams.record_backlog(reader, reader.backlog)
        reader.backlog = 0
    streams.record_backlog(readers[2], 4 << 20)
    assert not any(reader.terminated for reader in readers)
    streams.discard(readers[2])
    assert streams._total_backlog == 0


async def test_slow_watchers_are_terminated_at_total_backlog_limit() -> None:
    async with limited_server(max_total_backlog_bytes=6 << 20) as (cluster, wire), AsyncExitStack() as stack:
        slow = [await stack.enter_async_context(connected(cluster.port, receive_buffer=4096)) for _ in range(6)]
        for reader in slow:
            await reader.watch(f"{MAPS}?watch=true&resourceVersion={cluster.store.revision}")
        for number in range(20):
            await cluster.client.create(MAPS_TYPE, "default", config_map(f"m{number}", k="x" * 400_000))
            await asyncio.sleep(0)
            held = sum(stream.get_backlog_bytes() for stream in handler_of(cluster).streams._open)  # type: ignore[attr-defined]
            assert held < 7 << 20
        assert len(handler_of(cluster).streams) < 6
        assert (await wire("GET", "/healthz")).status == 200


async def test_client_that_stops_reading_initial_events_is_disconnected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(watch, "WRITE_TIMEOUT", 0.2)
    async with limited_server() as (cluster, _):
        await create_config_maps(cluster, 12, 900_000)
        async with connected(cluster.port, receive_buffer=4096) as stalled:
            await stalled.send_request("GET", f"{MAPS}?watch=true")
            await eventually(lambda: len(handler_of(cluster).streams) == 1, "an open watch")
            await eventually(lambda: len(handler_of(cluster).streams) == 0, "the client is disconnected")
            with pytest.raises((ConnectionError, asyncio.IncompleteReadError)):
                await stalled.read_response()
