"""Check that the ConfigMaps, Secrets, keys and claims that a pod refers to exist."""

from __future__ import annotations

from collections.abc import Iterator

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import get_annotations, get_name, get_nested, has_controller
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.token_volume import TOKEN_VOLUME_PREFIX
from kube32_sim.apis.resource.pod_claims import is_reserved_for, list_claim_references
from kube32_sim.apis.sim.annotations import ASSUME_SECRETS, ASSUME_SECRETS_FOR, get_installation_name
from kube32_sim.client import CLAIMS, NAMESPACES, RESOURCE_CLAIMS, SERVICE_ACCOUNTS, Client, Resource
from kube32_sim.kubelet.admission import CONFIG_ERROR, FAILED_DEVICES, FAILED_MOUNT, Rejection
from kube32_sim.kubelet.runtime.pod_data import PodData
from kube32_sim.kubelet.runtime.pod_runtime import PodRuntime
from kube32_sim.kubelet.runtime.volumes import get_claim_name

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
    cause a rejection. The data that was read becomes `runtime.environment_sources`.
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
    runtime.environment_sources = sources or None
    return tuple(rejections)


async def _check_references(
    client: Client, pod: JsonObject, container: JsonObject, sources: dict[tuple[str, str], JsonObject]
) -> str:
    for kind, reference in _iter_required_references(container):
        problem = await _check_reference(client, pod["metadata"]["namespace"], kind, reference, sources)
        if problem and not (kind == "Secret" and await _is_assumed_secret(client, pod, reference.get("name", ""))):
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


async def _is_assumed_secret(client: Client, pod: JsonObject, name: str) -> bool:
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


def list_used_volumes(spec: JsonObject) -> list[JsonObject]:
    """Return the volumes of a pod that one of its containers mounts or uses as a device, except the token volume.

    Pods do not wait for the token volume's CA certificate, because `--controllers` can disable its publisher.
    """
    volumes = [volume for volume in spec.get("volumes") or () if not volume["name"].startswith(TOKEN_VOLUME_PREFIX)]
    if not volumes:
        return []
    used = {
        mount["name"]
        for container in (*(spec.get("initContainers") or ()), *spec["containers"])
        for mount in (*(container.get("volumeMounts") or ()), *(container.get("volumeDevices") or ()))
    }
    return [volume for volume in volumes if volume["name"] in used]


async def check_volumes(client: Client, pod: JsonObject) -> Rejection | None:
    """Return a rejection for the first volume that a container uses and that cannot be mounted, or None."""
    namespace = pod["metadata"]["namespace"]
    for volume in list_used_volumes(pod["spec"]):
        ephemeral = "ephemeral" in volume
        claim = get_claim_name(pod, volume)
        if claim and (problem := await _check_claim(client, pod, claim, ephemeral=ephemeral)):
            message = f"Unable to attach or mount volumes: error processing PVC {namespace}/{claim}"
            return Rejection(FAILED_MOUNT, f"{message}: {problem}")
        for source in (volume, *((volume.get("projected") or {}).get("sources") or ())):
            for kind in ("configMap", "secret"):
                if source.get(kind) and (
                    problem := await _check_volume_source(client, pod, kind.lower(), source[kind])
                ):
                    return Rejection(
                        FAILED_MOUNT, f'MountVolume.SetUp failed for volume "{volume["name"]}" : {problem}'
                    )
    return None


async def _check_claim(client: Client, pod: JsonObject, name: str, *, ephemeral: bool) -> str:
    """Return why a PersistentVolumeClaim cannot be mounted, or "" if it can.

    If `ephemeral` is set, the claim can be mounted only if the pod is its controller.
    """
    namespace = pod["metadata"]["namespace"]
    try:
        claim = await client.get(CLAIMS, namespace, name)
    except ApiError as error:
        return f"failed to fetch PVC from API server: {error.message}"
    if "deletionTimestamp" in claim["metadata"]:
        return "PVC is being deleted"
    if ephemeral and not has_controller(claim, pod["metadata"]["uid"]):
        return f"PVC {namespace}/{name} was not created for pod {namespace}/{get_name(pod)} (pod is not owner)"
    return "" if (claim.get("status") or {}).get("phase") == "Bound" else "PVC is not bound"


async def _check_volume_source(client: Client, pod: JsonObject, kind: str, source: JsonObject) -> str:
    """Return why a ConfigMap or Secret cannot be mounted, or ""."""
    name = source.get("secretName") or source.get("name", "")
    if source.get("optional"):
        return ""
    try:
        obj = await client.get(Resource("", "v1", f"{kind}s"), pod["metadata"]["namespace"], name)
    except ApiError as error:
        problem = f'{kind} "{name}" not found' if error.code == 404 else error.message
    else:
        keys = {*(obj.get("data") or ()), *(obj.get("binaryData") or ())}
        prefix = "references non-existent secret" if kind == "secret" else "configmap references non-existent config"
        problem = next(
            (f"{prefix} key: {item['key']}" for item in source.get("items") or () if item["key"] not in keys), ""
        )
    return "" if problem and kind == "secret" and await _is_assumed_secret(client, pod, name) else problem


async def check_resource_claims(client: Client, pod: JsonObject) -> Rejection | None:
    """Return a rejection unless all of a pod's ResourceClaims are reserved for it, which implies their allocation."""
    for reference in list_claim_references(pod):
        if problem := await _check_resource_claim(client, pod, reference.claim):
            message = f"Failed to prepare dynamic resources: prepare dynamic resources: {problem}"
            return Rejection(FAILED_DEVICES, message)
    return None


async def _check_resource_claim(client: Client, pod: JsonObject, name: str) -> str:
    metadata = pod["metadata"]
    if not name:
        return f'pod "{metadata["namespace"]}/{metadata["name"]}": ResourceClaim not created yet'
    try:
        claim = await client.get(RESOURCE_CLAIMS, metadata["namespace"], name)
    except ApiError as error:
        return f"fetch ResourceClaim {name}: {error.message}"
    if is_reserved_for(claim, metadata["uid"]):
        return ""
    user = f"pod {metadata['name']} ({metadata['uid']})"
    return f"{user} is not allowed to use ResourceClaim {name} ({claim['metadata']['uid']})"


def _iter_required_references(container: JsonObject) -> Iterator[tuple[str, JsonObject]]:
    values = [variable.get("valueFrom") or {} for variable in container.get("env") or ()]
    for source in (*(container.get("envFrom") or ()), *values):
        for field, reference in source.items():
            if field in _KINDS and reference and not reference.get("optional"):
                yield _KINDS[field], reference
