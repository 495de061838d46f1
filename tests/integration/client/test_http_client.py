"""Test the HTTP client's requests, watch streams and error handling."""

import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any

import orjson
import pytest
import pytest_asyncio
from aiohttp import web
from aiohttp.test_utils import RawTestServer, TestServer

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.inputs.pem import load_key_pair
from kube32_sim.apimachinery.inputs.text import InputError
from kube32_sim.apiserver.server.certificate_authority import generate_ca
from kube32_sim.client import CONFIG_MAPS, DEPLOYMENTS, LEASES, NODES, PODS, Resource, UnreachableError, WatchEvent
from kube32_sim.client.http import HttpClient, build_path
from kube32_sim.client.kubeconfig import Access
from kube32_sim.cluster.engine import Engine
from tests.support.objects import manifest
from tests.support.ports import reserve_port

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]
Serve = Callable[[Handler], Awaitable[HttpClient]]


@pytest_asyncio.fixture
async def serve() -> AsyncIterator[Serve]:
    """A function that starts a server with one catch-all handler and returns a client for it."""
    opened: list[Any] = []

    async def start(handler: Handler) -> HttpClient:
        application = web.Application()
        application.router.add_route("*", "/{path:.*}", handler)
        server = TestServer(application)
        await server.start_server()
        client = HttpClient(
            Access(str(server.make_url("/")), token="secret"), retry_reads=False, allow_real_cluster=True
        )
        opened.extend((server, client))
        return client

    yield start
    for resource in reversed(opened):
        await resource.close()


def chunks(*parts: bytes, broken: bool = False) -> Handler:
    """Build a handler that streams `parts`, then aborts the connection if `broken` is set."""

    async def handler(request: web.Request) -> web.StreamResponse:
        response = web.StreamResponse()
        await response.prepare(request)
        for part in parts:
            await response.write(part)
        if broken:
            assert request.transport is not None
            request.transport.abort()
        return response

    return handler


def respond(response: web.Response) -> Handler:
    """Build a handler for a single request."""

    async def handler(request: web.Request) -> web.StreamResponse:
        return response

    return handler


def line(event: str, **obj: Any) -> bytes:
    return orjson.dumps({"type": event, "object": obj}) + b"\n"


async def collect_events(client: HttpClient) -> list[WatchEvent]:
    async with client.watch(PODS) as events:
        return [event async for event in events]


async def test_watch_parses_events_across_chunk_boundaries(serve: Serve) -> None:
    long = "ü" * 200_000
    stream = line("ADDED", n=1, text=long) + line("BOOKMARK", n=2) + b"\n" + line("DELETED", n=3)
    expected = [("ADDED", 1), ("BOOKMARK", 2), ("DELETED", 3)]
    for size in (len(stream), 65536, 9_999):
        pieces = [stream[start : start + size] for start in range(0, len(stream), size)]
        events = await collect_events(await serve(chunks(*pieces)))
        assert [(event.type, event.object["n"]) for event in events] == expected
        assert events[0].object["text"] == long
    tail = line("ADDED", n=1) + line("MODIFIED", n=2).rstrip()
    events = await collect_events(await serve(chunks(*(tail[i : i + 1] for i in range(len(tail))))))
    assert [(event.type, event.object["n"]) for event in events] == [("ADDED", 1), ("MODIFIED", 2)]


async def test_watch_yields_error_events(serve: Serve) -> None:
    (event,) = await collect_events(await serve(chunks(line("ERROR", kind="Status", code=410, reason="Expired"))))
    assert event == WatchEvent("ERROR", {"kind": "Status", "code": 410, "reason": "Expired"})


async def test_aborted_watch_raises_unreachable(serve: Serve) -> None:
    client = await serve(chunks(line("ADDED", n=1), broken=True))
    async with client.watch(PODS) as events:
        assert (await anext(events)).type == "ADDED"
        with pytest.raises(UnreachableError, match="was interrupted"):
            await anext(events)


@pytest.mark.parametrize("text", [b"no json\n", b"[]\n", b'{"type":"ADDED"}\n', b'{"type":"ADDED","object":1}\n'])
async def test_malformed_watch_event_raises_unreachable(serve: Serve, text: bytes) -> None:
    with pytest.raises(UnreachableError, match="malformed event"):
        await collect_events(await serve(chunks(text)))


async def test_rejected_watch_raises_api_error(serve: Serve) -> None:
    status = {"kind": "Status", "code": 410, "reason": "Expired", "message": "too old"}
    handler = respond(web.json_response(status, status=410))
    with pytest.raises(ApiError) as caught:
        await collect_events(await serve(handler))
    assert (caught.value.code, caught.value.reason, caught.value.message) == (410, "Expired", "too old")


async def test_status_response_raises_api_error(serve: Serve) -> None:
    status = {"kind": "Status", "code": 429, "reason": "TooManyRequests", "message": "slow down", "details": {"a": 1}}
    handler = respond(web.json_response(status, status=429, headers={"Retry-After": "3"}))
    with pytest.raises(ApiError) as caught:
        await (await serve(handler)).get(PODS, "default", "a")
    assert caught.value.to_status() == {"apiVersion": "v1", "metadata": {}, "status": "Failure", **status}
    assert caught.value.headers == (("Retry-After", "3"),)


@pytest.mark.parametrize("page", ["<h1>Bad Gateway</h1>", '{"error": "Bad Gateway"}'])
async def test_proxy_error_page_raises_api_error(serve: Serve, page: str) -> None:
    handler = respond(web.Response(text=page, status=502))
    with pytest.raises(ApiError, match=f"the server responded with 502: {page}") as caught:
        await (await serve(handler)).list(PODS)
    assert caught.value.code == 502


async def test_non_json_response_raises_unreachable(serve: Serve) -> None:
    handler = respond(web.Response(text="hello"))
    with pytest.raises(UnreachableError, match="not a JSON object"):
        await (await serve(handler)).get(PODS, "default", "a")


async def test_connection_failure_raises_unreachable_and_is_logged_once(caplog: pytest.LogCaptureFixture) -> None:
    async with HttpClient(Access("http://127.0.0.1:1"), log_reachability=True) as client:
        with pytest.raises(UnreachableError, match="1/api/v1/nodes/a"):
            await client.get(NODES, "", "a")
        with pytest.raises(UnreachableError):
            await collect_events(client)
    assert caplog.messages == ["http://127.0.0.1:1 is unreachable: Connection refused; retrying"]


async def test_password_is_sent_in_utf8() -> None:
    async def echo_headers(request: web.BaseRequest) -> web.StreamResponse:
        return web.json_response(dict(request.headers))

    async with RawTestServer(echo_headers) as server:
        access = Access(str(server.make_url("/")), username="a", password="€")
        async with HttpClient(access) as client:
            headers = await client.get(NODES, "", "a")

    assert headers["Authorization"] == "Basic YTrigqw="


async def test_requests_have_expected_method_path_and_body(serve: Serve) -> None:
    seen: list[tuple[str, str, str, bytes]] = []

    async def handler(request: web.Request) -> web.StreamResponse:
        assert request.headers["Authorization"] == "Bearer secret"
        seen.append((request.method, request.path_qs, request.content_type, await request.read()))
        return web.json_response({"kind": "List", "metadata": {"resourceVersion": "7"}})

    client = await serve(handler)
    await client.create(PODS, "default", {"a": 1})
    await client.create(PODS, "default", {"a": 1}, subresource="binding", name="web")
    await client.update(LEASES, "kube-node-lease", {"metadata": {"name": "n"}})
    await client.patch(NODES, "", "n", {"status": {}}, subresource="status", kind="strategic")
    await client.patch(PODS, "default", "a", {"x": None})
    await client.delete(PODS, "default", "a")
    await client.delete(PODS, "default", "a", options={"gracePeriodSeconds": 0})
    assert (await client.list(PODS, label_selector="a in (b,c)", field_selector="spec.nodeName=n")).items == []
    pods = "/api/v1/namespaces/default/pods"
    options = b'{"apiVersion":"v1","kind":"DeleteOptions","gracePeriodSeconds":0}'
    assert seen == [
        ("POST", pods, "application/json", b'{"a":1}'),
        ("POST", f"{pods}/web/binding", "application/json", b'{"a":1}'),
        (
            "PUT",
            "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/n",
            "application/json",
            b'{"metadata":{"name":"n"}}',
        ),
        ("PATCH", "/api/v1/nodes/n/status", "application/strategic-merge-patch+json", b'{"status":{}}'),
        ("PATCH", f"{pods}/a", "application/merge-patch+json", b'{"x":null}'),
        ("DELETE", f"{pods}/a", "application/octet-stream", b""),
        ("DELETE", f"{pods}/a", "application/json", options),
        (
            "GET",
            "/api/v1/pods?labelSelector=a+in+(b,c)&fieldSelector=spec.nodeName%3Dn",
            "application/octet-stream",
            b"",
        ),
    ]


def test_build_path_joins_and_escapes_segments() -> None:
    assert (
        build_path(DEPLOYMENTS, "default", "web", "scale") == "/apis/apps/v1/namespaces/default/deployments/web/scale"
    )
    assert build_path(NODES, "", "a/b?") == "/api/v1/nodes/a%2Fb%3F"
    assert build_path(Resource("", "v1", "pods")) == "/api/v1/pods"


async def test_http_writes_produce_same_watch_events_in_both_clients(virtual_cluster: Engine) -> None:
    async with HttpClient(virtual_cluster.access) as client:
        revision = (await client.list(CONFIG_MAPS, "default")).resource_version
        created = await client.create(CONFIG_MAPS, "default", manifest("ConfigMap", "a"))
        created["data"] = {"k": "v"}
        await client.update(CONFIG_MAPS, "default", created)
        await client.patch(CONFIG_MAPS, "default", "a", {"data": {"k": None, "l": "w"}})
        assert (await client.get(CONFIG_MAPS, "default", "a"))["data"] == {"l": "w"}
        with pytest.raises(ApiError) as caught:
            await client.update(CONFIG_MAPS, "default", created)
        assert caught.value.reason == "Conflict"
        await client.delete(CONFIG_MAPS, "default", "a")
        for watcher in (client, virtual_cluster.client):
            kinds = []
            async with watcher.watch(CONFIG_MAPS, "default", resource_version=revision) as events:
                async for event in events:
                    kinds.append((event.type, event.object.get("data")))
                    if event.type == "DELETED":
                        break
            assert kinds == [
                ("ADDED", None),
                ("MODIFIED", {"k": "v"}),
                ("MODIFIED", {"l": "w"}),
                ("DELETED", {"l": "w"}),
            ]


async def test_tls_requires_trusted_ca_and_valid_token() -> None:
    async with Engine(nodes=0, clock="virtual", tls_self_signed=True) as cluster:
        async with HttpClient(cluster.access) as client:
            assert (await client.list(NODES)).items == []
        async with HttpClient(Access(cluster.url, token=cluster.access.token)) as client:
            with pytest.raises(UnreachableError, match="certificate verify failed"):
                await client.list(NODES)
        async with HttpClient(Access(cluster.url, insecure=True, token="wrong")) as client:
            with pytest.raises(ApiError) as caught:
                await client.list(NODES)
            assert caught.value.code == 401


async def test_new_certificate_after_an_outage_is_logged_once_with_the_remedy(caplog: pytest.LogCaptureFixture) -> None:
    async with Engine(nodes=0, clock="virtual", tls_self_signed=True, port=reserve_port()) as first:
        access, port = first.access, first.port
    async with HttpClient(access, log_reachability=True) as client:
        with pytest.raises(UnreachableError):
            await client.list(NODES)
        async with Engine(nodes=0, clock="virtual", tls_self_signed=True, port=port):
            for _ in range(2):
                with pytest.raises(UnreachableError):
                    await client.list(NODES)
    refused, untrusted = (record.message for record in caplog.records if record.name == "kube32_sim.client.http")
    assert "Connection refused" in refused
    assert "new certificate at each start, so restart this command" in untrusted


def test_invalid_client_certificate_leaves_no_temporary_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    with pytest.raises(InputError, match="the key does not match the certificate"):
        load_key_pair(ssl.create_default_context(), generate_ca(0).certificate, generate_ca(0).key)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    "body",
    [{}, {"items": []}, {"metadata": {}}, {"metadata": "x"}, {"metadata": {"resourceVersion": 7}}]
    + [{"metadata": {"resourceVersion": "7"}, "items": items} for items in ("x", 1, [1], [{}], [{"metadata": {}}])],
)
async def test_malformed_list_raises_unreachable(serve: Serve, body: Any) -> None:
    handler = respond(web.json_response(body))
    client = await serve(handler)
    with pytest.raises(UnreachableError, match=r"GET http://.*/api/v1/pods: the response is not a list of pods"):
        await client.list(PODS)


@pytest.mark.parametrize("server", ["http://a..b", f"http://{'x' * 64}.example", "http://[::1"])
async def test_invalid_server_url_raises_unreachable(server: str) -> None:
    async with HttpClient(Access(server)) as client:
        with pytest.raises(UnreachableError, match="GET "):
            await client.list(PODS)
