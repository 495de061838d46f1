"""Test status codes, headers, content negotiation and HTTP protocol handling."""

import asyncio
import gzip
import json
from functools import partial
from typing import Any

import pytest
import yaml

from kube32_sim.apimachinery import paths
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.apiserver.endpoints.non_resource import NonResourceHandler
from kube32_sim.client import REPLICA_SETS
from kube32_sim.cluster.engine import Engine
from tests.integration.apiserver.server.helpers import create_config_maps
from tests.support import faults
from tests.support.objects import config_map_manifest, replica_set
from tests.support.wire import RawConnection, connected, encode_head

PATH = "/api/v1/namespaces/default/configmaps"
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"


@pytest.mark.parametrize(
    ("accepted", "compressed"),
    [
        ("gzip", True),
        ("deflate, gzip ,br", True),
        ("", False),
        ("deflate", False),
        ("gzip;q=0", False),
        ("x-gzip", False),
    ],
)
async def test_large_response_is_gzipped_if_accepted(
    bare: Engine, wire: RawConnection, accepted: str, compressed: bool
) -> None:
    await create_config_maps(bare, 3, 60_000)
    response = await wire("GET", PATH, Accept_Encoding=accepted)
    assert (response.header("content-encoding") == "gzip") == compressed
    text = gzip.decompress(response.body) if compressed else response.body
    assert [item["metadata"]["name"] for item in json.loads(text)["items"]] == ["m0", "m1", "m2"]
    assert ("Accept-Encoding" in response.header("vary")) == compressed


async def test_small_response_is_not_compressed(bare: Engine, wire: RawConnection) -> None:
    await create_config_maps(bare, 1, 100_000)
    response = await wire("GET", PATH, Accept_Encoding="gzip")
    assert response.header("content-encoding") == ""
    assert response.json()["items"][0]["metadata"]["name"] == "m0"


async def test_yaml_is_supported_in_requests_and_responses(wire: RawConnection) -> None:
    text = b"metadata:\n  name: yaml\ndata: {a: 'no', b: 'x: y'}\n"
    created = await wire("POST", PATH, text, Content_Type="application/yaml", Accept="application/yaml")
    assert (created.status, created.header("content-type")) == (201, "application/yaml")
    assert yaml.safe_load(created.body)["data"] == {"a": "no", "b": "x: y"}
    failed = await wire("POST", PATH, text, Content_Type="application/yaml", Accept="application/yaml")
    assert (failed.status, yaml.safe_load(failed.body)["reason"]) == (409, "AlreadyExists")


async def test_verbose_health_lists_each_check(wire: RawConnection) -> None:
    started = "poststarthook/start-cluster"
    alive = ("ping", "log", "etcd")
    ready = (*alive, "etcd-readiness", "informer-sync", started, "shutdown")
    for path, checks in (("livez", alive), ("readyz", ready), ("healthz", (*alive, started))):
        response = await wire("GET", f"/{path}?verbose")
        assert response.body.decode() == "".join(f"[+]{check} ok\n" for check in checks) + f"{path} check passed\n"
        assert (response.status, response.header("content-type")) == (200, "text/plain; charset=utf-8")
        for check in checks:
            assert (await wire("GET", f"/{path}/{check}")).body == b"ok"
    response = await wire("GET", "/livez?verbose=true&exclude=ping")
    assert response.body == b"[+]ping excluded: ok\n[+]log ok\n[+]etcd ok\nlivez check passed\n"
    assert (await wire("GET", f"/livez/{started}")).status == 404


def get_health(handler: NonResourceHandler, path: str) -> tuple[int, bytes]:
    path, _, query = path.partition("?")
    response = handler.handle(paths.parse("GET", path), paths.parse_query(query), "", "")
    assert response is not None
    return response.status, response.body


def test_health_reports_failed_startup_check() -> None:
    handler = NonResourceHandler(build_builtin_table(), lambda: "", lambda: False)
    get = partial(get_health, handler)
    report = "[+]ping ok\n[+]log ok\n[+]etcd ok\n[-]poststarthook/start-cluster failed: reason withheld\n"
    assert get("/healthz?verbose") == get("/healthz") == (503, f"{report}healthz check failed\n".encode())
    assert get("/readyz")[0] == 503
    assert get("/readyz?exclude=poststarthook/start-cluster") == (200, b"ok")
    assert get("/readyz/poststarthook/start-cluster") == (503, b"not ready\n")
    assert get("/readyz/ping") == get("/livez") == (200, b"ok")


def test_store_error_fails_health_checks() -> None:
    store_errors = ["etcd is away"]
    checks = dict.fromkeys(("health_error", "liveness_error"), lambda: "".join(store_errors))
    handler = NonResourceHandler(build_builtin_table(), lambda: "", lambda: True, **checks)
    get = partial(get_health, handler)
    status, body = get("/readyz")
    assert status == 503
    assert b"[-]etcd failed: reason withheld\n[-]etcd-readiness failed: reason withheld\n" in body
    assert get("/livez/etcd")[0] == 503
    store_errors.clear()
    assert get("/readyz") == (200, b"ok")


@pytest.mark.sample(3)
@pytest.mark.parametrize(
    ("path", "status"),
    [
        *(("/healthz", 200), ("/apis", 200), ("/apis/apps", 200), ("/openapi/v2", 200), ("/nowhere", 404)),
        *(("/version", 405), ("/api", 405), ("/api/v1", 405), ("/apis/apps/v1", 405), (PATH, 405)),
    ],
)
async def test_head_returns_no_body(wire: RawConnection, path: str, status: int) -> None:
    response = await wire("HEAD", path)
    assert (response.status, response.body) == (status, b"")
    assert (await wire("GET", "/healthz")).body == b"ok"


@pytest.mark.parametrize("method", ["POST", "PUT", "OPTIONS", "DELETE"])
async def test_health_and_group_discovery_accept_any_method(wire: RawConnection, method: str) -> None:
    for path in ("/healthz", "/apis", "/apis/apps"):
        response = await wire(method, path)
        assert (response.status, response.body) == (200, (await wire("GET", path)).body)


async def test_discovery_and_openapi_support_etags(wire: RawConnection) -> None:
    for path in ("/api", "/apis", "/openapi/v3", "/openapi/v2"):
        first = await wire("GET", path, Accept="application/json")
        tag = first.header("etag")
        assert first.status == 200, path
        assert tag, path
        cached = await wire("GET", path, Accept="application/json", If_None_Match=tag)
        assert (cached.status, cached.body) == (304, b""), path
        other = await wire("GET", path, Accept="application/json", If_None_Match='"other"')
        assert (other.status, other.body) == (200, first.body), path


async def test_oversized_chunked_body_returns_413(wire: RawConnection) -> None:
    await wire.send(encode_head(f"POST {PATH} HTTP/1.1", {"Host": "localhost", "Transfer-Encoding": "chunked"}))
    chunk = b"10000\r\n" + b" " * 0x10000 + b"\r\n"
    try:
        for _ in range(64):
            await wire.send(chunk)
        await wire.send(b"0\r\n\r\n")
    except ConnectionError:
        return  # the server rejected the body before it was fully sent
    assert (await wire.read_response()).status == 413


async def test_deprecation_warning_is_sent_on_success_error_and_watch(bare: Engine) -> None:
    path = "/api/v1/namespaces/default/endpoints"
    for suffix, status in (("", 200), ("/none", 404), ("?watch=true&timeoutSeconds=1", 200), ("?limit=x", 400)):
        async with connected(bare.port) as wire:
            await wire.send_request("GET", path + suffix)
            response = await wire.read_head()
            assert response.status == status
            assert response.header("warning").startswith('299 - "v1 Endpoints is deprecated in v1.33+'), suffix


async def test_error_response_includes_warnings(wire: RawConnection) -> None:
    rejected = await wire("POST", PATH, {"metadata": {"name": "BAD"}, "dta": {}})
    assert (rejected.status, rejected.header("warning")) == (422, '299 - "unknown field \\"dta\\""')
    await wire("POST", PATH, config_map_manifest("a", text=""))
    patch = {"dta": {}, "metadata": {"labels": {"bad key": ""}}}
    rejected = await wire.merge_patch(f"{PATH}/a", patch)
    assert (rejected.status, rejected.header("warning")) == (422, '299 - "unknown field \\"dta\\""')


async def test_scale_checks_unknown_fields_and_resource_version(bare: Engine, wire: RawConnection) -> None:
    await bare.client.create(REPLICA_SETS, "default", replica_set("r"))
    path = "/apis/apps/v1/namespaces/default/replicasets/r/scale"
    body = {"metadata": {"name": "r"}, "spec": {"replicas": 2}, "odd": 1}
    for method, media in (("PUT", "application/json"), ("PATCH", "application/merge-patch+json")):
        response = await wire(method, path, body, Content_Type=media)
        assert (response.status, response.header("warning")) == (200, '299 - "unknown field \\"odd\\""'), method
    assert (await wire("GET", f"{path}?resourceVersion=x")).status == 400
    assert (await wire("GET", f"{path}?resourceVersion=999999999")).status == 504


async def test_virtual_resource_follows_the_conventions_of_stored_ones(wire: RawConnection) -> None:
    rule = faults.rule(match={"resources": ["secrets"]})
    path = faults.SCENARIO
    assert (await wire("POST", faults.SCENARIOS, faults.scenario(rule))).status == 201
    assert (await wire("POST", faults.SCENARIOS, faults.scenario(rule))).json()["reason"] == "AlreadyExists"
    assert (await wire("GET", f"{faults.SCENARIOS}/other")).status == 404
    assert (await wire("GET", f"{faults.SCENARIOS}?continue=x")).status == 400
    assert (await wire("PUT", path, faults.scenario(rule, seed=1))).json()["spec"]["seed"] == 1
    assert (await wire.merge_patch(path, {"spec": {"seed": 2}})).json()["spec"]["seed"] == 2
    assert (await wire("DELETE", path, {"preconditions": {"uid": "other"}})).status == 409
    assert (await wire("DELETE", f"{path}?dryRun=All")).status == 200
    assert (await wire("DELETE", path)).status == 200
    assert (await wire("GET", path)).status == 404


async def test_warning_header_tolerates_special_characters(wire: RawConnection) -> None:
    body = config_map_manifest("w", text="") | {'odd"\\\n\x01é': 1}
    response = await wire("POST", f"{PATH}?fieldValidation=Warn", body)
    assert response.status == 201
    assert response.header("warning").startswith('299 - "unknown field')


async def test_hpa_v1_and_v2_print_same_table_cells(bare: Engine, wire: RawConnection) -> None:
    metric = {
        "type": "Resource",
        "resource": {"name": "memory", "target": {"type": "AverageValue", "averageValue": "1Gi"}},
    }
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "d"}
    spec = {"maxReplicas": 3, "scaleTargetRef": target, "metrics": [metric]}
    scalers = "namespaces/default/horizontalpodautoscalers"
    await wire("POST", f"/apis/autoscaling/v2/{scalers}", {"metadata": {"name": "h"}, "spec": spec})
    tables = [
        (await wire("GET", f"/apis/autoscaling/{version}/{scalers}", Accept=TABLE)).json() for version in ("v1", "v2")
    ]
    assert tables[0]["rows"][0]["cells"][:6] == tables[1]["rows"][0]["cells"][:6]
    assert tables[0]["rows"][0]["cells"][2] == "memory: <unknown>/1Gi"


async def test_header_names_are_case_insensitive(bare: Engine, wire: RawConnection) -> None:
    body = json.dumps(config_map_manifest("a", text="")).encode()
    lines = f"POST {PATH} HTTP/1.1\r\nhost: [::1]\r\ncontent-type: application/json\r\ncontent-length: {len(body)}\r\n"
    await wire.send(lines.encode() + b"aCcEpT: " + TABLE.encode() + b"\r\n\r\n" + body)
    response = await wire.read_response()
    assert (response.status, response.json()["kind"]) == (201, "Table")


async def test_chunked_request_body_is_accepted(wire: RawConnection) -> None:
    body = json.dumps(config_map_manifest("a", text="x" * 100)).encode()
    await wire.send_request("POST", PATH, Content_Type="application/json", Transfer_Encoding="chunked")
    for start in range(0, len(body), 7):
        part = body[start : start + 7]
        await wire.send(b"%x;ext=1\r\n%b\r\n" % (len(part), part))
        await asyncio.sleep(0)
    await wire.send(b"0\r\n\r\n")
    assert (await wire.read_response()).status == 201


async def test_expect_100_continue_is_supported(wire: RawConnection) -> None:
    body = json.dumps(config_map_manifest("a", text="")).encode()
    await wire.send_request("POST", PATH, b"", Content_Length=str(len(body)), Expect="100-continue")
    assert (await wire.read_response()).status == 100
    await wire.send(body)
    assert (await wire.read_response()).status == 201


async def test_pipelined_requests_get_responses_in_order(bare: Engine, wire: RawConnection) -> None:
    await create_config_maps(bare, 3, 10)
    requests = [encode_head(f"GET {PATH}/m{number} HTTP/1.1", {"Host": "localhost"}) for number in (2, 0, 9, 1)]
    await wire.send(b"".join(requests))
    responses = [await wire.read_response() for _ in requests]
    assert [response.status for response in responses] == [200, 200, 404, 200]
    assert [response.json()["metadata"].get("name") for response in responses] == ["m2", "m0", None, "m1"]


async def test_http_1_0_request_is_served_and_connection_closed(bare: Engine, wire: RawConnection) -> None:
    await create_config_maps(bare, 1, 10)
    await wire.send(f"GET {PATH}/m0 HTTP/1.0\r\n\r\n".encode())
    response = await wire.read_response()
    assert (response.status, response.json()["metadata"]["name"]) == (200, "m0")
    assert await wire.rest() == b""


async def test_absolute_form_request_target_is_accepted(bare: Engine, wire: RawConnection) -> None:
    await create_config_maps(bare, 1, 10)
    response = await wire("GET", f"http://127.0.0.1:{bare.port}{PATH}/m0?pretty=true")
    assert response.json()["metadata"]["name"] == "m0"


@pytest.mark.sample(5)
@pytest.mark.parametrize(
    "junk",
    [
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
        b"GET\r\n\r\n",
        b"GET / HTTP/9.9\r\n\r\n",
        b"GET /\xff\xfe HTTP/1.1\r\nHost: localhost\r\n\r\n",
        b"GET /api/v1/namespaces/\xed\xa0\x80/pods/%ed%a0%80 HTTP/1.1\r\nHost: localhost\r\n\r\n",
        b"GET /api/v1/pods?labelSelector=\xff%ff HTTP/1.1\r\nHost: localhost\r\n\r\n",
        b"GET /api HTTP/1.1\r\nHost: localhost\r\nX: " + b"y" * 100_000 + b"\r\n\r\n",
        b"GET /" + b"y" * 100_000 + b" HTTP/1.1\r\nHost: localhost\r\n\r\n",
        b"POST /api/v1/namespaces HTTP/1.1\r\nHost: localhost\r\nContent-Length: -1\r\n\r\n",
        b"POST /api/v1/pods HTTP/1.1\r\nHost: [::1]\r\nContent-Length:1\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
        b"POST /api/v1/namespaces HTTP/1.1\r\nHost: localhost\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n",
        b"POST /api/v1/namespaces HTTP/1.1\r\nHost: [::1]\r\nContent-Length: 3\r\nContent-Encoding: gzip\r\n\r\nabc",
        b"GET /api HTTP/1.1\r\nHost: localhost\r\nAccept: \xff\xfe\r\nAuthorization: Bearer \xff\r\n\r\n",
    ],
    ids=range(13),
)
async def test_malformed_input_causes_no_server_error(
    bare: Engine, wire: RawConnection, caplog: Any, junk: bytes
) -> None:
    async with connected(bare.port) as other:
        await other.send(junk)
        try:
            async with asyncio.timeout(2):
                response = await other.read_head()
            assert response.status < 500
        except TimeoutError, asyncio.IncompleteReadError, ConnectionError:
            pass  # the server is waiting for more input or closed the connection
    assert (await wire("GET", "/healthz")).body == b"ok"
    assert not [record for record in caplog.records if record.levelname == "ERROR"]
