"""Read the API objects that the start checks need, so that the checks themselves are pure."""

from collections.abc import Mapping
from typing import NamedTuple

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import get_claim_name
from kube32_sim.client import CLAIMS, CSI_DRIVERS, CSI_NODES, SECRETS, VOLUMES, Client, Resource, find_object
from kube32_sim.kubelet.runtime.mounted_sources import SourceKey, SourceVersions, list_mounted_sources

_RUNTIME_CLASSES = Resource("node.k8s.io", "v1", "runtimeclasses")


class VolumeInputs(NamedTuple):
    """A volume of a pod and the objects behind it.

    Attributes:
        source: The entry of the pod's `volumes`, or the spec of the PersistentVolume that its claim is bound to.
        is_provisioned: A provisioner has created the PersistentVolume, which shows that its storage exists.
        driver, csi_node: For a CSI volume, the CSIDriver and the node's CSINode, if they exist.
    """

    name: str
    source: JsonObject
    is_provisioned: bool = False
    driver: JsonObject | None = None
    csi_node: JsonObject | None = None


async def find_bound_volume(client: Client, pod: JsonObject, volume: JsonObject) -> JsonObject | None:
    """Return the PersistentVolume behind one of a pod's volumes, if there is one."""
    if "persistentVolumeClaim" not in volume and "ephemeral" not in volume:
        return None
    claim = await find_object(client, CLAIMS, pod["metadata"]["namespace"], get_claim_name(pod, volume))
    return await find_object(client, VOLUMES, "", get_nested(claim, "spec.volumeName"))


async def read_volume(client: Client, pod: JsonObject, volume: JsonObject) -> VolumeInputs:
    inputs = VolumeInputs(volume["name"], volume)
    if bound := await find_bound_volume(client, pod, volume):
        annotations: Mapping[str, str] = bound["metadata"].get("annotations") or {}
        inputs = VolumeInputs(
            bound["metadata"]["name"], bound["spec"], "pv.kubernetes.io/provisioned-by" in annotations
        )
    if csi := inputs.source.get("csi"):
        return inputs._replace(
            driver=await find_object(client, CSI_DRIVERS, "", csi["driver"]),
            csi_node=await find_object(client, CSI_NODES, "", pod["spec"]["nodeName"]),
        )
    return inputs


async def read_mounted_sources(client: Client, pod: JsonObject) -> SourceVersions:
    """Return the ConfigMaps and Secrets of a pod's volumes. One that cannot be read is None."""
    sources: dict[SourceKey, JsonObject | None] = {}
    for resource, name in list_mounted_sources(pod):
        try:
            sources[resource, name] = await client.get(Resource("", "v1", resource), pod["metadata"]["namespace"], name)
        except ApiError:
            sources[resource, name] = None
    return sources


async def read_runtime_class(client: Client, pod: JsonObject) -> JsonObject | None:
    return await find_object(client, _RUNTIME_CLASSES, "", pod["spec"].get("runtimeClassName"))


async def list_missing_pull_secrets(client: Client, pod: JsonObject) -> list[str]:
    missing = []
    for name in filter(None, (reference.get("name") for reference in pod["spec"].get("imagePullSecrets") or ())):
        try:
            await client.get(SECRETS, pod["metadata"]["namespace"], name)
        except ApiError:
            missing.append(name)
    return missing
