"""End the pods of a Linux node because of a fault, a storage limit, node pressure or a graceful shutdown.

This module decides when. `eviction.py` has the rules for which pod is ended, and with what message.
"""

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_critical
from kube32_sim.apis.sim.annotations import FAULT, NodeFault
from kube32_sim.kubelet.interface import NodeContext
from kube32_sim.kubelet.linux import eviction
from kube32_sim.kubelet.pods.worker import PodWorker
from kube32_sim.kubelet.retry import MAX_RETRY_DELAY, try_call
from kube32_sim.kubelet.state.kubelet import KubeletState, PodEntry
from kube32_sim.kubelet.state.pod import PodLifecycleEvent, PodState, Termination

# The values of shutdownGracePeriod and shutdownGracePeriodCriticalPods in upstream's documentation.
SHUTDOWN_SECONDS = 30.0
CRITICAL_SHUTDOWN_SECONDS = 10.0
SHUTDOWN_MESSAGE = "Pod was terminated in response to imminent node shutdown."

# For each node fault, these are the reasons of the Events that are recorded when it begins and when it ends.
_CONDITION_EVENTS = {
    "memory-pressure": ("NodeHasInsufficientMemory", "NodeHasSufficientMemory"),
    "disk-pressure": ("NodeHasDiskPressure", "NodeHasNoDiskPressure"),
    "shutdown": ("NodeNotReady", "NodeReady"),
}


def evict_for_fault(worker: PodWorker, node: JsonObject, now: float) -> None:
    """Carry out the pod fault `evict`. As under real memory pressure, a critical pod is not evicted."""
    if not is_critical(worker.pod):
        usage = worker.runtime.get_usage()
        _terminate(worker.entry, eviction.build_pressure_eviction(worker.pod, "memory", usage, node, now))


def enforce_storage_limits(worker: PodWorker, state: PodState, now: float) -> None:
    """Evict a pod that still exceeds a limit at the next of upstream's periodic checks.

    Pods within their limits get no timer for those checks. The runtime wakes the kubelet when their files change.
    """
    entry = worker.entry
    if state.is_terminal or state.termination is not None:
        return
    termination = eviction.check_storage_limits(entry.pod, worker.runtime.volumes.measure_disk_usage, now)
    if termination is None:
        entry.storage_check_at = None
        return
    if entry.storage_check_at is None:
        checks = (now - state.started) // eviction.MONITORING_INTERVAL
        entry.storage_check_at = state.started + (checks + 1) * eviction.MONITORING_INTERVAL
    if entry.storage_check_at <= now:
        _terminate(entry, termination)
    entry.requeue(entry.storage_check_at)


def on_fault_change(before: NodeFault, context: NodeContext) -> None:
    """Report the end of the fault `before` and the start of the node's new fault, and reset the deadlines."""
    state = context.state
    if before.kind == "stopped":  # A completed shutdown has become this fault too.
        context.status.on_boot()
    if before.kind in _CONDITION_EVENTS and not state.fault.silences_node:
        _record_condition(_CONDITION_EVENTS[before.kind][1], context)
    if state.fault.kind == "shutdown":
        context.status.record("Normal", "Shutdown", "Shutdown manager detected shutdown event")
    if state.fault.kind in _CONDITION_EVENTS:
        _record_condition(_CONDITION_EVENTS[state.fault.kind][0], context)
    state.next_eviction_at = state.fault_since
    state.disruption_at = None


def _record_condition(reason: str, context: NodeContext) -> None:
    context.status.record("Normal", reason, f"Node {context.name} status is now: {reason}")


async def disrupt_pods(context: NodeContext) -> None:
    """Begin to end the pods whose turn has come under the node's fault. They stop during their next sync."""
    fault = context.state.fault
    if fault.kind == "shutdown":
        _shut_down(context.state, context.clock.now())
        await try_call(context.clock, lambda: _power_off_if_due(context), f"shutting down {context.name}")
    elif resource := eviction.STARVED_RESOURCES.get(fault.kind):
        _evict_one(resource, context)


def _evict_one(resource: eviction.StarvedResource, context: NodeContext) -> None:
    def rank(worker: PodWorker) -> tuple[object, ...]:
        usage = eviction.measure_usage(
            worker.pod, resource, worker.runtime.get_usage(), worker.runtime.volumes.measure_disk_usage()
        )
        return eviction.rank_for_eviction(worker.pod, resource, usage)

    state = context.state
    now = context.clock.now()
    candidates = [worker for worker in context.pods if worker.entry.is_active and not is_critical(worker.pod)]
    if candidates and now >= state.next_eviction_at:
        context.status.record("Warning", "EvictionThresholdMet", f"Attempting to reclaim {resource}")
        victim = min(candidates, key=rank)
        usage = victim.runtime.get_usage()
        node = context.status.node or {}
        _terminate(victim.entry, eviction.build_pressure_eviction(victim.pod, resource, usage, node, now))
        state.next_eviction_at = now + eviction.MONITORING_INTERVAL
    state.disruption_at = state.next_eviction_at if candidates else None


def _shut_down(state: KubeletState, now: float) -> None:
    """Stop the regular pods, and the critical ones once those have stopped or their time is up."""
    active = [entry for entry in state.pods.values() if entry.is_active]
    regular = [entry for entry in active if not is_critical(entry.pod)]
    regular_seconds = SHUTDOWN_SECONDS - CRITICAL_SHUTDOWN_SECONDS
    if regular and now < state.fault_since + regular_seconds:
        group, grace = regular, regular_seconds
        state.disruption_at = state.fault_since + regular_seconds
    else:
        group, grace = active, CRITICAL_SHUTDOWN_SECONDS
        state.disruption_at = state.fault_since + SHUTDOWN_SECONDS
    for entry in group:
        _terminate(entry, Termination("Terminated", SHUTDOWN_MESSAGE, now, grace, is_disruption=True))


async def _power_off_if_due(context: NodeContext) -> None:
    """At the end of a shutdown, replace the fault with `stopped`, so that the node stays off after a server restart."""
    now = context.clock.now()
    if context.status.fault.kind == "shutdown" and now >= context.state.fault_since + SHUTDOWN_SECONDS:
        # Schedule a retry in case the patch fails. If it succeeds, applying the new fault clears this deadline.
        context.state.disruption_at = now + MAX_RETRY_DELAY
        await context.status.patch({"metadata": {"annotations": {FAULT: "stopped"}}})


def _terminate(entry: PodEntry, termination: Termination) -> None:
    """Make the next sync end a pod, unless the kubelet is ending it already."""
    if entry.state is None or entry.state.is_terminal or entry.state.termination is not None:
        return
    entry.state = entry.state._replace(termination=termination)
    entry.due = 0.0
    if termination.reason == eviction.EVICTED:
        entry.outbox.events += (PodLifecycleEvent("Warning", termination.reason, termination.message),)
