"""Test how `--strict` changes garbage collection, Endpoints and the kubelet's admission."""

import pytest

from kube32_sim.client import CONFIG_MAPS, DEPLOYMENTS, DEVICES, ENDPOINT_SLICES, ENDPOINTS, NODES, PODS, SERVICES
from kube32_sim.cluster.engine import Engine
from tests.support import objects
from tests.support.kube32_api import WORKER, device, wasm_pod
from tests.support.wasm import build_module


@pytest.fixture
async def cluster(request):
    options = {"strict": True, "firmware": "0.1", **getattr(request, "param", {})}
    async with Engine(clock="virtual", **options) as cluster:
        yield cluster


async def list_names(cluster, resource):
    return [obj["metadata"]["name"] for obj in (await cluster.client.list(resource, "default")).items]


def owned_by(obj, owner, api_version, kind):
    metadata = owner["metadata"]
    reference = {"apiVersion": api_version, "kind": kind, "name": metadata["name"], "uid": metadata["uid"]}
    return objects.with_metadata(obj, ownerReferences=[reference])


async def test_only_workloads_and_devices_take_their_objects_with_them(cluster):
    client = cluster.client
    web = await client.create(
        DEPLOYMENTS, "default", objects.deployment("web", template=wasm_pod(labels={"app": "web"}))
    )
    parent = await client.create(CONFIG_MAPS, "default", objects.config_map("parent"))
    await client.create(CONFIG_MAPS, "default", owned_by(objects.config_map("kept"), web, "apps/v1", "Deployment"))
    await client.create(PODS, "default", owned_by(wasm_pod("kept"), parent, "v1", "ConfigMap"))
    await client.create(DEVICES, "default", device(driver="chip-temp", activation="Always"))
    await cluster.advance(5)
    assert len(await list_names(cluster, PODS)) == 3
    assert await list_names(cluster, SERVICES) == ["d"]

    for resource, name in ((DEPLOYMENTS, "web"), (CONFIG_MAPS, "parent"), (DEVICES, "d")):
        await client.delete(resource, "default", name)
    await cluster.advance(60)
    assert await list_names(cluster, PODS) == ["kept"]
    assert "kept" in await list_names(cluster, CONFIG_MAPS)
    assert await list_names(cluster, SERVICES) == []


async def get_endpoints_port(cluster):
    return (await cluster.client.get(ENDPOINTS, "default", "web"))["subsets"][0]["ports"][0]["port"]


@pytest.mark.parametrize(
    ("cluster", "port"), [({}, 7000), ({"strict": False}, 8080), ({"firmware": "baseline"}, 8080)], indirect=["cluster"]
)
async def test_endpoints_have_the_pod_port_only_under_the_strict_release(cluster, port):
    await cluster.client.create(SERVICES, "default", objects.service("web", {"app": "web"}))
    await cluster.client.create(PODS, "default", wasm_pod(labels={"app": "web"}))
    await cluster.advance(1)
    assert await get_endpoints_port(cluster) == port
    assert (await cluster.client.get(ENDPOINT_SLICES, "default", "web"))["ports"][0]["port"] == port


async def test_endpoints_follow_the_pod_port_that_a_node_reports(cluster):
    client = cluster.client
    await client.create(NODES, "", objects.node("desk"))
    await client.create(SERVICES, "default", objects.service("web", {"app": "web"}))
    await client.create(PODS, "default", wasm_pod(labels={"app": "web"}, spec={"nodeName": "desk"}))
    await client.patch(PODS, "default", "p", {"status": {"podIP": "192.0.2.1"}}, subresource="status")
    assert await get_endpoints_port(cluster) == 8080

    status = {"daemonEndpoints": {"kubeletEndpoint": {"Port": 17000}}}
    await client.patch(NODES, "", "desk", {"status": status}, subresource="status")
    assert await get_endpoints_port(cluster) == 17000


async def push_module(api, size):
    response = await api(
        "PUT", f"/api/v1/nodes/{WORKER}/proxy/storage/images/app.wasm", pad_module(build_module(), size)
    )
    assert response.json()["bytes"] == size


def pad_module(module, size):
    """Append a custom section, whose length is written in three bytes of LEB128."""
    length = size - len(module) - 4
    return module + bytes([0, length & 0x7F | 0x80, length >> 7 & 0x7F | 0x80, length >> 14]) + bytes(length)


async def run_card_pod(cluster, name):
    pod = wasm_pod(name, container={"image": "wasm://sd/app"}, spec={"nodeName": WORKER})
    await cluster.client.create(PODS, "default", pod)
    await cluster.advance(1)
    return (await cluster.client.get(PODS, "default", name))["status"]


async def test_large_module_on_a_card_does_not_fit_a_cardputer(cluster, api):
    await push_module(api, 40_000)
    assert (await run_card_pod(cluster, "a"))["reason"] == "OutOfmemory"


@pytest.mark.parametrize("cluster", [{"strict": False}, {"firmware": "baseline"}], indirect=True)
async def test_module_on_a_card_counts_only_under_the_strict_release(cluster, api):
    await push_module(api, 40_000)
    assert (await run_card_pod(cluster, "a"))["phase"] == "Running"


async def test_module_on_a_card_still_counts_in_a_copy_of_the_cluster(cluster, api):
    await push_module(api, 10_000)
    assert (await run_card_pod(cluster, "a"))["phase"] == "Running"
    async with cluster.copy() as copy:
        for each in (cluster, copy):
            await each.advance(15)
            node = await each.client.get(NODES, "", WORKER)
            assert node["metadata"]["annotations"]["kube32.io/memory-free"] == "18Ki"
            status = await run_card_pod(each, "b")
            assert status["containerStatuses"][0]["state"]["waiting"]["reason"] == "InsufficientMemory"


@pytest.mark.parametrize("cluster", [{}, {"strict": False}], indirect=True)
async def test_pod_that_is_replaced_by_its_manifest_keeps_its_overhead(api):
    pod = wasm_pod(spec={"nodeName": WORKER})
    await api("POST", "/api/v1/namespaces/default/pods", pod)
    response = await api("PUT", "/api/v1/namespaces/default/pods/p", pod)
    assert response.status == 200, response
    assert response.json()["spec"]["overhead"] == {"memory": "11Ki"}
