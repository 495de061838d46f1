"""Test what the log of clients' requests records."""

import asyncio
import json
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection

import pytest
from kubernetes import client, config
from urllib3.exceptions import HTTPError

from kube32_sim.apimachinery.serializer import protobuf
from kube32_sim.features.history import request_log
from kube32_sim.testing import Kube32, matching
from tests.support.handles import get_engine
from tests.support.objects import config_map_manifest
from tests.support.waiting import until
from tests.support.wire import connected, encode_head

PROTOBUF = "application/vnd.kubernetes.protobuf"
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"

pytestmark = pytest.mark.kube32(clock="virtual")


@pytest.fixture
def api(kube32: Kube32) -> Iterator[client.CoreV1Api]:
    with config.new_client_from_config() as api_client:
        yield client.CoreV1Api(api_client)


def test_requests_hold_the_body_and_outcome_of_reads_and_writes(kube32: Kube32, api: client.CoreV1Api) -> None:
    kube32.create(config_map_manifest("by-fixture"))
    api.create_namespaced_config_map("default", config_map_manifest("a", color="red"))
    api.patch_namespaced_config_map("a", "default", {"data": {"color": "blue"}})
    with pytest.raises(client.ApiException):
        api.read_namespaced_pod_status("gone", "kube-system")

    create, patch, get = kube32.requests()
    assert str(create) == "create configmaps/a in default"
    assert create.code == 201
    assert create.body == config_map_manifest("a", color="red")
    assert patch.body == {"data": {"color": "blue"}}
    assert (get.subresource, get.code, get.message) == ("status", 404, 'pods "gone" not found')


def send(kube32: Kube32, method: str, path: str, body: bytes, content_type: str) -> int:
    """Send a body as it is, and return the status code."""
    with closing(HTTPConnection("127.0.0.1", kube32.port)) as connection:
        headers = {"Content-Type": content_type, "User-Agent": "not-utf-8-\xff"}
        connection.request(method, f"/api/v1/namespaces/default/{path}", body, headers)
        return connection.getresponse().status


@pytest.mark.kube32(profile="kubernetes")
def test_protobuf_and_yaml_bodies_are_logged_as_json(kube32: Kube32) -> None:
    token = protobuf.encode("authentication.k8s.io/v1", "TokenRequest", {"spec": {"expirationSeconds": 700}})
    options = protobuf.encode("v1", "DeleteOptions", {"gracePeriodSeconds": 7})
    assert send(kube32, "POST", "serviceaccounts/default/token", token, PROTOBUF) == 201
    assert send(kube32, "POST", "configmaps", b"metadata: {name: a}", "application/yaml") == 201
    assert send(kube32, "DELETE", "configmaps/a", options, PROTOBUF) == 200
    assert [request.body for request in kube32.requests()] == [
        matching({"kind": "TokenRequest", "spec": {"expirationSeconds": 700}}),
        {"metadata": {"name": "a"}},
        matching({"gracePeriodSeconds": 7}),
    ]


@pytest.mark.parametrize("body", [b"\xff", b"a: [", b"[" * 5000], ids=["binary", "unclosed", "deep"])
def test_malformed_patch_is_rejected_and_logged_without_a_body(kube32: Kube32, body: bytes) -> None:
    kube32.create(config_map_manifest("a", color="red"))
    assert send(kube32, "PATCH", "configmaps/a", body, "application/merge-patch+json") == 400
    assert [(request.code, request.body) for request in kube32.requests()] == [(400, None)]


@pytest.mark.kube32(authorization_mode="RBAC")
def test_forbidden_request_is_logged(kube32: Kube32, api: client.CoreV1Api) -> None:
    api.api_client.set_default_header("Impersonate-User", "robot")
    with pytest.raises(client.ApiException):
        api.list_node()
    (request,) = kube32.requests()
    assert request.code == 403
    assert 'User "robot" cannot list resource "nodes"' in request.message


@pytest.fixture
def patient_log(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep a busy machine from making a client look stalled."""
    monkeypatch.setattr(request_log, "BODY_WAIT_SECONDS", 60)


@pytest.mark.usefixtures("patient_log")
@pytest.mark.parametrize("fault", ["lost-response", "reset", "outage:1h"])
def test_create_without_a_response_has_its_name_and_body(kube32: Kube32, api: client.CoreV1Api, fault: str) -> None:
    kube32.api_fault("create", "configmaps", fault)
    with pytest.raises(HTTPError):
        api.create_namespaced_config_map("default", config_map_manifest("a", color="red"))
    (request,) = kube32.requests("create", "configmap/a")
    assert request.body == config_map_manifest("a", color="red")
    assert request.code is None
    assert kube32.requests("create", "configmap/b") == []


@pytest.mark.usefixtures("patient_log")
@pytest.mark.parametrize("fault", ["lost-response", "reset", 500])
def test_failed_patch_has_its_body(kube32: Kube32, api: client.CoreV1Api, fault: str | int) -> None:
    kube32.create(config_map_manifest("a"))
    kube32.api_fault("patch", "configmaps", fault)
    with pytest.raises((HTTPError, client.ApiException)):
        api.patch_namespaced_config_map("a", "default", {"data": {"color": "blue"}})
    assert [request.body for request in kube32.requests("patch")] == [{"data": {"color": "blue"}}]


@pytest.mark.parametrize(
    "refusal",
    [
        "fault",
        pytest.param("strict", marks=pytest.mark.kube32(strict=True)),
        pytest.param("rbac", marks=pytest.mark.kube32(authorization_mode="RBAC")),
    ],
)
def test_every_create_that_is_refused_early_has_its_name(kube32: Kube32, api: client.CoreV1Api, refusal: str) -> None:
    if refusal == "fault":
        kube32.api_fault("create", "serviceaccounts", 500, times=None)
    if refusal == "rbac":
        api.api_client.set_default_header("Impersonate-User", "robot")
    for number in range(200):
        with pytest.raises(client.ApiException):
            api.create_namespaced_service_account("default", {"metadata": {"name": f"robot-{number}"}})
        assert len(kube32.requests("create", f"serviceaccount/robot-{number}")) == 1


@pytest.mark.usefixtures("patient_log")
@pytest.mark.parametrize("is_chunked", [False, True])
@pytest.mark.parametrize(("size", "fault", "code"), [(1 << 20, 500, 500), (8 << 20, "slow:1ms", 413)])
def test_large_body_of_a_refused_create_is_logged(
    kube32: Kube32, size: int, fault: str | int, code: int, is_chunked: bool
) -> None:
    kube32.api_fault("create", "configmaps", fault)
    manifest = config_map_manifest("large", text="x" * size)
    data = json.dumps(manifest).encode()
    body = iter([data[:1000], data[1000:]]) if is_chunked else data
    assert send(kube32, "POST", "configmaps", body, "application/json") == code
    (request,) = kube32.requests("create", "configmap/large")
    assert request.body == manifest


def test_create_with_an_unknown_type_or_encoding_has_its_name(kube32: Kube32) -> None:
    assert send(kube32, "POST", "widgets", b'{"metadata": {"name": "a"}}', "application/json") == 404
    assert send(kube32, "POST", "configmaps", b'{"metadata": {"name": "b"}}', "text/xml") == 415
    assert [request.name for request in kube32.requests("create")] == ["a", "b"]


def build_head(body: bytes, **headers: str) -> bytes:
    fields = {"Host": "localhost", "Content-Type": "application/json", "Content-Length": str(len(body))}
    return encode_head(f"POST {CONFIG_MAPS} HTTP/1.1", fields | headers)


async def test_stalled_client_is_refused_and_its_late_body_is_logged(kube32: Kube32) -> None:
    await kube32.aio.api_fault("create", "configmaps", 500)
    body = json.dumps(config_map_manifest("late")).encode()
    async with connected(kube32.port) as connection:
        await connection.send(build_head(body) + body[:10])
        assert (await connection.read_response()).status == 500
        await connection.send(body[10:])
        assert (await connection("GET", CONFIG_MAPS)).status == 200
    (request,) = await kube32.aio.requests("create", "configmap/late")
    assert request.body == config_map_manifest("late")


async def test_slow_body_of_an_accepted_create_is_logged(kube32: Kube32, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(request_log, "BODY_WAIT_SECONDS", 0)
    body = json.dumps(config_map_manifest("slow")).encode()
    async with connected(kube32.port) as connection:
        await connection.send(build_head(body) + body[:10])
        await asyncio.to_thread(until, get_engine(kube32).history.log_requests().list_arriving, "the body is late")
        await connection.send(body[10:])
        assert (await connection.read_response()).status == 201
    assert len(await kube32.aio.requests("create", "configmap/slow")) == 1


@pytest.mark.usefixtures("patient_log")
async def test_question_about_a_name_raises_if_a_create_never_sent_its_body(kube32: Kube32) -> None:
    await kube32.aio.api_fault("create", "configmaps", 500)
    async with connected(kube32.port) as connection:
        await connection.send(build_head(b"{}", Expect="100-continue"))
        assert (await connection.read_response()).status == 500
    with pytest.raises(RuntimeError, match="cannot tell whether a client tried to create configmap/a"):
        await kube32.aio.requests("create", "configmap/a")
    assert [request.code for request in await kube32.aio.requests("create", "configmaps")] == [500]
    assert await kube32.aio.requests("create", "pod/a") == []
    await kube32.aio.clear_requests()
    assert await kube32.aio.requests("create", "configmap/a") == []


async def test_question_about_a_name_raises_while_a_delayed_create_lacks_its_body(kube32: Kube32) -> None:
    await kube32.aio.api_fault("create", "configmaps", "slow:10m")
    async with connected(kube32.port) as connection:
        await connection.send(build_head(b"{}"))
        await asyncio.to_thread(until, lambda: get_engine(kube32).faults.injections, "the fault has hit")
        with pytest.raises(RuntimeError, match="the body of a create has not arrived"):
            await kube32.aio.requests("create", "configmap/a")
