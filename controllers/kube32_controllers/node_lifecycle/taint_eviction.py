"""Evict the pods of an unreachable node as kube32 does.

When a pod's toleration of `node.kubernetes.io/unreachable:NoExecute` expires, the pod is unbound and rescheduled
rather than deleted. No other taint causes evictions.
"""

from __future__ import annotations

from math import inf

from kube32_controllers.util.pod_conditions import build_disruption_condition
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, ObjectRef
from kube32_sim.apimachinery.util.clock import format_rfc3339
from kube32_sim.apis.core.pod.state import is_finished, is_terminating
from kube32_sim.client import PODS
from kube32_sim.client.runtime.controller import Action, Delete, Emit, Update, build_object_reference

UNREACHABLE = "node.kubernetes.io/unreachable"
NO_SCHEDULE, NO_EXECUTE = "NoSchedule", "NoExecute"
COMPONENT = "node-controller"
UNBIND = "unbind"  # in-process subresource that clears spec.nodeName, which the API forbids

_CLEARED_STATUS_FIELDS = (
    "podIP",
    "podIPs",
    "hostIP",
    "hostIPs",
    "startTime",
    "containerStatuses",
    "initContainerStatuses",
    "ephemeralContainerStatuses",
)
_KUBELET_CONDITIONS = frozenset(("Ready", "ContainersReady", "Initialized", "PodReadyToStartContainers"))


def tolerates(toleration: JsonObject, taint_key: str, value: str, effect: str = NO_EXECUTE) -> bool:
    """Return whether the toleration matches the taint with the given key, value and effect."""
    if toleration.get("effect") not in (None, "", effect):
        return False
    key, operator = toleration.get("key") or "", toleration.get("operator") or "Equal"
    if key not in ("", taint_key):
        return False
    return operator == "Exists" or (operator == "Equal" and key != "" and (toleration.get("value") or "") == value)


def compute_tolerated_seconds(pod: JsonObject, key: str = UNREACHABLE, value: str = "") -> float:
    """Return the number of seconds for which the pod tolerates the NoExecute taint with the given key and value.

    The first matching toleration applies. Return 0 if none matches, and infinity if the matching toleration has no
    tolerationSeconds.
    """
    for toleration in (pod.get("spec") or {}).get("tolerations") or ():
        if tolerates(toleration, key, value):
            seconds = toleration.get("tolerationSeconds")
            return inf if seconds is None else max(0.0, float(seconds))
    return 0.0


def is_eviction_exempt(pod: JsonObject) -> bool:
    """Return whether the pod belongs to a DaemonSet, or has finished and is not being deleted."""
    return is_daemon_pod(pod) or (is_finished(pod) and not is_terminating(pod))


def is_daemon_pod(pod: JsonObject) -> bool:
    """Return whether the pod is controlled by a DaemonSet or has the label `kube32.io/daemonset=true`."""
    labeled = (pod["metadata"].get("labels") or {}).get("kube32.io/daemonset") == "true"
    return labeled or any(map(_is_daemonset, pod["metadata"].get("ownerReferences") or ()))


def _is_daemonset(owner: JsonObject) -> bool:
    """Return whether the reference is to a controlling DaemonSet of the apps group."""
    group = str(owner.get("apiVersion", "")).partition("/")[0]
    return bool(owner.get("controller")) and owner.get("kind") == "DaemonSet" and group == "apps"


def compute_eviction_time(pod: JsonObject, time_added: float) -> float:
    """Return the Unix time at which to evict the pod, or infinity for never."""
    return inf if is_eviction_exempt(pod) else time_added + compute_tolerated_seconds(pod)


def build_unbound_pod(pod: JsonObject) -> JsonObject:
    """Return a copy of the pod that is unbound and Pending, with the kubelet's status fields cleared."""
    spec = {key: value for key, value in pod["spec"].items() if key != "nodeName"}
    status = {key: value for key, value in (pod.get("status") or {}).items() if key not in _CLEARED_STATUS_FIELDS}
    status["conditions"] = [
        entry for entry in status.get("conditions") or () if entry.get("type") not in _KUBELET_CONDITIONS
    ]
    return {**pod, "spec": spec, "status": status | {"phase": "Pending"}}


def build_evicted_pod(pod: JsonObject, reason: str, message: str, now: str) -> JsonObject:
    """Return an unbound copy of the pod whose only condition is DisruptionTarget with the given reason."""
    evicted = build_unbound_pod(pod)
    evicted["status"] |= {
        "reason": "Evicted",
        "message": message,
        "conditions": [build_disruption_condition(reason, message, now)],
    }
    return evicted


def build_eviction_actions(pod: JsonObject, node: str, reason: str, now: float) -> tuple[Action, ...]:
    """Return the actions that evict a pod from an unreachable node by unbinding the pod.

    A terminating pod is force-deleted instead, unless its grace period is already zero.
    """
    metadata = pod["metadata"]
    namespace, name, uid = metadata["namespace"], metadata["name"], metadata["uid"]
    node_ref = ObjectRef("Node", "", node)
    if is_terminating(pod):
        force_deleted = metadata.get("deletionGracePeriodSeconds") == 0
        cause = Cause(
            COMPONENT, "NodeUnreachable", f"the pod was terminating, and node {node} is unreachable", node_ref
        )
        return () if force_deleted else (Delete(PODS, namespace, name, uid, grace_period_seconds=0, cause=cause),)
    message = f"Node {node} is unreachable and the pod does not tolerate {UNREACHABLE}:{NO_EXECUTE} any longer"
    cause = Cause(COMPONENT, "Evicted", message, node_ref)
    return (
        Update(PODS, namespace, build_evicted_pod(pod, reason, message, format_rfc3339(now)), UNBIND, cause),
        Emit(build_object_reference("v1", "Pod", pod), "Warning", "Evicted", message, COMPONENT),
    )
