"""Create volumes as kind's local-path provisioner does. No directories are created."""

from __future__ import annotations

from collections.abc import Iterator

from kube32_controllers.common.volume_protection import VOLUMES
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.apis.default_classes import LOCAL_PROVISIONER
from kube32_sim.client import NODES
from kube32_sim.client.runtime.controller import Action, Create, Emit, Lister, build_object_reference
from kube32_sim.scheduler.interface import SELECTED_NODE

PROVISIONED_BY = "pv.kubernetes.io/provisioned-by"
_HOSTNAME = "kubernetes.io/hostname"


def plan_provisioning(claim: JsonObject, storage_class: JsonObject, lister: Lister) -> Iterator[Action]:
    """Yield the action that creates a volume for the claim, or a warning event if the claim is unsupported.

    The volume is pinned to the node that the scheduler selected, if any. No volume is created if it already exists or
    the claim is terminating.
    """
    reference = build_object_reference("v1", "PersistentVolumeClaim", claim)
    wanted = claim["spec"]
    name = f"pvc-{reference['uid']}"
    class_name = storage_class["metadata"]["name"]

    def build_failure_event(error: str) -> Emit:
        message = f'failed to provision volume with StorageClass "{class_name}": {error}'
        return Emit(reference, "Warning", "ProvisioningFailed", message, LOCAL_PROVISIONER)

    if error := _find_unsupported_reason(wanted):
        yield build_failure_event(error)
        return
    if is_terminating(claim) or lister.get(VOLUMES, "", name):
        return
    path = f"/var/local-path-provisioner/{name}_{reference['namespace']}_{reference['name']}"
    spec: JsonObject = {
        "accessModes": list(wanted["accessModes"]),
        "capacity": {"storage": wanted["resources"]["requests"]["storage"]},
        "claimRef": reference,
        "hostPath": {"path": path, "type": "DirectoryOrCreate"},
        "persistentVolumeReclaimPolicy": storage_class.get("reclaimPolicy", "Delete"),
        "storageClassName": class_name,
    }
    node = lister.get(NODES, "", get_annotations(claim).get(SELECTED_NODE, ""))
    if node and (hostname := node["metadata"].get("labels", {}).get(_HOSTNAME)):
        term = {"matchExpressions": [{"key": _HOSTNAME, "operator": "In", "values": [hostname]}]}
        spec["nodeAffinity"] = {"required": {"nodeSelectorTerms": [term]}}
    volume = {"metadata": {"name": name, "annotations": {PROVISIONED_BY: LOCAL_PROVISIONER}}, "spec": spec}
    message = f"Successfully provisioned volume {name}"
    succeeded = Emit(reference, "Normal", "ProvisioningSucceeded", message, LOCAL_PROVISIONER)
    yield Create(VOLUMES, "", volume, success_event=succeeded, failure_event=build_failure_event("{error}"))


def _find_unsupported_reason(spec: JsonObject) -> str:
    if not set(spec["accessModes"]) <= {"ReadWriteOnce", "ReadWriteOncePod"}:
        return "spec.accessModes must be ReadWriteOnce or ReadWriteOncePod"
    if spec.get("volumeMode") == "Block":
        return "spec.volumeMode must be Filesystem"
    for key in ("selector", "volumeAttributesClassName"):
        if spec.get(key):
            return f"spec.{key} is not supported"
    return ""
