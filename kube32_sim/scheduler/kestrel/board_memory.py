"""Work out how much memory each board has left for a pod whose charge must fit.

The cache subtracts the charge of every assigned pod. `BoardMemory` corrects the resulting `HeldAmounts` in two cases:

- A pod that waits on a board takes nothing while it is too large to start there.
- A board that a script runs may charge less than kube32 does. Its victims would free less than expected, and more
  and more pods would be evicted. So a board goes by requests if its report contradicts the charges.
"""

from __future__ import annotations

from dataclasses import replace
from math import inf

from kube32_sim.kestrel.bindings import Pod
from kube32_sim.kestrel.models import Node, NodeRule, PodSpec
from kube32_sim.scheduler.cache import SchedulerCache
from kube32_sim.scheduler.kestrel.translation.held_resources import HELD_INDEX, MEMORY_INDEX, PSRAM_INDEX, UNLIMITED
from kube32_sim.scheduler.kubernetes.constraints import parse_node_term


class BoardMemory:
    """The held memory in a cache's node table. Call `refresh` before checking it, and after changing the cache."""

    def __init__(self, cache: SchedulerCache) -> None:
        self._cache = cache
        self._position = 0
        self._overcommitted: set[str] = set()  # the boards on which not all pods can run
        self._totals: dict[str, int] = {}  # bytes by board, from `record_total`

    def refresh(self) -> None:
        """Count the boards that have changed since the last call."""
        table = self._cache.table
        changed = table.list_changed_since(self._position)
        for name in table.nodes.keys() | self._overcommitted if changed is None else changed:
            self._overcommitted.discard(name)
            if node := table.nodes.get(name):
                self._count(node)
            else:
                self._totals.pop(name, None)
        self._position = table.position

    def expect_evictions(self, priority: int) -> None:
        """Also count the waiting pods that could start once the pods below a priority have left, until `refresh`."""
        self.refresh()
        for name in self._overcommitted:
            if self._cache.bindings.list_pods_in_victim_order(name)[0].spec.priority < priority:
                self._count(self._cache.table.nodes[name], evicts_below=priority)

    def record_total(self, name: str) -> None:
        """Record that a board has no more memory for pods than its report and their charges add up to now."""
        if node := self._cache.table.nodes.get(name):
            self._totals[name] = node.capacity[_get_charge_index(node)]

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
        rules = (*spec.request.node_rules, NodeRule((term,), "Insufficient memory"))
        return replace(spec, request=spec.request._replace(node_rules=rules))

    def _count(self, node: Node, evicts_below: float = -inf) -> None:
        """Set the held memory that a board has free, given that the pods below a priority may be evicted."""
        index = _get_charge_index(node)
        total = node.capacity[index]  # the report, plus the charges of the pods that it includes
        if total >= UNLIMITED:
            return
        pods = self._cache.bindings.get_pods_on_node(node.name)
        free = list(node.free)
        free[index] = total - sum(pod.spec.request.amounts[index] for pod in pods.values())
        running = 0
        if free[index] < 0 and pods:
            self._overcommitted.add(node.name)
            running, blocked = self._sum_running_and_blocked(node, evicts_below)
            free[index] += blocked
        capacity = min(node.capacity[HELD_INDEX.memory_capacity], self._totals.get(node.name, UNLIMITED))
        if running <= total <= capacity:
            requested = node.capacity[MEMORY_INDEX] - node.free[MEMORY_INDEX]
            free[HELD_INDEX.requested_memory] = total - requested
            if node.capacity[HELD_INDEX.requested_psram] >= UNLIMITED:
                free[HELD_INDEX.requested_psram] = UNLIMITED
        else:
            free[index] = UNLIMITED
            free[HELD_INDEX.requested_memory] = node.free[MEMORY_INDEX]
            free[HELD_INDEX.requested_psram] = node.free[PSRAM_INDEX]
        if tuple(free) != node.free:
            node.free = tuple(free)
            self._cache.table.mark_changed(node.name)

    def _sum_running_and_blocked(self, node: Node, evicts_below: float) -> tuple[int, int]:
        """Return the charges of a board's running pods, and of the pods that will stay there but cannot start."""
        index = _get_charge_index(node)
        room = node.capacity[index]
        running = 0
        waiting = []
        for key, pod in self._cache.bindings.get_pods_on_node(node.name).items():
            info = self._cache.pods.get(key)
            if info is None or info.is_preemptor:
                continue  # A hypothetical pod or a preemptor does not run yet, but must keep its memory.
            charge = pod.spec.request.amounts[index]
            stays = pod.spec.priority >= evicts_below and not info.terminating
            if not info.unsettled:
                running += charge
                room -= charge if stays else 0
            elif stays:
                waiting.append(charge)
        return running, sum(charge for charge in waiting if charge > room)


def frees_more_than_requested(pod: Pod) -> bool:
    """Return whether evicting a bound pod may raise the memory or PSRAM of its board by more than its requests."""
    assert pod.node is not None
    index = _get_charge_index(pod.node)
    amounts = pod.spec.request.amounts
    counts_charges = pod.node.free[index] <= pod.node.capacity[index] < UNLIMITED
    return counts_charges and (amounts[index] != amounts[MEMORY_INDEX] or amounts[PSRAM_INDEX] > 0)


def _get_charge_index(node: Node) -> int:
    """Return the position of the amount that a node charges. A Linux node has an unlimited amount there."""
    return HELD_INDEX.memory if node.capacity[HELD_INDEX.memory] < UNLIMITED else HELD_INDEX.pooled_memory


def _fits_charge(spec: PodSpec, node: Node) -> bool:
    index = _get_charge_index(node)
    return spec.request.amounts[index] <= node.free[index]
