"""Build and inspect DaemonSets and Jobs for the rule tests."""

from collections.abc import Iterable, Mapping
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DAEMONSETS, JOBS
from tests.support import objects
from tests.support.rules.environment import ClusterEnv, pods_of

RUN_SECONDS, EXIT_CODE = "sim.kube32.io/run-seconds", "sim.kube32.io/exit-code"
READY_AFTER = "sim.kube32.io/ready-after-seconds"
HOSTNAME = "kubernetes.io/hostname"
HASH = "controller-revision-hash"


def template(image: str = "i:1", *, annotations: Mapping[str, str] | None = None, **spec: Any) -> JsonObject:
    metadata = {"labels": {"app": "it"}, "annotations": dict(annotations or {})}
    return {"metadata": metadata, "spec": {"containers": [{"name": "c", "image": image}], **spec}}


def daemonset(
    name: str = "agent", *, image: str = "i:1", pod: Mapping[str, Any] | None = None, **spec: Any
) -> JsonObject:
    """Build a DaemonSet. `pod` holds pod spec fields and optional `annotations`."""
    pod_template = template(image, **(pod or {}))
    return objects.with_metadata(objects.workload("it", template=pod_template, **spec), name=name)


def job(
    name: str = "sum", *, seconds: float = 5, code: int = 0, pod: Mapping[str, Any] | None = None, **spec: Any
) -> JsonObject:
    """Build a Job whose containers exit with `code` after `seconds`."""
    annotations = {RUN_SECONDS: f"{seconds:g}", EXIT_CODE: str(code)}
    pod_template = template(annotations=annotations, **{"restartPolicy": "Never", **(pod or {})})
    return objects.job(name, pod_template, **spec)


def slow_to_stop(seconds: int) -> JsonObject:
    """Build the fields of a pod spec whose preStop hook takes `seconds`."""
    return {"containers": [objects.container(image="i:1", lifecycle={"preStop": {"sleep": {"seconds": seconds}}})]}


def controller_reference(api_version: str, kind: str, owner: JsonObject) -> JsonObject:
    """Build the owner reference that a controller must give the pods of `owner`."""
    identity = {key: owner["metadata"][key] for key in ("name", "uid")}
    return {"apiVersion": api_version, "kind": kind, **identity, "controller": True, "blockOwnerDeletion": True}


async def get_daemonset(env: ClusterEnv, name: str = "agent") -> JsonObject:
    return await env.client.get(DAEMONSETS, env.namespace, name)


async def get_job(env: ClusterEnv, name: str = "sum") -> JsonObject:
    return await env.client.get(JOBS, env.namespace, name)


async def owned_pods(env: ClusterEnv, owner: JsonObject) -> list[JsonObject]:
    """Return the pods that have an owner reference to `owner`."""
    uid = owner["metadata"]["uid"]
    return [
        pod
        for pod in await pods_of(env)
        if any(ref["uid"] == uid for ref in pod["metadata"].get("ownerReferences") or ())
    ]


async def by_node(env: ClusterEnv, owner: JsonObject) -> dict[str, JsonObject]:
    """Map each node to the owner's pod on it, asserting that there is at most one."""
    pods = [pod for pod in await owned_pods(env, owner) if pod["spec"].get("nodeName")]
    pods_by_node = {pod["spec"]["nodeName"]: pod for pod in pods}
    assert len(pods_by_node) == len(pods), [(pod["metadata"]["name"], pod["spec"]["nodeName"]) for pod in pods]
    return pods_by_node


def names(pods: Iterable[JsonObject]) -> list[str]:
    return sorted(pod["metadata"]["name"] for pod in pods)


async def pod_names(env: ClusterEnv) -> list[str]:
    return names(await pods_of(env))
