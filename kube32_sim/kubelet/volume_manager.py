"""Track the volumes of a node's pods that must be attached, for `status.volumesInUse` and to delay the pods' start."""

from __future__ import annotations

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.csi import find_csi_volume, requires_attachment
from kube32_sim.client import Client, Resource
from kube32_sim.kubelet.admission import FAILED_MOUNT, Rejection
from kube32_sim.kubelet.environment import get_claim_name, list_used_volumes

CLAIMS = Resource("", "v1", "persistentvolumeclaims")
VOLUMES = Resource("", "v1", "persistentvolumes")
DRIVERS = Resource("storage.k8s.io", "v1", "csidrivers")


async def list_attachable_volumes(client: Client, pod: JsonObject) -> tuple[str, ...]:
    """Return the unique names of the volumes that must be attached for a pod. Unbound claims are skipped."""
    names = []
    for volume in list_used_volumes(pod["spec"]):
        claim = await _find(client, CLAIMS, pod["metadata"]["namespace"], get_claim_name(pod, volume))
        bound = await _find(client, VOLUMES, "", get_nested(claim, "spec.volumeName"))
        source = find_csi_volume(bound["spec"]) if bound else None
        if source and requires_attachment(await _find(client, DRIVERS, "", source.driver)):
            names.append(source.unique_name)
    return tuple(names)


def check_attached(names: tuple[str, ...], node: JsonObject | None) -> Rejection | None:
    """Return a rejection unless the Node's status lists all of the named volumes as attached.

    As upstream, the kubelet waits silently. The attach/detach controller records the Events.
    """
    if names and not {entry["name"] for entry in get_nested(node, "status.volumesAttached") or ()}.issuperset(names):
        return Rejection(FAILED_MOUNT, "waiting for volumes to be attached", awaits_attachment=True)
    return None


async def _find(client: Client, resource: Resource, namespace: str, name: str | None) -> JsonObject | None:
    """Return an object, or None if it does not exist or `name` is empty."""
    try:
        return await client.get(resource, namespace, name) if name else None
    except ApiError as error:
        if error.code != 404:
            raise
        return None
