"""Bind pods as kube-scheduler does: after their creation, once their volumes are bound, and with preemption.

Follows `pkg/scheduler/schedule_one.go` of Kubernetes 1.36.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

from kube32_controllers.common.preemption import plan_nomination, plan_preemptions
from kube32_controllers.common.scheduler import COMPONENT, Scheduler, build_bind_actions, build_unschedulable_actions
from kube32_controllers.upstream.claim_reservation import build_deallocation
from kube32_controllers.upstream.pre_bind import (
    BIND_TIMEOUT,
    PreBindError,
    Reservation,
    check_volumes_bound,
    plan_pre_bind,
)
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.meta import get_namespaced_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.core.pod.state import SCHEDULER_NAMES
from kube32_sim.client import PODS
from kube32_sim.client.runtime.controller import Action, Create, Emit, Lister, ReconcileResult
from kube32_sim.scheduler.cache import PodInfo
from kube32_sim.scheduler.interface import Decision, SchedulingAlgorithm
from kube32_sim.storage.objects import Event

_EVENT_ACTIONS = {"Scheduled": "Binding", "Preempted": "Preempting"}
IDLE_RETRY_PERIOD = 300.0  # seconds until a pod is retried although nothing has changed
PRE_BIND_BACKOFF = 1.0  # seconds until a pod is scheduled again after its volumes could not be bound


class UpstreamScheduler(Scheduler):
    """Tries the pending pods whenever the cluster changes."""

    def __init__(self, algorithm: SchedulingAlgorithm, interval: float = 1.0) -> None:
        super().__init__(algorithm, interval)
        self._reservations: dict[str, Reservation] = {}  # of the assumed pods, by key
        self._backoff_until: dict[str, float] = {}  # Unix times, for the pods whose reservation failed

    @contextmanager
    def checkpoint(self) -> Iterator[None]:
        reservations = dict(self._reservations)
        with super().checkpoint():
            yield
        self._reservations = reservations

    def explain_by_node(self, pod: JsonObject, only: str = "") -> dict[str, str]:
        reasons = super().explain_by_node(pod, only)
        if reservation := self._reservations.get(get_namespaced_name(pod)):
            claims = ", ".join(claim for claim, _ in reservation.decision.volumes)
            reasons = {node: reason or "fits, but was not selected" for node, reason in reasons.items()}
            reasons[reservation.placement.node] = f"selected; waiting for PersistentVolumeClaims to be bound: {claims}"
        return reasons

    def handle_heartbeat(self, event: Event) -> bool:
        return bool(self.cache.waiting or self._reservations) and self.cache.position != self._last_sweep_position

    def sweep(self, lister: Lister, now: float) -> Iterator[str | None]:
        """Yield the keys of the assumed pods, and then those of the pending pods."""
        yield from tuple(self._reservations)
        yield from super().sweep(lister, now)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        pod = lister.get_by_key(PODS, key)
        result = self._reconcile_pod(key, pod, lister, now)
        component = COMPONENT
        if pod is not None and self.cache.model.scheduler_names != SCHEDULER_NAMES:
            # Each profile of a scheduler configuration records Events under its own name.
            component = pod["spec"].get("schedulerName") or COMPONENT
        return replace(result, actions=tuple(_with_upstream_events(action, component) for action in result.actions))

    def _reconcile_pod(self, key: str, pod: JsonObject | None, lister: Lister, now: float) -> ReconcileResult:
        if key in self._reservations:
            if pod is not None and key in self.cache.pods and self.cache.pods[key].assumed:
                return self._finish_pre_bind(key, pod, lister, now)
            del self._reservations[key]  # The pod was bound, deleted or replaced.
        if now < self._backoff_until.get(key, now):
            return ReconcileResult(requeue_at=self._backoff_until[key])
        self._backoff_until.pop(key, None)
        return super().reconcile(key, lister, now)

    def _try_pending_pod(self, pod: JsonObject, info: PodInfo, lister: Lister, now: float) -> ReconcileResult:
        decision = self.algorithm.schedule(info)
        if decision.node is not None:
            placement = self.algorithm.describe(decision)
            writes = tuple(plan_pre_bind(pod, decision, self.cache))
            if decision.volumes:
                self.cache.assume_pod(info.key, decision.node)
                self._reservations[info.key] = Reservation(decision, placement, deadline=now + BIND_TIMEOUT)
                return ReconcileResult(writes, requeue_at=now + BIND_TIMEOUT)
            return ReconcileResult(writes + build_bind_actions(pod, decision.node, placement=placement))
        if decision.reason is None:
            return ReconcileResult()
        actions = tuple(self._plan_failure(pod, decision, lister, format_rfc3339(now)))
        return self._retry_later(info, actions, interval=IDLE_RETRY_PERIOD, now=now)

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
        return ReconcileResult(build_bind_actions(pod, reservation.placement.node, placement=reservation.placement))

    def _plan_failure(self, pod: JsonObject, decision: Decision, lister: Lister, now: str) -> Iterator[Action]:
        """Yield the actions that mark a pod as unschedulable, and that free devices or evict pods for it."""
        yield from plan_nomination(pod, decision, self._get_failure_time(now))
        if decision.deallocate:
            claim = self.cache.get_objects("ResourceClaim", pod["metadata"]["namespace"])[decision.deallocate]
            text = "no node that can access the claim's devices fits the pod"
            yield build_deallocation(claim, Cause(COMPONENT, "Deallocated", text, build_cause_ref("Pod", pod)))
        yield from plan_preemptions(pod, decision, lister, now=now, assumed=self._reservations)


def _with_upstream_events(action: Action, component: str) -> Action:
    """Give an action's Event the source and the `action` field with which kube-scheduler records it."""
    if isinstance(action, Emit):
        return replace(action, component=component, action=_EVENT_ACTIONS.get(action.reason, "Scheduling"))
    if isinstance(action, Create) and action.success_event is not None:
        return replace(action, success_event=replace(action.success_event, component=component, action="Binding"))
    return action
