"""Test which servers get credentials over plain HTTP. Every name leads to one server on the loopback interface."""

import json
import os
import socket
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio
from aiohttp import connector, web
from aiohttp.test_utils import RawTestServer

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client import PODS
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access, read_access

REMOTE = "cluster.invalid"
EXEC_VERSION = "client.authentication.k8s.io/v1beta1"
CREDENTIAL = json.dumps({"apiVersion": EXEC_VERSION, "kind": "ExecCredential", "status": {"token": "secret"}})
PLUGIN = {"apiVersion": EXEC_VERSION, "command": "sh", "args": ["-c", f"touch logged-in; echo '{CREDENTIAL}'"]}
NOTE = r"your credentials were not sent, because http://.* is not encrypted; use the server's https:// URL"

with_each_credential = pytest.mark.parametrize(
    ("login", "user"),
    [
        ("", {"token": "secret"}),
        ("", {"username": "ann", "password": "secret"}),
        ("ann:secret@", {}),
        ("", {"exec": PLUGIN}),
    ],
    ids=["token", "password", "URL", "plugin"],
)


@pytest_asyncio.fixture
async def port(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> AsyncIterator[int]:
    """A server that echoes the Authorization header, with the status in the query. A watch gets a 401."""

    async def echo(request: web.BaseRequest) -> web.Response:
        body = {"authorization": request.headers.get("Authorization")}
        return web.json_response(body, status=int(request.query.get("status", 401)))

    async def resolve(self: object, host: str, port: int, **options: object) -> list[dict[str, object]]:
        return [{"hostname": host, "host": "127.0.0.1", "port": port, "family": socket.AF_INET, "proto": 0, "flags": 0}]

    monkeypatch.setattr(connector.DefaultResolver, "resolve", resolve)
    monkeypatch.setenv("NO_PROXY", "*")
    monkeypatch.chdir(tmp_path)
    async with RawTestServer(echo) as server:
        yield server.port


def load_access(url: str, user: dict[str, object], override: str = "") -> Access:
    kubeconfig = {
        "clusters": [{"name": "a", "cluster": {"server": url}}],
        "users": [{"name": "a", "user": user}],
        "contexts": [{"name": "a", "context": {"cluster": "a", "user": "a"}}],
    }
    Path("config").write_text(json.dumps(kubeconfig))
    return read_access([Path("config")], "a", override)


async def read_authorization(access: Access, status: int = 200) -> str | None:
    async with HttpClient(access) as client:
        return (await client.request("GET", "/version", {"status": str(status)}))["authorization"]


@with_each_credential
async def test_remote_server_gets_no_credentials(port, login, user) -> None:
    assert await read_authorization(load_access(f"http://{login}{REMOTE}:{port}", user)) is None
    assert os.listdir() == ["config"]  # The plugin has not run.


@with_each_credential
async def test_proxy_gets_no_credentials(port, monkeypatch, login, user) -> None:
    monkeypatch.setenv("NO_PROXY", "other")
    monkeypatch.setenv("HTTP_PROXY", f"127.0.0.1:{port}")
    assert await read_authorization(load_access(f"http://{login}{REMOTE}:1", user)) is None


@with_each_credential
@pytest.mark.parametrize("host", ["127.0.0.1", "LocalHost"])
async def test_loopback_server_gets_credentials(port, host, login, user) -> None:
    authorization = await read_authorization(load_access(f"http://{login}{host}:{port}", user))
    assert authorization in ("Bearer secret", "Basic YW5uOnNlY3JldA==")


@with_each_credential
@pytest.mark.parametrize("status", [401, 403])
async def test_refusal_says_that_credentials_were_withheld(port, status, login, user) -> None:
    with pytest.raises(ApiError, match=NOTE) as caught:
        await read_authorization(load_access(f"http://{login}{REMOTE}:{port}", user), status)
    assert caught.value.code == status


@pytest.mark.parametrize("scheme", ["http", "https"])
async def test_refused_watch_of_an_overriding_server_says_so_too(port, scheme) -> None:
    access = load_access(f"{scheme}://127.0.0.1:1", {"token": "secret"}, f"http://{REMOTE}:{port}")
    with pytest.raises(ApiError, match=NOTE):
        async with HttpClient(access) as client, client.watch(PODS):
            pass


@pytest.mark.parametrize(
    ("host", "user", "status"), [(REMOTE, {}, 401), ("127.0.0.1", {"token": "a"}, 401), (REMOTE, {"token": "a"}, 404)]
)
async def test_other_errors_do_not_mention_credentials(port, host, user, status) -> None:
    with pytest.raises(ApiError) as caught:
        await read_authorization(load_access(f"http://{host}:{port}", user), status)
    assert "credentials" not in caught.value.message
