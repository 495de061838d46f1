"""Filter and score all nodes at once with NumPy arrays.

Rows are sorted by node name, so `argmax` breaks ties like `score.build_rank_key`. Values are 64-bit integers; callers
must check `NodeColumns.supports` to rule out overflow.
"""

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, cast

import numpy as np
from numpy.typing import NDArray

from kube32_sim.kestrel.affinity import AffinityFilter
from kube32_sim.kestrel.filters import (
    REASON_NODE_NAME,
    REASON_NODE_SELECTOR,
    REASON_TAINT,
    compute_free_percentages,
    find_untolerated_taint,
)
from kube32_sim.kestrel.models import ZONE, Node, Request, Taint
from kube32_sim.kestrel.nodes import NodeTable
from kube32_sim.kestrel.score import compute_mean, compute_percent

MAX_SAFE_AMOUNT = 2**54
"""Largest amount for which the sum of two differences, each multiplied by 100, fits in 64 bits.

The running sums in `candidates` are also safe, because they do not exceed a node's capacity.
"""
INFEASIBLE_SCORE = np.iinfo(np.int64).min
MAX_INSERTED_ROWS = 8  # adding more nodes at once rebuilds all rows
MAX_CACHED_MASKS = 512  # limit for each of the static filter and label mask caches

Mask = NDArray[np.bool_]
IntArray = NDArray[np.int64]


def are_in_safe_range(amounts: Iterable[int]) -> bool:
    return all(-MAX_SAFE_AMOUNT <= amount <= MAX_SAFE_AMOUNT for amount in amounts)


def _compute_percent_of_allocatable(free: IntArray, divisors: IntArray, minimums: IntArray) -> IntArray:
    """Compute `score.compute_percent_of_allocatable` for all nodes at once.

    A node with nothing allocatable must get 100. Giving it a huge divisor and a minimum of 100 is faster than masking.
    """
    percentages: IntArray = np.maximum(compute_percent(free, divisors), minimums)
    return percentages


class NodeColumns:
    """A columnar copy of a node table. `free` has one array for each fitted resource."""

    _zone_ids: NDArray[np.intp]
    _capacity: list[IntArray]
    _allocatable: list[IntArray]
    _min_percent: list[IntArray]
    _unschedulable: Mask
    _taint_ids: NDArray[np.intp]
    _label_masks: dict[tuple[str, str], Mask]
    _static_masks: dict[tuple[Any, ...], Mask]

    def __init__(self, table: NodeTable) -> None:
        self._table = table
        self._policy = table.policy
        self._position = -1
        self.layout = -1
        self.names: list[str] = []
        self.rows: dict[str, int] = {}
        self.free: list[IntArray] = []
        self._last_scores: IntArray = np.zeros(0, np.int64)
        self._overflowing: set[str] = set()

    def refresh(self) -> None:
        """Apply the changes made to the node table since the last refresh."""
        table = self._table
        if table.position == self._position:
            return
        changed = table.list_changed_since(self._position)
        if changed is None or not self._insert_rows(changed):
            self._build()
        else:
            nodes = table.nodes
            rows = self.rows
            for name in changed:
                self._write_row(rows[name], nodes[name])
        self._position = table.position

    def _insert_rows(self, changed: Iterable[str]) -> bool:
        """Insert rows for a few new nodes. Return False if a full rebuild is needed."""
        table = self._table
        if self.layout == table.layout:
            return True
        added = sorted(name for name in changed if name not in self.rows)
        if len(added) > MAX_INSERTED_ROWS or table.layout - self.layout != len(added):
            return False
        self.layout = table.layout
        positions = [bisect_left(self.names, name) for name in added]
        zones = [self._zones.setdefault(table.nodes[name].zone, len(self._zones)) for name in added]
        self._zone_ids = np.insert(self._zone_ids, positions, zones)
        self.free = [np.insert(column, positions, 0) for column in self.free]
        self._capacity = [np.insert(column, positions, 1) for column in self._capacity]
        self._allocatable = [np.insert(column, positions, 1) for column in self._allocatable]
        self._min_percent = [np.insert(column, positions, 0) for column in self._min_percent]
        self._unschedulable = np.insert(self._unschedulable, positions, False)
        self._taint_ids = np.insert(self._taint_ids, positions, 0)
        self._label_masks = {item: np.insert(mask, positions, False) for item, mask in self._label_masks.items()}
        self._static_masks.clear()
        for name in added:
            row = bisect_left(self.names, name)
            self.names.insert(row, name)
            self._attributes.insert(row, ())
        self.rows = {name: row for row, name in enumerate(self.names)}
        return True

    def _build(self) -> None:
        nodes = [node for _, node in sorted(self._table.nodes.items())]
        self.layout = self._table.layout
        self._overflowing = set()
        self.names = [node.name for node in nodes]
        self.rows = {name: row for row, name in enumerate(self.names)}
        self._zones = {zone: index for index, zone in enumerate({node.zone for node in nodes})}
        self._zone_ids = np.array([self._zones[node.zone] for node in nodes], np.intp)
        self.free = [np.zeros(len(nodes), np.int64) for _ in self._policy.fitted]
        self._capacity = [np.ones(len(nodes), np.int64) for _ in self._policy.scored]
        self._allocatable = [np.ones(len(nodes), np.int64) for _ in self._policy.scored]
        self._min_percent = [np.zeros(len(nodes), np.int64) for _ in self._policy.scored]
        self._zero_capacity: dict[str, Node] = {}
        self._unschedulable = np.zeros(len(nodes), np.bool_)
        self._taints: dict[tuple[Taint, ...], int] = {}
        self._taint_ids = np.zeros(len(nodes), np.intp)
        self._label_masks = {}
        self._static_masks = {}
        self._attributes: list[tuple[Any, ...]] = [()] * len(nodes)
        for row, node in enumerate(nodes):
            self._write_row(row, node)

    def _write_row(self, row: int, node: Node) -> None:
        if not (are_in_safe_range(node.free) and are_in_safe_range(node.capacity + node.allocatable)):
            self._overflowing.add(node.name)
            return
        self._overflowing.discard(node.name)
        for column, amount in zip(self.free, node.free, strict=True):
            column[row] = amount
        attributes = (node.unschedulable_reason, node.labels, node.taints, node.capacity, node.allocatable)
        if attributes != self._attributes[row]:
            self._attributes[row] = attributes
            for position, index in enumerate(self._policy.scored_indexes if node.allocatable else ()):
                amount = node.allocatable[index]
                self._allocatable[position][row] = amount if amount > 0 else 2**63 - 1
                self._min_percent[position][row] = 0 if amount > 0 else 100
            self._write_attributes(row, node)

    def _write_attributes(self, row: int, node: Node) -> None:
        self._zero_capacity.pop(node.name, None)
        for column, index in zip(self._capacity, self._policy.scored_indexes, strict=True):
            column[row] = max(node.capacity[index], 1)
            if node.capacity[index] <= 0:
                self._zero_capacity[node.name] = node
        self._unschedulable[row] = bool(node.unschedulable_reason)
        self._taint_ids[row] = self._taints.setdefault(node.taints, len(self._taints))
        for (key, value), mask in self._label_masks.items():
            mask[row] = node.labels.get(key) == value
        self._static_masks.clear()

    def supports(self, request: Request) -> bool:
        """Return whether the amounts in the request and on all nodes are small enough for 64-bit arithmetic."""
        return not self._overflowing and are_in_safe_range(request.amounts)

    def choose(self, request: Request, affinity: AffinityFilter | None = None) -> tuple[int, Node] | None:
        """Return the highest score and its node, or None if no node is feasible."""
        scores = self._last_scores = self._score_feasible_nodes(request, affinity)
        row = int(scores.argmax())
        best = int(scores[row])
        return None if best == INFEASIBLE_SCORE else (best, self._table.nodes[self.names[row]])

    def get_runner_up(self) -> tuple[int, str] | None:
        """Return the second-best score and its node's name, or None if only one node was feasible.

        Call this at most once after a successful `choose`.
        """
        scores = self._last_scores
        scores[int(scores.argmax())] = INFEASIBLE_SCORE
        row = int(scores.argmax())
        return None if scores[row] == INFEASIBLE_SCORE else (int(scores[row]), self.names[row])

    def list_nodes_with_score(self, request: Request, score: int, affinity: AffinityFilter | None = None) -> list[str]:
        """Return the sorted names of the feasible nodes that have this score."""
        return [self.names[row] for row in np.flatnonzero(self._score_feasible_nodes(request, affinity) == score)]

    def _score_feasible_nodes(self, request: Request, affinity: AffinityFilter | None) -> IntArray:
        """Return each node's score, or INFEASIBLE_SCORE if a filter rejects it."""
        rejected = self._get_static_rejections(request).copy()
        if affinity is not None:
            self._apply_affinity(rejected, affinity)
        for index, minimum, _ in request.checks:
            rejected |= self.free[index] < minimum
        scores = self._compute_scores(request)
        scores[rejected] = INFEASIBLE_SCORE
        return scores

    def _compute_scores(self, request: Request) -> IntArray:
        (first, second) = self._policy.scored_indexes
        amounts = request.amounts
        remaining = self.free[first] - amounts[first], self.free[second] - amounts[second]
        if self._policy.scores_by_allocatable:
            percentages = map(_compute_percent_of_allocatable, remaining, self._allocatable, self._min_percent)
            return cast("IntArray", compute_mean(*percentages))
        scores: IntArray = compute_mean(
            compute_percent(remaining[0], self._capacity[0]), compute_percent(remaining[1], self._capacity[1])
        )
        for name, node in self._zero_capacity.items():
            scores[self.rows[name]] = compute_mean(*compute_free_percentages(self._policy, request, node))
        return scores

    def count_rejections(self, request: Request, affinity: AffinityFilter | None = None) -> Counter[str]:
        """Count the rejected nodes by the reason of their first failing filter."""
        reasons = Counter(self._table.unschedulable_counts)
        remaining = ~self._unschedulable
        for reason, fails in self._run_static_filters(request):
            reasons[reason] += int(np.count_nonzero(remaining & fails))
            remaining &= ~fails
        for index, minimum, reason in request.checks:
            insufficient = remaining & (self.free[index] < minimum)
            reasons[reason] += int(np.count_nonzero(insufficient))
            remaining &= ~insufficient
        if affinity is not None:
            nodes = self._table.nodes
            reasons.update(affinity.find_rejection_reason(nodes[self.names[row]]) for row in np.flatnonzero(remaining))
        return Counter({reason: count for reason, count in reasons.items() if reason and count})

    def compute_static_feasibility_mask(self, request: Request) -> Mask:
        mask: Mask = ~self._get_static_rejections(request)
        return mask

    def _get_static_rejections(self, request: Request) -> Mask:
        """Return the cached, read-only mask of nodes that fail a filter regardless of their pods."""
        key = request[2:]
        mask = self._static_masks.get(key)
        if mask is None:
            if len(self._static_masks) >= MAX_CACHED_MASKS:
                self._static_masks.clear()
            mask = self._unschedulable.copy()
            for _, fails in self._run_static_filters(request):
                mask |= fails
            self._static_masks[key] = mask
        return mask

    def _run_static_filters(self, request: Request) -> Iterator[tuple[str, Mask]]:
        """Yield (reason, mask of rejected nodes) for each filter that does not depend on a node's pods.

        The order matches `filters.find_static_rejection_reason`. Callers check for unschedulable nodes separately.
        """
        if request.node_name:
            yield REASON_NODE_NAME, ~self.build_mask(name for name in [request.node_name] if name in self.rows)
        for item in request.selector:
            yield REASON_NODE_SELECTOR, ~self._get_label_mask(item)
        for rule in request.node_rules:
            yield rule.reason, ~self.build_mask(name for name, node in self._table.nodes.items() if rule.allows(node))
        if self._policy.taints and self._taints.keys() != {()}:
            fails = [find_untolerated_taint(taints, request.tolerations) is not None for taints in self._taints]
            yield REASON_TAINT, np.array(fails, np.bool_)[self._taint_ids]

    def _get_label_mask(self, item: tuple[str, str]) -> Mask:
        mask = self._label_masks.get(item)
        if mask is None:
            if len(self._label_masks) >= MAX_CACHED_MASKS:
                self._label_masks.clear()
            mask = self._label_masks[item] = self.build_mask(self._table.find_label_candidates([item]))
        return mask

    def _apply_affinity(self, rejected: Mask, affinity: AffinityFilter) -> None:
        for topology, counts, _ in affinity.blocked:
            if topology == ZONE:
                rejected |= self._select_nodes_in_zones(counts.zones)
            else:
                rejected[self._get_rows(counts.iter_nodes())] = True
        self._apply_required_affinity(rejected, affinity)

    def _apply_required_affinity(self, rejected: Mask, affinity: AffinityFilter) -> None:
        for topology, counts in affinity.required:
            if topology == ZONE:
                rejected |= ~self._select_nodes_in_zones(counts.zones)
            else:
                rejected |= ~self.build_mask(counts.iter_nodes())

    def compute_unresolvable_mask(self, affinity: AffinityFilter) -> Mask:
        """Return the mask of nodes that fail affinity even if their own pods are evicted."""
        rejected = np.zeros(len(self.names), np.bool_)
        for topology, counts, _ in affinity.blocked:
            if topology == ZONE:
                blocked = self._select_nodes_in_zones(counts.zones)
                sole_blockers = [self.rows[next(iter(nodes))] for nodes in counts.zones.values() if len(nodes) == 1]
                blocked[sole_blockers] = False
                rejected |= blocked
        self._apply_required_affinity(rejected, affinity)
        return rejected

    def _select_nodes_in_zones(self, zones: Mapping[str, object]) -> Mask:
        flags = np.zeros(len(self._zones), np.bool_)
        flags[[self._zones[zone] for zone in zones]] = True
        mask: Mask = flags[self._zone_ids]
        return mask

    def build_mask(self, names: Iterable[str]) -> Mask:
        mask = np.zeros(len(self.names), np.bool_)
        mask[self._get_rows(names)] = True
        return mask

    def _get_rows(self, names: Iterable[str]) -> list[int]:
        return list(map(self.rows.__getitem__, names))
