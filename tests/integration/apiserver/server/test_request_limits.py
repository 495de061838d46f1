"""Test the size limits on request bodies, objects, URLs and headers."""

import json

import pytest

from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apiserver.filters import inflight
from tests.integration.apiserver.server.helpers import (
    MAPS,
    assert_error_status,
    assert_too_large,
    handler_of,
    limited_server,
    sized_config_map,
)
from tests.support.waiting import eventually
from tests.support.wire import RawConnection, RawResponse, connected, encode_head


async def post_with_length(wire: RawConnection, data: bytes) -> RawResponse:
    return await wire("POST", MAPS, data)


async def post_chunked(wire: RawConnection, data: bytes) -> RawResponse:
    await wire.send_request("POST", MAPS, Content_Type="application/json", Transfer_Encoding="chunked")
    await wire.send(b"%x\r\n%b\r\n0\r\n\r\n" % (len(data), data))
    return await wire.read_response()


@pytest.mark.parametrize("post", [post_with_length, post_chunked])
async def test_body_is_accepted_at_limit_and_rejected_above_it(post) -> None:
    async with limited_server(max_request_body_bytes=5000) as (_, wire):
        assert (await post(wire, sized_config_map("a", 5000))).status == 201
        response = await post(wire, sized_config_map("b", 5001))
        assert_too_large(response, 413, "Request entity too large: limit is 5000 (--max-request-body-bytes)")


async def test_expect_continue_returns_413_for_oversized_body() -> None:
    async with limited_server(max_request_body_bytes=5000) as (cluster, _):
        for size, first in ((5001, 413), (5000, 100)):
            async with connected(cluster.port) as wire:
                await wire.send_request("POST", MAPS, Expect="100-continue", Content_Length=str(size))
                assert (await wire.read_head()).status == first


async def test_oversized_content_length_is_rejected_before_body_arrives() -> None:
    async with limited_server() as (_, wire):
        await wire.send_request("POST", MAPS, b"{", Content_Length=str((3 << 20) + 1))
        assert_too_large(await wire.read_response(), 413, "Request entity too large: limit is 3145728")


async def test_concurrent_uploads_share_body_budget(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(inflight, "MAX_INFLIGHT_BODY_BYTES", 4000)
    async with (
        limited_server("kube32", max_request_body_bytes=3000) as (cluster, wire),
        connected(cluster.port) as slow,
    ):
        partial_request = encode_head(f"POST {MAPS} HTTP/1.1", {"Host": "localhost", "Content-Length": "3000"}) + b"{"
        await slow.send(partial_request)
        await eventually(lambda: len(handler_of(cluster).inflight.deadlines._in_flight) == 1, "an upload is in flight")
        await wire.send(partial_request)
        response = await wire.read_response()
        assert_error_status(response, 429, "TooManyRequests", "too many request bodies")
        assert response.header("retry-after") == "1"
        slow.abort()
        await eventually(lambda: handler_of(cluster).inflight.body_budget.free_bytes == 4000, "the budget is released")


async def test_object_size_limit_applies_to_all_write_verbs() -> None:
    async with limited_server(max_object_bytes=4000) as (_, wire):
        created = await wire("POST", MAPS, sized_config_map("a", 3000))
        assert created.status == 201
        stored_size = len(created.body) - len('"kind":"ConfigMap","apiVersion":"v1",')
        response = await wire("POST", MAPS, sized_config_map("b", 4000))
        assert_too_large(response, 413, "limit is 4000 (--max-object-bytes)")
        assert (await wire("POST", f"{MAPS}?dryRun=All", sized_config_map("b", 4000))).status == 413
        large_patch = {"metadata": {"annotations": {"a": "x" * (4200 - stored_size)}}}
        for media in ("merge-patch+json", "strategic-merge-patch+json", "apply-patch+yaml"):
            query = "?fieldManager=x" if media.startswith("apply") else ""
            body = json.dumps({"apiVersion": "v1", "kind": "ConfigMap", **large_patch}).encode()
            response = await wire("PATCH", f"{MAPS}/a{query}", body, Content_Type=f"application/{media}")
            assert_too_large(response, 413, "limit is 4000 (--max-object-bytes)")
        assert (await wire("PUT", f"{MAPS}/a", sized_config_map("a", 4000))).status == 413
        assert (await wire("PUT", f"{MAPS}/a", sized_config_map("a", 3200))).status == 200


async def test_oversized_object_can_shrink_and_be_deleted() -> None:
    async with limited_server(max_object_bytes=6000) as (cluster, wire):
        assert (await wire("POST", MAPS, sized_config_map("a", 5000))).status == 201
        config = cluster.registry._committer._config
        object.__setattr__(config, "max_object_bytes", 3000)
        assert (await wire("PUT", f"{MAPS}/a", sized_config_map("a", 5200))).status == 413
        assert (await wire("PUT", f"{MAPS}/a", sized_config_map("a", 4500))).status == 200
        assert (await wire("DELETE", f"{MAPS}/a")).status == 200


async def test_url_is_accepted_at_limit_and_rejected_above_it() -> None:
    async with limited_server("kube32", max_url_bytes=2000) as (_, wire):
        path = f"{MAPS}?other="
        assert (await wire("GET", path + "a" * (2000 - len(path)))).status == 200
        response = await wire("GET", path + "a" * (2001 - len(path)))
        assert_too_large(response, 414, "request URL is 2000 (--max-url-bytes)")


async def test_total_header_size_is_limited() -> None:
    async with limited_server("kube32", max_header_bytes=5000) as (cluster, wire):
        assert (await wire("GET", MAPS, A="x" * 2000, B="x" * 2000)).status == 200
        response = await wire("GET", MAPS, A="x" * 2000, B="x" * 2000, C="x" * 2000)
        assert_too_large(response, 431, "request headers is 5000 (--max-header-bytes)")
        async with connected(cluster.port) as other:
            response = await other("GET", MAPS, A="x" * 6000)
            assert_too_large(response, 431, "request headers is 5000 (--max-header-bytes)")


async def test_endless_headers_return_431_and_close_connection() -> None:
    async with limited_server("kube32", max_header_bytes=5000) as (_, wire):
        await wire.send(b"GET / HTTP/1.1\r\n")
        for number in range(26):
            await wire.send(b"H%d: %b\r\n" % (number, b"x" * 200))
        assert_too_large(await wire.read_response(), 431, "request headers is 5000 (--max-header-bytes)")
        assert await wire.rest() == b""


async def test_empty_lines_before_a_request_do_not_lift_the_header_limit() -> None:
    async with limited_server(max_header_bytes=5000) as (_, wire):
        await wire.send(b"\r\n\r\nGET / HTTP/1.1\r\n" + b"H: %b\r\n" % (b"x" * 2000) * 3)
        assert (await wire.read_response()).status == 431


async def test_body_does_not_count_as_headers_if_their_terminator_is_split() -> None:
    async with limited_server(max_header_bytes=5000) as (cluster, wire), connected(cluster.port) as other:
        body = sized_config_map("a", 6000)
        head = f"POST {MAPS} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r"
        await wire.send(head.encode())
        await other("GET", "/healthz")  # The server has now read the first part.
        await wire.send(b"\n" + body)
        assert (await wire.read_response()).status == 201


async def test_header_count_is_limited() -> None:
    async with limited_server("kube32") as (_, wire):
        response = await wire("GET", MAPS, **{f"H{number}": "x" for number in range(300)})
        assert_too_large(response, 431, "number of request headers is 256")


async def test_malformed_http_returns_bad_request_status() -> None:
    async with limited_server("kube32") as (_, wire):
        await wire.send(b"HELLO\r\n\r\n")
        assert_error_status(await wire.read_response(), 400, "BadRequest", "malformed HTTP request: ")


async def test_limit_rejections_are_counted_and_logged_once_per_minute(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = RealClock().now()
    monkeypatch.setattr(RealClock, "now", lambda clock: now)
    async with limited_server(max_object_bytes=3000, max_url_bytes=2000) as (cluster, wire):
        assert "terminations" not in (await wire("GET", "/metrics")).body.decode()
        for wait in (0, 1, 58, 2):
            now += wait
            assert (await wire("POST", MAPS, sized_config_map("a", 4000))).status == 413
        async with connected(cluster.port) as other:
            assert (await other("GET", "/" + "a" * 2000)).status == 414
        metric_lines = [
            line for line in (await wire("GET", "/metrics")).body.decode().splitlines() if "_termin" in line
        ]
    name = "apiserver_request_terminations_total"
    assert metric_lines[1:] == [
        f"# TYPE {name} counter",
        f'{name}{{code="413",component="apiserver"}} 4.0',
        f'{name}{{code="414",component="apiserver"}} 1.0',
    ]
    logged = [record.getMessage() for record in caplog.records if record.name.endswith("rejections")]
    assert [line.partition(":")[0] for line in logged] == ["--max-object-bytes"] * 2 + ["--max-url-bytes"]
    assert logged[1].endswith("limit is 3000 (--max-object-bytes) (2 similar messages suppressed)")
