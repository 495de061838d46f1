"""Nominate a node for a pod and evict its victims, for the `kubernetes` and `kestrel` schedulers.

Follows `pkg/scheduler/framework/preemption` of Kubernetes 1.36.
"""

from collections.abc import Callable, Container, Iterator, Mapping

from kube32_controllers.common.scheduler import (
    COMPONENT,
    build_failed_scheduling_event,
    build_unschedulable_actions,
    build_unschedulable_condition,
)
from kube32_controllers.common.util.pod_conditions import (
    build_disruption_condition,
    build_pod_condition_update,
    with_condition,
)
from kube32_sim.apimachinery.meta import get_annotations, get_namespaced_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.apis.core.pod.state import is_finished, is_terminating
from kube32_sim.client import PODS
from kube32_sim.client.runtime.controller import Action, Delete, Emit, Lister, Update, build_object_reference
from kube32_sim.scheduler.interface import Decision

PREEMPTING = f"{COMPONENT}: preempting to accommodate a higher priority pod"


def plan_nomination(pod: JsonObject, decision: Decision, now: str | None) -> tuple[Action, ...]:
    """Return the actions that mark a pod as unschedulable and update its nominated node."""
    status = pod.get("status") or {}
    if (status.get("nominatedNodeName") or "") != decision.nominated:
        condition = build_unschedulable_condition(decision.message, now, pod["metadata"].get("generation"))
        changed = with_condition(_with_nomination(status, decision.nominated), condition)
        return _build_status_update(pod, changed), build_failed_scheduling_event(pod, decision.message)
    actions = build_unschedulable_actions(pod, decision.message, now, decision.reason or "Unschedulable")
    return () if decision.nominated and len(actions) == 1 else actions  # the nomination was already reported


def plan_preemptions(
    pod: JsonObject,
    decision: Decision,
    lister: Lister,
    *,
    now: str,
    assumed: Container[str] = (),
    annotate: Callable[[JsonObject], Mapping[str, str]] = lambda victim: {},
) -> Iterator[Action]:
    """Yield the actions that make room for a pod on its nominated node.

    `assumed` holds the keys of the pods that occupy a node although they are not bound yet. `annotate` returns the
    annotations that a victim gets before it is deleted.
    """
    for key in decision.victims + decision.displaced:
        victim = lister.get_by_key(PODS, key)
        if victim is None or is_terminating(victim) or is_finished(victim):
            continue
        if victim["spec"].get("nodeName") or key in assumed:
            if added := annotate(victim):
                victim = {
                    **victim,
                    "metadata": {**victim["metadata"], "annotations": {**get_annotations(victim), **added}},
                }
            yield from _plan_eviction(victim, pod, decision.nominated, now)
        else:  # A pod that is only nominated loses its nomination.
            yield _build_status_update(victim, _with_nomination(victim.get("status") or {}, ""))


def _plan_eviction(victim: JsonObject, preemptor: JsonObject, node: str, now: str) -> tuple[Action, ...]:
    """Return the actions that delete the pod `victim` to make room for `preemptor` on `node`."""
    metadata = victim["metadata"]
    target = build_disruption_condition("PreemptionByScheduler", PREEMPTING, now, metadata.get("generation"))
    message = f"Preempted by pod {preemptor['metadata']['uid']} on node {node}"
    text = f"the pod was preempted to make room on {node} for the higher-priority pod {get_namespaced_name(preemptor)}"
    cause = Cause(COMPONENT, "Preempted", text, trigger=build_cause_ref("Pod", preemptor))
    return (
        build_pod_condition_update(victim, target),
        Delete(PODS, metadata["namespace"], metadata["name"], metadata["uid"], cause=cause),
        Emit(build_object_reference("v1", "Pod", victim), "Normal", "Preempted", message, COMPONENT),
    )


def _with_nomination(status: JsonObject, node: str) -> JsonObject:
    others = {key: value for key, value in status.items() if key != "nominatedNodeName"}
    return {**others, "nominatedNodeName": node} if node else others


def _build_status_update(pod: JsonObject, status: JsonObject) -> Update:
    return Update(PODS, pod["metadata"]["namespace"], {**pod, "status": status}, "status")
