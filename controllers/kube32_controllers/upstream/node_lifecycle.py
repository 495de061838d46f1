"""Monitor, taint and drain nodes as kube-controller-manager does.

Follows `pkg/controller/nodelifecycle` and `pkg/controller/tainteviction` of Kubernetes 1.36.

Missed heartbeats change a node's conditions, conditions cause taints, and NoExecute taints cause evictions. Each step
is a separate controller, so it also reacts to conditions and taints that clients write.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from math import inf
from typing import NamedTuple

from kube32_controllers.common.node_monitor import (
    COMPONENT,
    REASON_NEVER_UPDATED,
    LeaseRenewal,
    NodeHealth,
    NodeMonitorBase,
    NodeObservation,
    NodeTimeouts,
    build_node_cause,
    build_status_event,
    build_unknown_status_update,
    is_marked_unknown,
    is_self_reported,
)
from kube32_controllers.common.pod_garbage_collector import plan_force_deletion
from kube32_controllers.common.util.pod_conditions import (
    TAINT_EVICTION,
    build_disruption_condition,
    build_pod_condition_update,
)
from kube32_controllers.upstream.node_zones import ZoneRateLimiter
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, parse_optional_time
from kube32_sim.apimachinery.meta import find_condition, get_conditions, get_labels, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.core.node_state import is_node_ready
from kube32_sim.apis.core.pod import state as pod_state
from kube32_sim.apis.core.taints import (
    NO_EXECUTE,
    NO_SCHEDULE,
    NOT_READY,
    UNREACHABLE,
    compute_tolerated_seconds,
    is_tolerated,
)
from kube32_sim.client import NODES, PODS, Resource
from kube32_sim.client.runtime.controller import (
    Action,
    Controller,
    Delete,
    Emit,
    Lister,
    Patch,
    ReconcileResult,
    build_object_reference,
)
from kube32_sim.storage.objects import StoredObject

UNSCHEDULABLE = "node.kubernetes.io/unschedulable"
OUT_OF_SERVICE = "node.kubernetes.io/out-of-service"
EVICTION_COMPONENT = "taint-eviction-controller"
# kube-controller-manager's defaults, in seconds.
DEFAULT_GRACE_PERIOD = 50.0  # --node-monitor-grace-period
STARTUP_GRACE_PERIOD = 60.0  # --node-startup-grace-period
TAINT_INTERVAL = 10.0  # the inverse of --node-eviction-rate
_KUBELET_CONDITIONS = ("Ready", "MemoryPressure", "DiskPressure", "PIDPressure")
_CONDITION_TAINTS = {
    ("Ready", "False"): NOT_READY,
    ("Ready", "Unknown"): UNREACHABLE,
    ("MemoryPressure", "True"): "node.kubernetes.io/memory-pressure",
    ("DiskPressure", "True"): "node.kubernetes.io/disk-pressure",
    ("PIDPressure", "True"): "node.kubernetes.io/pid-pressure",
    ("NetworkUnavailable", "True"): "node.kubernetes.io/network-unavailable",
}
_BETA_LABELS = {"kubernetes.io/os": "beta.kubernetes.io/os", "kubernetes.io/arch": "beta.kubernetes.io/arch"}
_MANAGED_TAINTS = {
    *((key, NO_SCHEDULE) for key in (*_CONDITION_TAINTS.values(), UNSCHEDULABLE)),
    (NOT_READY, NO_EXECUTE),
    (UNREACHABLE, NO_EXECUTE),
}

_Taints = Mapping[tuple[str, str], JsonObject]  # by key and effect


def _scale_period(seconds: float, timeouts: NodeTimeouts) -> float:
    """Return `seconds` multiplied by the ratio of the not-ready timeout to `DEFAULT_GRACE_PERIOD`.

    The ratio is capped at 1, so the result never exceeds `seconds`.
    """
    return seconds * min(1.0, timeouts.not_ready / DEFAULT_GRACE_PERIOD)


def _get_taints(node: JsonObject) -> Sequence[JsonObject]:
    return (node.get("spec") or {}).get("taints") or ()


def has_out_of_service_taint(node: JsonObject) -> bool:
    return any(taint["key"] == OUT_OF_SERVICE for taint in _get_taints(node))


def _get_heartbeat_time(node: JsonObject) -> str | None:
    return find_condition(node, "Ready").get("lastHeartbeatTime")


class NodeMonitor(NodeMonitorBase):
    """Marks nodes without heartbeats as Unknown, and their pods as not ready.

    It also records an Event when a node joins or leaves. The nodes in `existing` get none for joining, because every
    restart of the cluster would repeat it.
    """

    counts_status_reports = True

    def __init__(self, now: Callable[[], float], timeouts: NodeTimeouts, existing: Iterable[StoredObject] = ()) -> None:
        super().__init__(now, timeouts)
        self._reported_at: dict[str, float] = {}
        self._registered = {node.name for node in existing}

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        old_health = self._nodes.get(key)
        result = super().reconcile(key, lister, now)
        if key in self._nodes and key not in self._registered:
            self._registered.add(key)
            event = _build_node_event(
                key, self._nodes[key].uid, "RegisteredNode", f"Registered Node {key} in Controller"
            )
        elif old_health is not None and key not in self._nodes:
            self._registered.discard(key)
            event = _build_node_event(key, old_health.uid, "RemovingNode", f"Removing Node {key} from Controller")
        else:
            return result
        return replace(result, actions=(event, *result.actions))

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        if resource == NODES:  # This method also gets the previous version of a node, so heartbeats can be compared.
            name = obj["metadata"]["name"]
            node = lister.get(NODES, "", name)
            if node is None:
                self._reported_at.pop(name, None)
            elif _get_heartbeat_time(node) != _get_heartbeat_time(obj) and is_self_reported(node):
                self._reported_at[name] = self._now()
        return super().map_to_keys(resource, obj, lister)

    def _get_lease_duration(self, renewal: LeaseRenewal | None) -> float:
        return self._timeouts.not_ready

    def get_timeout(self, node: JsonObject) -> float:
        if not find_condition(node, "Ready"):  # A node that has never reported gets the startup grace period instead.
            return _scale_period(STARTUP_GRACE_PERIOD, self._timeouts)
        return self._timeouts.not_ready

    def _get_last_heartbeat(self, health: NodeHealth, node: JsonObject, now: float) -> float:
        renewed_at = super()._get_last_heartbeat(health, node, now)
        reported_at = self._reported_at.get(get_name(node), -inf)
        return max(renewed_at, reported_at) if reported_at <= now else renewed_at

    def _is_down(self, node: JsonObject) -> bool:
        return not is_node_ready(node)

    def _reconcile_node(self, observed: NodeObservation, now: float) -> ReconcileResult:
        node = observed.node
        ready = find_condition(observed.node, "Ready")
        expires = observed.expires
        actions: list[Action] = []
        if now >= expires and ready.get("status") != "Unknown":
            never = {"reason": REASON_NEVER_UPDATED, "lastHeartbeatTime": node["metadata"].get("creationTimestamp")}
            # A condition that is Unknown already, as after an earlier failure, keeps its reason and its times.
            affected = [kind for kind in _KUBELET_CONDITIONS if find_condition(node, kind).get("status") != "Unknown"]
            actions.append(build_unknown_status_update(observed, now, affected, never))
            if is_node_ready(node):
                actions.append(build_status_event(node, "NodeNotReady"))
            actions += _mark_pods_not_ready(observed.pods, lost_at=now, now=now)
        elif is_marked_unknown(node):
            lost_at = parse_optional_time(ready.get("lastTransitionTime")) or now
            actions += _mark_pods_not_ready(observed.pods, lost_at=lost_at, now=now)
        return ReconcileResult(tuple(actions), expires if now < expires < inf else None)


def _build_node_event(name: str, uid: str, reason: str, message: str) -> Emit:
    reference = {"apiVersion": "v1", "kind": "Node", "name": name, "uid": uid}
    return Emit(reference, "Normal", reason, f"Node {name} event: {message}", COMPONENT)


def _mark_pods_not_ready(pods: Iterable[JsonObject], lost_at: float, now: float) -> Iterator[Action]:
    """Yield the status updates and events that mark ready pods as not ready.

    Pods that became ready after `lost_at` are skipped, because their kubelet is evidently still running.
    """
    for pod in pods:
        old = pod_state.find_true_ready_condition(pod)
        if old is not None and (parse_optional_time(old.get("lastTransitionTime")) or 0) <= lost_at:
            yield build_pod_condition_update(pod, {**old, "status": "False", "lastTransitionTime": format_rfc3339(now)})
            yield Emit(
                build_object_reference("v1", "Pod", pod), "Warning", "NodeNotReady", "Node is not ready", COMPONENT
            )


class NodeTaintController(Controller):
    """Adds and removes node taints to match each node's conditions and `spec.unschedulable`.

    It also copies the OS and architecture labels to their beta names, on which old charts select.

    NoExecute taints are added after `timeouts.eviction` seconds, at a limited rate. If no node is ready, the control
    plane has probably lost connectivity, so no node is tainted NoExecute.
    """

    watches = (NODES,)

    def __init__(self, timeouts: NodeTimeouts) -> None:
        self._delay = timeouts.eviction
        self._zones = ZoneRateLimiter(max(timeouts.interval, _scale_period(TAINT_INTERVAL, timeouts)))

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        name = get_name(obj)
        any_ready = self._zones.has_ready_node
        node = lister.get(NODES, "", name)
        self._zones.observe(name, node, ready=is_node_ready(node or {}))
        if any_ready == self._zones.has_ready_node:
            return (name,)
        # The last ready node failed or the first one recovered, which changes the taints of all nodes.
        return [other.name for other in lister.select(NODES, "")]

    def forecast_taint_time(self, node: JsonObject, expiry: float, now: float) -> float:
        """Return the earliest Unix time at which a node whose Lease ends at `expiry` gets the NoExecute taint.

        The rate limit can delay it. The result is infinity if the node already has it, or if too few nodes are ready.
        """
        is_tainted = any((taint["key"], taint["effect"]) == (UNREACHABLE, NO_EXECUTE) for taint in _get_taints(node))
        if is_tainted or not self._zones.would_taint(get_name(node)):
            return inf
        return max(now, expiry + self._delay)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        node = lister.get(NODES, "", key)
        if node is None:
            return ReconcileResult()
        if labels := _compute_beta_label_updates(get_labels(node)):  # The write triggers another reconciliation.
            return ReconcileResult((Patch(NODES, "", key, {"metadata": {"labels": labels}}),))
        old = {(taint["key"], taint["effect"]): taint for taint in _get_taints(node)}
        desired = _list_no_schedule_taints(node)
        ready = find_condition(node, "Ready")
        failure = _CONDITION_TAINTS.get(("Ready", ready.get("status", "")))
        requeue_at = None
        if failure and self._zones.has_ready_node:
            requeue_at = self._acquire_no_execute_slot(key, ready, old, now)
            if requeue_at is None:
                desired.append((failure, NO_EXECUTE))
        new = _replace_managed_taints(old, desired, now)
        return ReconcileResult(() if new == old else (_build_taint_patch(node, old, new),), requeue_at)

    def _acquire_no_execute_slot(self, name: str, ready: JsonObject, taints: _Taints, now: float) -> float | None:
        """Return None if a failed node may have a NoExecute taint now, or else the Unix time at which to try again."""
        due = (parse_optional_time(ready.get("lastTransitionTime")) or 0) + self._delay
        if self._delay and now < due:
            return due
        # Only the first NoExecute taint is rate limited. One replaces the other at once.
        return None if _find_failure_taint(taints) else self._zones.acquire(name, now)


def _compute_beta_label_updates(labels: Mapping[str, str]) -> dict[str, str]:
    return {
        beta: labels[name] for name, beta in _BETA_LABELS.items() if name in labels and labels.get(beta) != labels[name]
    }


def _list_no_schedule_taints(node: JsonObject) -> list[tuple[str, str]]:
    """Return the key and effect of each NoSchedule taint that a node should have."""
    states = {(condition.get("type"), condition.get("status")) for condition in get_conditions(node)}
    desired = [(taint, NO_SCHEDULE) for state, taint in _CONDITION_TAINTS.items() if state in states]
    if (node.get("spec") or {}).get("unschedulable"):
        desired.append((UNSCHEDULABLE, NO_SCHEDULE))
    return desired


def _find_failure_taint(taints: _Taints) -> JsonObject:
    """Return the not-ready or unreachable NoExecute taint, or `{}`."""
    return taints.get((NOT_READY, NO_EXECUTE)) or taints.get((UNREACHABLE, NO_EXECUTE), {})


def _replace_managed_taints(old: _Taints, desired: Sequence[tuple[str, str]], now: float) -> _Taints:
    new = {pair: taint for pair, taint in old.items() if pair not in _MANAGED_TAINTS or pair in desired}
    for name, effect in desired:
        # Deadlines stay when one failure taint replaces the other. After a restart, they are computed from timeAdded,
        # so the new taint takes over that time.
        since = _find_failure_taint(old).get("timeAdded") if effect == NO_EXECUTE else None
        new.setdefault((name, effect), {"key": name, "effect": effect, "timeAdded": since or format_rfc3339(now)})
    return new


def _build_taint_patch(node: JsonObject, old: _Taints, new: _Taints) -> Patch:
    name = get_name(node)
    added = [pair for pair in new if pair not in old]
    reason = "Tainted" if any(key == UNREACHABLE for key, _ in added) else "TaintsUpdated"
    names = " and ".join(map(":".join, added))
    message = f"node {name} was tainted {names}" if added else f"a taint of node {name} no longer applies"
    # The patch replaces the whole list, so it must fail if a client has changed the taints meanwhile.
    patch = {
        "metadata": {"resourceVersion": node["metadata"]["resourceVersion"]},
        "spec": {"taints": list(new.values()) or None},
    }
    return Patch(NODES, "", name, patch, cause=build_node_cause(node, reason, message))


class _Deadline(NamedTuple):
    """The Unix time at which a pod is evicted, or infinity, and the taint that has set that time."""

    time: float
    taint_key: str


class TaintEvictionController(Controller):
    """Deletes pods that do not tolerate, or no longer tolerate, a NoExecute taint of their node.

    As in Kubernetes, a pod's deadline is set once, and later changes to taints or tolerations do not move it. It is
    canceled if the node loses all NoExecute taints, or if the pod tolerates them forever. A pod that does not tolerate
    one of them at all is evicted at once. The taint with the key `ignored_key` is left to another controller.
    """

    watches = (NODES, PODS)

    def __init__(self, *, ignored_key: str | None = None) -> None:
        self._ignored_key = ignored_key
        # These are the pods of each tainted node, by UID, with a reference that outlives the pod.
        self._deadlines: dict[str, dict[str, tuple[_Deadline, JsonObject]]] = {}
        self._untainted: set[str] = set()  # nodes in `_deadlines` that have had no NoExecute taint in the meantime

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        name = get_name(obj) if resource == NODES else obj["spec"].get("nodeName")
        if resource == NODES and self._list_taints(obj):
            return (name,)
        if name not in self._deadlines:
            return ()
        # A removed taint cancels the deadlines even if another controller has put it back before `reconcile` runs.
        if resource == NODES:
            self._untainted.add(name)
        return (name,)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        node = lister.get(NODES, "", key)
        old = self._deadlines.pop(key, {})
        was_untainted = key in self._untainted
        self._untainted.discard(key)
        if node is None:  # The pod garbage collector deletes the pods of a deleted node.
            return ReconcileResult()
        kept = {} if was_untainted else old
        new: dict[str, tuple[_Deadline, JsonObject]] = {}
        actions: list[Action] = []
        if taints := self._list_taints(node):
            self._deadlines[key] = new
        out_of_service = not is_node_ready(node) and has_out_of_service_taint(node)
        requeue_at = inf
        for pod in lister.list_by_field(PODS, "spec.nodeName", key) if taints else ():
            uid = pod["metadata"]["uid"]
            if pod_state.is_terminating(pod):
                if out_of_service:
                    message = f"the pod was terminating, and node {key} is out of service"
                    actions += plan_force_deletion(pod, build_node_cause(node, "NodeUnreachable", message))
                if uid in kept:
                    new[uid] = kept[uid]
                continue
            deadline = _compute_deadline(pod, taints, kept[uid][0] if uid in kept else None, now)
            new[uid] = (deadline, build_object_reference("v1", "Pod", pod))
            if deadline.time <= now:
                actions += _plan_eviction(pod, node, deadline.taint_key, now)
            else:
                requeue_at = min(requeue_at, deadline.time)
        cancellations = (
            _build_eviction_event(reference, "Cancelling deletion of")
            for uid, (deadline, reference) in old.items()
            if now < deadline.time < inf and (was_untainted or uid not in new or new[uid][0] != deadline)
        )
        return ReconcileResult((*cancellations, *actions), None if requeue_at == inf else requeue_at)

    def forecast_eviction_time(self, pod: JsonObject, node: JsonObject, unreachable_at: float, now: float) -> float:
        """Return the Unix time of a pod's eviction, or infinity, if its node is also tainted at `unreachable_at`."""
        known, _ = self._deadlines.get(get_name(node), {}).get(pod["metadata"]["uid"], (None, None))
        time = _compute_deadline(pod, self._list_taints(node), known, now).time
        if self._ignored_key == UNREACHABLE:
            return time
        if time < inf and is_tolerated({"key": UNREACHABLE, "effect": NO_EXECUTE}, pod["spec"].get("tolerations")):
            return time
        return min(time, unreachable_at + compute_tolerated_seconds(pod))

    def _list_taints(self, node: JsonObject) -> list[JsonObject]:
        """Return the taints of a node for which this controller evicts pods."""
        taints = (taint for taint in _get_taints(node) if taint["effect"] == NO_EXECUTE)
        return [taint for taint in taints if taint["key"] != self._ignored_key]


def _compute_deadline(pod: JsonObject, taints: Iterable[JsonObject], known: _Deadline | None, now: float) -> _Deadline:
    """Return a pod's deadline. `known` is the previous result, or None if the pod or the taints are new."""
    deadlines = []
    for taint in taints:
        if not is_tolerated(taint, pod["spec"].get("tolerations")):
            return _Deadline(now, taint["key"])
        start = now
        if known is None and (added := _get_node_failure_taint_time(taint)):
            start = min(now, max(added, _get_binding_time(pod)))  # A pod that arrives later gets its full toleration.
        seconds = compute_tolerated_seconds(pod, taint["key"], taint.get("value", ""))
        deadlines.append(_Deadline(start + seconds, taint["key"]))
    earliest = min(deadlines, default=_Deadline(inf, ""))
    return known if known is not None and known.time < inf and earliest.time < inf else earliest


def _get_node_failure_taint_time(taint: JsonObject) -> float | None:
    """Return the timeAdded of a not-ready or unreachable taint, or None for any other taint.

    Using the stored time preserves eviction deadlines across restarts.
    """
    return parse_optional_time(taint.get("timeAdded")) if (taint["key"], NO_EXECUTE) in _MANAGED_TAINTS else None


def _get_binding_time(pod: JsonObject) -> float:
    scheduled = find_condition(pod, "PodScheduled")
    return parse_optional_time(scheduled.get("lastTransitionTime") or pod["metadata"].get("creationTimestamp")) or 0.0


def _build_eviction_event(reference: JsonObject, action: str) -> Emit:
    message = f"{action} Pod {reference['namespace']}/{reference['name']}"
    return Emit(reference, "Normal", "TaintManagerEviction", message, EVICTION_COMPONENT)


def _plan_eviction(pod: JsonObject, node: JsonObject, taint_key: str, now: float) -> Iterator[Action]:
    metadata = pod["metadata"]
    message = f"the pod does not tolerate {taint_key}:{NO_EXECUTE} on node {node['metadata']['name']} any longer"
    reason = "Evicted" if taint_key == UNREACHABLE else "TaintManagerEviction"
    cause = Cause(EVICTION_COMPONENT, reason, message, build_cause_ref("Node", node))
    event = _build_eviction_event(build_object_reference("v1", "Pod", pod), "Marking for deletion")
    target = build_disruption_condition(
        TAINT_EVICTION,
        "Taint manager: deleting due to NoExecute taint",
        format_rfc3339(now),
        metadata.get("generation"),
    )
    yield build_pod_condition_update(pod, target)
    yield Delete(
        PODS,
        metadata["namespace"],
        metadata["name"],
        metadata["uid"],
        continue_on_error=True,
        success_event=event,
        cause=cause,
    )
