"""Tests for uploading, reading and following the logs of a board's pods."""

import pytest

from kube32_sim.apiserver.endpoints import log_stream
from kube32_sim.client import PODS
from tests.support.board import POD, log_line, pod_status
from tests.support.objects import pod
from tests.support.wire import connected

LOG = f"{POD}/log"


async def test_retransmitted_lines_are_stored_once(send):
    await send("POST", LOG, log_line(1, "a"))
    assert (await send("POST", LOG, log_line(1, "a") + log_line(2, "b"))).json() == {"received": 2, "accepted": 1}
    assert (await send("GET", LOG)).body == b"a\nb\n"


async def test_log_options_apply_to_uploaded_lines(send):
    await send("POST", LOG, log_line(1, "a", t=86_400_007) + log_line(2, "b"))
    assert (await send("GET", f"{LOG}?timestamps=true")).body == b"1970-01-02T00:00:00.007Z a\n+1.500s b\n"
    assert (await send("GET", f"{LOG}?tailLines=1")).body == b"b\n"
    assert (await send("GET", f"{LOG}?sinceSeconds=5")).body == b"b\n"
    assert (await send("GET", f"{LOG}?previous=true")).status == 400
    await send("PATCH", f"{POD}/status", pod_status("waiting", lastState={"terminated": {"exitCode": 134}}))
    assert (await send("GET", f"{LOG}?previous=true")).body == b"a\nb\n"


async def test_restart_and_reboot_start_a_new_log(send):
    await send("POST", LOG, log_line(1, "a") + log_line(2, "b", r=1) + log_line(3, "late"))
    assert (await send("GET", f"{LOG}?previous=true")).body == b"a\nlate\n"
    await send("POST", LOG, log_line(4, "more", r=1))
    await send("POST", LOG, log_line(1, "c", epoch=7))
    assert [(await send("GET", LOG + query)).body for query in ("?previous=true", "")] == [b"b\nmore\n", b"c\n"]


async def test_recreated_pod_does_not_inherit_the_log(cluster, send):
    await send("POST", LOG, log_line(1, "a"))
    await send("DELETE", f"{POD}?gracePeriodSeconds=0")
    assert (await send("POST", LOG, log_line(2, "b"))).status == 404
    await cluster.client.create(PODS, "default", pod("p", spec={"nodeName": "n"}))
    await send("POST", LOG, log_line(3, "c"))
    assert (await send("GET", LOG)).body == b"c\n"


@pytest.mark.parametrize(("options", "first"), [({}, 25), ({"strict": True}, 39)])
async def test_log_and_upload_sizes_are_limited(send, first):
    await send("POST", LOG, b"".join(log_line(number, f"{number:1023}") for number in range(1, 41)))
    assert (await send("POST", LOG, b" " * 512 * 1024)).status == 200
    assert (await send("POST", LOG, log_line(41, "x").ljust(512 * 1024 + 1))).status == 413
    assert list(map(int, (await send("GET", LOG)).body.split())) == list(range(first, 41))
    await send("POST", LOG, log_line(41, "é" * 10_000))
    assert (await send("GET", LOG)).body.decode() == "é" * ((41 - first) * 512 - 1) + "\n"


async def test_malformed_line_rejects_the_whole_upload(send):
    for line, message in [
        (b"{", "invalid JSON"),
        (b"[]", "must be a JSON object"),
        (b'{"epoch":1,"seq":2}', 'field "m" is required'),
        (log_line("2", "b"), 'field "seq" must be an integer'),
        (log_line(2, "b", r=True), 'field "r"'),
        (log_line(2, "b", t=2**60), 'field "t"'),
    ]:
        response = await send("POST", LOG, log_line(1, "a") + line)
        assert response.status == 400
        assert response.json()["message"].startswith(f"log line 2: {message}")
    await send("POST", LOG, log_line(1, "?").replace(b"?", b"\xff"))
    assert (await send("GET", LOG)).body.decode() == "\ufffd\n"


@pytest.mark.parametrize(
    ("query", "grace", "rest"), [("", 600, b"last\n"), ("&limitBytes=4", 600, b"la"), ("", 0, b"")]
)
async def test_follower_receives_uploads_until_the_container_exits(cluster, send, monkeypatch, query, grace, rest):
    monkeypatch.setattr(log_stream, "EXIT_GRACE_SECONDS", grace)
    await send("PATCH", f"{POD}/status", pod_status())
    async with connected(cluster.port) as wire:
        await wire.send_request("GET", f"{LOG}?follow=true{query}")
        await wire.read_head()
        await send("POST", LOG, log_line(1, "a"))
        chunks = wire.chunks()
        assert await anext(chunks) == b"a\n"
        await send("PATCH", f"{POD}/status", pod_status("terminated"))
        if rest:
            await send("POST", LOG, log_line(2, "last"))
        assert b"".join([chunk async for chunk in chunks]) == rest
    assert not cluster.registry.logs.followers
