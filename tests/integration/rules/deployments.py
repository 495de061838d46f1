"""Create and inspect Deployments in the rule tests."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DEPLOYMENTS, PODS
from tests.integration.rules.world import World, is_ready, pods_of
from tests.support import objects

READY_AFTER = "sim.kube32.io/ready-after-seconds"
HASH = "pod-template-hash"
REVISION = "deployment.kubernetes.io/revision"
NEVER = {READY_AFTER: "1000000"}  # annotations of pods that run but never become ready
TOO_LARGE = {"requests": {"memory": "1Gi"}}  # exceeds the memory of every board


def deployment(
    replicas: int | None = None,
    *,
    name: str = "web",
    image: str = "i:1",
    annotations: Mapping[str, str] | None = None,
    resources: JsonObject | None = None,
    **spec: Any,
) -> JsonObject:
    """Build a Deployment. `annotations` and `resources` apply to its pods."""
    container: JsonObject = {"name": "c", "image": image} | ({"resources": resources} if resources else {})
    template = {
        "metadata": {"labels": {"app": name}, "annotations": dict(annotations or {})},
        "spec": {"containers": [container], "terminationGracePeriodSeconds": 1},
    }
    scale: JsonObject = {} if replicas is None else {"replicas": replicas}
    return objects.workload(name, **{**scale, "template": template, **spec})


def rolling(unavailable: int | str) -> JsonObject:
    return {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": unavailable}}


def new_image(image: str, annotations: Mapping[str, str | None] | None = None) -> JsonObject:
    """Build a patch that changes the template's image and optionally its annotations."""
    metadata = {"metadata": {"annotations": dict(annotations)}} if annotations else {}
    return {"spec": {"template": {**metadata, "spec": {"containers": [{"name": "c", "image": image}]}}}}


async def create(world: World, obj: JsonObject) -> JsonObject:
    return await world.client.create(DEPLOYMENTS, world.namespace, obj)


async def get(world: World, name: str = "web") -> JsonObject:
    return await world.client.get(DEPLOYMENTS, world.namespace, name)


async def patch(world: World, change: JsonObject, name: str = "web") -> JsonObject:
    return await world.client.patch(DEPLOYMENTS, world.namespace, name, change)


async def delete_pod(world: World, name: str) -> None:
    await world.client.delete(PODS, world.namespace, name, options={"gracePeriodSeconds": 0})


async def rolled_out(world: World, name: str = "web") -> JsonObject:
    """Wait until all pods are updated and available and no old pod remains, and return the Deployment."""

    async def check() -> JsonObject | None:
        current = await get(world, name)
        status, desired = current["status"], current["spec"]["replicas"]
        seen = status.get("observedGeneration") == current["metadata"]["generation"]
        counts = {status.get(count, 0) for count in ("replicas", "updatedReplicas", "availableReplicas")}
        return current if seen and counts == {desired} and not status.get("terminatingReplicas") else None

    current = await world.until(check, f"Deployment {name} is rolled out", 100 * world.timings.reconcile)
    assert current is not None
    return current


async def live(world: World, name: str = "web") -> list[JsonObject]:
    """Return the pods labeled `app=<name>` that are not terminating."""
    pods = [pod for pod in await pods_of(world) if pod["metadata"].get("labels", {}).get("app") == name]
    return [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]]


async def names(world: World, name: str = "web") -> list[str]:
    return [pod["metadata"]["name"] for pod in await live(world, name)]


def image_of(pod: JsonObject) -> str:
    image: str = pod["spec"]["containers"][0]["image"]
    return image


async def images(world: World, *, ready: bool = False) -> list[str]:
    """Return the sorted images of the non-terminating pods, optionally only of ready ones."""
    return sorted(image_of(pod) for pod in await live(world) if is_ready(pod) or not ready)
