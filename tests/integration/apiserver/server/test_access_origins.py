"""Test the Host and Origin checks that protect a local server from web pages."""

import asyncio
import ssl
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from kube32_sim.apiserver.filters.origins import OriginFilter, build_origin_filter
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import ServeOptions
from tests.support.wire import RawConnection, connected, encode_head, request_once

NAMESPACES = "/api/v1/namespaces"


@pytest_asyncio.fixture
async def aliased_cluster() -> AsyncIterator[Engine]:
    """Start a cluster with two additional allowed hosts."""
    async with Engine(nodes=0, controllers="none", allowed_hosts=("Sim.Example.com", "fd00::1")) as cluster:
        yield cluster


@pytest.mark.sample(6)
@pytest.mark.parametrize(
    "host",
    [
        "localhost", "LOCALHOST:1", "localhost.:6443", "127.0.0.1", "127.0.0.1:6443", "127.8.8.8:1", "[::1]:1", "[::1]",
        "[::ffff:127.0.0.1]:80", "sim.example.com", "sim.example.com:8080", "[fd00::1]:6443",
    ],
)  # fmt: skip
async def test_local_and_allowed_hosts_are_accepted(aliased_cluster: Engine, host: str) -> None:
    assert (await request_once(aliased_cluster.port, "GET", "/api", Host=host)).status == 200


@pytest.mark.sample(8)
@pytest.mark.parametrize(
    "host",
    [
        "", "evil.example", "evil.example:6443", "localhost.evil.example", "127.0.0.1.evil.example", "evil.localhost",
        "0.0.0.0:6443", "192.168.0.1", "[fd00::2]", "2130706433", "0x7f000001", "127.1", "0177.0.0.1", "localhost:x",
        "localhost@evil.example", "evil.example@localhost", "localhost,evil.example", "localhost evil.example", "[::1",
        "::1", "localhost/", "localhost#", "h\xe9", "127.0.0.1:80:80", "a" * 5000, "localhost..", "*",
    ],
)  # fmt: skip
async def test_unknown_hosts_are_rejected(aliased_cluster: Engine, host: str) -> None:
    for path in ("/api", "/healthz", "/nowhere", f"{NAMESPACES}?watch=1"):
        response = await request_once(aliased_cluster.port, "GET", path, Host=host)
        assert (response.status, response.json()["reason"]) == (403, "Forbidden")
        assert response.json()["message"].startswith('host "')
        assert '" is not allowed: ' in response.json()["message"]


async def test_host_error_suggests_allowed_host_option(aliased_cluster: Engine) -> None:
    response = await request_once(aliased_cluster.port, "GET", "/api", Host="host.docker.internal:6443")
    assert response.json()["message"] == (
        'host "host.docker.internal:6443" is not allowed: start the server with --allowed-host host.docker.internal'
    )


async def test_absolute_request_target_overrides_host_header(aliased_cluster: Engine) -> None:
    for target, host, code in (
        ("http://localhost/api", "evil.example", 200),
        (f"http://127.0.0.1:{aliased_cluster.port}/api", "localhost", 200),
        ("http://evil.example/api", "localhost", 403),
        ("http://localhost@evil.example/api", "localhost", 403),
        ("HTTP://evil.example:80/api", "localhost", 403),
        ("*", "localhost", 400),
    ):
        assert (await request_once(aliased_cluster.port, "GET", target, Host=host)).status == code, target


async def test_connect_method_is_rejected(wire: RawConnection) -> None:
    await wire.send(encode_head("CONNECT evil.example:80 HTTP/1.1", {"Host": "localhost"}))
    assert (await wire.read_response()).status in (400, 403)


@pytest.mark.parametrize("hosts", [[], ["localhost", "localhost"], ["localhost", "evil.example"]])
async def test_exactly_one_host_header_is_required(aliased_cluster: Engine, hosts: list[str]) -> None:
    async with connected(aliased_cluster.port) as wire:
        lines = "".join(f"Host: {host}\r\n" for host in hosts)
        await wire.send(f"GET /api HTTP/1.1\r\n{lines}\r\n".encode())
        assert (await wire.read_response()).status == 400


async def test_http_1_0_needs_no_host(aliased_cluster: Engine) -> None:
    """This is safe because browsers do not use HTTP/1.0."""
    async with connected(aliased_cluster.port) as wire:
        await wire.send(b"GET /api HTTP/1.0\r\n\r\n")
        assert (await wire.read_response()).status == 200


FOREIGN_ORIGINS = ("http://evil.example", "https://evil.example:6443", "null", "http://localhost", "http://localhost:3000",
           "http://127.0.0.1:6443", "file://", "http://localhost:6443.evil.example", "\xff",
           "chrome-extension://x", "http://localhost:6443, http://evil.example")  # fmt: skip


@pytest.mark.sample(3)
@pytest.mark.parametrize("origin", FOREIGN_ORIGINS)
async def test_cross_origin_requests_are_rejected(aliased_cluster: Engine, origin: str) -> None:
    for method, path in (
        ("POST", NAMESPACES),
        ("GET", NAMESPACES),
        ("OPTIONS", NAMESPACES),
        ("DELETE", f"{NAMESPACES}/x"),
    ):
        response = await request_once(aliased_cluster.port, method, path, Host="localhost:6443", Origin=origin)
        assert (response.status, response.json()["reason"]) == (403, "Forbidden")
        assert "cross-origin requests are not allowed" in response.json()["message"]


@pytest.mark.parametrize("site", ["", "Sec-Fetch-Site: cross-site\r\n"])
async def test_all_origin_headers_are_checked(aliased_cluster: Engine, site: str) -> None:
    own = "Origin: http://localhost:6443\r\n"
    for extra, code in (("", 200), (own, 200), ("Origin: http://evil.example\r\n", 403), ("Origin: \r\n", 403)):
        for lines in (own + extra, extra + own):
            async with connected(aliased_cluster.port) as wire:
                await wire.send(f"GET /api HTTP/1.1\r\nHost: localhost:6443\r\n{site}{lines}\r\n".encode())
                assert (await wire.read_response()).status == code, lines


async def test_origin_error_suggests_allowed_host_only_for_possible_proxy(aliased_cluster: Engine) -> None:
    message = 'cross-origin requests are not allowed (origin "http://dash.example:3000")'
    hint = "; if that is a reverse proxy, start the server with --allowed-host dash.example"
    for headers, extra in (
        ({}, hint),
        ({"Sec-Fetch-Site": "cross-site"}, ""),
        ({"Sec-Fetch-Site": "same-site"}, ""),
        ({"Access-Control-Request-Method": "POST"}, ""),
    ):
        sent = {"Host": "localhost:6443", "Origin": "http://dash.example:3000", **headers}
        response = await request_once(aliased_cluster.port, "OPTIONS", NAMESPACES, **sent)
        assert response.json()["message"] == message + extra
    # A page on another local port gets no hint.
    for origin in ("http://localhost:3000", "http://127.0.0.1:8000"):
        response = await request_once(aliased_cluster.port, "GET", NAMESPACES, Host="localhost:6443", Origin=origin)
        assert response.json()["message"] == message.replace("http://dash.example:3000", origin)


@pytest.mark.parametrize("kind", ["text/plain", "application/x-www-form-urlencoded", "multipart/form-data; boundary=x"])
async def test_cross_origin_form_post_creates_nothing(aliased_cluster: Engine, kind: str) -> None:
    body = b'{"apiVersion":"v1","kind":"Namespace","metadata":{"name":"forged"}}'
    for headers in ({"Origin": "http://evil.example"}, {"Origin": "null"}, {"Sec-Fetch-Site": "cross-site"}):
        response = await request_once(aliased_cluster.port, "POST", NAMESPACES, body, Content_Type=kind, **headers)
        assert response.status == 403
    assert (await request_once(aliased_cluster.port, "GET", f"{NAMESPACES}/forged")).status == 404


WATCH = f"{NAMESPACES}?watch=1"
HANDSHAKE = {
    "Connection": "Upgrade",
    "Upgrade": "websocket",
    "Sec-WebSocket-Version": "13",
    "Sec-WebSocket-Key": "a" * 22 + "==",
    "Origin": "http://localhost",
}
BEARER = {"Authorization": "Bearer root"}


async def send_handshake(cluster: Engine, headers: dict[str, str]) -> int:
    async with connected(cluster.port) as wire:
        await wire.send(encode_head(f"GET {WATCH} HTTP/1.1", {"Host": "localhost:6443", **HANDSHAKE, **headers}))
        return (await wire.read_head()).status


async def test_websocket_from_other_origin_needs_bearer_token_that_no_page_can_send(tmp_path: Path) -> None:
    """Browsers do not apply the same-origin policy to WebSockets, so the server must check Origin."""
    tokens = tmp_path / "tokens.csv"
    tokens.write_text('root,admin,1,"system:masters"\n')
    subprotocol = {"Sec-WebSocket-Protocol": "base64url.bearer.authorization.k8s.io.cm9vdA, base64.binary.k8s.io"}
    from_pages = [
        {},
        {"Cookie": "Authorization=Bearer root"},
        {"Authorization": "Basic cm9vdDpyb290"},  # cached by the browser, or from ws://root:root@localhost
        {"Authorization": "Negotiate cm9vdA=="},
        subprotocol,
        subprotocol | {"Authorization": "Basic cm9vdDpyb290"},
        BEARER | {"X-Forwarded-For": "127.0.0.1"},  # through `kubectl proxy`
        BEARER | {"Forwarded": "for=127.0.0.1"},
        BEARER | {"Via": "1.1 proxy"},
        BEARER | {"Sec-Fetch-Site": "cross-site"},
        BEARER | {"Host": "evil.example"},
        BEARER | {"Connection": "keep-alive", "Upgrade": ""},
    ]
    for token_file, wrong_token_status in ((tokens, 401), (None, 101)):
        async with Engine(nodes=0, controllers="none", token_file=token_file) as cluster:
            assert await send_handshake(cluster, BEARER) == 101
            assert await send_handshake(cluster, {"Authorization": "bearer wrong"}) == wrong_token_status
            for headers in from_pages:
                assert await send_handshake(cluster, headers) == 403, headers


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    "headers",
    [
        {"Origin": "http://localhost:6443"},
        {"Origin": "http://LOCALHOST:6443"},
        {"Origin": "https://localhost:6443"},
        {"Origin": "http://sim.example.com:3000"},
        {"Sec-Fetch-Site": "same-origin"},
        {"Sec-Fetch-Site": "none"},
        {"Sec-Fetch-Site": "same-origin", "Origin": "http://localhost:8001"},  # through `kubectl proxy`
        {"Sec-Fetch-Site": "cross-site", "Sec-Fetch-Mode": "navigate", "Sec-Fetch-Dest": "document"},
    ],
)
async def test_same_origin_requests_and_navigation_are_allowed(
    aliased_cluster: Engine, headers: dict[str, str]
) -> None:
    response = await request_once(aliased_cluster.port, "GET", "/api", Host="localhost:6443", **headers)
    assert response.status == 200
    assert not [name for name in response.headers if name.startswith("access-control-")]


@pytest.mark.parametrize("site", ["cross-site", "same-site", "", "what"])
async def test_cross_site_images_frames_and_posts_are_rejected(aliased_cluster: Engine, site: str) -> None:
    headers = {"Sec-Fetch-Site": site, "Sec-Fetch-Mode": "no-cors", "Sec-Fetch-Dest": "image"}
    assert (await request_once(aliased_cluster.port, "GET", "/api", **headers)).status == 403
    frame = {"Sec-Fetch-Site": site, "Sec-Fetch-Mode": "navigate", "Sec-Fetch-Dest": "iframe"}
    assert (await request_once(aliased_cluster.port, "GET", "/api", **frame)).status == 403
    link = {"Sec-Fetch-Site": site, "Sec-Fetch-Mode": "navigate", "Sec-Fetch-Dest": "document"}
    assert (await request_once(aliased_cluster.port, "POST", NAMESPACES, **link)).status == 403


def accepts(origins: OriginFilter, host: str) -> bool:
    try:
        origins._check_host(host)
    except Exception:
        return False
    return True


@pytest.mark.parametrize(
    "host", ["kubernetes", "kubernetes.default", "kubernetes.default.svc:443", "kubernetes.default.svc.cluster.local"]
)
def test_names_of_the_kubernetes_service_are_accepted_only_with_authentication(host: str) -> None:
    assert not accepts(build_origin_filter(ServeOptions()), host)
    assert not accepts(build_origin_filter(ServeOptions(host="0.0.0.0", allow_anonymous=True)), host)
    assert accepts(build_origin_filter(ServeOptions(tls_self_signed=True)), host)


def test_anonymous_wildcard_server_accepts_ips_but_not_unknown_names() -> None:
    origins = build_origin_filter(ServeOptions(host="0.0.0.0", allow_anonymous=True))
    assert all(accepts(origins, host) for host in ("0.0.0.0:6443", "192.168.0.1:6443", "[fe80::1]:1", "localhost"))
    assert not accepts(origins, "evil.example")
    assert accepts(build_origin_filter(ServeOptions(host="Sim.Local", allow_anonymous=True)), "sim.local:1")


@pytest.mark.parametrize("host", ["127.0.0.1", "::1", "localhost"])
def test_loopback_server_with_tokens_still_checks_host(host: str) -> None:
    assert not build_origin_filter(ServeOptions(host=host, token_file=Path("tokens.csv"))).any_host


def test_public_server_with_tokens_accepts_any_host() -> None:
    assert build_origin_filter(ServeOptions(host="0.0.0.0", token_file=Path("tokens.csv"))).any_host


async def test_allowed_host_localhost_permits_origins_on_other_ports() -> None:
    async with Engine(nodes=0, controllers="none", allowed_hosts=["localhost"]) as cluster:
        for origin, code in (("http://localhost:3000", 200), ("http://127.0.0.1:3000", 403), ("null", 403)):
            response = await request_once(cluster.port, "GET", "/api", Host="localhost:6443", Origin=origin)
            assert response.status == code


def test_accepted_host_cache_is_bounded() -> None:
    origins = OriginFilter("127.0.0.1")
    for port in range(3000):
        origins._check_host(f"localhost:{port}")
    assert len(origins._accepted_hosts) <= 1000


async def test_self_signed_certificate_covers_allowed_hosts() -> None:
    async with Engine(
        nodes=0, controllers="none", tls_self_signed=True, allowed_hosts=["Sim.Example.com", "fd00::1"]
    ) as cluster:
        context = ssl.create_default_context(cadata=(cluster.access.ca or b"").decode())
        names = ("127.0.0.1", "::1", "localhost", "kubernetes.default.svc", "sim.example.com", "fd00::1")
        for name in names:
            _, writer = await asyncio.open_connection("127.0.0.1", cluster.port, ssl=context, server_hostname=name)
            writer.close()
        with pytest.raises(ssl.SSLCertVerificationError):
            await asyncio.open_connection("127.0.0.1", cluster.port, ssl=context, server_hostname="evil.example")
