"""Create Services and their pods, and read their endpoints in the rule tests."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import ENDPOINT_SLICES, ENDPOINTS, PODS, SERVICES, WatchEvent
from tests.support.objects import pod, service
from tests.support.rules.environment import ClusterEnv
from tests.support.rules.scheduling import patch_pod_status
from tests.support.wire import WAIT_TIMEOUT

LABELS = {"app": "web"}
WEB_SELECTOR = "kubernetes.io/service-name=web"


async def create_service(env: ClusterEnv, name: str = "web", **spec: Any) -> JsonObject:
    return await env.client.create(SERVICES, env.namespace, service(name, LABELS, **spec))


async def start_pod(
    env: ClusterEnv, name: str, address: str = "", *, ready: str = "True", phase: str = "Running", **spec: Any
) -> None:
    """Create a bound pod and, if `address` is given, set its status."""
    obj = pod(name, labels=LABELS, spec={"nodeName": "n", **spec})
    await env.client.create(PODS, env.namespace, obj)
    if address:
        conditions = [{"type": "Ready", "status": ready}]
        await patch_pod_status(env, name, phase=phase, podIP=address, podIPs=[{"ip": address}], conditions=conditions)


async def addresses(env: ClusterEnv, name: str = "web") -> tuple[list[str], list[str]]:
    """Return the ready and unready addresses of the Endpoints."""
    subsets = (await env.client.get(ENDPOINTS, env.namespace, name)).get("subsets") or ()
    ready, unready = (
        [item["ip"] for subset in subsets for item in subset.get(kind) or ()]
        for kind in ("addresses", "notReadyAddresses")
    )
    return ready, unready


async def verified_addresses(env: ClusterEnv) -> tuple[list[str], list[str]]:
    """Return the ready and unready addresses, asserting that the EndpointSlices agree."""
    reported = await addresses(env)
    endpoints = [endpoint for item in await slices(env) for endpoint in item["endpoints"]]
    assert sorted((endpoint["addresses"][0], endpoint["conditions"]["ready"]) for endpoint in endpoints) == sorted(
        (address, ready) for ready, group in zip((True, False), reported, strict=True) for address in group
    )
    for endpoint in endpoints:
        flags = endpoint["conditions"]
        assert flags == {"ready": flags["ready"], "serving": flags["ready"], "terminating": False}
    return reported


async def slices(env: ClusterEnv, name: str = "web") -> list[JsonObject]:
    selector = f"kubernetes.io/service-name={name}"
    return (await env.client.list(ENDPOINT_SLICES, env.namespace, label_selector=selector)).items


async def next_event(events: AsyncIterator[WatchEvent]) -> WatchEvent:
    async with asyncio.timeout(WAIT_TIMEOUT):
        return await anext(events)
