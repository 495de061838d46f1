"""Apply the scheduling algorithm's decisions: bind pods, evict victims and retry pending pods.

Unless the algorithm is event-driven, the registry calls `bind_on_create` during a create request. Pending pods are
tried in queue order.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from kube32_controllers.common.pre_bind import (
    BIND_TIMEOUT,
    COMPONENT,
    PreBindError,
    Reservation,
    check_volumes_bound,
    plan_pre_bind,
)
from kube32_controllers.common.util.pod_conditions import build_disruption_condition, with_condition
from kube32_controllers.common.util.resource_claims import build_deallocation
from kube32_controllers.common.util.unbinding import UNBIND, build_unbound_pod, is_daemon_pod
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, ObjectRef, Placement, build_object_ref, record_placement
from kube32_sim.apimachinery.util.clock import format_rfc3339
from kube32_sim.apis.core.pod.state import SCHEDULER_NAMES, is_finished, is_terminating
from kube32_sim.client import NODES, PODS, Resource
from kube32_sim.client.runtime.controller import (
    Action,
    Create,
    Delete,
    Emit,
    Lister,
    Patch,
    ReconcileResult,
    SweepingController,
    Update,
    build_object_reference,
)
from kube32_sim.scheduler.cache import PodInfo, get_pod_key, get_scheduled_condition, needs_scheduling
from kube32_sim.scheduler.interface import Decision, SchedulingAlgorithm
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event

_EVENT_ACTIONS = {"Scheduled": "Binding", "Preempted": "Preempting"}
PREEMPTING = f"{COMPONENT}: preempting to accommodate a higher priority pod"
FAST_RETRIES = 30
MAX_BACKOFF = 10.0
"""After `FAST_RETRIES` failed attempts, the periodic retries of a pod are at least `MAX_BACKOFF` seconds apart."""
IDLE_RETRY_PERIOD = 300.0  # seconds until an event-driven scheduler retries a pod although nothing has changed
RETRIES_PER_SECOND = 100  # limit across all unschedulable pods while nothing changes
MAX_FAILURES_PER_PASS = 500  # reporting an unschedulable pod costs two writes
PRE_BIND_BACKOFF = 1.0  # seconds until a pod is scheduled again after its volumes could not be bound
BATCH_SIZE = 64  # pods to evaluate before yielding to the event loop

Attempt = tuple[str, int | None]  # (pod UID, generation)


def build_scheduled_event(pod: JsonObject, node: str) -> Emit:
    metadata = pod["metadata"]
    message = f"Successfully assigned {metadata.get('namespace', '')}/{metadata['name']} to {node}"
    return Emit(build_object_reference("v1", "Pod", pod), "Normal", "Scheduled", message, COMPONENT)


def build_failed_scheduling_event(pod: JsonObject, message: str) -> Emit:
    return Emit(build_object_reference("v1", "Pod", pod), "Warning", "FailedScheduling", message, COMPONENT)


def build_creation_events(pod: JsonObject) -> list[Emit]:
    """Return the Scheduled or FailedScheduling event for a new pod's PodScheduled condition, as a list.

    The list is empty if the pod was neither bound nor marked unschedulable.
    """
    condition = get_scheduled_condition(pod)
    if condition.get("status") == "True" and pod["spec"].get("nodeName"):
        return [build_scheduled_event(pod, pod["spec"]["nodeName"])]
    if condition.get("status") == "False" and condition.get("reason") == "Unschedulable":
        return [build_failed_scheduling_event(pod, condition.get("message", ""))]
    return []


def build_scheduled_condition(now: str) -> JsonObject:
    return {"type": "PodScheduled", "status": "True", "lastTransitionTime": now}


def build_unschedulable_condition(message: str, now: str, generation: int | None = None) -> JsonObject:
    """Build the PodScheduled=False condition for the given generation of a pod."""
    condition = {
        "type": "PodScheduled",
        "status": "False",
        "reason": "Unschedulable",
        "message": message,
        "lastTransitionTime": now,
    }
    return {**condition, "observedGeneration": generation} if generation else condition


def build_bind_actions(
    pod: JsonObject, node: str, placement: Placement | None = None, reset: bool = False
) -> tuple[Action, ...]:
    """Return the actions that bind a pod, first clearing any status reason and message from an eviction.

    `placement` holds the scoring details that the `why` command reports. If `reset` is true, the pod's existing
    conditions are cleared too, so that only PodScheduled remains after the binding.
    """
    metadata = pod["metadata"]
    status = pod.get("status") or {}
    namespace = metadata["namespace"]
    name = metadata["name"]
    binding = {
        "apiVersion": "v1",
        "kind": "Binding",
        "metadata": {"namespace": namespace, "name": name, "uid": metadata["uid"]},
        "target": {"apiVersion": "v1", "kind": "Node", "name": node},
    }
    event = build_scheduled_event(pod, node)
    cause = Cause(COMPONENT, "Scheduled", placement=placement or Placement(node))
    bind = Create(PODS, namespace, binding, success_event=event, subresource="binding", name=name, cause=cause)
    cleared: JsonObject = {}
    if status.get("reason") or status.get("message"):
        cleared = {"reason": None, "message": None}
    if reset and any(condition.get("type") != "PodScheduled" for condition in status.get("conditions") or ()):
        cleared["conditions"] = None
    if not cleared:
        return (bind,)
    return Patch(PODS, namespace, name, {"status": cleared}, "status"), bind


def build_unschedulable_actions(
    pod: JsonObject, message: str, now: str, reason: str = "Unschedulable"
) -> tuple[Action, ...]:
    """Return the actions that mark a pod as unschedulable and emit a FailedScheduling event.

    The status update is omitted if the pod's PodScheduled condition is already up to date.
    """
    event = build_failed_scheduling_event(pod, message)
    old = get_scheduled_condition(pod)
    new = build_unschedulable_condition(message, now, pod["metadata"].get("generation")) | {"reason": reason}
    if all(old.get(key) == value for key, value in new.items() if key != "lastTransitionTime"):
        return (event,)
    status = with_condition(pod.get("status") or {}, new)
    # Record only the first failure for `why`, even if the message changes.
    repeated = old.get("reason") == reason
    cause = None if repeated else Cause(COMPONENT, "FailedScheduling", placement=Placement("", message=message))
    update = Update(PODS, pod["metadata"]["namespace"], {**pod, "status": status}, subresource="status", cause=cause)
    return update, event


def get_retry_period(tries: int, waiting: int, interval: float) -> float:
    """Return the seconds until an unschedulable pod is retried if nothing changes.

    The period is at least `interval`. It is longer after many failed `tries` or if many pods are `waiting`.
    """
    period = interval if tries < FAST_RETRIES else max(interval, MAX_BACKOFF)
    return max(period, waiting / RETRIES_PER_SECOND)


class Scheduler(SweepingController):
    """The controller that binds pending pods to nodes.

    `interval` is the time between passes in seconds, and must equal the interval of the controller's runner.
    """

    watches: tuple[Resource, ...] = (PODS, NODES)
    heartbeats: tuple[Resource, ...] = (NODES,)

    def __init__(self, algorithm: SchedulingAlgorithm, interval: float = 1.0) -> None:
        self.profile = algorithm.name  # Metrics label.
        self.algorithm = algorithm
        self.watches += tuple(Resource(group, "v1", plural) for group, plural in algorithm.model.related_kinds)
        self.cache = self.algorithm.cache
        self._interval = interval
        self._retry_interval = IDLE_RETRY_PERIOD if algorithm.event_driven else interval
        self._attempt_counts: dict[Attempt, int] = {}
        self._last_sweep_position = -1
        self._last_reported: tuple[int, str, int] | tuple[()] = ()
        self._has_backlog = False
        self._known_nodes: set[str] = set()
        self._reservations: dict[str, Reservation] = {}  # of the assumed pods, by key
        self._backoff_until: dict[str, float] = {}  # Unix times, for the pods whose reservation failed

    def load(self, store: Store) -> None:
        """Load the stored nodes and pods into the cache.

        The caller must subscribe `cache.observe` to the store before its next `await`, or the cache may miss writes.
        """
        self.cache.load(store.list(NODES.group_resource), store.list(PODS.group_resource))

    def handles(self, pod: JsonObject) -> bool:
        """Return whether the pod is waiting for this scheduler."""
        return needs_scheduling(pod, self.cache.model.schedules_all_pods, self.cache.model.scheduler_names)

    def bind_on_create(self, pod: JsonObject, now: str) -> list[Emit]:
        """Try to schedule a pod that is being created, and return the events to record after it is stored.

        `pod` is modified in place, unless this scheduler does not handle it. The caller must store the pod before its
        next `await`, because only that write adds the binding to the cache.
        """
        if not self.handles(pod):
            return []
        decision = self.algorithm.schedule(self.cache.read_incoming_pod(pod))
        if decision.node is None:
            condition = build_unschedulable_condition(decision.message, now, pod["metadata"].get("generation"))
        else:
            condition = build_scheduled_condition(now)
            pod["spec"]["nodeName"] = decision.node
        record_placement(pod, self.algorithm.describe(decision))
        pod["status"] = with_condition(pod.get("status") or {}, condition)
        if decision.nominated:
            pod["status"]["nominatedNodeName"] = decision.nominated
        return build_creation_events(pod)

    def check_fit(self, pod: JsonObject, node: str) -> str:
        """Return the reason why a pod does not fit on a node, or ""."""
        if node not in self.cache.table.nodes:
            return "the node does not exist"
        return self.algorithm.explain(self.cache.read_pod(pod), [self.cache.table.nodes[node]])[node]

    def explain_by_node(self, pod: JsonObject, only: str = "") -> dict[str, str]:
        """Return a dict that maps each node name, in sorted order, to the reason why the pod does not fit on that node.

        The reason is "" if the pod fits and no node has been selected for it yet. If `only` names a node, the others
        are not evaluated.
        """
        info = self.cache.waiting.get(get_pod_key(pod)) or self.cache.read_pod(pod)
        nodes = self.cache.table.nodes
        reasons = self.algorithm.explain(info, [nodes[only]] if only in nodes else nodes.values())
        if reservation := self._reservations.get(info.key):
            claims = ", ".join(claim for claim, _ in reservation.decision.volumes)
            reasons = {node: reason or "fits, but was not selected" for node, reason in reasons.items()}
            reasons[reservation.placement.node] = f"selected; waiting for PersistentVolumeClaims to be bound: {claims}"
        return dict(sorted(reasons.items()))

    def handle_heartbeat(self, event: Event) -> bool:
        """Return whether a scheduling pass is needed: pods are pending and the cache has changed."""
        return bool(self.cache.waiting or self._reservations) and self.cache.position != self._last_sweep_position

    def sweep(self, lister: Lister, now: float) -> Iterator[str | None]:
        """Yield the keys of the pods to reconcile in this scheduling pass.

        Assumed pods come first, then the pods that can be bound or nominated, in queue order, and then the pods with a
        new scheduling failure.
        If the algorithm has `reclaims_pods`, pods that must be unbound because their node is missing come last.

        Pods are evaluated lazily, so each decision accounts for the earlier bindings. A periodic None tells the runner
        to yield to the event loop.
        """
        yield from tuple(self._reservations)
        waiting = sorted(self.cache.waiting.values(), key=lambda pod: pod.order)
        # Forget the pods that have been bound, deleted or changed.
        for attempt in self._attempt_counts.keys() - (pod.attempt_key for pod in waiting):
            del self._attempt_counts[attempt]
        unchanged = self.cache.position == self._last_sweep_position
        self._last_sweep_position = self.cache.position
        rejected = []
        for count, pod in enumerate(waiting, 1):
            if count % BATCH_SIZE == 0:
                yield None
            # The last answer stands only if the cache has changed neither before nor during this pass.
            if (
                unchanged
                and pod.attempt_key in self._attempt_counts
                and self.cache.position == self._last_sweep_position
            ):
                continue
            if self.cache.waiting.get(pod.key) is not pod:  # It changed while this pass was suspended.
                continue
            decision = self.algorithm.schedule(pod)
            if decision.node is not None or decision.nominated or decision.deallocate:
                yield pod.key
            elif decision.reason is None:
                continue
            elif pod.attempt_key not in self._attempt_counts or decision.message != pod.message:
                rejected.append(pod)
        yield from self._select_next_rejected_batch(rejected)
        if self.algorithm.reclaims_pods:
            yield from self._find_pods_of_missing_nodes(lister)

    def _find_pods_of_missing_nodes(self, lister: Lister) -> list[str]:
        """Return the keys of the pods that are bound to nodes that do not exist.

        The previous pass's nodes are checked too, because the cache omits finished pods.
        """
        previous = self._known_nodes
        self._known_nodes = self.cache.collect_referenced_nodes()
        missing = sorted((previous | self._known_nodes).difference(self.cache.table.nodes))
        return [get_pod_key(pod) for node in missing for pod in lister.list_by_field(PODS, "spec.nodeName", node)]

    def _unbind_if_node_is_missing(self, pod: JsonObject, now: str) -> tuple[Action, ...]:
        """Return the actions that unbind a pod from a missing node and mark the pod as unschedulable.

        Return no actions if the node exists, or if the pod is terminating or belongs to a DaemonSet.
        """
        node = pod["spec"]["nodeName"]
        if node in self.cache.table.nodes or is_terminating(pod) or is_daemon_pod(pod):
            return ()
        spec = self.cache.read_pod(pod).requirements.spec
        pinned = replace(spec, request=spec.request._replace(node_name=node))
        message = self.algorithm.decide(pinned).message
        unbound = build_unbound_pod(pod)
        condition = build_unschedulable_condition(message, now, pod["metadata"].get("generation"))
        unbound["status"] = with_condition(unbound["status"], condition)
        cause = Cause(COMPONENT, "NodeGone", f"its node {node} does not exist", ObjectRef("Node", "", node))
        update = Update(PODS, pod["metadata"]["namespace"], unbound, subresource=UNBIND, cause=cause)
        return update, build_failed_scheduling_event(pod, message)

    def _select_next_rejected_batch(self, rejected: list[PodInfo]) -> list[str]:
        """Return the keys of up to `MAX_FAILURES_PER_PASS` unschedulable pods, continuing where the last pass stopped.

        If pods are left over, `reconcile` requeues the last returned pod to guarantee another pass.
        """
        self._has_backlog = len(rejected) > MAX_FAILURES_PER_PASS
        if self._has_backlog:
            self._last_sweep_position = -1  # The next pass must not skip the pods that are left over.
            later = [pod for pod in rejected if pod.order > self._last_reported]
            rejected = [*later, *rejected][:MAX_FAILURES_PER_PASS]
            self._last_reported = rejected[-1].order
        return [pod.key for pod in rejected]

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        result = self._reconcile_pod(key, lister, now)
        if not self.algorithm.event_driven or not result.actions:
            return result
        component = COMPONENT
        if self.cache.model.scheduler_names != SCHEDULER_NAMES:
            # Each profile of a scheduler configuration records Events under its own name.
            namespace, _, name = key.partition("/")
            pod = lister.get(PODS, namespace, name)
            component = (pod and pod["spec"].get("schedulerName")) or COMPONENT
        return replace(result, actions=tuple(_with_upstream_events(action, component) for action in result.actions))

    def _reconcile_pod(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        record = self.cache.waiting.get(key)
        namespace, _, name = key.partition("/")
        pod = lister.get(PODS, namespace, name)
        if pod is not None and pod["spec"].get("nodeName") and self.algorithm.reclaims_pods:
            return ReconcileResult(self._unbind_if_node_is_missing(pod, format_rfc3339(now)))
        if key in self._reservations:
            if pod is not None and key in self.cache.pods and self.cache.pods[key].assumed:
                return self._finish_pre_bind(key, pod, lister, now)
            del self._reservations[key]  # The pod was bound, deleted or replaced.
        if now < self._backoff_until.get(key, now):
            return ReconcileResult(requeue_at=self._backoff_until[key])
        self._backoff_until.pop(key, None)
        if record is None or pod is None or pod["metadata"].get("uid", "") != record.uid:
            return ReconcileResult()
        decision = self.algorithm.schedule(record)
        if decision.node is not None:
            placement = self.algorithm.describe(decision)
            writes = tuple(plan_pre_bind(pod, decision, self.cache))
            if decision.volumes:
                self.cache.assume_pod(key, decision.node)
                self._reservations[key] = Reservation(decision, placement, deadline=now + BIND_TIMEOUT)
                return ReconcileResult(writes, requeue_at=now + BIND_TIMEOUT)
            bind = build_bind_actions(pod, decision.node, placement, reset=self.algorithm.reclaims_pods)
            return ReconcileResult(writes + bind)
        if decision.reason is None:
            return ReconcileResult()
        tries = self._attempt_counts.get(record.attempt_key, 0) + 1
        self._attempt_counts[record.attempt_key] = tries
        requeue_at = now + get_retry_period(tries, len(self.cache.waiting), self._retry_interval)
        is_steady = tries >= FAST_RETRIES or self._retry_interval >= MAX_BACKOFF
        if self._has_backlog and record.order == self._last_reported:
            requeue_at = now + self._interval
            is_steady = False
        actions = self._handle_failure(pod, decision, lister, format_rfc3339(now))
        return ReconcileResult(actions, requeue_at, is_futile=is_steady)

    def _finish_pre_bind(self, key: str, pod: JsonObject, lister: Lister, now: float) -> ReconcileResult:
        """Bind an assumed pod if its claims are bound, or return it to the queue if they never will be."""
        reservation = self._reservations[key]
        try:
            if not check_volumes_bound(pod["metadata"]["namespace"], reservation, lister, now):
                return ReconcileResult(requeue_at=reservation.deadline)
        except PreBindError as error:
            del self._reservations[key]
            self.cache.unassume_pod(key)
            # Without a delay, a provisioner that rejects every node would keep both sides busy.
            self._backoff_until[key] = now + PRE_BIND_BACKOFF
            actions = build_unschedulable_actions(pod, str(error), format_rfc3339(now), reason="SchedulerError")
            return ReconcileResult(actions, requeue_at=now + PRE_BIND_BACKOFF)
        return ReconcileResult(build_bind_actions(pod, reservation.placement.node, reservation.placement))

    def _handle_failure(self, pod: JsonObject, decision: Decision, lister: Lister, now: str) -> tuple[Action, ...]:
        """Return the actions that mark a pod as unschedulable.

        If preemption is enabled, the actions also update the pod's nominated node and evict its victims.
        """
        if not self.cache.model.policy.preemption:
            return build_unschedulable_actions(pod, decision.message, now)
        actions = list(_plan_nomination(pod, decision, now))
        if decision.deallocate:
            claim = self.cache.get_objects("ResourceClaim", pod["metadata"]["namespace"])[decision.deallocate]
            text = "no node that can access the claim's devices fits the pod"
            actions.append(
                build_deallocation(claim, Cause(COMPONENT, "Deallocated", text, build_object_ref("Pod", pod)))
            )
        for key in decision.victims + decision.displaced:
            namespace, _, name = key.partition("/")
            victim = lister.get(PODS, namespace, name)
            if victim is None or is_terminating(victim) or is_finished(victim):
                continue
            if victim["spec"].get("nodeName") or key in self._reservations:
                actions += _plan_preemption(victim, pod, decision.nominated, now)
            else:  # A pod that is only nominated loses its nomination.
                actions.append(_build_status_update(victim, _with_nomination(victim.get("status") or {}, "")))
        return tuple(actions)


def _with_upstream_events(action: Action, component: str) -> Action:
    """Give an action's Event the source and the `action` field with which kube-scheduler records it."""
    if isinstance(action, Emit):
        return replace(action, component=component, action=_EVENT_ACTIONS.get(action.reason, "Scheduling"))
    if isinstance(action, Create) and action.success_event is not None:
        return replace(action, success_event=replace(action.success_event, component=component, action="Binding"))
    return action


def _plan_nomination(pod: JsonObject, decision: Decision, now: str) -> tuple[Action, ...]:
    status = pod.get("status") or {}
    if (status.get("nominatedNodeName") or "") != decision.nominated:
        condition = build_unschedulable_condition(decision.message, now, pod["metadata"].get("generation"))
        changed = with_condition(_with_nomination(status, decision.nominated), condition)
        return _build_status_update(pod, changed), build_failed_scheduling_event(pod, decision.message)
    actions = build_unschedulable_actions(pod, decision.message, now, decision.reason or "Unschedulable")
    return () if decision.nominated and len(actions) == 1 else actions  # the nomination was already reported


def _plan_preemption(victim: JsonObject, preemptor: JsonObject, node: str, now: str) -> tuple[Action, ...]:
    """Return the actions that delete the pod `victim` to make room for `preemptor` on `node`."""
    metadata = victim["metadata"]
    status = victim.get("status") or {}
    target = build_disruption_condition("PreemptionByScheduler", PREEMPTING, now, metadata.get("generation"))
    message = f"Preempted by pod {preemptor['metadata']['uid']} on node {node}"
    preemptor_key = f"{preemptor['metadata']['namespace']}/{preemptor['metadata']['name']}"
    text = f"the pod was preempted to make room on {node} for the higher-priority pod {preemptor_key}"
    cause = Cause(COMPONENT, "Preempted", text, trigger=build_object_ref("Pod", preemptor))
    return (
        replace(_build_status_update(victim, with_condition(status, target)), cause=cause),
        Delete(PODS, metadata["namespace"], metadata["name"], metadata["uid"], cause=cause),
        Emit(build_object_reference("v1", "Pod", victim), "Normal", "Preempted", message, COMPONENT),
    )


def _with_nomination(status: JsonObject, node: str) -> JsonObject:
    others = {key: value for key, value in status.items() if key != "nominatedNodeName"}
    return {**others, "nominatedNodeName": node} if node else others


def _build_status_update(pod: JsonObject, status: JsonObject) -> Update:
    return Update(PODS, pod["metadata"]["namespace"], {**pod, "status": status}, "status")
