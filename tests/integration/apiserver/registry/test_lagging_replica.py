"""Test a replica whose watch of etcd has not yet delivered another replica's writes."""

from base64 import b64encode
from collections.abc import AsyncIterator
from hashlib import sha256

import aiohttp
import pytest
import pytest_asyncio

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import IP_ADDRESSES
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.registry.service_addresses import build_ip_address
from kube32_sim.client import CONFIG_MAPS, NAMESPACES, PODS, SERVICES
from kube32_sim.cluster.engine import Engine
from tests.support.crds import CRDS, definition
from tests.support.etcd import Etcd, fresh_prefix
from tests.support.kube32_api import GROUP, wasm_pod
from tests.support.objects import config_map
from tests.support.waiting import WAIT_TIMEOUT
from tests.unit.storage.etcd.helpers import PausedWatch, await_after_resume

MAPS_PATH = "/api/v1/namespaces/default/configmaps"
NOW = "2026-01-01T00:00:00Z"
OPTIONS = {"profile": "kubernetes", "nodes": 0, "controllers": "none"}


@pytest_asyncio.fixture
async def writer(etcd: Etcd) -> AsyncIterator[Engine]:
    async with Engine(store=f"{etcd.url}{fresh_prefix()}", **OPTIONS) as cluster:
        yield cluster


@pytest_asyncio.fixture
async def replica(writer: Engine) -> AsyncIterator[Engine]:
    async with Engine(store=writer.options.store, **OPTIONS) as cluster:
        cluster.store._etcd.timeout = WAIT_TIMEOUT
        yield cluster


async def send(cluster: Engine, path: str, method: str = "GET") -> tuple[int, str]:
    """Return the status and the first line of a response."""
    async with aiohttp.ClientSession(cluster.url) as session, session.request(method, path) as response:
        return response.status, (await response.content.readline()).decode()


def build_service(name: str, address: str, node_port: int | None = None) -> JsonObject:
    spec = {"type": "NodePort", "clusterIP": address, "ports": [{"port": 80, "nodePort": node_port}]}
    return {"metadata": {"name": name, "namespace": "default"}, "spec": spec}


@pytest.mark.sample(2)
@pytest.mark.parametrize(("method", "suffix"), [("GET", "/new"), ("GET", ""), ("DELETE", "")])
async def test_read_reflects_another_replicas_write(writer: Engine, replica: Engine, method: str, suffix: str) -> None:
    paused = PausedWatch(replica.store)
    await writer.client.create(CONFIG_MAPS, "default", config_map("new"))
    assert (await send(replica, f"{MAPS_PATH}/new?resourceVersion=0"))[0] == 404
    status, text = await await_after_resume(paused, send(replica, MAPS_PATH + suffix, method))
    assert status == 200
    assert '"name":"new"' in text


@pytest.mark.slow
async def test_new_watch_starts_at_the_latest_state(writer: Engine, replica: Engine) -> None:
    await replica.client.create(CONFIG_MAPS, "default", config_map("a"))
    paused = PausedWatch(replica.store)
    await writer.client.patch(CONFIG_MAPS, "default", "a", {"data": {"key": "new"}})
    _, first_event = await await_after_resume(paused, send(replica, f"{MAPS_PATH}?watch=1"))
    assert '"key":"new"' in first_event


@pytest.mark.slow
@pytest.mark.parametrize("path", ["/apis/example.com/v1/lamps", "/apis/example.com/v1"])
async def test_crd_of_another_replica_is_served(writer: Engine, replica: Engine, path: str) -> None:
    paused = PausedWatch(replica.store)
    await writer.client.create(CRDS, "", definition("lamps", "Lamp", scope="Cluster"))
    assert (await await_after_resume(paused, send(replica, path)))[0] == 200


@pytest.mark.slow
async def test_image_of_another_replica_is_served(etcd: Etcd) -> None:
    options = OPTIONS | {"profile": "kube32", "store": f"{etcd.url}{fresh_prefix()}"}
    async with Engine(**options) as writer, Engine(**options) as replica:
        replica.store._etcd.timeout = WAIT_TIMEOUT
        paused = PausedWatch(replica.store)
        pod = wasm_pod("a", annotations={"kube32.io/wasm-base64": b64encode(b"module").decode()})
        await writer.client.create(PODS, "default", pod)
        path = f"{GROUP}/images/{sha256(b'module').hexdigest()}"
        assert await await_after_resume(paused, send(replica, path)) == (200, "module")


@pytest.mark.slow
async def test_namespace_of_another_replica_accepts_objects(writer: Engine, replica: Engine) -> None:
    with pytest.raises(ApiError, match='namespaces "new" not found'):
        await replica.client.create(CONFIG_MAPS, "new", config_map("a"))
    paused = PausedWatch(replica.store)
    await writer.client.create(NAMESPACES, "", {"metadata": {"name": "new"}})
    await await_after_resume(paused, replica.client.create(CONFIG_MAPS, "new", config_map("a")))


async def test_node_port_is_unique_when_leftover_addresses_are_taken_over(writer: Engine, replica: Engine) -> None:
    first, second = (str(writer.options.service_network[number]) for number in (50, 51))
    for address in (first, second):
        leftover = build_ip_address(address, build_service("deleted", address), address, NOW)
        await replica.store.create(IP_ADDRESSES, address, leftover)
    paused = PausedWatch(replica.store)
    await writer.client.create(SERVICES, "default", build_service("a", first, 30080))
    with pytest.raises(ApiError, match="port is already allocated"):
        await await_after_resume(paused, replica.client.create(SERVICES, "default", build_service("b", second, 30080)))


async def test_repair_of_addresses_survives_another_replicas_write(writer: Engine, replica: Engine) -> None:
    first, second = (str(writer.options.service_network[number]) for number in (50, 51))
    await replica.client.create(SERVICES, "default", build_service("a", first))
    await replica.store.delete(IP_ADDRESSES, first, lambda stored: None)
    paused = PausedWatch(replica.store)
    await writer.client.create(SERVICES, "default", build_service("b", second))
    await await_after_resume(paused, replica.registry.service_allocation.repair(NOW))
    assert {first, second} <= {stored.name for stored in replica.store.list(IP_ADDRESSES)}


async def test_release_leaves_an_address_that_another_replica_reserved_again(writer: Engine, replica: Engine) -> None:
    name = str(writer.options.service_network[50])
    await replica.store.create(IP_ADDRESSES, name, build_ip_address(name, build_service("old", name), "uid", NOW))
    await writer.store.catch_up()
    paused = PausedWatch(replica.store)
    service = build_service("new", name) | {"spec": {"clusterIPs": [name]}}
    await writer.registry.service_allocation.addresses.reserve(service, None, NOW)
    await await_after_resume(paused, replica.registry.service_allocation.repair(NOW))
    assert replica.store.get(IP_ADDRESSES, name) is not None
