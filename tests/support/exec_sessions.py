"""Run commands in containers over WebSockets."""

import json
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlencode

import aiohttp

from kube32_sim.client import PODS
from kube32_sim.cluster.engine import Engine
from tests.support.objects import container, pod
from tests.support.wire import request_once

V4 = "v4.channel.k8s.io"
V5 = "v5.channel.k8s.io"
SUCCESS = {"metadata": {}, "status": "Success"}


@dataclass
class Output:
    stdout: bytes = b""
    stderr: bytes = b""
    status: Any = None

    @property
    def exit_code(self) -> int:
        return 0 if self.status == SUCCESS else int(self.status["details"]["causes"][0]["message"])


async def start_pod(cluster: Engine, name: str, **fields: Any) -> None:
    await cluster.settle()
    spec = {"containers": [container(**fields)], "restartPolicy": "Never"}
    await cluster.client.create(PODS, "default", pod(name, spec=spec))
    await cluster.advance(0.5)  # the start latency


def build_path(*command: str, name: str = "p", **flags: Any) -> str:
    query = urlencode({"command": command, "stdout": True, "stderr": True, **flags}, doseq=True)
    return f"/api/v1/namespaces/default/pods/{name}/{'exec' if command else 'attach'}?{query}"


async def read_output(socket: aiohttp.ClientWebSocketResponse) -> Output:
    output = Output()
    async for message in socket:
        channel = message.data[0]
        if channel == 1:
            output.stdout += message.data[1:]
        elif channel == 2:
            output.stderr += message.data[1:]
        elif message.data[1:]:
            output.status = json.loads(message.data[1:])
    return output


async def run(http: aiohttp.ClientSession, *command: str, name: str = "p", **flags: Any) -> Output:
    async with http.ws_connect(build_path(*command, name=name, **flags), protocols=[V4]) as socket:
        return await read_output(socket)


async def get_error(cluster: Engine, path: str, method: str = "GET", **headers: str) -> tuple[int, str]:
    response = await request_once(
        cluster.port, method, path, **{"Upgrade": "websocket", "Connection": "Upgrade", **headers}
    )
    return response.status, response.json()["message"]
