"""Check that the sources of a pod's volumes exist, and that its PersistentVolumes are attached and can be mounted."""

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import get_name, get_nested, has_controller
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import get_claim_name
from kube32_sim.apis.core.pod.token_volume import TOKEN_VOLUME_PREFIX
from kube32_sim.apis.csi import find_csi_volume, requires_attachment
from kube32_sim.client import CLAIMS, CSI_DRIVERS, SERVICE_ACCOUNTS, Client, Resource, find_object
from kube32_sim.kubelet.linux.start_checks.findings import build_mount_rejection
from kube32_sim.kubelet.linux.start_checks.inputs import find_bound_volume
from kube32_sim.kubelet.pods.missing_objects import handle_missing_object
from kube32_sim.kubelet.runtime.mounted_sources import iter_projection_sources
from kube32_sim.kubelet.runtime.pod_runtime import PodRuntime
from kube32_sim.kubelet.state.rejection import FAILED_MOUNT, Rejection
from kube32_sim.scheduler.kubernetes.volume_matching import is_accessible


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


async def check_volumes(runtime: PodRuntime, pod: JsonObject) -> Rejection | None:
    """Return a rejection for the first volume that a container uses and that cannot be mounted, or None."""
    namespace = pod["metadata"]["namespace"]
    for volume in list_used_volumes(pod["spec"]):
        ephemeral = "ephemeral" in volume
        claim = get_claim_name(pod, volume)
        if claim and (problem := await _check_claim(runtime.client, pod, claim, ephemeral=ephemeral)):
            message = f"Unable to attach or mount volumes: error processing PVC {namespace}/{claim}"
            return Rejection(FAILED_MOUNT, f"{message}: {problem}")
        sources = list(iter_projection_sources(volume))
        if "csi" in volume and (reference := volume["csi"].get("nodePublishSecretRef")):
            sources.append(("secret", reference))
        for kind, source in sources:
            if kind in ("configMap", "secret") and (
                problem := await _check_volume_source(runtime, "Secret" if kind == "secret" else "ConfigMap", source)
            ):
                return build_mount_rejection(volume["name"], problem)
    return None


async def check_service_account(client: Client, pod: JsonObject) -> Rejection | None:
    """Return a rejection if a pod's ServiceAccount has been deleted, so that its token volume cannot be filled.

    Pods do not wait for the default account, because `--controllers` can disable the controller that creates it.
    """
    name = pod["spec"].get("serviceAccountName") or "default"
    if name == "default":
        return None
    volume = next(
        (each for each in pod["spec"].get("volumes") or () if each["name"].startswith(TOKEN_VOLUME_PREFIX)), None
    )
    try:
        await client.get(SERVICE_ACCOUNTS, pod["metadata"]["namespace"], name)
    except ApiError as error:
        # Ignore other errors: a node's credentials may allow it to request a token, but not to read the account.
        if volume is not None and error.code == 404:
            return build_mount_rejection(volume["name"], f"failed to fetch token: {error.message}")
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


async def _check_volume_source(runtime: PodRuntime, kind: str, source: JsonObject) -> str:
    """Return why a ConfigMap or Secret cannot be mounted, or "". Assumptions are reported for the first container."""
    name = source.get("secretName") or source.get("name", "")
    if source.get("optional"):
        return ""
    container = runtime.pod["spec"]["containers"][0]["name"]
    try:
        obj = await runtime.client.get(Resource("", "v1", f"{kind.lower()}s"), runtime.key[0], name)
    except ApiError as error:
        problem = f'{kind.lower()} "{name}" not found' if error.code == 404 else error.message
        return "" if await handle_missing_object(runtime, container, kind, name) else problem
    keys = {*(obj.get("data") or ()), *(obj.get("binaryData") or ())}
    prefix = "references non-existent secret" if kind == "Secret" else "configmap references non-existent config"
    for item in source.get("items") or ():
        if item["key"] not in keys and not await handle_missing_object(runtime, container, kind, name, item["key"]):
            return f"{prefix} key: {item['key']}"
    return ""


async def list_attachable_volumes(client: Client, pod: JsonObject) -> tuple[str, ...]:
    """Return the unique names of the volumes that must be attached for a pod. Unbound claims are skipped."""
    names = []
    for volume in list_used_volumes(pod["spec"]):
        bound = await find_bound_volume(client, pod, volume)
        source = find_csi_volume(bound["spec"]) if bound else None
        if source and requires_attachment(await find_object(client, CSI_DRIVERS, "", source.driver)):
            names.append(source.unique_name)
    return tuple(names)


def check_attached(names: tuple[str, ...], node: JsonObject | None) -> Rejection | None:
    """Return a rejection unless the Node's status lists all of the named volumes as attached.

    As upstream, the kubelet waits silently. The attach/detach controller records the Events.
    """
    if names and not {entry["name"] for entry in get_nested(node, "status.volumesAttached") or ()}.issuperset(names):
        return Rejection(FAILED_MOUNT, "waiting for volumes to be attached", awaits_attachment=True)
    return None


async def check_mounts(client: Client, pod: JsonObject, node: JsonObject | None) -> Rejection | None:
    """Return a rejection if a PersistentVolume has the wrong volumeMode for a pod, or the node cannot access it."""
    for volume in list_used_volumes(pod["spec"]):
        bound = await find_bound_volume(client, pod, volume)
        if bound is None:
            continue
        mode = bound["spec"].get("volumeMode", "Filesystem")
        wrong_field = "volumeMounts" if mode == "Block" else "volumeDevices"
        if _is_listed_in(pod["spec"], wrong_field, volume["name"]):
            problem = f"volume {volume['name']} has volumeMode {mode}, but is specified in {wrong_field}"
            return Rejection(FAILED_MOUNT, f"Unable to attach or mount volumes: {problem}")
        if node is not None and not is_accessible(bound, node):
            operation = "MapVolume" if mode == "Block" else "MountVolume"
            problem = f'NodeAffinity check failed for volume "{get_name(bound)}" : no matching NodeSelectorTerms'
            return Rejection(FAILED_MOUNT, f"{operation}.{problem}")
    return None


def _is_listed_in(spec: JsonObject, field: str, name: str) -> bool:
    containers = (*(spec.get("initContainers") or ()), *spec["containers"])
    return any(entry["name"] == name for container in containers for entry in container.get(field) or ())
