"""Check that the PersistentVolumes of a node's pods are attached and can be mounted, before the pods start."""

from __future__ import annotations

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import get_name, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.csi import find_csi_volume, requires_attachment
from kube32_sim.client import CLAIMS, CSI_DRIVERS, VOLUMES, Client, Resource
from kube32_sim.kubelet.admission import FAILED_MOUNT, Rejection
from kube32_sim.kubelet.environment import list_used_volumes
from kube32_sim.kubelet.runtime.volumes import get_claim_name
from kube32_sim.scheduler.kubernetes.volume_matching import is_accessible


async def list_attachable_volumes(client: Client, pod: JsonObject) -> tuple[str, ...]:
    """Return the unique names of the volumes that must be attached for a pod. Unbound claims are skipped."""
    names = []
    for volume in list_used_volumes(pod["spec"]):
        bound = await _find_bound_volume(client, pod, volume)
        source = find_csi_volume(bound["spec"]) if bound else None
        if source and requires_attachment(await _find(client, CSI_DRIVERS, "", source.driver)):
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
        bound = await _find_bound_volume(client, pod, volume)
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


async def _find_bound_volume(client: Client, pod: JsonObject, volume: JsonObject) -> JsonObject | None:
    claim = await _find(client, CLAIMS, pod["metadata"]["namespace"], get_claim_name(pod, volume))
    return await _find(client, VOLUMES, "", get_nested(claim, "spec.volumeName"))


async def _find(client: Client, resource: Resource, namespace: str, name: str | None) -> JsonObject | None:
    """Return an object, or None if it does not exist or `name` is empty."""
    try:
        return await client.get(resource, namespace, name) if name else None
    except ApiError as error:
        if error.code != 404:
            raise
        return None
