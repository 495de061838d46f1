"""Errors that arise outside a request's handler are plain text, as observed on kube-apiserver 1.34."""

import asyncio
from urllib.parse import urlsplit

import aiohttp
import pytest

from kube32_sim.cluster.engine import Engine
from kube32_sim.options import Limits
from tests.support.faults import rule, scenario

PLAIN = "text/plain; charset=utf-8"
BUSY = "Too many requests, please try again later.\n"
TIMEOUT = (
    '{"metadata":{},"status":"Failure","message":"Timeout: request did not complete within the allotted timeout",'
    '"reason":"Timeout","details":{},"code":504}\n'
)


def build_server(**limits: int) -> Engine:
    return Engine(profile="kubernetes", nodes=0, controllers="none", limits=Limits(**limits))


@pytest.mark.parametrize(("code", "text"), [(429, BUSY), (504, TIMEOUT)], ids=["429", "504"])
async def test_injected_error_is_plain_text(code: int, text: str) -> None:
    async with build_server() as cluster:
        cluster.faults.set(scenario(rule(effect={"status": code})))
        async with aiohttp.request("GET", f"{cluster.url}/api/v1/pods") as response:
            assert response.status == code
            assert response.headers["Content-Type"] == PLAIN
            assert await response.text() == text


async def test_overload_is_plain_text_with_retry_after() -> None:
    async with build_server(max_watches=1) as cluster:
        url = f"{cluster.url}/api/v1/pods?watch=true"
        async with aiohttp.request("GET", url), aiohttp.request("GET", url) as response:
            assert response.headers["Retry-After"] == "1"
            assert await response.text() == BUSY


@pytest.mark.parametrize(
    ("header", "code", "text"),
    [
        ("no colon", "400", "400 Bad Request"),
        ("Large: " + "x" * 5000, "431", "431 Request Header Fields Too Large"),
    ],
    ids=["malformed", "large"],
)
async def test_refused_header_is_answered_in_plain_text(header: str, code: str, text: str) -> None:
    async with build_server(max_header_bytes=4096) as cluster:
        reader, writer = await asyncio.open_connection("127.0.0.1", urlsplit(cluster.url).port)
        writer.write(f"GET /api HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{header}\r\n\r\n".encode())
        head, _, body = (await reader.read()).decode().partition("\r\n\r\n")
        writer.close()
        await writer.wait_closed()
    assert head.split()[1] == code
    assert f"Content-Type: {PLAIN}" in head
    assert body.startswith(text)
