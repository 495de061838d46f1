"""Bind pods to boards as kube32's scheduler does.

pod is created          bound in the same write, or stored as Unschedulable (`bind_on_create`)
it mounts a claim       stored without a node, because the claim must be bound first (`claim_binding.py`)
every pass              pending pods are tried again, oldest first (`_try_pending_pod`)
its node is missing     unbound, so that it is scheduled again (`_plan_reclaim`)

This module acts on the choice of a node. The choice itself is made by `kube32_sim.scheduler.kube32`.
"""

from collections.abc import Iterator
from dataclasses import replace

from kube32_controllers.common.scheduler import (
    COMPONENT,
    Scheduler,
    build_bind_actions,
    build_failed_scheduling_event,
    build_scheduled_event,
    build_unschedulable_actions,
    build_unschedulable_condition,
)
from kube32_controllers.common.util.pod_conditions import with_condition
from kube32_controllers.common.util.unbinding import UNBIND, build_unbound_pod, is_daemon_pod, may_unbind
from kube32_controllers.kube32.claim_binding import plan_claim_binding
from kube32_controllers.kube32.node_lifecycle import plan_loss_of_readiness
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.meta import get_namespaced_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, ObjectRef, record_placement
from kube32_sim.apimachinery.util.metrics import stopwatch
from kube32_sim.apis.core.pod.state import is_finished, is_terminating
from kube32_sim.apis.sim.annotations import get_preemption
from kube32_sim.client import CLAIMS, NODES, PODS
from kube32_sim.client.runtime.controller import Action, Emit, Lister, ReconcileResult, Update, build_object_reference
from kube32_sim.scheduler.cache import PodInfo, get_scheduled_condition
from kube32_sim.scheduler.interface import Decision, SchedulingAlgorithm


class BoardScheduler(Scheduler):
    """Binds a pod while it is being created, and retries the pods that did not fit once per interval."""

    resets_conditions = False
    """Whether binding a pending pod discards its earlier conditions."""

    def __init__(self, algorithm: SchedulingAlgorithm, interval: float = 1.0) -> None:
        super().__init__(algorithm, interval)
        self._known_nodes: set[str] = set()

    @property
    def reclaims_pods(self) -> bool:
        """Whether the pods of a node that does not exist are scheduled again, instead of being garbage-collected."""
        return self.unbinds_lost_pods

    def bind_on_create(self, pod: JsonObject, now: str) -> None:
        """Set the node of a pod that is about to be stored, or mark the pod as unschedulable.

        The API server calls this through `PodBindingHook`. `pod` is modified in place, unless it already has a node.
        The caller must store the pod before its next `await`, because only that write reserves the node's memory.
        """
        if not self.handles(pod):
            return
        started = stopwatch()
        info = self.cache.read_incoming_pod(pod)
        if info.claim is not None:
            return  # A creation that fails, or is a dry run, must not bind the claim. So the next pass does both.
        self.on_attempt(pod, info)
        decision = self._schedule_new_pod(pod, info, now)
        if decision.node is None:
            generation = pod["metadata"].get("generation")
            condition = build_unschedulable_condition(decision.message, self._get_failure_time(now), generation)
        else:
            condition = build_scheduled_condition(now)
            pod["spec"]["nodeName"] = decision.node
        pod["status"] = with_condition(pod.get("status") or {}, condition)
        if decision.nominated:
            pod["status"]["nominatedNodeName"] = decision.nominated
        record_placement(pod, self.algorithm.describe(decision))
        self.metrics.record("unschedulable" if decision.node is None else "scheduled", stopwatch() - started)

    def _schedule_new_pod(self, pod: JsonObject, info: PodInfo, now: str) -> Decision:
        """Return the decision for a pod that is being created."""
        return self.algorithm.schedule(info)

    def _try_pending_pod(self, pod: JsonObject, info: PodInfo, lister: Lister, now: float) -> ReconcileResult:
        """Try a pending pod again: bind it if it fits now, or else report why not and plan the next try."""
        decision = self.algorithm.schedule(info)
        if decision.node is None:
            actions = self._plan_failure(pod, decision, lister, format_rfc3339(now))
            return self._retry_later(info, actions, interval=self._interval, now=now)
        placement = self.algorithm.describe(decision)
        actions = build_bind_actions(pod, decision.node, placement=placement, reset=self.resets_conditions)
        return ReconcileResult((*self._plan_claim_binding(pod, decision.node, lister), *actions))

    def _plan_claim_binding(self, pod: JsonObject, node_name: str, lister: Lister) -> Iterator[Action]:
        """Yield the writes that must precede the binding of a pending pod to a node that has passed the filters."""
        if (name := self.cache.waiting[get_namespaced_name(pod)].claim) is not None:
            claim = lister.get(CLAIMS, pod["metadata"]["namespace"], name)
            node = lister.get(NODES, "", node_name)
            assert claim is not None
            assert node is not None
            yield from plan_claim_binding(pod, claim, node)

    def _plan_failure(self, pod: JsonObject, decision: Decision, lister: Lister, now: str) -> tuple[Action, ...]:
        """Return the actions for a pod that fits on no node."""
        return build_unschedulable_actions(pod, decision.message, self._get_failure_time(now))

    def check_fit(self, pod: JsonObject, node: str) -> str | None:
        """Return the reason why a pod does not fit on a node, or None if it fits."""
        if node not in self.cache.table.nodes:
            return "the node does not exist"
        return self.algorithm.explain(self.cache.read_pod(pod), [self.cache.table.nodes[node]])[node] or None

    def sweep(self, lister: Lister, now: float) -> Iterator[str | None]:
        """Yield the keys of the pending pods, and then those of the pods whose node is missing."""
        yield from super().sweep(lister, now)
        if not self.reclaims_pods:
            return
        # The cache omits finished pods, so also check the nodes of the previous pass, which may have only such pods.
        previous = self._known_nodes
        self._known_nodes = self.cache.collect_referenced_nodes()
        missing = sorted((previous | self._known_nodes).difference(self.cache.table.nodes))
        yield from [
            get_namespaced_name(pod) for node in missing for pod in lister.list_by_field(PODS, "spec.nodeName", node)
        ]

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        pod = lister.get_by_key(PODS, key)
        if self.reclaims_pods and pod is not None and pod["spec"].get("nodeName"):
            return ReconcileResult(self._plan_reclaim(pod, format_rfc3339(now)))
        return super().reconcile(key, lister, now)

    def _plan_reclaim(self, pod: JsonObject, now: str) -> tuple[Action, ...]:
        """Return the actions that unbind a pod from a missing node and mark the pod as unschedulable.

        Return no actions if the node exists, or if the pod is terminating or belongs to a DaemonSet. Any other pod
        that must stay on the node only loses its readiness.
        """
        node = pod["spec"]["nodeName"]
        if node in self.cache.table.nodes or is_terminating(pod):
            return ()
        if is_finished(pod) and not self.reruns_finished_pods:
            return ()
        if not may_unbind(pod, keeps_tied_pods=self.keeps_tied_pods):
            return () if is_daemon_pod(pod) else plan_loss_of_readiness(pod, f"node {node} does not exist", now)
        message = self._explain_missing_node(pod, node)
        unbound = build_unbound_pod(pod)
        condition = build_unschedulable_condition(
            message, self._get_failure_time(now), pod["metadata"].get("generation")
        )
        unbound["status"] = with_condition(unbound["status"], condition)
        cause = Cause(COMPONENT, "NodeGone", f"its node {node} does not exist", ObjectRef("Node", "", node))
        update = Update(PODS, pod["metadata"]["namespace"], unbound, subresource=UNBIND, cause=cause)
        return update, build_failed_scheduling_event(pod, message)

    def _explain_missing_node(self, pod: JsonObject, node: str) -> str:
        return f"node {node} does not exist"


class Kube32Scheduler(BoardScheduler):
    """The default scheduler."""

    resets_conditions = True

    @property
    def reclaims_pods(self) -> bool:
        return True

    def _explain_missing_node(self, pod: JsonObject, node: str) -> str:
        """Like kube32, say why the pod, with its nodeName still set, fits on none of the existing nodes."""
        spec = self.cache.read_pod(pod).requirements.spec
        pinned = replace(spec, request=spec.request._replace(node_name=node))
        return self.algorithm.decide(pinned).message


def build_scheduled_condition(now: str) -> JsonObject:
    return {"type": "PodScheduled", "status": "True", "lastTransitionTime": now}


def build_creation_event(pod: JsonObject) -> Emit | None:
    """Return the Event that reports what the scheduler did with a new pod, or None if it did nothing.

    Record it only once the pod is stored, because the write may still fail or be a dry run.
    """
    condition = get_scheduled_condition(pod)
    if not condition and (preemption := get_preemption(pod)):
        # The victim's own Events name its earlier UID, so `kubectl describe` no longer shows them.
        message = f"Preempted by pod {preemption.preemptor}, and queued again"
        return Emit(build_object_reference("v1", "Pod", pod), "Normal", "Requeued", message, COMPONENT)
    if condition.get("status") == "True" and pod["spec"].get("nodeName"):
        return build_scheduled_event(pod, pod["spec"]["nodeName"])
    if condition.get("status") == "False" and condition.get("reason") == "Unschedulable":
        return build_failed_scheduling_event(pod, condition.get("message", ""))
    return None
