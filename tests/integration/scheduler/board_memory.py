"""Build pods that compete for the memory of boards, and list the pods that were preempted."""

from collections.abc import Iterable

from kube32_sim.apimachinery.types import JsonObject
from tests.support import objects

URGENT = 100
PRIORITY_CLASSES = [
    {"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": f"p{value}"}, "value": value}
    for value in (0, 10, URGENT)
]


def build_pod(
    name: str, memory: str = "", priority: int = 0, *, psram: int = 0, image: str = "app", **spec
) -> JsonObject:
    """Build a pod with the label `app=NAME`. `memory` is "REQUEST" or "REQUEST/LIMIT", and all sizes are in Ki."""
    resources = {"requests": {}, "limits": {}}
    for amounts, size in zip(resources.values(), filter(None, memory.split("/")), strict=False):
        amounts["memory"] = f"{size}Ki"
    if psram:
        for amounts in resources.values():
            amounts["esp32.io/psram"] = f"{psram}Ki"
    containers = [objects.container(image=image, resources=resources)]
    pod = objects.named_pod(name, containers=containers, priorityClassName=f"p{priority}", **spec)
    return objects.with_metadata(pod, labels={"app": name})


def replicate(pod: JsonObject, replicas: int) -> JsonObject:
    """Build a Deployment with the name and the spec of a pod."""
    name = pod["metadata"]["name"]
    return objects.deployment_manifest(name, replicas, template=objects.pod_template(name, **pod["spec"]))


def list_victims(events: Iterable[JsonObject], field: str = "name") -> list[str]:
    """Return the name, or the `uid`, of the victim of each eviction."""
    return sorted(event["involvedObject"][field] for event in events if event["reason"] == "Preempted")
