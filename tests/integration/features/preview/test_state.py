"""Tests for reading cluster state from a file or a server."""

from pathlib import Path
from typing import Any

import pytest

from kube32_sim import ServeOptions
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import NODES, PODS
from kube32_sim.client.http import HttpClient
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
