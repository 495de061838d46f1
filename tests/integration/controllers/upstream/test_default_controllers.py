"""Test the node TTL controller, the ServiceCIDR controller and the legacy token cleaner."""

import base64
from collections.abc import AsyncIterator

import pytest

from kube32_sim.apimachinery.meta import get_annotations, get_conditions, get_labels, get_name
from kube32_sim.apis.core.node_ttl import TTL_ANNOTATION
from kube32_sim.apis.core.service_account_tokens import (
    INVALID_SINCE_LABEL,
    LAST_USED_LABEL,
    NAME_ANNOTATION,
    TOKEN_SECRET_TYPE,
)
from kube32_sim.client import NODES, PODS, SECRETS, SERVICE_ACCOUNTS, SERVICE_CIDRS, SERVICES, Resource
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.engine import Engine
from tests.support.objects import node, pod

TOKEN_REVIEWS = Resource("authentication.k8s.io", "v1", "tokenreviews")
DAY = 86400


@pytest.fixture
async def cluster() -> AsyncIterator[Engine]:
    controllers = "ttl,service-cidr,serviceaccount,serviceaccount-token,legacy-service-account-token-cleaner"
    async with Engine(profile="kubernetes", clock="virtual", nodes=0, controllers=controllers) as started:
        yield started


async def list_objects(cluster: Engine, resource: Resource):
    await cluster.settle()
    return {get_name(obj): obj for obj in (await cluster.client.list(resource)).items}


async def list_ttls(cluster: Engine) -> set[str]:
    return {get_annotations(obj)[TTL_ANNOTATION] for obj in (await list_objects(cluster, NODES)).values()}


async def test_node_ttl_follows_the_cluster_size_with_hysteresis(cluster: Engine) -> None:
    size = 0
    for wanted, ttl in ((100, "0"), (101, "15"), (90, "15"), (89, "0")):
        for number in range(size, wanted):
            await cluster.client.create(NODES, "", node(f"node-{number}"))
        for number in range(wanted, size):
            await cluster.client.delete(NODES, "", f"node-{number}")
        size = wanted
        assert await list_ttls(cluster) == {ttl}


async def test_default_cluster_has_ttls_and_finalizer_without_starting_their_controllers() -> None:
    async with Engine(profile="kubernetes", clock="virtual") as cluster:
        assert await list_ttls(cluster) == {"0"}
        assert (await list_objects(cluster, SERVICE_CIDRS))["kubernetes"]["metadata"]["finalizers"]
        assert cluster._components.api.metrics.controllers.keys().isdisjoint(("ttl", "service-cidr"))
        await cluster.client.delete(SERVICE_CIDRS, "", "kubernetes")
        assert get_conditions((await list_objects(cluster, SERVICE_CIDRS))["kubernetes"])[0]["reason"] == "Terminating"


async def test_service_cidr_is_kept_while_a_service_uses_it(cluster: Engine) -> None:
    await cluster.client.create(SERVICE_CIDRS, "", {"metadata": {"name": "extra"}, "spec": {"cidrs": ["10.5.0.0/24"]}})
    assert get_conditions((await list_objects(cluster, SERVICE_CIDRS))["extra"])[0]["status"] == "True"
    service = {"metadata": {"name": "web"}, "spec": {"clusterIP": "10.5.0.9", "ports": [{"port": 80}]}}
    await cluster.client.create(SERVICES, "default", service)
    await cluster.client.delete(SERVICE_CIDRS, "", "extra")
    await cluster.advance("1m")
    assert get_conditions((await list_objects(cluster, SERVICE_CIDRS))["extra"])[0]["reason"] == "Terminating"
    await cluster.client.delete(SERVICES, "default", "web")
    assert list(await list_objects(cluster, SERVICE_CIDRS)) == ["kubernetes"]


async def test_unused_generated_token_is_invalidated_and_then_deleted(cluster: Engine) -> None:
    listed = [{"name": name} for name in ("unused", "used", "mounted")]
    await cluster.client.create(SERVICE_ACCOUNTS, "default", {"metadata": {"name": "robot"}, "secrets": listed})
    for name in ("unused", "used", "mounted", "manual"):
        metadata = {"name": name, "annotations": {NAME_ANNOTATION: "robot"}}
        await cluster.client.create(SECRETS, "default", {"metadata": metadata, "type": TOKEN_SECRET_TYPE})
    web = pod("web")
    web["spec"]["volumes"] = [{"name": "token", "secret": {"secretName": "mounted"}}]
    await cluster.client.create(PODS, "default", web)

    async def authenticates(name: str) -> bool:
        token = base64.b64decode((await list_objects(cluster, SECRETS))[name]["data"]["token"]).decode()
        async with HttpClient(cluster.access) as client:
            review = await client.create(TOKEN_REVIEWS, "", {"spec": {"token": token}})
        return review["status"].get("authenticated", False)

    await cluster.advance(100 * DAY)
    assert await authenticates("used")
    await cluster.advance(270 * DAY)
    assert {name: get_labels(obj) for name, obj in (await list_objects(cluster, SECRETS)).items()} == {
        "manual": {},
        "mounted": {},
        "unused": {INVALID_SINCE_LABEL: "2027-01-02"},
        "used": {LAST_USED_LABEL: "2026-04-11"},
    }
    await cluster.advance(365 * DAY)
    assert list(await list_objects(cluster, SECRETS)) == ["manual", "mounted", "used"]
    assert not await authenticates("used")
