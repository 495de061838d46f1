"""Tests for reading cluster state from a file or a server."""

from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest
from aiohttp import ClientResponse, web
from aiohttp.http_exceptions import TransferEncodingError
from aiohttp.test_utils import RawTestServer

from kube32_sim import ServeOptions
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.server.connections import Connection
from kube32_sim.client import NODES, PODS
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.preview.output.warnings import format_warnings
from kube32_sim.features.preview.results import PreviewError
from kube32_sim.features.preview.scheduling.profiles import create_dry_run
from kube32_sim.features.preview.source.reading import read_cluster, read_file
from kube32_sim.features.preview.source.state import ClusterState
from tests.integration.features.preview.exports import write_yaml
from tests.support import objects
from tests.support.objects import manifest


def read_state(directory: Path, *documents: JsonObject) -> ClusterState:
    return read_file(write_yaml(directory / "nodes.yaml", *documents))


def test_namespace_is_defaulted_and_quantities_are_normalized(tmp_path: Path) -> None:
    node = manifest("Node", "n1", status={"allocatable": {"cpu": 2}})
    state = read_state(tmp_path, node, objects.pod_manifest(nodeName="n1"))
    assert state.nodes[0]["status"]["allocatable"] == {"cpu": "2"}
    assert state.pods[0]["metadata"]["namespace"] == "default"
    assert format_warnings(state.warnings) == []


def test_unknown_suffix_in_state_is_an_error_only_upstream(tmp_path: Path) -> None:
    state = read_state(tmp_path, manifest("Node", "n1", status={"allocatable": {"memory": "1Mb"}}))
    assert state.nodes[0]["status"]["allocatable"] == {"memory": "0"}
    with pytest.raises(PreviewError, match=r'document 1 .*status\.allocatable\.memory: quantity "1Mb"'):
        create_dry_run(state, "kestrel", [])


@pytest.mark.parametrize(
    ("invalid", "expected"),
    [
        (manifest("Node", "n1", status="text"), "json: cannot unmarshal string into Go struct field Node.status"),
        (objects.with_metadata(manifest("Node", "n1"), labels=["a"]), "cannot unmarshal array into Go struct field"),
        (
            manifest("Node", "n1", status={"allocatable": {"memory": "lots"}}),
            "quantities must match the regular expression",
        ),
        ({**manifest("Node", "n1"), "metadata": {"name": "my node"}}, 'metadata.name: Invalid value: "my node"'),
        ({**manifest("Node", "n1"), "apiVersion": "v2"}, 'no matches for kind "Node" in version "v2"'),
    ],
)
def test_invalid_objects_are_reported_with_location(tmp_path: Path, invalid: JsonObject, expected: str) -> None:
    with pytest.raises(PreviewError) as caught:
        read_state(tmp_path, manifest("Node", "other"), invalid)
    (line,) = str(caught.value).splitlines()
    assert line.startswith(f"{tmp_path}/nodes.yaml, document 2 (")
    assert expected in line


def test_duplicate_object_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(PreviewError, match=r"document 3 \(Node n1\): duplicate of the object in .*document 1"):
        read_state(tmp_path, manifest("Node", "n1"), manifest("Node", "n2"), manifest("Node", "n1"))


def test_unknown_fields_produce_warnings(tmp_path: Path) -> None:
    state = read_state(tmp_path, manifest("Node", "n1", status={"allocateable": {"cpu": 2}}))
    (warning,) = format_warnings(state.warnings)
    assert warning == f'{tmp_path}/nodes.yaml, document 1 (Node n1): unknown field "status.allocateable"'


async def test_nodes_and_pods_are_read_at_same_revision(monkeypatch: pytest.MonkeyPatch) -> None:
    async with Engine(ServeOptions(port=0, nodes=0, controllers="none", clock="virtual")) as cluster:
        await cluster.client.create(NODES, "", {"metadata": {"name": "n"}})
        await cluster.client.create(PODS, "default", objects.pod("before"))
        original_list = HttpClient.list

        async def list_then_create_pod(self: HttpClient, resource: Any, *args: Any, **options: Any) -> Any:
            result = await original_list(self, resource, *args, **options)
            if resource == NODES:
                await cluster.client.create(PODS, "default", objects.pod("between"))
            return result

        monkeypatch.setattr(HttpClient, "list", list_then_create_pod)
        state = await read_cluster(cluster.access)
    assert [item["metadata"]["name"] for item in state.pods] == ["before"]
    assert ("", "kube-system") in state.index_objects("Namespace")


async def test_cluster_is_read_over_one_connection(monkeypatch: pytest.MonkeyPatch) -> None:
    connections = []
    connection_made = Connection.connection_made

    def record_connection(self: Connection, transport: Any) -> None:
        connections.append(self)
        connection_made(self, transport)

    monkeypatch.setattr(Connection, "connection_made", record_connection)
    async with Engine(nodes=0, controllers="none", clock="virtual") as cluster:
        await read_cluster(cluster.access, displaces_pods=True, strict=True)
    assert len(connections) == 1


@pytest.mark.parametrize(
    ("sent", "reason"),
    [
        (b"HTTP/1.1 200 OK\r\nContent-", "the server closed the connection"),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{", "the response is incomplete or damaged"),
    ],
    ids=["head", "body"],
)
async def test_connection_that_fails_midway_gives_one_plain_line(sent: bytes, reason: str) -> None:
    async def respond(request: web.BaseRequest) -> web.Response:
        if request.path == "/api/v1/persistentvolumes":
            assert request.transport is not None
            request.transport.write(sent)
            request.transport.close()
        return web.json_response({"kind": "List", "metadata": {"resourceVersion": "1"}})

    async with RawTestServer(respond) as server:
        with pytest.raises(PreviewError) as caught:
            await read_cluster(Access(f"http://127.0.0.1:{server.port}"))
    (line,) = str(caught.value).splitlines()
    assert f"/api/v1/persistentvolumes: {reason}; " in line


async def test_damaged_chunk_is_a_preview_error(monkeypatch: pytest.MonkeyPatch) -> None:
    """Without its C extension, aiohttp raises the parser's own error, which is not a `ClientError`."""
    monkeypatch.setattr(ClientResponse, "read", AsyncMock(side_effect=TransferEncodingError("zz")))
    async with Engine(nodes=0, controllers="none", clock="virtual") as cluster:
        with pytest.raises(PreviewError, match="the response is incomplete or damaged"):
            await read_cluster(cluster.access)
