"""Check that the ConfigMaps, Secrets and keys that a pod's variables refer to exist."""

from __future__ import annotations

from collections.abc import Iterator

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import get_annotations, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import ASSUME_SECRETS, ASSUME_SECRETS_FOR, get_installation_name
from kube32_sim.client import NAMESPACES, SERVICE_ACCOUNTS, Client, Resource
from kube32_sim.kubelet.runtime.pod_data import PodData
from kube32_sim.kubelet.runtime.pod_runtime import PodRuntime
from kube32_sim.kubelet.state.rejection import CONFIG_ERROR, Rejection

CERTIFICATES = Resource("cert-manager.io", "v1", "certificates")
_KINDS = {
    "configMapRef": "ConfigMap",
    "configMapKeyRef": "ConfigMap",
    "secretRef": "Secret",
    "secretKeyRef": "Secret",
}


async def check_environment(runtime: PodRuntime, pod: JsonObject) -> tuple[Rejection, ...]:
    """Check the ConfigMaps, Secrets and keys that a pod's variables require, and the sub-paths that use the variables.

    Return one rejection for each container that cannot be configured. Secrets that the simulator assumes to exist never
    cause a rejection. The data that was read becomes `environment_sources` in the pod's record.
    """
    client = runtime.client
    sources: dict[tuple[str, str], JsonObject] = {}
    rejections = []
    for section in ("initContainers", "containers", "ephemeralContainers"):
        for container in pod["spec"].get(section) or ():
            problem = ""
            if "env" in container or "envFrom" in container:
                problem = await _check_references(client, pod, container, sources)
            if not problem and any("subPathExpr" in mount for mount in container.get("volumeMounts") or ()):
                problem = await PodData(runtime).check_sub_paths(container)
            if problem:
                rejections.append(Rejection(CONFIG_ERROR, problem, container["name"]))
    runtime.record.environment_sources = sources or None
    return tuple(rejections)


async def _check_references(
    client: Client, pod: JsonObject, container: JsonObject, sources: dict[tuple[str, str], JsonObject]
) -> str:
    for kind, reference in _iter_references(container):
        problem = await _check_reference(client, pod["metadata"]["namespace"], kind, reference, sources)
        if not problem or reference.get("optional"):
            continue
        if not (kind == "Secret" and await is_assumed_secret(client, pod, reference.get("name", ""))):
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


async def is_assumed_secret(client: Client, pod: JsonObject, name: str) -> bool:
    """Return whether a pod may start although the Secret `name`, or a key in it, is missing.

    Simulated containers cannot create Secrets. A Secret is therefore assumed to exist if the namespace's annotations
    allow that or a cert-manager Certificate names the Secret, unless the `ASSUME_SECRETS` annotation forbids it.
    """
    namespace = pod["metadata"]["namespace"]
    try:
        annotations = get_annotations(await client.get(NAMESPACES, "", namespace))
        if ASSUME_SECRETS in annotations:
            return bool(annotations[ASSUME_SECRETS] == "true")
        if installations := annotations.get(ASSUME_SECRETS_FOR):
            account = await client.get(SERVICE_ACCOUNTS, namespace, pod["spec"].get("serviceAccountName", "default"))
            if get_installation_name(pod, account) in installations.split(","):
                return True
        certificates = await client.list(CERTIFICATES, namespace)  # 404 unless cert-manager is installed
        return any(get_nested(certificate, "spec.secretName") == name for certificate in certificates.items)
    except ApiError:
        return False


def _iter_references(container: JsonObject) -> Iterator[tuple[str, JsonObject]]:
    values = [variable.get("valueFrom") or {} for variable in container.get("env") or ()]
    for source in (*(container.get("envFrom") or ()), *values):
        for field, reference in source.items():
            if field in _KINDS and reference:
                yield _KINDS[field], reference
