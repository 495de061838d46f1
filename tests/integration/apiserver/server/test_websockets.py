"""Tests for watches and logs over WebSockets, and for following what a container writes."""

from base64 import b64encode, urlsafe_b64encode
from collections.abc import AsyncIterator
from pathlib import Path

import aiohttp
import pytest
import pytest_asyncio

from kube32_sim.client import CONFIG_MAPS, NODES, PODS
from kube32_sim.cluster.engine import Engine
from tests.support.apiserver import set_container_state
from tests.support.objects import config_map, node, pod
from tests.support.waiting import eventually
from tests.support.wire import RawConnection

CONFIG_MAP_WATCH = "/api/v1/namespaces/default/configmaps?watch=true"
LOG = "/api/v1/namespaces/default/pods/p/log"
NOON = 1_767_268_800.0  # 2026-01-01T12:00:00Z


@pytest_asyncio.fixture
async def http(bare: Engine) -> AsyncIterator[aiohttp.ClientSession]:
    async with aiohttp.ClientSession(bare.url) as session:
        yield session


async def set_state(cluster: Engine, state: str, restarts: int = 0) -> dict:
    details = {"exitCode": 0} if state == "terminated" else {}
    return await set_container_state(cluster, {state: details}, {"terminated": {"exitCode": 1}}, restarts)


@pytest_asyncio.fixture
async def running(bare: Engine) -> dict:
    """The pod `p`, whose container `c` is running and has logged one line."""
    await bare.client.create(NODES, "", node("n"))
    await bare.client.create(PODS, "default", pod("p", spec={"nodeName": "n"}))
    created = await set_state(bare, "running")
    bare.logs.write(created, "c", 0, b"one\n", NOON)
    return created


async def test_watch_sends_one_text_message_per_event(bare, http) -> None:
    for name in ("a", "b"):
        await bare.client.create(CONFIG_MAPS, "default", config_map(name))
    async with http.ws_connect(CONFIG_MAP_WATCH) as socket:
        assert [(await socket.receive_json())["object"]["metadata"]["name"] for _ in range(2)] == ["a", "b"]
        await bare.client.create(CONFIG_MAPS, "default", config_map("large", key="x" * 70_000))
        await bare.client.delete(CONFIG_MAPS, "default", "a")
        assert [(await socket.receive_json())["type"] for _ in range(2)] == ["ADDED", "DELETED"]
    await eventually(lambda: bare.watchers() == 0, "the watch ends")


async def test_protobuf_watch_sends_binary_messages_without_a_length_prefix(bare, http) -> None:
    await bare.client.create(CONFIG_MAPS, "default", config_map("a"))
    async with http.ws_connect(CONFIG_MAP_WATCH, headers={"Accept": "application/vnd.kubernetes.protobuf"}) as socket:
        assert (await socket.receive_bytes()).startswith(b"\n\x05ADDED")


async def test_watch_answers_pings_and_closes_on_shutdown(bare, http) -> None:
    async with http.ws_connect(CONFIG_MAP_WATCH, autoping=False) as socket:
        await socket.ping(b"x")
        assert (await socket.receive()).type is aiohttp.WSMsgType.PONG
        await bare.stop()
        assert (await socket.receive()).type is aiohttp.WSMsgType.CLOSE


async def test_expired_watch_sends_an_error_event(bare, http) -> None:
    scenario = {"spec": {"rules": [{"name": "r", "match": {"verbs": ["watch"]}, "effect": {"status": 410}}]}}
    bare.faults.set({"metadata": {"name": "cluster"}, **scenario})
    async with http.ws_connect(f"{CONFIG_MAP_WATCH}&resourceVersion=1") as socket:
        assert (await socket.receive_json())["object"]["code"] == 410
        assert (await socket.receive()).type is aiohttp.WSMsgType.CLOSE


async def test_invalid_handshake_gets_a_status(wire: RawConnection) -> None:
    response = await wire("GET", CONFIG_MAP_WATCH, Upgrade="websocket", Connection="Upgrade")
    assert response.status == 400
    assert "Sec-WebSocket-Key" in response.json()["message"]


async def test_token_can_be_sent_as_a_subprotocol(tmp_path: Path) -> None:
    tokens = tmp_path / "tokens"
    tokens.write_text("secret,admin,1,system:masters\n")
    tokens.chmod(0o600)

    def offer(token: bytes) -> list[str]:
        return [f"base64url.bearer.authorization.k8s.io.{urlsafe_b64encode(token).decode().rstrip('=')}", "other"]

    async with Engine(nodes=0, token_file=tokens) as cluster, aiohttp.ClientSession(cluster.url) as session:
        async with session.ws_connect(CONFIG_MAP_WATCH, protocols=offer(b"secret")) as socket:
            assert socket.protocol == "other"
        with pytest.raises(aiohttp.WSServerHandshakeError, match="401"):
            await session.ws_connect(CONFIG_MAP_WATCH, protocols=offer(b"wrong"))


@pytest.mark.parametrize(
    ("protocols", "messages"),
    [([], [b"", b"one\n"]), (["binary.k8s.io"], [b"", b"one\n"]), (["x", "base64.binary.k8s.io"], ["", "b25lCg=="])],
)
async def test_log_is_sent_in_the_negotiated_encoding(running, http, protocols, messages) -> None:
    async with http.ws_connect(LOG, protocols=protocols) as socket:
        assert [message.data async for message in socket] == messages


async def test_log_rejects_unknown_subprotocols(running, http) -> None:
    with pytest.raises(aiohttp.WSServerHandshakeError, match="403"):
        await http.ws_connect(LOG, protocols=["x"])


async def test_log_can_be_followed_over_a_websocket(bare, running, http) -> None:
    async with http.ws_connect(f"{LOG}?follow=true&tailLines=0", protocols=["base64.binary.k8s.io"]) as socket:
        assert await socket.receive_str() == ""
        bare.logs.write(running, "c", 0, b"\xff", NOON)
        await set_state(bare, "terminated")
        assert [message.data async for message in socket] == [b64encode(b"\xff").decode()]


async def test_follower_gets_one_timestamp_per_line_and_no_later_attempt(bare, running, http) -> None:
    async with http.get(f"{LOG}?follow=true&timestamps=true") as response:
        bare.logs.write(running, "c", 0, b"tw", NOON + 0.5)
        bare.logs.write(running, "c", 0, b"o\nthree\n", NOON + 2, "stderr")
        bare.logs.write(running, "c", 1, b"restarted\n", NOON + 3)
        await set_state(bare, "running", restarts=1)
        assert (await response.text()).splitlines() == [
            "2026-01-01T12:00:00.000000000Z one",
            "2026-01-01T12:00:00.500000000Z two",
            "2026-01-01T12:00:02.000001000Z three",
        ]


@pytest.mark.parametrize(
    ("state", "current", "previous"), [("running", b"two\n", b"one\n"), ("waiting", b"two\n", b"two\n")]
)
async def test_status_selects_the_attempt(bare, running, wire, state, current, previous) -> None:
    bare.logs.write(running, "c", 1, b"two\n", NOON)
    await set_state(bare, state, restarts=1)
    assert (await wire("GET", LOG)).body == current
    assert (await wire("GET", f"{LOG}?previous=true")).body == previous


async def test_silent_attempt_has_an_empty_log(bare, running, wire) -> None:
    await set_state(bare, "running", restarts=1)
    assert (await wire("GET", LOG)).body == b""


async def test_truncated_log_has_a_warning(bare, running, wire) -> None:
    assert not (await wire("GET", LOG)).header("warning")
    bare.logs.write(running, "c", 0, b"1234567\n" * 300_000, NOON)
    response = await wire("GET", LOG)
    assert len(response.body) == 2 << 20
    assert "the log is incomplete" in response.header("warning")


async def test_deleting_a_pod_drops_its_log(bare, running) -> None:
    await bare.client.delete(PODS, "default", "p", options={"gracePeriodSeconds": 0})
    bare.logs.write(running, "c", 0, b"late\n", NOON)
    assert bare.logs.get(running, "c") is None
