"""Check that the ConfigMaps, Secrets and keys that a pod's variables refer to exist, and that they can be expanded."""

from collections.abc import Iterator

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import Client, Resource
from kube32_sim.kubelet.pods.missing_objects import handle_missing_object
from kube32_sim.kubelet.runtime.pod_data import PodData, list_expanded_words
from kube32_sim.kubelet.runtime.pod_runtime import PodRuntime
from kube32_sim.kubelet.state.rejection import CONFIG_ERROR, Rejection

_FEW_SOURCES = 15  # Each ConfigMap or Secret has at most 1 MiB, so this many stay within the limit.
_KINDS = {
    "configMapRef": "ConfigMap",
    "configMapKeyRef": "ConfigMap",
    "secretRef": "Secret",
    "secretKeyRef": "Secret",
}


async def check_environment(runtime: PodRuntime, pod: JsonObject) -> tuple[Rejection, ...]:
    """Check the ConfigMaps, Secrets and keys that a pod's variables require, and the expansion of the variables.

    Return one rejection for each container that cannot be configured. Secrets that the simulator assumes to exist never
    cause a rejection. The data that was read becomes `environment_sources` in the pod's record.
    """
    sources: dict[tuple[str, str], JsonObject] = {}
    rejections = []
    for section in ("initContainers", "containers", "ephemeralContainers"):
        for container in pod["spec"].get(section) or ():
            problem = ""
            if "env" in container or "envFrom" in container:
                problem = await _check_references(runtime, container, sources)
            has_sub_paths = any("subPathExpr" in mount for mount in container.get("volumeMounts") or ())
            if not problem and (has_sub_paths or _may_be_too_large(container)):
                problem = await PodData(runtime).check_expansion(container, with_services=has_sub_paths)
            if problem:
                rejections.append(Rejection(CONFIG_ERROR, problem, container["name"]))
    runtime.record.environment_sources = sources or None
    return tuple(rejections)


def _may_be_too_large(container: JsonObject) -> bool:
    """Return whether a container can repeat a value, which is the only way for its variables to exceed their limit."""
    variables = container.get("env") or ()
    sources = container.get("envFrom") or ()
    if len(variables) + len(sources) > _FEW_SOURCES and (sources or any("valueFrom" in each for each in variables)):
        return True
    texts = (*(variable.get("value") or "" for variable in variables), *list_expanded_words(container))
    return any("prefix" in source for source in sources) or any("$(" in text for text in texts)


async def _check_references(
    runtime: PodRuntime, container: JsonObject, sources: dict[tuple[str, str], JsonObject]
) -> str:
    for kind, reference in _iter_references(container):
        problem = await _check_reference(runtime.client, runtime.key[0], kind, reference, sources)
        if not problem or reference.get("optional"):
            continue
        name = reference.get("name", "")
        key = reference["key"] if (f"{kind.lower()}s", name) in sources else ""
        if not await handle_missing_object(runtime, container["name"], kind, name, key):
            return problem
    return ""


async def _check_reference(
    client: Client, namespace: str, kind: str, reference: JsonObject, sources: dict[tuple[str, str], JsonObject]
) -> str:
    """Return why an object or one of its keys cannot be read, or "". `sources` caches `data` by resource and name."""
    name = reference.get("name", "")
    resource = f"{kind.lower()}s"
    if (resource, name) not in sources:
        try:
            obj = await client.get(Resource("", "v1", resource), namespace, name)
        except ApiError as error:
            return f'{kind.lower()} "{name}" not found' if error.code == 404 else error.message
        sources[resource, name] = obj.get("data") or {}
    key = reference.get("key")
    if key is not None and key not in sources[resource, name]:
        return f"couldn't find key {key} in {kind} {namespace}/{name}"
    return ""


def _iter_references(container: JsonObject) -> Iterator[tuple[str, JsonObject]]:
    values = [variable.get("valueFrom") or {} for variable in container.get("env") or ()]
    for source in (*(container.get("envFrom") or ()), *values):
        for field, reference in source.items():
            if field in _KINDS and reference:
                yield _KINDS[field], reference
