"""Expand the volume of a claim whose storage request has grown. The keys are the claims' `NAMESPACE/NAME`.

Follows `pkg/controller/volume/expand` of Kubernetes 1.36. `CSIResizer` stands in for CSI's external-resizer, which is a
separate project.
"""

from collections.abc import Collection, Iterable, Iterator

from kube32_controllers.common.util.status import build_status_patch
from kube32_controllers.common.volume_protection import PodsByClaim, iter_pod_claim_names
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.meta import (
    find_condition,
    get_annotations,
    get_conditions,
    get_name,
    get_namespaced_name,
    get_nested,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.csi import PROVISIONED_BY, find_csi_volume, format_provisioner_remedy, is_simulated
from kube32_sim.client import CLAIMS, PODS, VOLUMES, Resource
from kube32_sim.client.runtime.controller import (
    Action,
    Controller,
    Emit,
    Lister,
    Patch,
    ReconcileResult,
    build_object_reference,
)
from kube32_sim.scheduler.kubernetes.requests import parse_amounts
from kube32_sim.scheduler.kubernetes.volume_matching import get_requested_bytes

RESIZING = "Resizing"
RESIZE_PENDING = "FileSystemResizePending"
_PENDING_MESSAGE = "Waiting for user to (re-)start a pod to finish file system resize of volume on node."


class VolumeExpander(Controller):
    """Reports that a claim waits for an external resizer, which is all that kube-controller-manager does."""

    watches = (CLAIMS,)

    def __init__(self) -> None:
        self._requests: dict[str, int] = {}  # the last request of each claim that is too small, in bytes

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        claim = lister.get_by_key(CLAIMS, key)
        if claim is None or not _needs_expansion(claim):
            self._requests.pop(key, None)
            return ReconcileResult()
        if self._requests.get(key) == get_requested_bytes(claim):
            return ReconcileResult()
        self._requests[key] = get_requested_bytes(claim)
        message = "waiting for an external controller to expand this PVC"
        return ReconcileResult((_build_event(claim, "Normal", "ExternalExpanding", message, "volume_expand"),))


class CSIResizer(Controller):
    """Expands the volumes of simulated provisioners, as an external-resizer and then a kubelet would.

    `provisioners` is the value of `--storage-provisioner`.
    """

    watches = (CLAIMS, PODS)

    def __init__(self, provisioners: Collection[str]) -> None:
        self._provisioners = provisioners
        self._pods = PodsByClaim()

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        if resource == CLAIMS:
            return [get_namespaced_name(obj)]
        self._pods.observe(obj, lister)
        return [f"{obj['metadata']['namespace']}/{name}" for name in iter_pod_claim_names(obj)]

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        namespace, name = key.split("/")
        claim = lister.get(CLAIMS, namespace, name)
        if claim is None or not _needs_expansion(claim):
            return ReconcileResult()
        volume = lister.get(VOLUMES, "", claim["spec"]["volumeName"])
        if volume is None:
            return ReconcileResult()
        source = find_csi_volume(volume["spec"])
        driver = get_annotations(volume).get(PROVISIONED_BY, source.driver if source else "")
        if not is_simulated(driver, self._provisioners):
            remedy = format_provisioner_remedy(driver)
            warning = _build_event(claim, "Warning", "ResizerNotSimulated", remedy, "kube32-sim")
            return ReconcileResult((warning,) if source else ())
        is_pending = bool(find_condition(claim, RESIZE_PENDING))
        if not is_pending or _parse_storage(volume["spec"]["capacity"]) < get_requested_bytes(claim):
            return ReconcileResult(tuple(_plan_volume_expansion(claim, volume, driver, format_rfc3339(now))))
        # Only a node that has mounted the volume can grow its file system.
        pods = self._pods.iter_pods(namespace, name, lister)
        pod = next((pod for pod in pods if pod["status"].get("phase") == "Running"), None)
        return ReconcileResult(tuple(_plan_node_expansion(claim, volume, pod)) if pod else ())


def _plan_volume_expansion(claim: JsonObject, volume: JsonObject, driver: str, now: str) -> Iterator[Action]:
    """Yield the external-resizer's actions: enlarge the PersistentVolume, and leave the rest to a node."""
    name = get_name(volume)
    size = {"storage": claim["spec"]["resources"]["requests"]["storage"]}
    component = f"external-resizer {driver}"
    message = f"the claim now requests {size['storage']}"
    cause = Cause(component, RESIZING, message, build_cause_ref("PersistentVolumeClaim", claim))
    yield _build_event(claim, "Normal", RESIZING, f"External resizer is resizing volume {name}", component)
    if _parse_storage(volume["spec"]["capacity"]) < get_requested_bytes(claim):
        yield Patch(VOLUMES, "", name, {"spec": {"capacity": size}}, cause=cause)
    conditions = [
        *_list_other_conditions(claim),
        {"type": RESIZING, "status": "True", "lastTransitionTime": now},
        {"type": RESIZE_PENDING, "status": "True", "lastTransitionTime": now, "message": _PENDING_MESSAGE},
    ]
    yield build_status_patch(
        CLAIMS,
        claim,
        allocatedResources=size,
        allocatedResourceStatuses={"storage": "NodeResizePending"},
        conditions=conditions,
    )
    message = "Require file system resize of volume on node"
    yield _build_event(claim, "Normal", "FileSystemResizeRequired", message, component)


def _plan_node_expansion(claim: JsonObject, volume: JsonObject, pod: JsonObject) -> Iterator[Action]:
    """Yield the kubelet's actions, which complete an expansion."""
    yield build_status_patch(
        CLAIMS,
        claim,
        capacity=dict(volume["spec"]["capacity"]),
        allocatedResourceStatuses=None,
        conditions=_list_other_conditions(claim) or None,
    )
    reason = "FileSystemResizeSuccessful"
    message = (
        f'MountVolume.NodeExpandVolume succeeded for volume "{get_name(volume)}" {pod["spec"].get("nodeName", "")}'
    )
    yield _build_event(claim, "Normal", reason, message, "kubelet")
    yield Emit(build_object_reference("v1", "Pod", pod), "Normal", reason, message, "kubelet")


def _needs_expansion(claim: JsonObject) -> bool:
    if get_nested(claim, "status.phase") != "Bound" or not claim["spec"].get("volumeName"):
        return False
    return get_requested_bytes(claim) > _parse_storage(claim["status"].get("capacity", {}))


def _list_other_conditions(claim: JsonObject) -> list[JsonObject]:
    return [condition for condition in get_conditions(claim) if condition["type"] not in (RESIZING, RESIZE_PENDING)]


def _parse_storage(resources: JsonObject) -> int:
    return parse_amounts(resources).get("storage", 0)


def _build_event(claim: JsonObject, event_type: str, reason: str, message: str, component: str) -> Emit:
    return Emit(build_object_reference("v1", "PersistentVolumeClaim", claim), event_type, reason, message, component)
