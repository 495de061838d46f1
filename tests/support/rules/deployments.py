"""Create and inspect Deployments in the rule tests."""

import re
from collections.abc import Mapping
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DEPLOYMENTS, PODS
from tests.support import objects
from tests.support.rules.environment import ClusterEnv, condition, is_ready, pods_of

READY_AFTER = "sim.kube32.io/ready-after-seconds"
HASH = "pod-template-hash"
REVISION = "deployment.kubernetes.io/revision"
NEVER = {READY_AFTER: "1000000"}  # annotations of pods that run but never become ready
TOO_LARGE = {"requests": {"memory": "1Ti"}}  # exceeds the memory of every node
AVAILABLE = ("True", "MinimumReplicasAvailable", "Deployment has minimum availability.")
UNAVAILABLE = ("False", "MinimumReplicasUnavailable", "Deployment does not have minimum availability.")


def web_deployment(
    replicas: int | None = None,
    *,
    name: str = "web",
    image: str = "i:1",
    annotations: Mapping[str, str] | None = None,
    resources: JsonObject | None = None,
    **spec: Any,
) -> JsonObject:
    """Build the Deployment `web`, with a grace period of 1 s. `annotations` and `resources` apply to its pods."""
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


async def create(env: ClusterEnv, **fields: Any) -> JsonObject:
    return await env.client.create(DEPLOYMENTS, env.namespace, web_deployment(**fields))


async def get(env: ClusterEnv, name: str = "web") -> JsonObject:
    return await env.client.get(DEPLOYMENTS, env.namespace, name)


async def patch(env: ClusterEnv, change: JsonObject, name: str = "web") -> JsonObject:
    return await env.client.patch(DEPLOYMENTS, env.namespace, name, change)


async def delete_pod(env: ClusterEnv, name: str) -> None:
    await env.client.delete(PODS, env.namespace, name, options={"gracePeriodSeconds": 0})


async def rolled_out(env: ClusterEnv, name: str = "web") -> JsonObject:
    """Wait until all pods are updated and available and no old pod remains, and return the Deployment."""

    async def check() -> JsonObject | None:
        current = await get(env, name)
        status, desired = current["status"], current["spec"]["replicas"]
        seen = status.get("observedGeneration") == current["metadata"]["generation"]
        counts = {status.get(count, 0) for count in ("replicas", "updatedReplicas", "availableReplicas")}
        return current if seen and counts == {desired} and not status.get("terminatingReplicas") else None

    current = await env.until(check, f"Deployment {name} is rolled out", 100 * env.timings.reconcile)
    assert current is not None
    return current


async def deploy(env: ClusterEnv, **fields: Any) -> JsonObject:
    """Create a Deployment, and return it once it is rolled out."""
    created = await create(env, **fields)
    return await rolled_out(env, created["metadata"]["name"])


async def live(env: ClusterEnv, name: str = "web") -> list[JsonObject]:
    """Return the pods labeled `app=<name>` that are not terminating."""
    pods = [pod for pod in await pods_of(env) if pod["metadata"].get("labels", {}).get("app") == name]
    return [pod for pod in pods if "deletionTimestamp" not in pod["metadata"]]


async def names(env: ClusterEnv, name: str = "web") -> list[str]:
    return [pod["metadata"]["name"] for pod in await live(env, name)]


def image_of(pod: JsonObject) -> str:
    image: str = pod["spec"]["containers"][0]["image"]
    return image


async def images(env: ClusterEnv, *, ready: bool = False) -> list[str]:
    """Return the sorted images of the non-terminating pods, optionally only of ready ones."""
    return sorted(image_of(pod) for pod in await live(env) if is_ready(pod) or not ready)


def condition_state(obj: JsonObject, kind: str) -> tuple[str, str, str]:
    current = condition(obj, kind)
    return current["status"], current["reason"], re.sub(r'"web-\w+"', '"web-HASH"', current["message"])
