"""Work out how much memory each simulated board has left for a pod whose charge must fit.

The cache subtracts the charge of every assigned pod. `BoardMemory` corrects the resulting `HeldAmounts`, because a pod
that waits on a board takes nothing while it is too large to start there, or lacks a ConfigMap or Secret.
"""

from dataclasses import replace
from math import inf

from kube32_sim.kestrel.models import Node, NodeRule, PodSpec
from kube32_sim.scheduler.cache import PodInfo, SchedulerCache
from kube32_sim.scheduler.kestrel.translation.held_resources import HELD_INDEX, MEMORY_INDEX, UNLIMITED
from kube32_sim.scheduler.kubernetes.constraints import parse_node_term

REASON_RESERVED = "node(s) had memory reserved for a preempting pod"


class BoardMemory:
    """The held memory in a cache's node table. Call `refresh` before checking it, and after changing the cache."""

    def __init__(self, cache: SchedulerCache) -> None:
        self._cache = cache
        self._position = 0
        self._with_blocked_pods: set[str] = set()  # the boards on which some pod cannot start

    def refresh(self) -> None:
        """Count the boards that have changed since the last call."""
        table = self._cache.table
        changed = table.list_changed_since(self._position)
        for name in table.nodes.keys() | self._with_blocked_pods if changed is None else changed:
            self._with_blocked_pods.discard(name)
            if node := table.nodes.get(name):
                self._count(node)
        self._position = table.position

    def expect_evictions(self, priority: int) -> None:
        """Also count the waiting pods that could start once the pods below a priority have left, until `refresh`."""
        self.refresh()
        for name in self._with_blocked_pods:
            if self._cache.bindings.list_pods_in_victim_order(name)[0].spec.priority < priority:
                self._count(self._cache.table.nodes[name], evicts_below=priority)

    def avoid_reserved_memory(self, spec: PodSpec) -> PodSpec:
        """Return a spec that avoids the boards on which the pod's charge would take memory from a preemptor."""
        if not self._cache.preemptors:
            return spec
        self.refresh()
        reserved = {pod.node or pod.nominated for pod in self._cache.preemptors.values()}
        nodes = filter(None, map(self._cache.table.nodes.get, reserved))
        full = sorted(node.name for node in nodes if not _fits_charge(spec, node))
        if not full:
            return spec
        term = parse_node_term({"matchFields": [{"key": "metadata.name", "operator": "NotIn", "values": full}]})
        rules = (*spec.request.node_rules, NodeRule((term,), REASON_RESERVED))
        return replace(spec, request=spec.request._replace(node_rules=rules))

    def _count(self, node: Node, evicts_below: float = -inf) -> None:
        """Set the held memory that a board has free, given that the pods below a priority may be evicted."""
        index = _get_charge_index(node)
        total = node.capacity[index]  # the report, plus the charges of the pods that it includes
        if total >= UNLIMITED:
            return
        total += -total % 1024  # The board has a whole number of Ki, and rounds its report down.
        pods = self._cache.bindings.get_pods_on_node(node.name).values()
        free = list(node.free)
        free[index] = total - sum(pod.spec.request.amounts[index] for pod in pods)
        if blocked := self._sum_blocked(node, total, evicts_below):
            self._with_blocked_pods.add(node.name)
            free[index] += blocked
        requested = node.capacity[MEMORY_INDEX] - node.free[MEMORY_INDEX]
        free[HELD_INDEX.requested_memory] = total - requested
        if tuple(free) != node.free:
            node.free = tuple(free)
            self._cache.table.mark_changed(node.name)

    def _sum_blocked(self, node: Node, total: int, evicts_below: float) -> int:
        """Return the charges of the pods that will stay on a board with `total` bytes, but cannot start there."""
        room = total
        waiting = []
        for pod, charge in self._list_charges(node):
            # A preemptor may not fit yet, but must keep its memory.
            if pod.is_preemptor or pod.terminating or pod.requirements.spec.priority < evicts_below:
                continue
            if pod.unsettled:
                waiting.append((pod, charge))
            else:
                room -= charge
        return sum(charge for pod, charge in waiting if charge > room or pod.lacks_config)

    def _list_charges(self, node: Node) -> list[tuple[PodInfo, int]]:
        """Return a board's pods, except hypothetical ones, with their charges."""
        index = _get_charge_index(node)
        stored = self._cache.pods
        pods = self._cache.bindings.get_pods_on_node(node.name)
        return [(stored[key], pod.spec.request.amounts[index]) for key, pod in pods.items() if key in stored]


def get_charge(spec: PodSpec, node: Node) -> int | None:
    """Return the bytes that a node charges a pod, or None if the node goes by requests."""
    index = _get_charge_index(node)
    return spec.request.amounts[index] if node.capacity[index] < UNLIMITED else None


def _get_charge_index(node: Node) -> int:
    """Return the position of the amount that a node charges. That amount is unlimited if the node goes by requests."""
    return HELD_INDEX.memory if node.capacity[HELD_INDEX.memory] < UNLIMITED else HELD_INDEX.pooled_memory


def _fits_charge(spec: PodSpec, node: Node) -> bool:
    index = _get_charge_index(node)
    return spec.request.amounts[index] <= node.free[index]
