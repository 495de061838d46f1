"""Reach a server through a proxy. Both listen on the loopback interface, and no name is ever resolved."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import closing, suppress
from dataclasses import replace
from pathlib import Path

import pytest
import pytest_asyncio
from aiohttp import connector, web
from aiohttp.test_utils import RawTestServer

from kube32_sim.client import UnreachableError
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access
from tests.support.ports import reserve_port
from tests.support.webhook import certificates

HOST = "cluster.invalid"


class Proxy:
    """Records the head of each request, and tunnels to one loopback port whatever the request names."""

    def __init__(self, server_port: int) -> None:
        self.server_port = server_port
        self.port = reserve_port()
        self.heads: list[str] = []
        self.status = "200 OK"
        self.tunnels: list[asyncio.Task[None] | None] = []

    async def handle(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.tunnels.append(asyncio.current_task())
        self.heads.append((await reader.readuntil(b"\r\n\r\n")).decode())
        server_reader, server_writer = await asyncio.open_connection("127.0.0.1", self.server_port)
        writer.write(f"HTTP/1.1 {self.status}\r\n\r\n".encode())
        await asyncio.gather(copy(reader, server_writer), copy(server_reader, writer))


async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with closing(writer), suppress(ConnectionError):
        while data := await reader.read(65536):
            writer.write(data)


@pytest.fixture(autouse=True)
def refuse_lookups(monkeypatch: pytest.MonkeyPatch) -> None:
    async def resolve(self: object, host: str, *args: object, **options: object) -> None:
        raise OSError(None, f"would have looked up {host}")

    monkeypatch.setattr(connector.DefaultResolver, "resolve", resolve)
    monkeypatch.delenv("NO_PROXY", raising=False)
    monkeypatch.delenv("no_proxy", raising=False)


@pytest_asyncio.fixture
async def proxy(monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Proxy]:
    """The proxy in `HTTPS_PROXY`, in front of a server that echoes the Authorization header."""

    async def echo(request: web.BaseRequest) -> web.Response:
        return web.json_response({"authorization": request.headers.get("Authorization")})

    server = RawTestServer(echo)
    await server.start_server(ssl=certificates(HOST)[1])
    proxy = Proxy(server.port)
    monkeypatch.setenv("HTTPS_PROXY", f"127.0.0.1:{proxy.port}")
    async with await asyncio.start_server(proxy.handle, "127.0.0.1", proxy.port):
        yield proxy
        await server.close()
        await asyncio.gather(*proxy.tunnels)


@pytest.fixture
def access() -> Access:
    return Access(f"https://{HOST}:6443", token="for-the-server", ca=certificates(HOST)[0])


async def read_authorization(access: Access) -> str | None:
    async with HttpClient(access) as client:
        return (await client.request("GET", "/version"))["authorization"]


async def test_token_reaches_the_server_but_not_the_proxy(proxy: Proxy, access: Access) -> None:
    assert await read_authorization(access) == "Bearer for-the-server"
    (head,) = proxy.heads
    assert head.startswith("CONNECT cluster.invalid:6443 ")
    assert "Authorization" not in head


async def test_password_of_the_proxy_goes_to_the_proxy(
    proxy: Proxy, access: Access, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HTTPS_PROXY", f"http://ann:p%40ss@127.0.0.1:{proxy.port}")
    assert await read_authorization(access) == "Bearer for-the-server"
    assert "Proxy-Authorization: Basic YW5uOnBAc3M=\r\n" in proxy.heads[0]


async def test_netrc_is_not_read(proxy: Proxy, access: Access, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    (tmp_path / "netrc").write_text("default login ann password secret\n")
    monkeypatch.setenv("NETRC", str(tmp_path / "netrc"))
    assert await read_authorization(replace(access, token="")) is None
    assert "Authorization" not in proxy.heads[0]


async def test_loopback_server_is_reached_directly(proxy: Proxy, access: Access) -> None:
    local = replace(access, server=f"https://127.0.0.1:{proxy.server_port}")
    assert await read_authorization(local) == "Bearer for-the-server"
    assert proxy.heads == []


async def test_exempt_server_is_looked_up_instead(
    proxy: Proxy, access: Access, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("NO_PROXY", ".invalid")
    with pytest.raises(UnreachableError, match=r"would have looked up cluster\.invalid"):
        await read_authorization(access)
    assert proxy.heads == []


async def test_refusal_names_the_proxy_but_not_its_password(
    proxy: Proxy, access: Access, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("HTTPS_PROXY", f"http://ann:secret@127.0.0.1:{proxy.port}")
    proxy.status = "403 Forbidden"
    with pytest.raises(UnreachableError) as caught:
        await read_authorization(access)
    assert str(caught.value) == "GET https://cluster.invalid:6443/version: the proxy responded with 403 Forbidden"


async def test_unreachable_proxy_is_named(access: Access, monkeypatch: pytest.MonkeyPatch) -> None:
    port = reserve_port()
    monkeypatch.setenv("HTTPS_PROXY", f"127.0.0.1:{port}")
    with pytest.raises(UnreachableError, match=f"cannot connect to the proxy at 127.0.0.1:{port}: Connection refused"):
        await read_authorization(access)
