"""Tests for the Metrics API with uploaded and simulated usage."""

import pytest

from kube32_sim.apiserver.registry.resource_metrics import MAX_SAMPLES
from kube32_sim.client import NODES, PODS, Resource
from kube32_sim.cluster.engine import Engine
from tests.support.board import METRICS, POD
from tests.support.objects import pod

UPLOAD = f"{METRICS}/nodes/n"
CONTAINER = {"name": "c", "memory_bytes": 1025, "psram_bytes": 2048}
SAMPLE = {
    "node": "n",
    "window_ms": 5012,
    "usage": {"cpu_nanocores": 250_000_000, "memory_bytes": 2**20},
    "pods": [{"namespace": "default", "name": "p", "containers": [CONTAINER]}],
}


async def list_names(send, path):
    return [item["metadata"]["name"] for item in (await send("GET", f"{METRICS}/{path}")).json()["items"]]


async def test_uploaded_sample_is_served_for_30_seconds(cluster, send):
    await send("POST", UPLOAD, SAMPLE)
    await cluster.advance("30s")
    node = (await send("GET", UPLOAD)).json()
    assert (node["window"], node["usage"]) == ("5.012s", {"cpu": "250000000n", "memory": "1024Ki"})
    containers = (await send("GET", f"{METRICS}/namespaces/default/pods/p")).json()["containers"]
    assert containers == [{"name": "c", "usage": {"memory": "1025", "esp32.io/psram": "2Ki"}}]
    await cluster.advance("1s")
    assert (await send("GET", UPLOAD)).status == 404
    assert await list_names(send, "pods") == []


async def test_pod_metrics_are_listed_only_for_existing_matching_pods(send):
    await send("POST", f"{METRICS}/nodes/other", SAMPLE | {"node": "other"})
    assert await list_names(send, "pods") == []
    await send("POST", UPLOAD, SAMPLE)
    assert await list_names(send, "pods?labelSelector=app%3Da") == ["p"]
    for path in ("pods?labelSelector=app%3Db", "pods?fieldSelector=metadata.name%3Dq", "namespaces/other/pods"):
        assert await list_names(send, path) == []
    await send("DELETE", f"{POD}?gracePeriodSeconds=0")
    assert await list_names(send, "pods") == []


async def test_only_the_newest_32_pod_samples_are_stored(send):
    names = [f"p{number:02}" for number in range(40)]
    await send("POST", UPLOAD, SAMPLE | {"pods": [{"name": name} for name in names]})
    assert await list_names(send, "pods") == names[8:]


@pytest.fixture
def room_for_two_nodes(monkeypatch):
    monkeypatch.setitem(MAX_SAMPLES, ("", "nodes"), 2)


async def test_samples_of_unregistered_nodes_are_accepted_up_to_a_limit(room_for_two_nodes, send):
    for name in "abc":
        assert (await send("POST", f"{METRICS}/nodes/{name}", {"node": name})).status == 200
    assert await list_names(send, "nodes") == ["b", "c"]


async def test_malformed_sample_names_the_field_and_stores_nothing(send):
    for fields, path in [
        ({"node": None}, "node"),
        ({"node": "other"}, "node"),
        ({"timestamp": "noon"}, "timestamp"),
        ({"window_ms": 1.5}, "window_ms"),
        ({"usage": []}, "usage"),
        ({"pods": {}}, "pods"),
        ({"pods": [{"name": "a/b"}]}, "pods[0].name"),
        ({"pods": [{"name": "p", "containers": [{"memory_bytes": -1}]}]}, "pods[0].containers[0].memory_bytes"),
        ({"pods": [{"name": "p", "containers": [CONTAINER] * 101}]}, "pods[0].containers"),
    ]:
        response = await send("POST", UPLOAD, SAMPLE | fields)
        assert response.status == 400, path
        assert path in response.json()["message"], path
    assert await list_names(send, "nodes") == await list_names(send, "pods") == []


@pytest.mark.parametrize(("profile", "kib"), [("kube32", 16), ("kubernetes", 8)])
@pytest.mark.usefixtures("allow_invalid_sim_annotations")
async def test_simulated_usage_follows_the_requests_unless_annotated(profile, kib):
    async def read(plural):
        items = (await cluster.client.list(Resource("metrics.k8s.io", "v1beta1", plural))).items
        return [tuple(part["usage"].values()) for item in items for part in item.get("containers", [item])]

    async def annotate_node(key, value):
        (node,) = (await cluster.client.list(NODES)).items
        await cluster.client.patch(NODES, "", node["metadata"]["name"], {"metadata": {"annotations": {key: value}}})

    requests = {"cpu": "1m", "memory": "16Ki"}
    annotations = {"sim.kube32.io/memory-usage": "5Ki", "sim.kube32.io/cpu-usage": "invalid"}
    async with Engine(profile=profile, nodes=1, clock="virtual") as cluster:
        await cluster.client.create(PODS, "default", pod("a", requests=requests))
        await cluster.client.create(PODS, "default", pod("b", requests=requests, annotations=annotations))
        await cluster.client.create(PODS, "default", pod("pending", requests={"memory": "900Gi"}))
        await cluster.advance("5s")
        assert await read("pods") == [("1000000n", f"{kib}Ki"), ("1000000n", "5Ki")]
        assert await read("nodes") == [("2000000n", f"{kib + 5}Ki")]
        await annotate_node("sim.kube32.io/cpu-usage", "7m")
        assert await read("nodes") == [("7000000n", f"{kib + 5}Ki")]
        await annotate_node("sim.kube32.io/fault", "stopped")
        await cluster.advance("70s")
        assert await read("nodes") == await read("pods") == []
