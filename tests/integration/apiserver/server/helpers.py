"""Start API servers with lowered limits and inspect their state."""

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from kube32_sim.apiserver.server.app import ApiServer
from kube32_sim.apiserver.server.handler import ApiHandler
from kube32_sim.client import CONFIG_MAPS
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import Limits
from tests.support.loop_time import pace_event_loop
from tests.support.objects import config_map
from tests.support.waiting import NEVER
from tests.support.wire import RawConnection, RawResponse, connected

MAPS = "/api/v1/namespaces/default/configmaps"


def handler_of(cluster: Engine) -> ApiHandler:
    return next(part._handler for part in cluster._stop_stack if isinstance(part, ApiServer))


@asynccontextmanager
async def limited_server(profile: str = "kubernetes", **limits: Any) -> AsyncIterator[tuple[Engine, RawConnection]]:
    pace_event_loop()
    limits = {"request_timeout": NEVER, "read_header_timeout": NEVER, **limits}
    cluster = Engine(profile=profile, controllers="none", nodes=0, limits=Limits(**limits))
    async with cluster, connected(cluster.port) as wire:
        yield cluster, wire


def assert_error_status(response: RawResponse, code: int, reason: str, message: str) -> None:
    status = response.json()
    assert (response.status, status["code"], status["reason"]) == (code, code, reason), status
    assert message in status["message"]


def assert_too_large(response: RawResponse, code: int, message: str) -> None:
    assert_error_status(response, code, "RequestEntityTooLarge", message)


async def create_config_maps(cluster: Engine, count: int, size: int) -> None:
    """Create the ConfigMaps `m0`, `m1` and so on, each with `size` bytes of data."""
    for number in range(count):
        await cluster.client.create(CONFIG_MAPS, "default", config_map(f"m{number}", text="x" * size))


def sized_config_map(name: str, size: int, **fields: Any) -> bytes:
    """Return an encoded ConfigMap of exactly `size` bytes."""
    obj = {"metadata": {"name": name}, "data": {"text": ""}, **fields}
    obj["data"]["text"] = "x" * (size - len(json.dumps(obj)))
    return json.dumps(obj).encode()


def connections_of(cluster: Engine) -> list[Any]:
    server = next(part for part in cluster._stop_stack if isinstance(part, ApiServer))
    assert server._server is not None
    return server._server.connections
