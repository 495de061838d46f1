"""End containers and pods because of pod faults, storage limits, node pressure and a graceful shutdown."""

from __future__ import annotations

from collections.abc import Callable

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.apis.core.pod.state import get_default_container, is_critical
from kube32_sim.apis.sim.annotations import FAULT, NO_FAULT, NodeFault, PodFault
from kube32_sim.apis.sim.container_behaviors import OOM_KILLED
from kube32_sim.kubelet.linux import eviction, pod_lifecycle
from kube32_sim.kubelet.node.status import NodeStatusManager
from kube32_sim.kubelet.state.kubelet import MAX_RETRY_DELAY, PodEntry
from kube32_sim.kubelet.state.pod import PodLifecycleEvent, PodState, Termination

# The values of shutdownGracePeriod and shutdownGracePeriodCriticalPods in upstream's documentation.
SHUTDOWN_SECONDS = 30.0
CRITICAL_SHUTDOWN_SECONDS = 10.0
SHUTDOWN_MESSAGE = "Pod was terminated in response to imminent node shutdown."

_CONDITION_EVENTS = {  # the reasons at the start and at the end of a fault
    "memory-pressure": ("NodeHasInsufficientMemory", "NodeHasSufficientMemory"),
    "disk-pressure": ("NodeHasDiskPressure", "NodeHasNoDiskPressure"),
    "shutdown": ("NodeNotReady", "NodeReady"),
}


def carry_out_pod_fault(entry: PodEntry, state: PodState, fault: PodFault, node: JsonObject, now: float) -> None:
    """Change a pod's state, which must be current, so that the fault happens when the pod is advanced next."""
    if fault.kind != "evict":
        name = fault.container or get_default_container(entry.pod)
        reason = OOM_KILLED if fault.kind == "oom" else ""
        entry.state = pod_lifecycle.kill_container(state, name, fault.exit_code, reason)
    elif not state.on_board and not is_critical(entry.pod):
        _terminate(entry, eviction.build_pressure_eviction(entry.pod, "memory", entry.runtime.get_usage(), node, now))


def enforce_storage_limits(entry: PodEntry, state: PodState, now: float) -> None:
    """Evict a pod that exceeds a limit at one of the periodic checks. Only such a pod needs a timer for them."""
    if state.on_board or state.is_terminal or state.termination is not None:
        return
    termination = eviction.check_storage_limits(entry.pod, entry.runtime.get_disk_usage, now)
    if termination is None:
        entry.storage_check_at = None
        return
    if entry.storage_check_at is None:
        checks = (now - state.started) // eviction.MONITORING_INTERVAL
        entry.storage_check_at = state.started + (checks + 1) * eviction.MONITORING_INTERVAL
    if entry.storage_check_at <= now:
        _terminate(entry, termination)
    entry.requeue(entry.storage_check_at)


def _terminate(entry: PodEntry, termination: Termination) -> None:
    """Make the next sync end a pod on a Linux node, unless the kubelet is ending it already."""
    if entry.state is None or entry.state.is_terminal or entry.state.termination is not None:
        return
    entry.state = entry.state._replace(termination=termination)
    entry.due = 0.0
    if termination.reason == eviction.EVICTED:
        entry.pending_events.append(PodLifecycleEvent("Warning", termination.reason, termination.message))


class NodeDisruptions:
    """Ends the pods of one Linux node while its fault calls for that.

    Attributes:
        due: The time at which `sync` must be called next, if any.
    """

    def __init__(self, clock: Clock, node: NodeStatusManager, list_active_pods: Callable[[], list[PodEntry]]) -> None:
        self.due: float | None = None
        self._clock = clock
        self._node = node
        self._list_active_pods = list_active_pods
        self._fault = NO_FAULT
        self._since = 0.0
        self._next_eviction = 0.0

    def on_fault_change(self, fault: NodeFault) -> None:
        if self._node.node_type.reports_free_resources:
            return
        if self._fault.kind in _CONDITION_EVENTS and not fault.silences_node:
            self._record_condition(_CONDITION_EVENTS[self._fault.kind][1])
        if fault.kind == "shutdown":
            self._node.record("Normal", "Shutdown", "Shutdown manager detected shutdown event")
        if fault.kind in _CONDITION_EVENTS:
            self._record_condition(_CONDITION_EVENTS[fault.kind][0])
        self._fault = fault
        self._since = self._next_eviction = self._clock.now()
        self.due = None

    def _record_condition(self, reason: str) -> None:
        self._node.record("Normal", reason, f"Node {self._node.name} status is now: {reason}")

    async def sync(self) -> None:
        """Begin to end the pods whose turn has come. They stop during their next sync."""
        if self._fault.kind == "shutdown":
            self._shut_down()
            await self._power_off_if_due()
        elif resource := eviction.STARVED_RESOURCES.get(self._fault.kind):
            self._evict_one(resource)

    def _evict_one(self, resource: eviction.StarvedResource) -> None:
        def rank(entry: PodEntry) -> tuple[object, ...]:
            usage = eviction.measure_usage(
                entry.pod, resource, entry.runtime.get_usage(), entry.runtime.get_disk_usage()
            )
            return eviction.rank_for_eviction(entry.pod, resource, usage)

        now = self._clock.now()
        candidates = [entry for entry in self._list_active_pods() if not is_critical(entry.pod)]
        if candidates and now >= self._next_eviction:
            self._node.record("Warning", "EvictionThresholdMet", f"Attempting to reclaim {resource}")
            victim = min(candidates, key=rank)
            termination = eviction.build_pressure_eviction(
                victim.pod, resource, victim.runtime.get_usage(), self._node.node or {}, now
            )
            _terminate(victim, termination)
            self._next_eviction = now + eviction.MONITORING_INTERVAL
        self.due = self._next_eviction if candidates else None

    def _shut_down(self) -> None:
        """Stop the regular pods, and the critical ones once those have stopped or their time is up."""
        now = self._clock.now()
        active = self._list_active_pods()
        regular = [entry for entry in active if not is_critical(entry.pod)]
        regular_seconds = SHUTDOWN_SECONDS - CRITICAL_SHUTDOWN_SECONDS
        if regular and now < self._since + regular_seconds:
            group, grace = regular, regular_seconds
            self.due = self._since + regular_seconds
        else:
            group, grace = active, CRITICAL_SHUTDOWN_SECONDS
            self.due = self._since + SHUTDOWN_SECONDS
        for entry in group:
            _terminate(entry, Termination("Terminated", SHUTDOWN_MESSAGE, now, grace, is_disruption=True))

    async def _power_off_if_due(self) -> None:
        """At the end of a shutdown, replace the fault with `stopped`, which also holds in forks and after restarts."""
        now = self._clock.now()
        if self._node.fault.kind == "shutdown" and now >= self._since + SHUTDOWN_SECONDS:
            self.due = now + MAX_RETRY_DELAY  # in case the request fails
            await self._node.patch({"metadata": {"annotations": {FAULT: "stopped"}}})
