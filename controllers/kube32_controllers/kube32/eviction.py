"""Evict the pods of an unreachable node as kube32 does.

When a pod's toleration of `node.kubernetes.io/unreachable:NoExecute` expires, the pod is unbound and rescheduled
rather than deleted.
"""

from math import inf

from kube32_controllers.common.node_monitor import COMPONENT
from kube32_controllers.common.util.pod_conditions import build_disruption_condition
from kube32_controllers.common.util.unbinding import UNBIND, build_unbound_pod, may_unbind
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, ObjectRef
from kube32_sim.apis.core.pod.state import is_finished, is_terminating
from kube32_sim.apis.core.taints import NO_EXECUTE, UNREACHABLE, compute_tolerated_seconds
from kube32_sim.client import PODS
from kube32_sim.client.runtime.controller import Action, Delete, Emit, Patch, Update, build_object_reference


def compute_eviction_time(pod: JsonObject, time_added: float, *, keeps_tied_pods: bool = False) -> float:
    """Return the Unix time at which to evict the pod, or infinity for never."""
    is_settled = is_finished(pod) and not is_terminating(pod)
    if is_settled or not may_unbind(pod, keeps_tied_pods=keeps_tied_pods):
        return inf
    return time_added + compute_tolerated_seconds(pod)


def build_evicted_pod(pod: JsonObject, reason: str, message: str, now: str) -> JsonObject:
    """Return an unbound copy of the pod whose only condition is DisruptionTarget with the given reason."""
    evicted = build_unbound_pod(pod)
    evicted["status"] |= {
        "reason": "Evicted",
        "message": message,
        "conditions": [build_disruption_condition(reason, message, now)],
    }
    return evicted


def plan_failure_of_held_pod(pod: JsonObject) -> tuple[Action, ...]:
    """Return the patch that ends a terminating pod of an unreachable node, if a finalizer will outlast its deletion."""
    metadata = pod["metadata"]
    if not is_terminating(pod) or is_finished(pod) or not metadata.get("finalizers"):
        return ()
    patch = {"metadata": {"uid": metadata["uid"]}, "status": {"phase": "Failed", "reason": "NodeLost"}}
    return (Patch(PODS, metadata["namespace"], metadata["name"], patch, subresource="status"),)


def build_eviction_actions(pod: JsonObject, node: str, reason: str, now: float) -> tuple[Action, ...]:
    """Return the actions that evict a pod from an unreachable node by unbinding the pod.

    A terminating pod is force-deleted instead, unless its grace period is already zero.
    """
    metadata = pod["metadata"]
    namespace = metadata["namespace"]
    name = metadata["name"]
    uid = metadata["uid"]
    node_ref = ObjectRef("Node", "", node)
    if is_terminating(pod):
        if metadata.get("deletionGracePeriodSeconds") == 0:
            return ()
        cause = Cause(
            COMPONENT, "NodeUnreachable", f"the pod was terminating, and node {node} is unreachable", node_ref
        )
        return (Delete(PODS, namespace, name, uid, grace_period_seconds=0, cause=cause),)
    message = f"Node {node} is unreachable and the pod does not tolerate {UNREACHABLE}:{NO_EXECUTE} any longer"
    cause = Cause(COMPONENT, "Evicted", message, node_ref)
    return (
        Update(PODS, namespace, build_evicted_pod(pod, reason, message, format_rfc3339(now)), UNBIND, cause),
        Emit(build_object_reference("v1", "Pod", pod), "Warning", "Evicted", message, COMPONENT),
    )
