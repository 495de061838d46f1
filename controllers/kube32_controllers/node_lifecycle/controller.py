"""Mark and taint nodes that stop renewing their Lease, and restore them when they resume.

    lease expires           Ready=Unknown, taint unreachable:NoSchedule, event NodeNotReady
    + eviction delay        taint unreachable:NoExecute with timeAdded
    + pod's toleration      eviction (see `taint_eviction`)
    lease is renewed        both taints removed, event NodeReady

Expiry counts from when the controller observed a renewal, because the node's clock may be wrong. A healthy node is
checked once per lease duration.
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
    build_eviction_actions,
    compute_eviction_time,
)
from kube32_sim.apimachinery.meta import get_conditions
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_object_ref
from kube32_sim.apimachinery.util.clock import format_rfc3339, parse_optional_time
from kube32_sim.client import LEASES, NODES, PODS, Resource
from kube32_sim.client.runtime.controller import (
    Action,
    Controller,
    Emit,
    Lister,
    Patch,
    ReconcileResult,
    Update,
    build_object_reference,
)

LEASE_NAMESPACE = "kube-node-lease"
REASON_STATUS_UNKNOWN = "NodeStatusUnknown"
STALL_THRESHOLD = 5.0
"""If a check is late by two intervals plus this many seconds, the controller stalled (for example, the host slept)."""


@dataclass(frozen=True, slots=True)
class NodeTimeouts:
    """Timing settings of the node lifecycle controller, in seconds.

    Attributes:
        not_ready: Time without a heartbeat after which a node becomes Unknown. In the kube32 profile, the Lease's own
            duration takes precedence.
        eviction: Delay before an Unknown node gets the NoExecute taint.
        interval: Time between controller passes.
        next_renewal_time: Maps a node name to the time at which its in-process kubelet is due to renew the Lease. The
            time is infinity if the node has failed, and None if it is unknown.
    """

    not_ready: float = 15.0
    eviction: float = 15.0
    interval: float = 0.5
    next_renewal_time: Callable[[str], float | None] | None = None


class LeaseRenewal(NamedTuple):
    """The last observed renewal of a node's Lease.

    Attributes:
        time: The Lease's renewTime.
        duration: The Lease's duration in seconds, or None if it is unset.
        at: The Unix time at which the renewal was observed.
        fresh: Whether the renewal was observed after the controller's first reconciliation.
    """

    time: str
    duration: float | None
    at: float
    fresh: bool


@dataclass(frozen=True, slots=True)
class NodeObservation:
    """The observed state of a node, from which `reconcile_node` computes its actions.

    Attributes:
        expires: The Unix time at which the node's lease expires.
        unknown_since: The Unix time from which the eviction delay is counted, or None to count from now.
        pods: The node's pods. Empty unless the node is down or recovering.
    """

    node: JsonObject
    expires: float
    unknown_since: float | None
    pods: Sequence[JsonObject] = ()


def _is_ready_condition(condition: JsonObject) -> bool:
    return condition.get("type") == "Ready"


def get_ready_condition(node: JsonObject) -> JsonObject:
    return next(filter(_is_ready_condition, get_conditions(node)), {})


def find_unreachable_taint(node: JsonObject, effect: str) -> JsonObject | None:
    for taint in (node.get("spec") or {}).get("taints") or ():
        if taint.get("key") == UNREACHABLE and taint.get("effect") == effect:
            return taint  # type: ignore[no-any-return]
    return None


def is_marked_unknown(node: JsonObject) -> bool:
    """Return whether this controller has set the node's Ready condition to Unknown."""
    condition = get_ready_condition(node)
    return condition.get("status") == "Unknown" and condition.get("reason") == REASON_STATUS_UNKNOWN


def has_unreachable_taint(node: JsonObject) -> bool:
    return any(find_unreachable_taint(node, effect) for effect in (NO_SCHEDULE, NO_EXECUTE))


def get_taint_time_added(node: JsonObject) -> float | None:
    """Return the timeAdded of the unreachable:NoExecute taint, or None."""
    return parse_optional_time((find_unreachable_taint(node, NO_EXECUTE) or {}).get("timeAdded"))


def _build_conditions_update(node: JsonObject, conditions: Sequence[JsonObject], cause: Cause) -> Update:
    status = {**(node.get("status") or {}), "conditions": list(conditions)}
    return Update(NODES, "", {**node, "status": status}, "status", cause)


def build_node_cause(node: JsonObject, reason: str, message: str) -> Cause:
    return Cause(COMPONENT, reason, message, build_object_ref("Node", node))


def _build_taint_patch(node: JsonObject, effects: dict[str, JsonObject], cause: Cause) -> tuple[Patch, ...]:
    """Return a tuple with the patch that replaces the node's unreachable taints with those in `effects`.

    The tuple is empty if the taints already match.
    """
    old = (node.get("spec") or {}).get("taints") or []
    others = [taint for taint in old if taint.get("key") != UNREACHABLE]
    new = [*others, *effects.values()]
    if sorted(map(repr, new)) == sorted(map(repr, old)):
        return ()
    return (Patch(NODES, "", node["metadata"]["name"], {"spec": {"taints": new or None}}, cause=cause),)


def build_status_event(node: JsonObject, reason: str, kind: str = "Normal", suffix: str = "") -> Emit:
    message = f"Node {node['metadata']['name']} status is now: {reason}{suffix}"
    return Emit(build_object_reference("v1", "Node", node), kind, reason, message, COMPONENT)


def _plan_recovery(node: JsonObject) -> tuple[Action, ...]:
    """Return the actions that untaint a node after its lease is renewed."""
    cause = build_node_cause(node, "LeaseRenewed", f"node {node['metadata']['name']} resumed renewing its lease")
    return *_build_taint_patch(node, {}, cause), build_status_event(node, "NodeReady")


def build_unknown_status_update(
    observed: NodeObservation,
    now: float,
    affected: Sequence[str] = ("Ready",),
    missing_fields: JsonObject | None = None,
) -> Action:
    """Return the status update that sets the node's conditions of the `affected` types to Unknown.

    If the node has no Ready condition, the missing conditions are added and `missing_fields` is merged into them.
    """
    node, expired = observed.node, observed.expires
    unknown = {"status": "Unknown", "reason": REASON_STATUS_UNKNOWN, "message": "Kubelet stopped posting node status."}
    unknown["lastTransitionTime"] = format_rfc3339(now)
    conditions = [old | unknown if old.get("type") in affected else old for old in get_conditions(node)]
    if not get_ready_condition(node):
        missing = {**unknown, **(missing_fields or {}), "message": "Kubelet never posted node status."}
        present = {condition.get("type") for condition in conditions}
        conditions += [{"type": kind, **missing} for kind in affected if kind not in present]
    when = f" at {format_rfc3339(expired)}" if expired > 0 else ""
    message = f"the lease of node {node['metadata']['name']} expired{when} and was not renewed"
    return _build_conditions_update(node, conditions, build_node_cause(node, "LeaseExpired", message))


def _build_desired_taints(node: JsonObject, execute: bool, now: float) -> dict[str, JsonObject]:
    """Return the taints that an unreachable node should have, by effect.

    NoExecute is included if `execute` is true or the node already has that taint with a timeAdded. A timeAdded in the
    future, caused by a clock change, is reset to `now`.
    """
    taints = {NO_SCHEDULE: find_unreachable_taint(node, NO_SCHEDULE) or {"key": UNREACHABLE, "effect": NO_SCHEDULE}}
    added = get_taint_time_added(node)
    if added is not None and added <= now:
        taints[NO_EXECUTE] = find_unreachable_taint(node, NO_EXECUTE) or {}
    elif execute or added is not None:
        taints[NO_EXECUTE] = {"key": UNREACHABLE, "effect": NO_EXECUTE, "timeAdded": format_rfc3339(now)}
    return taints


def _get_toleration_start(taint: JsonObject | None, due: float, now: float) -> float:
    """Return the time from which tolerationSeconds count, or infinity if there is no taint.

    This is the taint's timeAdded, or `now` if that is missing. Because timeAdded is truncated to seconds, `due` (the
    exact time for which the taint was scheduled) is returned instead if it falls in the same second.
    """
    if taint is None:
        return inf
    added = parse_optional_time(taint.get("timeAdded"))
    if added is None:
        return now
    return due if added < due < added + 1 else added


def _plan_pod_actions(observed: NodeObservation, added: float, now: float) -> tuple[tuple[Action, ...], float]:
    """Return the actions for the evictions that are due on an unreachable node, and the time of the next eviction.

    Tolerations are counted from the Unix time `added`. The returned time is infinity if no eviction is pending.
    """
    actions: list[Action] = []
    next_eviction = inf
    name = observed.node["metadata"]["name"]
    due = [(compute_eviction_time(pod, added), pod) for pod in observed.pods]
    for when, pod in sorted(due, key=lambda entry: entry[0]):
        if when <= now:
            actions += build_eviction_actions(pod, name, "EvictionByNodeLifecycleController", now)
        else:
            next_eviction = min(next_eviction, when)
    return tuple(actions), next_eviction


def reconcile_node(observed: NodeObservation, eviction_timeout: float, now: float) -> ReconcileResult:
    """Compute the actions for a node and the time of its next check.

    A node whose lease has expired is marked Unknown and tainted NoSchedule. After `eviction_timeout` seconds, it is
    also tainted NoExecute, which starts the eviction of its pods. Renewing the lease removes both taints.
    """
    node = observed.node
    if now < observed.expires:
        return ReconcileResult(_plan_recovery(node) if has_unreachable_taint(node) else (), observed.expires)
    unknown = is_marked_unknown(node)
    since = now if observed.unknown_since is None else min(now, observed.unknown_since)
    due = since + eviction_timeout
    taints = _build_desired_taints(node, now >= due, now)
    name, effects = node["metadata"]["name"], " and ".join(taints)
    cause = build_node_cause(node, "Tainted", f"node {name} is not Ready and was tainted {UNREACHABLE}:{effects}")
    actions = (
        *(() if unknown else (build_unknown_status_update(observed, now),)),
        *_build_taint_patch(node, taints, cause),
    )
    if not unknown or not has_unreachable_taint(node):
        actions += (build_status_event(node, "NodeNotReady", "Warning", " (lease not renewed)"),)
    added = _get_toleration_start(taints.get(NO_EXECUTE), due, now)
    pod_actions, next_eviction = _plan_pod_actions(observed, added, now)
    requeue_at = next_eviction if NO_EXECUTE in taints else due
    return ReconcileResult(actions + pod_actions, None if requeue_at == inf else requeue_at)


@dataclass(slots=True)
class _NodeHealth:
    """The controller's state for one node.

    Missed renewals before `grace_start` are ignored. `lost_at` is when the lease expired, and `deadline` is the next
    check. While `watched` is set, every change to the node's Lease or pods triggers a reconcile.
    """

    uid: str
    grace_start: float
    lost_at: float | None = None
    deadline: float = inf
    watched: bool = False


class NodeLifecycleController(Controller):
    """Tracks Lease renewals, taints the nodes whose Lease has expired, and evicts their pods."""

    name = "node-lifecycle"
    watches: tuple[Resource, ...] = (NODES, LEASES, PODS)
    heartbeats: tuple[Resource, ...] = (LEASES,)

    def __init__(
        self,
        now: Callable[[], float],
        timeouts: NodeTimeouts | None = None,
    ) -> None:
        self._now = now
        self._timeouts = timeouts or NodeTimeouts()
        self._started = now()
        self._has_reconciled = False
        self._renewals: dict[str, LeaseRenewal] = {}
        self._nodes: dict[str, _NodeHealth] = {}

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        name: str = obj["metadata"]["name"]
        if resource == NODES:
            return (name,)
        if resource == PODS:
            health = self._nodes.get((obj.get("spec") or {}).get("nodeName", ""))
            return (obj["spec"]["nodeName"],) if health is not None and health.watched else ()
        if obj["metadata"].get("namespace") != LEASE_NAMESPACE:
            return ()
        self._observe_lease(name, lister.get(LEASES, LEASE_NAMESPACE, name))
        return (name,) if self._needs_reconcile(name) else ()

    def _observe_lease(self, name: str, lease: JsonObject | None) -> None:
        """Record the duration of a node's Lease and, if its renewTime has changed, a new renewal.

        The previous renewal is retained if the Lease was deleted or has no renewTime.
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
                time, duration, self._get_renewal_time(parse_optional_time(time)), self._has_reconciled
            )

    def _get_renewal_time(self, reported: float | None) -> float:
        """Return the Unix time to record for a Lease renewal.

        The node's clock may be wrong, so its `reported` time is used only if it is at most one controller interval plus
        one second old. Otherwise, return the current time.
        """
        now = self._now()
        return reported if reported is not None and now - self._timeouts.interval - 1.0 <= reported <= now else now

    def _needs_reconcile(self, name: str) -> bool:
        """Return whether a change to the node's Lease requires reconciling the node.

        A change that only extends the deadline of a healthy node does not.
        """
        health, renewal = self._nodes.get(name), self._renewals.get(name)
        if health is None or health.watched or renewal is None:
            return True
        return renewal.at + self._get_lease_duration(renewal) < health.deadline

    def _get_lease_duration(self, renewal: LeaseRenewal | None) -> float:
        return (renewal.duration if renewal is not None else None) or self._timeouts.not_ready

    def handle_heartbeat(self, event: Any) -> bool:
        """Record a renewal, and return whether the node needs to be reconciled."""
        stored = event.stored
        if stored.namespace != LEASE_NAMESPACE:
            return False
        name: str = stored.name
        old = self._renewals.get(name)
        if old is None:
            self._observe_lease(name, stored.get_object())
        else:
            self._renewals[name] = LeaseRenewal(event.heartbeat, old.duration, event.time, self._has_reconciled)
        health = self._nodes.get(name)
        return health is None or health.watched

    def get_postponed_time(self, key: str, now: float) -> float | None:
        """Return the Lease expiry time until which a healthy node's reconciliation can be postponed.

        Return None if the node must be reconciled now.
        """
        health, renewal = self._nodes.get(key), self._renewals.get(key)
        if health is None or health.watched or renewal is None or not renewal.time:
            return None
        if not health.deadline <= now <= health.deadline + 2 * self._timeouts.interval or renewal.at > now:
            return None
        due = renewal.at + self._get_lease_duration(renewal)
        if due > now:
            health.deadline = due
        return due

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        self._has_reconciled = True
        node = lister.get(NODES, "", key)
        if node is None:
            self._nodes.pop(key, None)
            if lister.get(LEASES, LEASE_NAMESPACE, key) is None:
                self._renewals.pop(key, None)
            return ReconcileResult()
        uid = node["metadata"].get("uid", "")
        health = self._nodes.get(key)
        if health is None or health.uid != uid:
            health = self._nodes[key] = _NodeHealth(uid, self._started)
        down = self._is_down(node)
        expires = self._get_last_heartbeat(health, node, is_marked_unknown(node), now) + self._get_lease_duration(
            self._renewals.get(key)
        )
        if (
            now >= expires
            and not is_marked_unknown(node)
            and (due := self._get_next_renewal_time(key)) is not None
            and due < expires
        ):
            expires = now + self._timeouts.interval  # This process stalled and delayed the renewal.
        lost = now >= expires
        if not lost:
            health.lost_at = None
        elif health.lost_at is not None:
            health.lost_at = min(health.lost_at, now)  # the clock may have been set back
        elif not is_marked_unknown(node) or (key in self._renewals and self._renewals[key].fresh):
            health.lost_at = max(expires, now - self._timeouts.interval)
        since = health.lost_at
        if since is None:
            since = parse_optional_time(get_ready_condition(node).get("lastTransitionTime"))
        pods = lister.list_by_field(PODS, "spec.nodeName", key) if lost or down else ()
        result = self._reconcile_node(NodeObservation(node, expires, since, pods), now)
        health.watched, health.deadline = down or lost, inf if result.requeue_at is None else result.requeue_at
        return result

    def _get_next_renewal_time(self, name: str) -> float | None:
        lookup = self._timeouts.next_renewal_time
        return None if lookup is None else lookup(name)

    def _is_down(self, node: JsonObject) -> bool:
        return is_marked_unknown(node) or has_unreachable_taint(node)

    def _reconcile_node(self, observed: NodeObservation, now: float) -> ReconcileResult:
        return reconcile_node(observed, self._timeouts.eviction, now)

    def _get_last_heartbeat(self, health: _NodeHealth, node: JsonObject, unknown: bool, now: float) -> float:
        """Return the Unix time from which the node's lease duration is counted, usually its last Lease renewal.

        After the controller starts or stalls, or the clock is set back, a node gets a full lease duration because
        renewals may have been missed. A stall does not extend the lease of an in-process node that has failed. A node
        that is already Unknown recovers only through a fresh renewal.
        """
        name = node["metadata"]["name"]
        created = parse_optional_time(node["metadata"].get("creationTimestamp"))
        times = [] if created is None or created > now else [created]
        renewal = self._renewals.get(name)
        if not unknown:
            if renewal is not None and renewal.at > now:
                renewal = self._renewals[name] = renewal._replace(at=now)
            stalled = now > health.deadline + STALL_THRESHOLD + 2 * self._timeouts.interval
            if health.grace_start > now or (stalled and self._get_next_renewal_time(name) != inf):
                health.grace_start = now
            times.append(health.grace_start)
        if renewal is not None and renewal.time and renewal.at <= now and (renewal.fresh or not unknown):
            times.append(renewal.at)
        return max(times, default=-inf)
