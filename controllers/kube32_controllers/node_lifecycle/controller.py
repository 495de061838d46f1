"""Node lifecycle: what happens to a node whose board stops renewing its Lease, and when it renews again.

    lease duration without renewal   Ready=Unknown, taint unreachable:NoSchedule, event NodeNotReady
    + eviction timeout               taint unreachable:NoExecute with timeAdded
    + what each pod tolerates        eviction (`taint_eviction`)
    renewed                          both taints removed, event NodeReady

`reconcile_node` decides for one node, purely.  `NodeLifecycleController` remembers when it saw each Lease change: that
moment counts, not the board's own clock.  A healthy node is looked at once per lease duration, not at each renewal.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from math import inf
from typing import Any, NamedTuple

from kube32_controllers.node_lifecycle.taint_eviction import (
    COMPONENT,
    NO_EXECUTE,
    NO_SCHEDULE,
    UNREACHABLE,
    evict_actions,
    eviction_time,
    mark_pod_not_ready,
    restore_pod_readiness,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, object_ref
from kube32_sim.apimachinery.util.clock import parse_optional_time, rfc3339
from kube32_sim.client import LEASES, NODES, PODS, Resource
from kube32_sim.client.runtime.controller import (
    Action,
    Controller,
    Emit,
    Lister,
    Patch,
    ReconcileResult,
    Update,
    object_reference,
)

LEASE_NAMESPACE = "kube-node-lease"
DEFAULT_LEASE_SECONDS = 15.0
"""Where a node's Lease names no duration, or the node has no Lease."""
REASON_STATUS_UNKNOWN = "NodeStatusUnknown"
PRESSURE_CONDITIONS = frozenset(("MemoryPressure", "DiskPressure", "PIDPressure"))
"""Conditions besides Ready that only the kubelet can tell."""
STALL_THRESHOLD = 5.0
"""Seconds (besides two intervals) past a deadline after which the lateness is ours: the machine slept, say."""


@dataclass(frozen=True, slots=True)
class NodeTimeouts:
    """not_ready: instead of the leases' durations.  eviction: from Unknown until NoExecute.  interval: of the loop."""

    not_ready: float | None = None
    eviction: float = 15.0
    interval: float = 0.5


class LeaseRenewal(NamedTuple):
    """A Lease as last seen.  at: when its renewTime was seen to change.  fresh: while we watched, not before."""

    time: str
    duration: float | None
    at: float
    fresh: bool


@dataclass(frozen=True, slots=True)
class NodeObservation:
    """One node's circumstances.  expires: when it counts as lost.  unknown_since: None where it is not Unknown yet.

    pods: those bound to it, where it is lost or was.
    """

    node: JsonObject
    expires: float
    unknown_since: float | None
    pods: Sequence[JsonObject] = ()


def _conditions(node: JsonObject) -> Sequence[JsonObject]:
    return (node.get("status") or {}).get("conditions") or ()


def _is_ready_condition(condition: JsonObject) -> bool:
    return condition.get("type") == "Ready"


def ready_condition(node: JsonObject) -> JsonObject:
    return next(filter(_is_ready_condition, _conditions(node)), {})


def unreachable_taint(node: JsonObject, effect: str) -> JsonObject | None:
    for taint in (node.get("spec") or {}).get("taints") or ():
        if taint.get("key") == UNREACHABLE and taint.get("effect") == effect:
            return taint  # type: ignore[no-any-return]
    return None


def is_unknown(node: JsonObject) -> bool:
    """Whether this controller has given the node up."""
    condition = ready_condition(node)
    return condition.get("status") == "Unknown" and condition.get("reason") == REASON_STATUS_UNKNOWN


def is_down(node: JsonObject) -> bool:
    """Whether there is anything to take back when the node renews."""
    return is_unknown(node) or any(unreachable_taint(node, effect) for effect in (NO_SCHEDULE, NO_EXECUTE))


def taint_time_added(node: JsonObject) -> float | None:
    """When the NoExecute taint was put on the node; None where it has none (or one without a time)."""
    return parse_optional_time((unreachable_taint(node, NO_EXECUTE) or {}).get("timeAdded"))


# decisions


def _update_conditions(node: JsonObject, conditions: Sequence[JsonObject], cause: Cause) -> Update:
    status = {**(node.get("status") or {}), "conditions": list(conditions)}
    return Update(NODES, "", {**node, "status": status}, "status", cause)


def _node_cause(node: JsonObject, reason: str, message: str) -> Cause:
    return Cause(COMPONENT, reason, message, object_ref("Node", node))


def _taint_patch(node: JsonObject, effects: dict[str, JsonObject], cause: Cause) -> tuple[Patch, ...]:
    """The node with these unreachable taints (by effect) and no others of that key; nothing where it has just them."""
    old = (node.get("spec") or {}).get("taints") or []
    others = [taint for taint in old if taint.get("key") != UNREACHABLE]
    new = [*others, *effects.values()]
    if sorted(map(repr, new)) == sorted(map(repr, old)):
        return ()
    return (Patch(NODES, "", node["metadata"]["name"], {"spec": {"taints": new or None}}, cause=cause),)


def _status_event(node: JsonObject, reason: str) -> Emit:
    message = f"Node {node['metadata']['name']} status is now: {reason}"
    return Emit(object_reference("v1", "Node", node), "Normal", reason, message, COMPONENT)


def _recover(observed: NodeObservation, now: float) -> tuple[Action, ...]:
    """Back in time: as it was, until the kubelet reports."""
    node, moment = observed.node, rfc3339(now)
    actions: list[Action] = []
    cause = _node_cause(node, "LeaseRenewed", f"node {node['metadata']['name']} renews its lease again")
    if is_unknown(node):
        message = "kubelet is renewing its lease again"
        ready = {"type": "Ready", "status": "True", "reason": "KubeletReady", "message": message}
        ready |= {"lastHeartbeatTime": moment, "lastTransitionTime": moment}
        actions.append(
            _update_conditions(node, [ready if _is_ready_condition(one) else one for one in _conditions(node)], cause)
        )
    actions += (*_taint_patch(node, {}, cause), _status_event(node, "NodeReady"))
    for pod in observed.pods:
        actions += restore_pod_readiness(pod, now)
    return tuple(actions)


def _mark_unknown(node: JsonObject, expired: float, now: float) -> Action:
    """Ready is Unknown now, and so is whatever else the kubelet alone can know."""
    unknown = {"status": "Unknown", "reason": REASON_STATUS_UNKNOWN, "message": "Kubelet stopped posting node status."}
    unknown["lastTransitionTime"] = rfc3339(now)
    conditions = [
        {**one, **unknown} if _is_ready_condition(one) or one.get("type") in PRESSURE_CONDITIONS else one
        for one in _conditions(node)
    ]
    if not ready_condition(node):
        conditions.append({"type": "Ready", **unknown, "message": "Kubelet never posted node status."})
    when = f" at {rfc3339(expired)}" if expired > 0 else ""
    message = f"the lease of node {node['metadata']['name']} ran out{when} and was not renewed"
    return _update_conditions(node, conditions, _node_cause(node, "LeaseExpired", message))


def _desired_taints(node: JsonObject, execute: bool, now: float) -> dict[str, JsonObject]:
    """One that is there already stays as it is, unless it is dated later than now: then the clock was set back."""
    taints = {NO_SCHEDULE: unreachable_taint(node, NO_SCHEDULE) or {"key": UNREACHABLE, "effect": NO_SCHEDULE}}
    added = taint_time_added(node)
    if added is not None and added <= now:
        taints[NO_EXECUTE] = unreachable_taint(node, NO_EXECUTE) or {}
    elif execute or added is not None:
        taints[NO_EXECUTE] = {"key": UNREACHABLE, "effect": NO_EXECUTE, "timeAdded": rfc3339(now)}
    return taints


def _toleration_start(taint: JsonObject | None, due: float, now: float) -> float:
    """Since when tolerations of the NoExecute taint count; infinite where there is none.

    timeAdded tells whole seconds only; `due`, when the taint was to come, is more exact where they mean the same.
    """
    if taint is None:
        return inf
    added = parse_optional_time(taint.get("timeAdded"))
    if added is None:
        return now
    return due if added < due < added + 1 else added


def _pod_actions(
    observed: NodeObservation, added: float, lost_at: float, now: float
) -> tuple[tuple[Action, ...], float]:
    """What to do about the pods of a lost node, and when the next of them has to go.

    Those whose time was over first go first, then by namespace and name.
    """
    actions: list[Action] = []
    following = inf
    name = observed.node["metadata"]["name"]
    due = [(eviction_time(pod, added), pod) for pod in observed.pods]
    for when, pod in sorted(due, key=lambda entry: entry[0]):
        if when <= now:
            actions += evict_actions(pod, name, now)
        else:
            actions += mark_pod_not_ready(pod, lost_at, now)
            following = min(following, when)
    return tuple(actions), following


def reconcile_node(observed: NodeObservation, eviction_timeout: float, now: float) -> ReconcileResult:
    """What to do about one node now, and when to look again though nothing changes."""
    node = observed.node
    if now < observed.expires:
        return ReconcileResult(_recover(observed, now) if is_down(node) else (), observed.expires)
    unknown = is_unknown(node)
    since = now if observed.unknown_since is None else min(now, observed.unknown_since)
    due = since + eviction_timeout
    taints = _desired_taints(node, now >= due, now)
    name, effects = node["metadata"]["name"], " and ".join(taints)
    cause = _node_cause(node, "Tainted", f"node {name} is not Ready: it is tainted {UNREACHABLE}:{effects}")
    actions = (*(() if unknown else (_mark_unknown(node, observed.expires, now),)), *_taint_patch(node, taints, cause))
    if not unknown:
        actions += (_status_event(node, "NodeNotReady"),)
    told = parse_optional_time(ready_condition(node).get("lastTransitionTime")) if unknown else None
    added = _toleration_start(taints.get(NO_EXECUTE), due, now)
    of_pods, following = _pod_actions(observed, added, now if told is None else told, now)
    again = following if NO_EXECUTE in taints else due
    return ReconcileResult(actions + of_pods, None if again == inf else again)


# the loop


@dataclass(slots=True)
class _NodeHealth:
    """What is remembered of a node.  grace_start: silence before this moment does not count.  lost_at: when it was
    given up.

    deadline: when it would be lost without another renewal.  watched: anything that happens to it is of interest.
    """

    uid: str
    grace_start: float
    lost_at: float | None = None
    deadline: float = inf
    watched: bool = False


class NodeLifecycleController(Controller):
    """now: the clock's; a Lease's change counts from when it is seen."""

    name = "node-lifecycle"
    watches: tuple[Resource, ...] = (NODES, LEASES, PODS)
    heartbeats: tuple[Resource, ...] = (LEASES,)

    def __init__(self, now: Callable[[], float], timeouts: NodeTimeouts | None = None) -> None:
        self._now = now
        self._timeouts = timeouts or NodeTimeouts()
        self._started = now()
        self._has_reconciled = False
        self._renewals: dict[str, LeaseRenewal] = {}
        self._nodes: dict[str, _NodeHealth] = {}

    # what changed

    def keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        name: str = obj["metadata"]["name"]
        if resource == NODES:
            return (name,)
        if resource == PODS:
            memory = self._nodes.get((obj.get("spec") or {}).get("nodeName", ""))
            return (obj["spec"]["nodeName"],) if memory is not None and memory.watched else ()
        if obj["metadata"].get("namespace") != LEASE_NAMESPACE:
            return ()
        self._observe_lease(name, lister.get(LEASES, LEASE_NAMESPACE, name))
        return (name,) if self._needs_reconcile(name) else ()

    def _observe_lease(self, name: str, lease: JsonObject | None) -> None:
        """Remember a Lease's present state, and when its renewTime changed.

        One that is deleted, or loses its renewTime, was renewed nevertheless: that counts until its Node goes, too.
        """
        if lease is None:
            return
        spec = lease.get("spec") or {}
        time, duration = spec.get("renewTime") or "", spec.get("leaseDurationSeconds") or None
        old = self._renewals.get(name)
        if old is not None and time in ("", old.time):
            self._renewals[name] = old._replace(duration=duration)
        else:
            self._renewals[name] = LeaseRenewal(
                time, duration, self._renewal_time(parse_optional_time(time)), self._has_reconciled
            )

    def _renewal_time(self, said: float | None) -> float:
        """When a renewal seen just now took place: as the board says, where that is plausible, for it is more exact."""
        now = self._now()
        return said if said is not None and now - self._timeouts.interval - 1.0 <= said <= now else now

    def _needs_reconcile(self, name: str) -> bool:
        """Whether a Lease's change is of interest now; a healthy node's deadline only moves away."""
        memory, renewal = self._nodes.get(name), self._renewals.get(name)
        if memory is None or memory.watched or renewal is None:
            return True
        return renewal.at + self._duration(renewal) < memory.deadline

    def _duration(self, renewal: LeaseRenewal | None) -> float:
        if self._timeouts.not_ready is not None:
            return self._timeouts.not_ready
        return (renewal.duration if renewal is not None else None) or DEFAULT_LEASE_SECONDS

    def handle_heartbeat(self, event: Any) -> bool:
        """A renewal is noted; it is of interest where it is not just one more of a healthy node."""
        stored = event.stored
        if stored.namespace != LEASE_NAMESPACE:
            return False
        name: str = stored.name
        old = self._renewals.get(name)
        if old is None:
            self._observe_lease(name, stored.object())
        else:
            self._renewals[name] = LeaseRenewal(event.heartbeat, old.duration, event.time, self._has_reconciled)
        memory = self._nodes.get(name)
        return memory is None or memory.watched

    def postpone_until(self, key: str, now: float) -> float | None:
        """A healthy node that has renewed meanwhile is looked at when it could be lost now."""
        memory, renewal = self._nodes.get(key), self._renewals.get(key)
        if memory is None or memory.watched or renewal is None or not renewal.time:
            return None
        if not memory.deadline <= now <= memory.deadline + self._timeouts.interval or renewal.at > now:
            return None
        due = renewal.at + self._duration(renewal)
        if due > now:
            memory.deadline = due
        return due

    # deciding

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        self._has_reconciled = True
        node = lister.get(NODES, "", key)
        if node is None:
            self._nodes.pop(key, None)
            if lister.get(LEASES, LEASE_NAMESPACE, key) is None:
                self._renewals.pop(key, None)
            return ReconcileResult()
        uid = node["metadata"].get("uid", "")
        memory = self._nodes.get(key)
        if memory is None or memory.uid != uid:
            memory = self._nodes[key] = _NodeHealth(uid, self._started)
        down = is_down(node)
        expires = self._last_heartbeat(memory, node, is_unknown(node), now) + self._duration(self._renewals.get(key))
        lost = now >= expires
        if not lost:
            memory.lost_at = None
        elif memory.lost_at is not None:
            memory.lost_at = min(memory.lost_at, now)  # the clock may have been set back
        elif not is_unknown(node):
            memory.lost_at = max(expires, now - self._timeouts.interval)
        since = memory.lost_at
        if since is None:
            since = parse_optional_time(ready_condition(node).get("lastTransitionTime"))
        pods = lister.by_field(PODS, "spec.nodeName", key) if lost or down else ()
        plan = reconcile_node(NodeObservation(node, expires, since, pods), self._timeouts.eviction, now)
        memory.watched, memory.deadline = down or lost, inf if plan.requeue_at is None else plan.requeue_at
        return plan

    def _last_heartbeat(self, memory: _NodeHealth, node: JsonObject, unknown: bool, now: float) -> float:
        """When the node last showed that it is there: its creation, or a renewal of its Lease.

        A node that is not given up gets a whole lease duration from our own start, and again after we overslept or the
        clock was set back: we could not have seen its renewals.  One that is Unknown has to renew under our eyes.
        """
        name = node["metadata"]["name"]
        created = parse_optional_time(node["metadata"].get("creationTimestamp"))
        signs = [] if created is None or created > now else [created]
        renewal = self._renewals.get(name)
        if not unknown:
            if renewal is not None and renewal.at > now:
                renewal = self._renewals[name] = renewal._replace(at=now)
            if memory.grace_start > now or now > memory.deadline + STALL_THRESHOLD + 2 * self._timeouts.interval:
                memory.grace_start = now
            signs.append(memory.grace_start)
        if renewal is not None and renewal.time and renewal.at <= now and (renewal.fresh or not unknown):
            signs.append(renewal.at)
        return max(signs, default=-inf)
