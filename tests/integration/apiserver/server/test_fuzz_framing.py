"""Fuzz HTTP framing and check for server errors and leaked connections or tasks."""

import asyncio
import logging
import random
import re
from itertools import pairwise
from typing import Any

import pytest

from kube32_sim.cluster.engine import Engine
from kube32_sim.options import Limits
from tests.integration.apiserver.server.helpers import connections_of, handler_of
from tests.support.loop_time import fast_forward, pace_event_loop
from tests.support.seeds import choose_size
from tests.support.waiting import eventually
from tests.support.wire import connected, encode_head

MAPS = "/api/v1/namespaces/default/configmaps"
BODY = b'{"metadata":{"generateName":"m"}}'
METHODS = ("GET", "POST", "PUT", "PATCH", "DELETE", "HEAD", "OPTIONS", "CONNECT", "PRI", "get", "M-SEARCH", "", "GE T")
TARGETS = (
    *(
        MAPS,
        f"{MAPS}?watch=true&timeoutSeconds=1",
        "/",
        "*",
        "http://localhost/api",
        "//x/api",
        "/%00",
        "/\x00",
        "/\xff",
    ),
    *("/api/v1/pods?watch=1&timeoutSeconds=1", "/" + "a" * 5000, "/healthz", "", " /", "/a b", f"{MAPS}?limit=1#x"),
)
VERSIONS = ("HTTP/1.1", "HTTP/1.0", "HTTP/0.9", "HTTP/2.0", "HTTP/1.", "HTTP/11.1", "http/1.1", "", "HTTPS/1.1")
HEADERS = (
    *("Content-Length: 33", "Content-Length: 0", "Content-Length: -1", "Content-Length: 33, 33", "Content-Length: 1e3"),
    *("Content-Length: 99999999999999999999", "Content-Length: +5", "Content-Length : 5", "content-length: 3145729"),
    *("Transfer-Encoding: chunked", "Transfer-Encoding: gzip, chunked", "Transfer-Encoding: identity"),
    *("Transfer-Encoding: chunked, chunked", "Transfer-Encoding:\x0bchunked", "TE: trailers", "Trailer: x"),
    *("Expect: 100-continue", "Expect: x", "Connection: close", "Connection: keep-alive", "Connection: Upgrade"),
    *("Upgrade: websocket", "Upgrade: SPDY/3.1", "Upgrade: h2c", "HTTP2-Settings: AAMAAABk", "Accept-Encoding: gzip"),
    *("Content-Type: application/json", "Content-Encoding: gzip", "Content-Encoding: br", "Host: localhost", "Host:"),
    *(" folded: yes", "no colon", ": no name", "X-\x00: y", "X: \x00", "X: " + "y" * 9000, "A\xe9: \xff", "X:y\rZ: a"),
)
CHUNKS = (
    b"21\r\n" + BODY + b"\r\n0\r\n\r\n",
    b"0\r\n\r\n",
    b"zz\r\n",
    b"fffffffffffffffff\r\n",
    b"-1\r\n",
    b"5;x=y\r\nabc",
)
LINE_ENDINGS = (b"\r\n", b"\r\n", b"\r\n", b"\n", b"\r", b"\r\r\n")
WELL_FRAMED = (
    encode_head(
        f"POST {MAPS} HTTP/1.1",
        {"Host": "localhost", "Content-Type": "application/json", "Content-Length": str(len(BODY))},
    )
    + BODY
)
READ_TIMEOUT = 1.5  # seconds; longer than all request and watch timeouts here
EXPECTED_5XX = (501, 504, 505)


class FramingFuzzer:
    """Generator of the malformed bytes for one connection."""

    def __init__(self, seed: int) -> None:
        self._rng = random.Random(seed)

    def _likely(self, options: Any, probability: float) -> Any:
        """Return the first option with the given probability, and otherwise a random one."""
        return options[0] if self._rng.random() < probability else self._rng.choice(options)

    def request(self) -> bytes:
        rng = self._rng
        if rng.random() < 0.2:
            return WELL_FRAMED
        line = f"{self._likely(('POST', *METHODS), 0.6)} {self._likely(TARGETS, 0.5)} {self._likely(VERSIONS, 0.8)}"
        headers = ["Host: localhost", "Content-Type: application/json"] if rng.random() < 0.9 else []
        headers += [self._likely(HEADERS, 0.4)] if rng.random() < 0.9 else []
        headers += rng.sample(HEADERS, rng.choice((0, 0, 1, 2)))
        end = self._likely(LINE_ENDINGS, 0.9)
        lines = end.join(part.encode("latin-1") for part in (line, *headers, "", ""))
        body = rng.choice((BODY, BODY, b"", *CHUNKS, rng.randbytes(rng.choice((5, 500)))))
        return lines + body

    def pieces(self) -> list[bytes]:
        """Return a few requests, possibly corrupted or truncated, split into random pieces."""
        rng = self._rng
        data = bytearray(b"".join(self.request() for _ in range(rng.choice((1, 1, 2, 5)))))
        for _ in range(rng.choice((0, 0, 1, 3))):
            data[rng.randrange(len(data))] = rng.randrange(256)
        if rng.random() < 0.3:
            del data[rng.randrange(len(data)) :]
        cuts = sorted({0, len(data), *(rng.randrange(len(data) + 1) for _ in range(rng.choice((0, 1, 4))))})
        return [bytes(data[start:end]) for start, end in pairwise(cuts)]

    @property
    def hangs_up(self) -> bool:
        return self._rng.random() < 0.3


async def fuzz_connection(port: int, seed: int) -> list[int]:
    """Fuzz one connection and return the status codes received until it closes or goes idle."""
    fuzzer = FramingFuzzer(seed)
    async with connected(port) as wire:
        try:
            for piece in fuzzer.pieces():
                await wire.send(piece)
                await asyncio.sleep(0)
            if fuzzer.hangs_up:
                wire.abort()
                return []
            received = b""
            async with asyncio.timeout(READ_TIMEOUT):
                while data := await wire._reader.read(1 << 16):
                    received += data
        except ConnectionError:
            return []
        except TimeoutError:
            pass  # the server is waiting for another request
    return [int(code) for code in re.findall(rb"HTTP/1\.[01] (\d{3}) ", received)]


async def fuzz(seeds: range, caplog: Any) -> None:
    pace_event_loop()
    caplog.set_level(logging.ERROR)
    limits = Limits(request_timeout=0.5, read_header_timeout=0.5)
    options = {"port": 0, "nodes": 0, "controllers": "none", "limits": limits}
    async with Engine(**options) as cluster:
        await asyncio.sleep(0)
        tasks, seen = len(asyncio.all_tasks()), set()
        for start in range(seeds.start, seeds.stop, 200):
            batch = [fuzz_connection(cluster.port, seed) for seed in range(start, min(start + 200, seeds.stop))]
            for codes in await fast_forward(asyncio.gather(*batch)):
                seen |= set(codes)
                assert not [code for code in codes if code >= 500 and code not in EXPECTED_5XX], codes
        handler = handler_of(cluster)
        await eventually(lambda: not connections_of(cluster), "no connection left")
        await eventually(lambda: len(asyncio.all_tasks()) <= tasks, "no task left")
        inflight = handler.inflight
        assert (len(handler.streams), len(inflight.deadlines._in_flight), cluster.broadcaster.count_watchers()) == (
            0,
            0,
            0,
        )
        assert inflight.reads.free_seats == 400
        assert inflight.writes.free_seats == 200
        assert inflight.body_budget.free_bytes == 256 << 20
    assert {200, 201, 400} <= seen
    assert not [record.getMessage() for record in caplog.records if record.levelno >= logging.ERROR]


@pytest.mark.slow
async def test_malformed_framing_leaks_nothing(caplog: Any) -> None:
    await fuzz(range(400), caplog)


@pytest.mark.slow
@pytest.mark.parametrize("start", range(1000, choose_size(6000, long=21_000), 5000))
async def test_long_framing_fuzz_run_leaks_nothing(start: int, caplog: Any) -> None:
    await fuzz(range(start, start + 5000), caplog)
