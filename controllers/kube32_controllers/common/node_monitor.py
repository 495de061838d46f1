"""Track the Lease renewals of nodes, for the node lifecycle controllers of both profiles.

Expiry counts from when the controller observed a renewal, because the node's clock may be wrong. A healthy node is
checked once per lease duration, or not at all while its in-process kubelet renews the Lease routinely.
"""

from abc import abstractmethod
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from math import inf
from typing import NamedTuple, Protocol

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339, parse_optional_time, parse_time
from kube32_sim.apimachinery.meta import find_condition, get_conditions, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.core.node_state import LEASE_NAMESPACE
from kube32_sim.apis.sim.annotations import get_node_fault
from kube32_sim.client import LEASES, NODES, PODS, Resource
from kube32_sim.client.runtime.controller import (
    Action,
    Controller,
    Emit,
    Lister,
    ReconcileResult,
    Update,
    build_object_reference,
)
from kube32_sim.storage.objects import Event

COMPONENT = "node-controller"
REASON_STATUS_UNKNOWN = "NodeStatusUnknown"
_NEVER_POSTED = "Kubelet never posted node status."
REASON_NEVER_UPDATED = "NodeStatusNeverUpdated"
STALL_THRESHOLD = 5.0
"""If a check is late by two intervals plus this many seconds, the controller stalled (for example, the host slept)."""


class LocalLease(Protocol):
    """The Lease renewals of an in-process kubelet. See `kube32_sim.kubelet.node.heartbeats.LeaseRenewer`."""

    interval: float

    @property
    def is_routine(self) -> bool: ...

    def get_next_renewal_time(self) -> float | None: ...

    def call_when_irregular(self, callback: Callable[[], None]) -> Callable[[], None]: ...


class ExternalHeartbeats(Protocol):
    """What real time says about the kubelets of other processes. See `kube32_sim.features.clock.external_kubelets`."""

    def is_alive(self, node: JsonObject) -> bool: ...

    def get_credited_time(self, name: str) -> float: ...

    def call_when_in_doubt(self, node: JsonObject, callback: Callable[[], None]) -> Callable[[], None]: ...

    def note_failure(self, node: JsonObject) -> None: ...


def find_no_lease(name: str) -> None:
    """Stand in for `NodeTimeouts.find_local_lease` in a process without kubelets."""


@dataclass(frozen=True, slots=True)
class NodeTimeouts:
    """Timing settings of the node lifecycle controller, in seconds.

    Attributes:
        not_ready: Time without a heartbeat after which a node becomes Unknown. In the kube32 profile, the Lease's own
            duration takes precedence.
        eviction: Delay before an Unknown node gets the NoExecute taint.
        interval: Time between controller passes.
        find_local_lease: Maps a node name to its Lease renewals, or to None if its kubelet is not in this process.
        external: Can keep the node of an external kubelet alive although its timeout has passed on the cluster's clock.
        get_last_outage_time: Returns the latest Unix time at which the store or the API could not accept renewals.
    """

    not_ready: float = 15.0
    eviction: float = 15.0
    interval: float = 0.5
    find_local_lease: Callable[[str], LocalLease | None] = find_no_lease
    external: ExternalHeartbeats | None = None
    get_last_outage_time: Callable[[], float] = lambda: -inf


class LeaseRenewal(NamedTuple):
    """The last observed renewal of a node's Lease.

    Attributes:
        time: The Lease's renewTime.
        duration: The Lease's duration in seconds, or None if it is unset.
        at: The Unix time at which the renewal was observed.
        fresh: Whether the node renewed the Lease after the controller's first reconciliation.
    """

    time: str
    duration: float | None
    at: float
    fresh: bool


@dataclass(frozen=True, slots=True)
class NodeObservation:
    """The observed state of a node, from which a controller computes its actions.

    Attributes:
        expires: The Unix time at which the node's lease expires.
        unknown_since: The Unix time from which the eviction delay is counted, or None to count from now.
        pods: The node's pods. Empty unless the node is down or recovering.
        has_had_lease: Whether the controller has ever seen a Lease of the node.
    """

    node: JsonObject
    expires: float
    unknown_since: float | None
    pods: Sequence[JsonObject] = ()
    has_had_lease: bool = True


def is_marked_unknown(node: JsonObject) -> bool:
    """Return whether this controller has set the node's Ready condition to Unknown."""
    condition = find_condition(node, "Ready")
    return condition.get("status") == "Unknown" and condition.get("reason") == REASON_STATUS_UNKNOWN


def is_self_reported(node: JsonObject) -> bool:
    """Return whether the node's Ready condition comes from its kubelet, as opposed to this controller."""
    condition = find_condition(node, "Ready")
    has_controller_reason = condition.get("reason") in (REASON_STATUS_UNKNOWN, REASON_NEVER_UPDATED)
    return not (condition.get("status") == "Unknown" and has_controller_reason)


def has_never_had_status(node: JsonObject) -> bool:
    """Return whether nobody but this controller has given a node a Ready condition."""
    condition = find_condition(node, "Ready")
    return not condition or condition.get("message") == _NEVER_POSTED


def build_node_cause(node: JsonObject, reason: str, message: str) -> Cause:
    return Cause(COMPONENT, reason, message, build_cause_ref("Node", node))


def build_status_event(node: JsonObject, reason: str, kind: str = "Normal", suffix: str = "") -> Emit:
    message = f"Node {node['metadata']['name']} status is now: {reason}{suffix}"
    return Emit(build_object_reference("v1", "Node", node), kind, reason, message, COMPONENT)


def build_unknown_status_update(
    observed: NodeObservation,
    now: float,
    affected: Sequence[str] = ("Ready",),
    missing_fields: JsonObject | None = None,
) -> Action:
    """Return the status update that sets the node's conditions of the `affected` types to Unknown.

    Those that the node lacks are added, and `missing_fields` is merged into them.
    """
    node = observed.node
    expired = observed.expires
    unknown = {"status": "Unknown", "reason": REASON_STATUS_UNKNOWN, "message": "Kubelet stopped posting node status."}
    unknown["lastTransitionTime"] = format_rfc3339(now)
    conditions = [old | unknown if old.get("type") in affected else old for old in get_conditions(node)]
    missing = {**unknown, **(missing_fields or {}), "message": _NEVER_POSTED}
    conditions += [{"type": kind, **missing} for kind in affected if not find_condition(node, kind)]
    when = f" at {format_rfc3339(expired)}" if expired > 0 else ""
    message = f"the lease of node {node['metadata']['name']} expired{when} and was not renewed"
    reason = "LeaseExpired"
    if not observed.has_had_lease:
        reason = "LeaseMissing"
        message = f"node {get_name(node)} has no Lease in namespace {LEASE_NAMESPACE}, and its heartbeat is overdue"
    status = {**(node.get("status") or {}), "conditions": conditions}
    return Update(NODES, "", {**node, "status": status}, "status", build_node_cause(node, reason, message))


@dataclass(slots=True)
class NodeHealth:
    """The controller's state for one node.

    Missed renewals before `grace_start` are ignored. `lost_at` is when the lease expired, and `deadline` is the next
    check. While `watched` is set, every change to the node's Lease or pods triggers a reconcile.
    """

    uid: str
    grace_start: float
    lost_at: float | None = None
    deadline: float = inf
    watched: bool = False


class NodeMonitorBase(Controller):
    """Tracks when each node's Lease expires. Subclasses decide what happens to the node and its pods.

    Attributes:
        counts_status_reports: A new `lastHeartbeatTime` in the Ready condition counts like a Lease renewal.
    """

    watches: tuple[Resource, ...] = (NODES, LEASES, PODS)
    heartbeats: tuple[Resource, ...] = (LEASES,)
    counts_status_reports = False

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
        self._nodes: dict[str, NodeHealth] = {}

    def has_local_kubelet(self, name: str) -> bool:
        """Return whether a node's kubelet runs in this process."""
        return self._timeouts.find_local_lease(name) is not None

    def renews_routinely(self, name: str) -> bool:
        """Return whether a node's kubelet runs in this process, and nothing delays its Lease renewals."""
        lease = self._timeouts.find_local_lease(name)
        return lease is not None and lease.is_routine

    def get_last_renewal_time(self, node: JsonObject) -> float | None:
        """Return the Unix time on the cluster's clock at which a node last renewed its Lease, or None for never."""
        renewal = self._renewals.get(get_name(node))
        if renewal is None or (reported := parse_optional_time(renewal.time)) is None:
            return None
        # For a renewal from before the controller started, there is only the node's word, and its clock may be wrong.
        is_plausible = parse_time(node["metadata"]["creationTimestamp"]) <= reported <= renewal.at
        return reported if is_plausible and not renewal.fresh else renewal.at

    def has_had_lease(self, name: str) -> bool:
        """Return whether the controller has seen a Lease of a node, even if it has been deleted since."""
        return name in self._renewals

    def has_observed(self, name: str) -> bool:
        """Return whether the controller has seen a node or its Lease."""
        return name in self._nodes or name in self._renewals

    def get_timeout(self, node: JsonObject) -> float:
        """Return the seconds without a heartbeat after which a node fails."""
        return self._get_lease_duration(self._renewals.get(get_name(node)))

    def get_expiry(self, node: JsonObject) -> float:
        """Return the Unix time at which a node's timeout passes, or has passed, unless it sends another heartbeat."""
        uid = node["metadata"].get("uid", "")
        health = self._nodes.get(get_name(node))
        if health is None or health.uid != uid:
            health = NodeHealth(uid, self._started)
        return self._compute_expiry(health, node, self._now())

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        name: str = obj["metadata"]["name"]
        if resource == NODES:
            return (name,)
        if resource == PODS:
            health = self._nodes.get((obj.get("spec") or {}).get("nodeName", ""))
            return (obj["spec"]["nodeName"],) if health is not None and health.watched else ()
        if obj["metadata"].get("namespace") != LEASE_NAMESPACE:
            return ()
        node = lister.get(NODES, "", name)
        # A silenced node cannot have renewed its Lease. The Lease changes, for example, when a snapshot is loaded.
        is_silenced = node is not None and get_node_fault(node).silences_node
        self._observe_lease(name, lister.get(LEASES, LEASE_NAMESPACE, name), may_be_fresh=not is_silenced)
        return (name,) if self._needs_reconcile(name) else ()

    def _observe_lease(self, name: str, lease: JsonObject | None, *, may_be_fresh: bool = True) -> None:
        """Record the duration of a node's Lease and, if its renewTime has changed, a new renewal.

        The previous renewal is retained if the Lease was deleted or has no renewTime.
        """
        if lease is None:
            return
        spec = lease.get("spec") or {}
        time = spec.get("renewTime") or ""
        duration = spec.get("leaseDurationSeconds") or None
        old = self._renewals.get(name)
        if old is not None and time in ("", old.time):
            self._renewals[name] = old._replace(duration=duration)
        else:
            at = self._get_renewal_time(parse_optional_time(time))
            self._renewals[name] = LeaseRenewal(
                time=time, duration=duration, at=at, fresh=may_be_fresh and self._has_reconciled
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
        health = self._nodes.get(name)
        renewal = self._renewals.get(name)
        if health is None or health.watched or renewal is None:
            return True
        return renewal.at + self._get_lease_duration(renewal) < health.deadline

    def _get_lease_duration(self, renewal: LeaseRenewal | None) -> float:
        if renewal is not None and renewal.duration:
            return renewal.duration
        return self._timeouts.not_ready

    def handle_heartbeat(self, event: Event) -> bool:
        """Record a renewal, and return whether the node needs to be reconciled."""
        stored = event.stored
        if stored.namespace != LEASE_NAMESPACE:
            return False
        name: str = stored.name
        old = self._renewals.get(name)
        if old is None:
            self._observe_lease(name, stored.get_object())
        else:  # A heartbeat changes only renewTime, so the Lease need not be decoded.
            at = min(event.time, parse_time(event.heartbeat))  # A deferred heartbeat is written late.
            self._renewals[name] = LeaseRenewal(
                time=event.heartbeat, duration=old.duration, at=at, fresh=self._has_reconciled
            )
        health = self._nodes.get(name)
        return health is None or health.watched

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        self._has_reconciled = True
        node = lister.get(NODES, "", key)
        if node is None:
            self._nodes.pop(key, None)
            if lister.get(LEASES, LEASE_NAMESPACE, key) is None:  # Otherwise, the node may register again.
                self._renewals.pop(key, None)
            return ReconcileResult()
        uid = node["metadata"].get("uid", "")
        health = self._nodes.get(key)
        if health is None or health.uid != uid:
            health = NodeHealth(uid, grace_start=self._started)
            self._nodes[key] = health
        if not is_marked_unknown(node):
            self._record_interruption(health, key, now)
        down = self._is_down(node)
        expires = self._compute_expiry(health, node, now)
        external = self._timeouts.external
        recheck = None
        if external is not None and now >= expires:
            if external.is_alive(node):
                expires = inf
                recheck = partial(external.call_when_in_doubt, node)
            else:
                external.note_failure(node)
        lost = now >= expires
        if not lost:
            health.lost_at = None
        elif health.lost_at is not None:
            health.lost_at = min(health.lost_at, now)  # the clock may have been set back
        elif not is_marked_unknown(node) or (key in self._renewals and self._renewals[key].fresh):
            # Count from the expiry, but do not let a late check shorten the eviction delay.
            health.lost_at = max(expires, now - self._timeouts.interval)
        since = health.lost_at
        if since is None:  # For example, the node failed before this controller started.
            since = parse_optional_time(find_condition(node, "Ready").get("lastTransitionTime"))
        pods = lister.list_by_field(PODS, "spec.nodeName", key) if lost or down else ()
        observed = NodeObservation(
            node=node, expires=expires, unknown_since=since, pods=pods, has_had_lease=self.has_had_lease(key)
        )
        result = self._reconcile_node(observed, now)
        health.watched = down or lost
        if recheck is not None:
            result = ReconcileResult(result.actions, requeue_on=recheck)
        elif not health.watched and (lease := self._find_routine_lease(key, expires)):
            result = ReconcileResult(result.actions, requeue_on=lease.call_when_irregular)
        health.deadline = inf if result.requeue_at is None else result.requeue_at
        return result

    def _compute_expiry(self, health: NodeHealth, node: JsonObject, now: float) -> float:
        """Return the Unix time at which the node's lease expires on the cluster's clock."""
        name = node["metadata"]["name"]
        expires = self._get_last_heartbeat(health, node, now) + self.get_timeout(node)
        if now >= expires and not is_marked_unknown(node):
            due = self._get_next_renewal_time(name)
            if due is not None and due < expires:
                return now + self._timeouts.interval  # This process stalled and delayed the renewal.
        return expires

    def _get_next_renewal_time(self, name: str) -> float | None:
        lease = self._timeouts.find_local_lease(name)
        return None if lease is None else lease.get_next_renewal_time()

    def _find_routine_lease(self, name: str, expires: float) -> LocalLease | None:
        """Return a node's in-process Lease if it cannot expire without an irregular renewal, or else None."""
        lease = self._timeouts.find_local_lease(name)
        if lease is None or not lease.is_routine:
            return None
        due = lease.get_next_renewal_time()
        duration = self._get_lease_duration(self._renewals.get(name))
        return lease if due is not None and due < expires and lease.interval < duration else None

    @abstractmethod
    def _is_down(self, node: JsonObject) -> bool:
        """Return whether the Node object shows a failure, so that changes to its pods must be watched."""

    @abstractmethod
    def _reconcile_node(self, observed: NodeObservation, now: float) -> ReconcileResult:
        """Return the actions for a node and its pods, and the time of its next check."""

    def _get_last_heartbeat(self, health: NodeHealth, node: JsonObject, now: float) -> float:
        """Return the Unix time from which the node's lease duration is counted, usually its last Lease renewal.

        After the controller starts or stalls, an outage ends, or the clock is set back, a node gets a full lease
        duration because renewals may have been missed. A node that is already Unknown recovers only through a fresh
        renewal.
        """
        name = node["metadata"]["name"]
        created = parse_optional_time(node["metadata"].get("creationTimestamp"))
        times = [] if created is None or created > now else [created]
        renewal = self._renewals.get(name)
        if not is_marked_unknown(node):
            times += [self._timeouts.get_last_outage_time(), self._compute_grace_start(health, name, now)]
            if renewal is not None and renewal.time:
                times.append(min(renewal.at, now))
        elif renewal is not None and renewal.time and renewal.fresh and renewal.at <= now:
            times.append(renewal.at)
        if self._timeouts.external is not None:
            times.append(self._timeouts.external.get_credited_time(name))
        return max(times, default=-inf)

    def _compute_grace_start(self, health: NodeHealth, name: str, now: float) -> float:
        """Return the start of a node's grace period, which is `now` after a stall or if the clock was set back.

        A stall does not extend the lease of an in-process node that has failed.
        """
        stalled = now > health.deadline + STALL_THRESHOLD + 2 * self._timeouts.interval
        return now if stalled and self._get_next_renewal_time(name) != inf else min(health.grace_start, now)

    def _record_interruption(self, health: NodeHealth, name: str, now: float) -> None:
        """Remember a stall or a clock that was set back, so that later checks still count from now."""
        health.grace_start = self._compute_grace_start(health, name, now)
        renewal = self._renewals.get(name)
        if renewal is not None and renewal.at > now:
            self._renewals[name] = renewal._replace(at=now)
