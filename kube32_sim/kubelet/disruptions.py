"""Carry out the node faults that end pods: memory pressure, disk pressure and a graceful shutdown."""

from __future__ import annotations

from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.apis.core.pod.state import is_critical
from kube32_sim.apis.sim.annotations import FAULT, NO_FAULT, NodeFault
from kube32_sim.kubelet import eviction
from kube32_sim.kubelet.node_status import NodeStatusManager
from kube32_sim.kubelet.pod_entry import MAX_RETRY_DELAY, PodEntry
from kube32_sim.kubelet.pod_manager import PodManager
from kube32_sim.kubelet.pod_state import Termination

# The values of shutdownGracePeriod and shutdownGracePeriodCriticalPods in upstream's documentation.
SHUTDOWN_SECONDS = 30.0
CRITICAL_SHUTDOWN_SECONDS = 10.0
SHUTDOWN_MESSAGE = "Pod was terminated in response to imminent node shutdown."

_CONDITION_EVENTS = {  # the reasons at the start and at the end of a fault
    "memory-pressure": ("NodeHasInsufficientMemory", "NodeHasSufficientMemory"),
    "disk-pressure": ("NodeHasDiskPressure", "NodeHasNoDiskPressure"),
    "shutdown": ("NodeNotReady", "NodeReady"),
}


class NodeDisruptions:
    """Ends the pods of one Linux node while its fault calls for that.

    Attributes:
        due: The time at which `sync` must be called next, if any.
    """

    def __init__(self, clock: Clock, node: NodeStatusManager, pods: PodManager) -> None:
        self.due: float | None = None
        self._clock = clock
        self._node = node
        self._pods = pods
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
            usage = eviction.measure_usage(entry.pod, resource, entry.runtime.get_disk_usage())
            return eviction.rank_for_eviction(entry.pod, resource, usage)

        now = self._clock.now()
        candidates = [entry for entry in self._pods.list_active_pods() if not is_critical(entry.pod)]
        if candidates and now >= self._next_eviction:
            self._node.record("Warning", "EvictionThresholdMet", f"Attempting to reclaim {resource}")
            victim = min(candidates, key=rank)
            termination = eviction.build_pressure_eviction(victim.pod, resource, self._node.node or {}, now)
            self._pods.terminate(victim, termination)
            self._next_eviction = now + eviction.MONITORING_INTERVAL
        self.due = self._next_eviction if candidates else None

    def _shut_down(self) -> None:
        """Stop the regular pods, and the critical ones once those have stopped or their time is up."""
        now = self._clock.now()
        active = self._pods.list_active_pods()
        regular = [entry for entry in active if not is_critical(entry.pod)]
        regular_seconds = SHUTDOWN_SECONDS - CRITICAL_SHUTDOWN_SECONDS
        if regular and now < self._since + regular_seconds:
            group, grace = regular, regular_seconds
            self.due = self._since + regular_seconds
        else:
            group, grace = active, CRITICAL_SHUTDOWN_SECONDS
            self.due = self._since + SHUTDOWN_SECONDS
        for entry in group:
            self._pods.terminate(entry, Termination("Terminated", SHUTDOWN_MESSAGE, now, grace, is_disruption=True))

    async def _power_off_if_due(self) -> None:
        """At the end of a shutdown, replace the fault with `stopped`, which also holds in forks and after restarts."""
        now = self._clock.now()
        if self._node.fault.kind == "shutdown" and now >= self._since + SHUTDOWN_SECONDS:
            self.due = now + MAX_RETRY_DELAY  # in case the request fails
            await self._node.patch({"metadata": {"annotations": {FAULT: "stopped"}}})
