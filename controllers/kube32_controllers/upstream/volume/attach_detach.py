"""Attach CSI volumes to the nodes of the pods that use them, and detach them afterwards.

Follows `pkg/controller/volume/attachdetach` and `pkg/volume/csi/csi_attacher.go` of Kubernetes 1.36.

`AttachDetachController` follows kube-controller-manager: it creates and deletes VolumeAttachments, and lists the
attached volumes in each Node's status. `CSIAttacher` stands in for the drivers that act on the VolumeAttachments.
"""

import hashlib
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from kube32_controllers.common.util.status import build_status_patch
from kube32_controllers.common.volume_protection import PodsByClaim, iter_pod_claim_names
from kube32_controllers.upstream.node_lifecycle import has_out_of_service_taint
from kube32_controllers.upstream.volume.provisioner import plan_sidecar_finalizer_removal
from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.meta import get_name, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.core.node_state import is_node_ready
from kube32_sim.apis.core.pod.state import is_finished, is_terminating
from kube32_sim.apis.csi import UNIQUE_NAME_PREFIX, CSIVolume, find_csi_volume, requires_attachment
from kube32_sim.client import CLAIMS, CSI_DRIVERS, NODES, PODS, VOLUME_ATTACHMENTS, VOLUMES, Resource
from kube32_sim.client.runtime.controller import (
    Action,
    Controller,
    Create,
    Delete,
    Emit,
    Lister,
    Patch,
    ReconcileResult,
    build_object_reference,
)
from kube32_sim.scheduler.kubernetes.volume_matching import allows_multiple_nodes

COMPONENT = "attachdetach-controller"
ATTACH_TIMEOUT = 120.0  # seconds until an attachment that no driver completes is reported
MAX_UNMOUNT_WAIT = 360.0  # seconds until a volume is detached from an unhealthy node that still uses it
_MANAGED_NAME = re.compile("csi-[0-9a-f]{64}")  # VolumeAttachments with other names belong to clients


def build_attachment_name(volume: CSIVolume, node: str) -> str:
    return "csi-" + hashlib.sha256(f"{volume.handle}{volume.driver}{node}".encode()).hexdigest()


@dataclass(slots=True)
class Attachment:
    """What the controller remembers about one volume on one node, until the volume is detached.

    Attributes:
        name: Name of the VolumeAttachment.
        unique_name: The volume's name in the Node's status, or "" if no pod has needed the volume yet.
        unwanted_since: Unix time since which no pod on the node has needed the volume, or None.
        reported: The last failure that was recorded as an Event.
    """

    name: str
    unique_name: str = ""
    unwanted_since: float | None = None
    reported: str = ""


@dataclass(slots=True)
class Plan:
    """The actions for one volume, and the Unix times at which one of its timeouts expires."""

    actions: list[Action] = field(default_factory=list)
    deadlines: list[float] = field(default_factory=list)


class AttachDetachController(Controller):
    """Reconciles the attachments of each PersistentVolume, whose name is the key."""

    watches = (VOLUMES, CLAIMS, PODS, NODES, VOLUME_ATTACHMENTS, CSI_DRIVERS)

    def __init__(self) -> None:
        self._pods = PodsByClaim()
        self._attachments: dict[str, dict[str, Attachment]] = {}  # by key and node
        self._keys_by_node: dict[str, set[str]] = {}  # the reverse index of `_attachments`

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        spec = obj.get("spec", {})
        if resource == PODS:
            self._pods.observe(obj, lister)
            claims = (lister.get(CLAIMS, obj["metadata"]["namespace"], name) for name in iter_pod_claim_names(obj))
            return [claim["spec"]["volumeName"] for claim in claims if claim and claim["spec"].get("volumeName")]
        if resource == CLAIMS:
            return [spec["volumeName"]] if spec.get("volumeName") else []
        if resource == NODES:
            return self._list_unsettled_keys(obj)
        if resource == CSI_DRIVERS:
            return map(get_name, lister.list(VOLUMES))
        if resource == VOLUMES:
            return [get_name(obj)]
        key = spec["source"].get("persistentVolumeName")
        if not key or not _MANAGED_NAME.fullmatch(get_name(obj)):
            return []
        self._track(key, spec["nodeName"], get_name(obj))
        return [key]

    def _list_unsettled_keys(self, node: JsonObject) -> Iterator[str]:
        """Yield the keys of the volumes that are on their way to or from a node."""
        attached = {entry["name"] for entry in get_nested(node, "status.volumesAttached") or ()}
        for key in sorted(self._keys_by_node.get(get_name(node), ())):
            state = self._attachments[key][get_name(node)]
            if state.unwanted_since is not None or state.unique_name not in attached:
                yield key

    def _track(self, key: str, node: str, name: str) -> Attachment:
        self._keys_by_node.setdefault(node, set()).add(key)
        return self._attachments.setdefault(key, {}).setdefault(node, Attachment(name))

    def _forget(self, key: str, node: str) -> None:
        del self._attachments[key][node]
        if not self._attachments[key]:
            del self._attachments[key]
        self._keys_by_node[node].discard(key)
        if not self._keys_by_node[node]:
            del self._keys_by_node[node]

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        volume = lister.get(VOLUMES, "", key)
        consumers = self._find_consumers(volume, lister) if volume else {}
        plan = Plan()
        for node in sorted(self._attachments.get(key, {}).keys() - consumers.keys()):
            self._detach(key, node, plan, lister, now)
        if volume is not None:
            for node in consumers:
                self._attach(volume, node, consumers, plan, lister, now)
        return ReconcileResult(tuple(plan.actions), min(plan.deadlines, default=None))

    def _find_consumers(self, volume: JsonObject, lister: Lister) -> dict[str, list[JsonObject]]:
        """Return the pods that need a volume to be attached, by node."""
        source = find_csi_volume(volume["spec"])
        if source is None or not requires_attachment(lister.get(CSI_DRIVERS, "", source.driver)):
            return {}
        reference = volume["spec"].get("claimRef", {})
        claim = lister.get(CLAIMS, reference.get("namespace", ""), reference.get("name", ""))
        if get_nested(claim, "status.phase") != "Bound" or get_nested(claim, "spec.volumeName") != get_name(volume):
            return {}
        consumers = defaultdict[str, list[JsonObject]](list)
        for pod in self._pods.iter_pods(reference["namespace"], reference["name"], lister):
            if pod["spec"].get("nodeName") and not _has_stopped(pod):
                consumers[pod["spec"]["nodeName"]].append(pod)
        return consumers

    def _attach(
        self,
        volume: JsonObject,
        node_name: str,
        consumers: dict[str, list[JsonObject]],
        plan: Plan,
        lister: Lister,
        now: float,
    ) -> None:
        """Plan the next step toward attaching a volume to a node."""
        key = get_name(volume)
        source = find_csi_volume(volume["spec"])
        assert source is not None
        pods = consumers[node_name]
        state = self._track(key, node_name, build_attachment_name(source, node_name))
        state.unique_name = source.unique_name
        state.unwanted_since = None
        node = lister.get(NODES, "", node_name)
        if node is None:
            return
        attachment = lister.get(VOLUME_ATTACHMENTS, "", state.name)
        cause = Cause(
            COMPONENT, "Attach", f"a pod on {node_name} uses the volume {key}", build_cause_ref("Pod", pods[0])
        )
        failure = ""
        if attachment is None:
            failure = self._find_multi_attach_error(volume, consumers, plan, lister)
            if not failure:
                spec = {"attacher": source.driver, "nodeName": node_name, "source": {"persistentVolumeName": key}}
                plan.actions.append(
                    Create(VOLUME_ATTACHMENTS, "", {"metadata": {"name": state.name}, "spec": spec}, cause=cause)
                )
        elif is_terminating(attachment):
            return  # The volume is attached again once the detachment has finished.
        elif get_nested(attachment, "status.attached"):
            attached = get_nested(node, "status.volumesAttached") or []
            if not any(entry["name"] == source.unique_name for entry in attached):
                entry = {"name": source.unique_name, "devicePath": ""}
                plan.actions.append(_build_node_patch(node, [*attached, entry], cause))
                message = f'AttachVolume.Attach succeeded for volume "{key}" '
                plan.actions += _build_events(pods, "Normal", "SuccessfulAttachVolume", message)
        else:
            deadline = parse_time(attachment["metadata"]["creationTimestamp"]) + ATTACH_TIMEOUT
            error = get_nested(attachment, "status.attachError.message")
            if not error and now < deadline:
                plan.deadlines.append(deadline)
            else:
                waited_for = f"external-attacher of {source.driver} CSI driver to attach volume {source.handle}"
                error = error or f"timed out waiting for {waited_for}"
                failure = f'AttachVolume.Attach failed for volume "{key}" : {error}'
        # A Multi-Attach error is reported once, although its wording changes when the other pods are gone.
        summary = "Multi-Attach" if failure and attachment is None else failure
        if summary and summary != state.reported:
            plan.actions += _build_events(pods, "Warning", "FailedAttachVolume", failure)
        state.reported = summary

    def _find_multi_attach_error(
        self, volume: JsonObject, consumers: dict[str, list[JsonObject]], plan: Plan, lister: Lister
    ) -> str:
        """Return why a volume cannot be attached to one more node, or ""."""
        if allows_multiple_nodes(volume):
            return ""
        holders = [
            node
            for node, state in self._attachments[get_name(volume)].items()
            if lister.exists(VOLUME_ATTACHMENTS, "", state.name)
        ]
        holders += [action.obj["spec"]["nodeName"] for action in plan.actions if isinstance(action, Create)]
        if not holders:
            return ""
        prefix = f'Multi-Attach error for volume "{get_name(volume)}" Volume is already'
        if users := [get_name(pod) for node in holders for pod in consumers.get(node, ())]:
            return f"{prefix} used by pod(s) {', '.join(users)}"
        return f"{prefix} exclusively attached to one node and can't be attached to another"

    def _detach(self, key: str, node_name: str, plan: Plan, lister: Lister, now: float) -> None:
        """Plan to detach a volume from a node, unless the node's kubelet may still have it mounted."""
        state = self._attachments[key][node_name]
        node = lister.get(NODES, "", node_name) or {}
        attachment = lister.get(VOLUME_ATTACHMENTS, "", state.name)

        def is_this_volume(unique_name: str) -> bool:
            # The PersistentVolume may be gone, but the attachment's name is derived from the same values.
            driver, _, handle = unique_name.removeprefix(UNIQUE_NAME_PREFIX).partition("^")
            return build_attachment_name(CSIVolume(driver, handle), node_name) == state.name

        attached = get_nested(node, "status.volumesAttached") or []
        others = [entry for entry in attached if not is_this_volume(entry["name"])]
        owner = get_nested(attachment, "spec.source.persistentVolumeName")
        if (attachment is None and others == attached) or owner not in (None, key):
            # It is detached, or another PersistentVolume with the same handle has taken over.
            self._forget(key, node_name)
            return
        if state.unwanted_since is None:
            state.unwanted_since = now
        reason = "Detach"
        if any(map(is_this_volume, get_nested(node, "status.volumesInUse") or ())):
            reason = "ForceDetach"
            deadline = state.unwanted_since + MAX_UNMOUNT_WAIT
            if not has_out_of_service_taint(node):
                if is_node_ready(node):
                    return
                if now < deadline:
                    plan.deadlines.append(deadline)
                    return
        cause = Cause(COMPONENT, reason, f"no pod on {node_name} uses the volume {key}")
        if others != attached:  # Update the Node first, so that its kubelet does not mount a volume that is leaving.
            plan.actions.append(_build_node_patch(node, others, cause))
        if attachment is not None and not is_terminating(attachment):
            plan.actions.append(Delete(VOLUME_ATTACHMENTS, "", state.name, attachment["metadata"]["uid"], cause=cause))


class CSIAttacher(Controller):
    """Completes every attachment and detachment at once, as the external-attacher of any CSI driver would."""

    watches = (VOLUME_ATTACHMENTS,)

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        return [get_name(obj)] if _MANAGED_NAME.fullmatch(get_name(obj)) else []

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        attachment = lister.get(VOLUME_ATTACHMENTS, "", key)
        if attachment is None:
            return ReconcileResult()
        if not is_terminating(attachment):
            return ReconcileResult(
                (build_status_patch(VOLUME_ATTACHMENTS, attachment, attached=True, attachError=None),)
            )
        return ReconcileResult(tuple(plan_sidecar_finalizer_removal(VOLUME_ATTACHMENTS, attachment)))


def _has_stopped(pod: JsonObject) -> bool:
    """Return whether a pod has finished, or is terminating and has no running container."""
    if is_finished(pod) or not is_terminating(pod):
        return is_finished(pod)
    fields = ("initContainerStatuses", "containerStatuses", "ephemeralContainerStatuses")
    states = [status.get("state", {}) for name in fields for status in pod["status"].get(name, ())]
    return all("waiting" in state or "terminated" in state for state in states)


def _build_node_patch(node: JsonObject, attached: list[JsonObject], cause: Cause) -> Patch:
    return Patch(NODES, "", get_name(node), {"status": {"volumesAttached": attached or None}}, "status", cause=cause)


def _build_events(pods: list[JsonObject], event_type: str, reason: str, message: str) -> Iterator[Emit]:
    for pod in pods:
        yield Emit(build_object_reference("v1", "Pod", pod), event_type, reason, message, COMPONENT)
