"""The ContainerBehavior type: storage, validation and table columns."""

from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.client import CONTAINER_BEHAVIORS
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.engine import Engine
from tests.support.objects import manifest

SPEC = {
    "match": {"image": "etl:*", "labelSelector": "app=etl"},
    "imagePull": {"duration": "10s", "error": "not found"},
    "runs": [{"duration": 0, "exitCode": 0}, {"duration": "forever"}, {"reason": "OOMKilled"}],
    "readyAfter": "5s",
    "stopAfter": "20s",
    "probes": {"startup": True, "readiness": False},
    "exec": [{"command": "pg_isready*", "stdout": "accepting connections\n", "exitCode": 2}],
}


def behavior(spec: JsonObject) -> JsonObject:
    return manifest("ContainerBehavior", "b", apiVersion="sim.kube32.io/v1alpha1", spec=spec)


@pytest.mark.parametrize("options", [{}, {"strict": True}, {"profile": "kubernetes"}], ids=str)
async def test_behavior_is_stored_unchanged_and_inherited_by_copies(options: dict[str, Any]) -> None:
    async with Engine(nodes=0, clock="virtual", **options) as cluster, HttpClient(cluster.access) as client:
        await client.create(CONTAINER_BEHAVIORS, "", behavior(SPEC))
        async with cluster.copy() as copy:
            assert (await copy.client.get(CONTAINER_BEHAVIORS, "", "b"))["spec"] == SPEC


async def test_invalid_behavior_is_rejected_with_its_fields() -> None:
    spec = {
        "match": {"namespace": "No*", "labelSelector": "a in b"},
        "imagePull": {"duration": "forever"},
        "runs": [{}, {"duration": "-1s", "exitCode": 256}],
        "readyAfter": "soon",
        "stopAfter": -1,
        "exec": [{"exitCode": -1}],
    }
    async with Engine(nodes=0, clock="virtual") as cluster:
        with pytest.raises(ApiError) as caught:
            await cluster.client.create(CONTAINER_BEHAVIORS, "", behavior(spec))
    assert caught.value.code == 422
    assert [cause["field"] for cause in (caught.value.details or {})["causes"]] == [
        "spec.match.namespace",
        "spec.match.labelSelector",
        "spec.imagePull.duration",
        "spec.runs[1].duration",
        "spec.runs[1].exitCode",
        "spec.readyAfter",
        "spec.stopAfter",
        "spec.exec[0].exitCode",
    ]


def test_table_shows_what_a_behavior_matches_and_sets() -> None:
    columns = build_builtin_table().get_by_group_resource(("sim.kube32.io", "containerbehaviors")).columns
    assert columns is not None
    cells = columns.cells(behavior({"match": SPEC["match"], "runs": SPEC["runs"], "stopAfter": "1s"}))
    assert cells[:4] == ("b", "image=etl:*,labelSelector=app=etl", 3, "runs,stopAfter")
