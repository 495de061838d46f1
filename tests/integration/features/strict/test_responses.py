"""Test that `--strict` frames and trims its responses as kube32 does."""

import json

import aiohttp
import pytest

from kube32_sim.client import PODS
from kube32_sim.cluster.engine import Engine
from tests.support.objects import deployment, pod, pod_spec
from tests.support.wire import connected, request_once

PATH = "/api/v1/namespaces/default/pods"
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"
METADATA = "application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io"


@pytest.fixture
async def cluster():
    async with Engine(clock="virtual", nodes=0, strict=True) as cluster:
        for name in ("a", "b"):
            await cluster.client.create(PODS, "default", pod(name))
        yield cluster


async def test_only_a_complete_list_of_stored_objects_is_chunked(cluster):
    others = ("/api/v1/nodes", "/api/v1/services", "/apis/apps/v1/deployments")
    for path in (PATH, f"{PATH}?limit=2", "/api/v1/pods?pretty=true", *others):
        response = await request_once(cluster.port, "GET", path)
        assert response.header("Transfer-Encoding") == "chunked", path
        assert response.header("Content-Length") == "", path
        assert response.json()["kind"] in ("PodList", "NodeList", "ServiceList", "DeploymentList")
    for path in (f"{PATH}?limit=1", f"{PATH}/a", "/api/v1/endpoints"):
        assert (await request_once(cluster.port, "GET", path)).header("Content-Length"), path


async def test_http_1_0_client_gets_small_chunks_too(cluster):
    async with connected(cluster.port) as api:
        await api.send(b"GET /api/v1/pods HTTP/1.0\r\n\r\n")
        assert (await api.read_head()).header("Transfer-Encoding") == "chunked"
        chunks = [chunk async for chunk in api.chunks()]
        assert await api.rest() == b""
    assert len(chunks[0]) == 512
    assert len(json.loads(b"".join(chunks))["items"]) == 2


@pytest.mark.parametrize("options", [{"strict": True, "tls_self_signed": True}, {}])
async def test_list_has_a_length_over_tls_or_without_strict(options):
    async with Engine(clock="virtual", nodes=0, **options) as cluster, aiohttp.ClientSession(cluster.url) as session:
        headers = {"Authorization": f"Bearer {cluster.access.token}"}
        async with session.get(PATH, headers=headers, ssl=False) as response:
            assert response.status == 200
            assert response.content_length


async def test_no_response_has_managed_fields(cluster):
    deployments = "/apis/apps/v1/namespaces/default/deployments"
    merge = {"Content_Type": "application/merge-patch+json"}
    requests = [
        (200, "GET", PATH, None, {}),
        (200, "GET", PATH, None, {"Accept": TABLE}),
        (200, "GET", f"{PATH}/a", None, {"Accept": METADATA}),
        (200, "GET", "/apis/events.k8s.io/v1/events", None, {}),
        (200, "GET", "/api/v1/namespaces", None, {}),
        (201, "POST", f"{PATH}?dryRun=All", pod("c"), {}),
        (201, "POST", f"{PATH}?dryRun=All", pod("c"), {"Accept": METADATA}),
        (201, "POST", f"{PATH}?dryRun=All", pod("c"), {"Accept": TABLE}),
        (201, "POST", deployments, deployment("web"), {}),
        (200, "PATCH", f"{deployments}/web/scale", {"spec": {"replicas": 0}}, merge),
        (200, "PATCH", f"{PATH}/a/status", {"status": {"message": "hello"}}, {}),
        (422, "PATCH", f"{PATH}/a/status", {"status": {"message": 1}}, {}),
        (200, "DELETE", f"{PATH}/a", None, {}),
    ]
    for code, method, path, body, headers in requests:
        response = await request_once(cluster.port, method, path, body, **headers)
        assert response.status == code, path
        assert b"managedFields" not in response.body, path


async def test_watch_has_managed_fields_only_for_the_tools_of_the_simulator(cluster):
    async with connected(cluster.port) as tool, connected(cluster.port) as board:
        path = f"{PATH}?watch=true&resourceVersion={cluster.store.revision}&fieldSelector=metadata.name%3Dc"
        tool_events = await tool.watch(path, Sim_Kube32_Client="ui")
        board_events = await board.watch(path)
        await cluster.client.create(PODS, "default", pod("c"))
        assert "managedFields" in (await anext(tool_events))["object"]["metadata"]
        assert "managedFields" not in (await anext(board_events))["object"]["metadata"]


@pytest.mark.parametrize("is_replayed", [False, True])
@pytest.mark.parametrize(
    ("headers", "expected"),
    [
        ({}, ["MODIFIED a", "ADDED c", "MODIFIED c", "DELETED c"]),
        ({"Sim_Kube32_Client": "ui"}, ["ADDED a", "DELETED a", "ADDED c"]),
        ({"User_Agent": "kubelet/1 (kube32-sim)"}, ["ADDED a", "DELETED a", "ADDED c"]),
    ],
)
async def test_only_the_tools_of_the_simulator_see_an_object_leave_a_selector(
    cluster, api, headers, expected, is_replayed
):
    path = f"{PATH}?watch=true&resourceVersion={cluster.store.revision}&labelSelector=app"
    events = None if is_replayed else await api.watch(path, **headers)
    for value in ("web", None):
        await cluster.client.patch(PODS, "default", "a", {"metadata": {"labels": {"app": value}}})
    await cluster.client.create(PODS, "default", pod("c", labels={"app": "web"}, spec=pod_spec(nodeName="desk")))
    await cluster.client.delete(PODS, "default", "c", options={"gracePeriodSeconds": 0})

    events = events or await api.watch(path, **headers)
    received = [await anext(events) for _ in expected]
    assert [f"{event['type']} {event['object']['metadata']['name']}" for event in received] == expected
