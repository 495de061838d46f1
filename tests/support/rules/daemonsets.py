"""Create, update and inspect DaemonSets in the rule tests."""

from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DAEMONSETS
from tests.support.rules.deployments import image_of, new_image
from tests.support.rules.environment import ClusterEnv, is_ready
from tests.support.rules.workloads import by_node, daemonset, owned_pods


async def create(env: ClusterEnv, body: JsonObject | None = None) -> JsonObject:
    return await env.client.create(DAEMONSETS, env.namespace, body or daemonset())


async def running_on(env: ClusterEnv, owner: JsonObject, *nodes: str) -> dict[str, JsonObject]:
    """Wait until the owner's pods are Ready on exactly these nodes, and return them by node."""

    async def settled() -> dict[str, JsonObject] | None:
        pods = await by_node(env, owner)
        return pods if pods.keys() == set(nodes) and all(map(is_ready, pods.values())) else None

    return await env.until(settled, f"its pods run on {nodes}", 10)


async def get_rejection_causes(env: ClusterEnv, body: JsonObject) -> list[tuple[str, str]]:
    with pytest.raises(ApiError) as caught:
        await create(env, body)
    assert (caught.value.code, caught.value.reason) == (422, "Invalid")
    return [(cause["field"], cause["message"]) for cause in (caught.value.details or {})["causes"]]


async def start(env: ClusterEnv, **fields: Any) -> JsonObject:
    """Create a DaemonSet and wait until its pods run on all nodes."""
    owner = await env.client.create(DAEMONSETS, env.namespace, daemonset(**fields))
    await wait_for_rollout(env, owner, "i:1")
    return owner


async def wait_for_rollout(env: ClusterEnv, owner: JsonObject, image: str, within: float = 10) -> dict[str, JsonObject]:
    """Wait until each node has exactly one ready pod with the image, and return the pods by node."""

    async def all_ready() -> dict[str, JsonObject] | None:
        pods = await owned_pods(env, owner)
        settled = all(image_of(pod) == image and is_ready(pod) for pod in pods)
        current = await by_node(env, owner) if settled and len(pods) == len(env.nodes) else {}
        return current if current.keys() == set(env.nodes) else None

    return await env.until(all_ready, f"{image} runs on every node", within)


async def update(env: ClusterEnv, image: str = "i:2") -> JsonObject:
    return await env.client.patch(DAEMONSETS, env.namespace, "agent", new_image(image))
