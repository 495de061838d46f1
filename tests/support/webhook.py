"""An in-process HTTPS admission webhook server with its own CA."""

import asyncio
import base64
import json
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from aiohttp import web

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import Resource
from kube32_sim.cluster.engine import Engine
from tests.support.certificates import certificates_for

ReviewHandler = Callable[[JsonObject], Any]
"""Maps a review's `request` to its `response` (without the UID) or to an HTTP response. May be async."""

MUTATING = Resource("admissionregistration.k8s.io", "v1", "mutatingwebhookconfigurations")
VALIDATING = Resource("admissionregistration.k8s.io", "v1", "validatingwebhookconfigurations")
ALLOWED: JsonObject = {"allowed": True}


@cache
def certificates(host: str) -> tuple[bytes, ssl.SSLContext]:
    """Return the PEM CA certificate and a server TLS context for the host."""
    authority, chain, key = certificates_for(host)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    with TemporaryDirectory() as directory:
        path = Path(directory, "pem")
        path.write_bytes(key + chain)
        context.load_cert_chain(path)
    return authority, context


def patch_response(*operations: JsonObject) -> JsonObject:
    """Build an admission response with a JSON patch."""
    return {
        "allowed": True,
        "patchType": "JSONPatch",
        "patch": base64.b64encode(json.dumps(operations).encode()).decode(),
    }


def label_response(name: str, value: str = "1") -> JsonObject:
    """Build an admission response that replaces all labels with one."""
    return patch_response({"op": "add", "path": "/metadata/labels", "value": {name: value}})


def rule(resources: list[str], operations: list[str], group: str = "", version: str = "v1") -> JsonObject:
    return {"operations": operations, "apiGroups": [group], "apiVersions": [version], "resources": resources}


class WebhookServer:
    """Webhook server that records each review request in `reviews`, with its URL path under `path`."""

    def __init__(self, host: str = "localhost") -> None:
        self.reviews: list[JsonObject] = []
        self.bodies: list[JsonObject] = []
        self.handlers: dict[str, ReviewHandler] = {}
        self.bundle, self._context = certificates(host)
        self.port = 0
        self.connections = 0

    @asynccontextmanager
    async def serving(self) -> AsyncIterator[WebhookServer]:
        server = web.Server(self._handle)
        listener = await asyncio.get_running_loop().create_server(server, "127.0.0.1", 0, ssl=self._context)
        self.port = listener.sockets[0].getsockname()[1]
        try:
            yield self
        finally:
            self.connections = len(server.connections)
            listener.close()
            for connection in server.connections:  # A TLS shutdown waits for the peer, and can outlive the event loop.
                if connection.transport is not None:
                    connection.transport.abort()
            await asyncio.sleep(0)
            await server.shutdown(0.01)

    async def _handle(self, request: web.BaseRequest) -> web.StreamResponse:
        body = await request.json()
        self.bodies.append(body)
        self.reviews.append({**body["request"], "path": request.rel_url.raw_path_qs})
        result = self.handlers[request.path.removeprefix("/")](body["request"])
        if isinstance(result, Awaitable):
            result = await result
        if isinstance(result, web.StreamResponse):
            return result
        response = {"uid": body["request"]["uid"], **result}
        return web.json_response({**{name: body[name] for name in ("apiVersion", "kind")}, "response": response})

    @property
    def called(self) -> list[str]:
        """The names of the webhooks that were called, in order."""
        return [review["path"].partition("?")[0].removeprefix("/") for review in self.reviews]

    def client(self, path: str) -> JsonObject:
        bundle = base64.b64encode(self.bundle).decode()
        return {"url": f"https://localhost:{self.port}/{path}", "caBundle": bundle}

    async def configure(
        self,
        cluster: Engine,
        kind: Resource,
        name: str,
        *rules: JsonObject,
        handler: ReviewHandler | None = None,
        **fields: Any,
    ) -> None:
        """Create a configuration with one webhook that is served at `/<name>`."""
        await self.configure_all(cluster, kind, name, {name: {"rules": list(rules), **fields}})
        self.handlers[name] = handler or (lambda _: ALLOWED)

    async def configure_all(self, cluster: Engine, kind: Resource, name: str, hooks: dict[str, JsonObject]) -> None:
        """Create a configuration with a webhook `<path>.example.com` for each entry of `hooks`."""
        webhooks = [
            {
                "name": f"{path}.example.com",
                "clientConfig": self.client(path),
                "sideEffects": "None",
                "admissionReviewVersions": ["v1"],
                **fields,
            }
            for path, fields in hooks.items()
        ]
        await cluster.client.create(kind, "", {"metadata": {"name": name}, "webhooks": webhooks})


async def expect_api_error(call: Awaitable[Any]) -> ApiError:
    """Await a call that must fail, and return its `ApiError`."""
    try:
        await call
    except ApiError as error:
        return error
    raise AssertionError("expected an ApiError")
