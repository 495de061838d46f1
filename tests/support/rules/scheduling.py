"""Helpers for scheduling tests, whose nodes have no kubelet and report only what the test sets."""

from collections.abc import Mapping
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import NODES, PODS
from tests.support.objects import node, pod
from tests.support.rules.environment import ClusterEnv, condition

NODE_RESOURCES = {"memory": "100Ki", "esp32.io/gpio": "10"}


def container(
    requests: Mapping[str, str] | None = None, limits: Mapping[str, str] | None = None, **fields: Any
) -> JsonObject:
    resources = {"requests": dict(requests or {}), "limits": dict(limits or {})}
    return {"name": "c", "image": "i", "resources": {key: value for key, value in resources.items() if value}, **fields}


def pod_requesting(name: str, requests: Mapping[str, str] | None = None, **spec: Any) -> JsonObject:
    """Build a pod with resource requests. Extended resources also get the limits that the API requires."""
    devices = {key: value for key, value in (requests or {}).items() if "/" in key}
    return pod(name, spec={"containers": [container(requests, devices)], **spec})


async def add_node(
    env: ClusterEnv,
    name: str,
    allocatable: Mapping[str, str] | None = NODE_RESOURCES,
    *,
    ready: str = "True",
    labels: Mapping[str, str] | None = None,
    spec: Mapping[str, Any] | None = None,
    **status: Any,
) -> JsonObject:
    """Create a node. Capacity defaults to `allocatable`, and status fields that are None are omitted."""
    reported = {
        "allocatable": allocatable,
        "capacity": allocatable,
        "conditions": [{"type": "Ready", "status": ready}],
        **status,
    }
    body = node(name, **reported)
    body["status"] = {key: value for key, value in body["status"].items() if value is not None}
    body["metadata"]["labels"] = dict(labels or {})
    return await env.client.create(NODES, "", {**body, "spec": dict(spec or {})})


async def report(env: ClusterEnv, name: str, **status: Any) -> None:
    """Patch a node's status, as its kubelet would."""
    await env.client.patch(NODES, "", name, {"status": status}, subresource="status")


async def place(env: ClusterEnv, body: JsonObject) -> str:
    """Create a pod and return its node, or the scheduler's message if it is unschedulable."""
    created = await env.client.create(PODS, env.namespace, body)
    return created["spec"].get("nodeName") or condition(created, "PodScheduled")["message"]


async def get_pod(env: ClusterEnv, name: str) -> JsonObject:
    return await env.client.get(PODS, env.namespace, name)


async def node_of(env: ClusterEnv, name: str) -> str:
    node_name: str = (await get_pod(env, name))["spec"].get("nodeName", "")
    return node_name


async def patch_pod_status(env: ClusterEnv, name: str, **status: Any) -> None:
    """Patch a pod's status, as its kubelet would."""
    await env.client.patch(PODS, env.namespace, name, {"status": status}, subresource="status")


async def try_schedule(env: ClusterEnv, body: JsonObject) -> str:
    """Create and delete a pod in a one-node cluster. Return the node name or the reason for rejection."""
    result = await place(env, body)
    await env.client.delete(PODS, env.namespace, body["metadata"]["name"], options={"gracePeriodSeconds": 0})
    return result.removeprefix("0/1 nodes are available: 1 ").removesuffix(".")


async def assert_free(env: ClusterEnv, resource: str, amount: int, unit: str = "") -> None:
    """Assert that exactly `amount` of a resource is free on the only node."""
    assert await try_schedule(env, pod_requesting("fits", {resource: f"{amount}{unit}"})) == "n"
    assert (
        await try_schedule(env, pod_requesting("more", {resource: f"{amount + 1}{unit}"}))
        == f"Insufficient {resource.replace('esp.io', 'esp32.io')}"
    )
