"""Start API servers with lowered limits and inspect their state."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any

from kube32_sim.apiserver.server.app import ApiServer
from kube32_sim.apiserver.server.handler import ApiHandler
from kube32_sim.cluster.cluster import Cluster
from kube32_sim.options import Limits
from tests.support.loop_time import pace_event_loop
from tests.support.waiting import NEVER
from tests.support.wire import Answer, Wire, connected

MAPS = "/api/v1/namespaces/default/configmaps"


def handler_of(cluster: Cluster) -> ApiHandler:
    return next(part._handler for part in cluster._stack if isinstance(part, ApiServer))


@asynccontextmanager
async def bounded(**limits: Any) -> AsyncIterator[tuple[Cluster, Wire]]:
    pace_event_loop()
    async with (
        Cluster(
            port=0,
            nodes=0,
            controllers="none",
            limits=Limits(**{"request_timeout": NEVER, "read_header_timeout": NEVER, **limits}),
        ) as cluster,
        connected(cluster.port) as wire,
    ):
        yield cluster, wire


def refused(answer: Answer, code: int, reason: str, words: str) -> None:
    status = answer.json()
    assert (answer.status, status["code"], status["reason"]) == (code, code, reason), status
    assert words in status["message"]


def filled(name: str, size: int, **more: Any) -> bytes:
    """A ConfigMap of exactly so many bytes."""
    obj = {"metadata": {"name": name}, "data": {"text": ""}, **more}
    obj["data"]["text"] = "x" * (size - len(json.dumps(obj)))
    return json.dumps(obj).encode()


def connections_of(cluster: Cluster) -> list[Any]:
    server = next(part for part in cluster._stack if isinstance(part, ApiServer))
    assert server._runner is not None
    assert server._runner.server is not None
    return server._runner.server.connections
