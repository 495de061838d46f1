"""Test what the server logs about a request that the HTTP parser rejects."""

import pytest
from aiohttp import http_parser, web_protocol

from tests.integration.apiserver.server.helpers import limited_server
from tests.support.wire import connected

HEAD = b"POST /api/v1/nodes?token=SECRET HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer SECRET\r\n"


@pytest.fixture(autouse=True, params=[http_parser.HttpRequestParser, http_parser.HttpRequestParserPy], ids=["c", "py"])
def parser(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Use each of aiohttp's parsers, because they quote different parts of a request in their errors."""
    monkeypatch.setattr(web_protocol, "HttpRequestParser", request.param)


async def send_twice(data: bytes, profile: str = "kube32") -> None:
    async with limited_server(profile) as (cluster, _):
        for _attempt in range(2):
            async with connected(cluster.port) as wire:
                await wire.send(data)
                assert (await wire.read_response()).status == 400


@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (HEAD + b"Content-Type: SECRET\r\n" * 2 + b"\r\n", "Duplicate 'Content-Type'"),
        (HEAD + b"Content-Length: 6\r\n" * 2 + b"\r\nSECRET", "Content-Length"),
        (HEAD.replace(b"\r", b"") + b"\n", "CRLF"),
    ],
    ids=["two-types", "two-lengths", "no-carriage-return"],
)
async def test_reason_is_logged_once(data: bytes, reason: str, profile: str, caplog: pytest.LogCaptureFixture) -> None:
    await send_twice(data, profile)
    (message,) = caplog.messages
    assert reason in message
    assert "SECRET" not in message


@pytest.mark.parametrize(
    "data",
    [
        b"SECRET\r\n\r\n",
        b"GET SECRET HTTP/1.1\r\n\r\n",
        b"GET /?token=SECRET HTTP/one\r\n\r\n",
        HEAD + b"Cookie SECRET\r\n\r\n",
    ],
    ids=["method", "url", "version", "header"],
)
async def test_log_does_not_quote_the_request(data: bytes, caplog: pytest.LogCaptureFixture) -> None:
    await send_twice(data)
    (message,) = caplog.messages
    assert "SECRET" not in message


async def test_tls_handshake_is_not_also_logged_as_malformed(caplog: pytest.LogCaptureFixture) -> None:
    await send_twice(b"\x16\x03\x01\r\n\r\n")
    (message,) = caplog.messages
    assert message.startswith("TLS handshake on a plain HTTP port")
