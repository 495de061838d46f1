"""Check that the ConfigMaps, Secrets and keys in a pod's `env` and `envFrom` exist."""

from __future__ import annotations

from collections.abc import Iterator

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import Client, Resource
from kube32_sim.kubelet.admission import CONFIG_ERROR, Rejection

_KINDS = {
    "configMapRef": "ConfigMap",
    "configMapKeyRef": "ConfigMap",
    "secretRef": "Secret",
    "secretKeyRef": "Secret",
}


async def check_environment(client: Client, pod: JsonObject) -> Rejection | None:
    """Return a rejection for the first required object or key that cannot be read, or None."""
    namespace = pod["metadata"]["namespace"]
    objects: dict[tuple[str, str], JsonObject] = {}
    for container, kind, reference in _iter_required_references(pod["spec"]):
        name, key = reference.get("name", ""), reference.get("key")
        if (kind, name) not in objects:
            try:
                objects[kind, name] = await client.get(Resource("", "v1", f"{kind.lower()}s"), namespace, name)
            except ApiError as error:
                message = f'{kind.lower()} "{name}" not found' if error.code == 404 else error.message
                return Rejection(CONFIG_ERROR, message, container)
        if key is not None and key not in (objects[kind, name].get("data") or ()):
            return Rejection(CONFIG_ERROR, f"couldn't find key {key} in {kind} {namespace}/{name}", container)
    return None


def _iter_required_references(spec: JsonObject) -> Iterator[tuple[str, str, JsonObject]]:
    for container in (*(spec.get("initContainers") or ()), *spec["containers"]):
        values = [variable.get("valueFrom") or {} for variable in container.get("env") or ()]
        for source in (*(container.get("envFrom") or ()), *values):
            for field, reference in source.items():
                if field in _KINDS and reference and not reference.get("optional"):
                    yield container["name"], _KINDS[field], reference
