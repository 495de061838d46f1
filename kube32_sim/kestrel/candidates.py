"""Compute lower bounds on the preemption cost of all nodes at once.

Each matrix row holds one node's pods, lowest priority first, with running sums of their requests. The first column at
which the sums free enough resources identifies the highest-priority pod that must be evicted. The actual cost can be
higher, for example if affinity requires more evictions.
"""

from collections.abc import Iterable, Iterator
from itertools import accumulate

import numpy as np
from numpy.typing import NDArray

from kube32_sim.kestrel.affinity import AffinityFilter
from kube32_sim.kestrel.bindings import Bindings, Pod
from kube32_sim.kestrel.columns import MAX_INSERTED_ROWS, Mask, NodeColumns, are_in_safe_range
from kube32_sim.kestrel.models import PreemptionCost

Matrix = NDArray[np.int64]
MAX_CELLS = 2**22
"""Size limit of each matrix. A truncated row keeps its lowest-priority pods, which still give a lower bound."""
MIN_WIDTH_LIMIT = 64  # rows can grow to this width or four times the average pod count, within MAX_CELLS
EMPTY_PRIORITY = np.iinfo(np.int64).max  # pads each row; no pod can preempt it


class CandidateIndex:
    """Matrices of pod priorities and requests, with one row per node."""

    _priority: Matrix
    _sums: list[Matrix]
    _sizes: list[Matrix]
    _largest: list[Matrix]
    _truncated: Mask

    def __init__(self, bindings: Bindings, columns: NodeColumns) -> None:
        self._bindings = bindings
        self._columns = columns
        self._position = -1
        self._layout = -1
        self._width = self._max_width = 0
        self._overflowing: set[str] = set()
        self._indexed_nodes: set[str] = set()

    def _refresh(self) -> None:
        table = self._bindings.table
        changed = table.list_changed_since(self._position)
        if changed is None or not self._insert_rows(changed):
            self._build(8)
        elif self._position != table.position:
            for name in changed:
                self._write_row(self._columns.rows[name], name)
        self._position = table.position

    def _insert_rows(self, changed: Iterable[str]) -> bool:
        """Insert rows for a few new nodes. Return False if a full rebuild is needed."""
        layout = self._columns.layout
        rows = self._columns.rows
        if self._layout == layout:
            return True
        added = sorted(rows[name] for name in changed if name in rows and name not in self._indexed_nodes)
        if len(added) > MAX_INSERTED_ROWS or layout - self._layout != len(added):
            return False
        self._layout = layout
        self._indexed_nodes.update(self._columns.names[row] for row in added)
        positions = [row - before for before, row in enumerate(added)]
        self._priority = np.insert(self._priority, positions, EMPTY_PRIORITY, axis=0)
        self._truncated = np.insert(self._truncated, positions, False)
        for matrices in (self._sums, self._sizes, self._largest):
            matrices[:] = [np.insert(matrix, positions, 0, axis=0) for matrix in matrices]
        return True

    def _build(self, width: int) -> None:
        self._layout = self._columns.layout
        self._indexed_nodes = set(self._columns.names)
        names = self._columns.names
        resources = self._bindings.table.policy.fitted
        counts = [len(self._bindings.get_pods_on_node(name)) for name in names]
        width_limit = max(MIN_WIDTH_LIMIT, 4 * sum(counts) // len(names))
        self._max_width = max(1, min(width_limit, MAX_CELLS // len(names)))
        self._width = min(max(width, *counts), self._max_width)
        shape = (len(names), self._width)
        self._priority = np.full(shape, EMPTY_PRIORITY, np.int64)
        self._sums = [np.zeros(shape, np.int64) for _ in resources]
        self._sizes = [np.zeros(shape, np.int64) for _ in resources]
        self._largest = [np.zeros(shape, np.int64) for _ in resources]
        self._truncated = np.zeros(len(names), np.bool_)
        self._overflowing.clear()
        for row, name in enumerate(names):
            self._write_row(row, name)

    def _write_row(self, row: int, name: str) -> None:
        pods = self._bindings.list_pods_in_victim_order(name)
        if self._width < len(pods) and self._width < self._max_width:
            self._build(2 * len(pods))
            return
        self._truncated[row] = len(pods) > self._width
        pods = pods[: self._width]
        count = len(pods)
        priorities = [pod.spec.priority for pod in pods]
        if pods and not are_in_safe_range((priorities[0], priorities[-1])):
            self._overflowing.add(name)
            return
        self._overflowing.discard(name)
        self._priority[row, count:] = EMPTY_PRIORITY
        self._priority[row, :count] = priorities
        for index, (sizes, sums, largest) in enumerate(zip(self._sizes, self._sums, self._largest, strict=True)):
            amounts = [pod.spec.request.amounts[index] for pod in pods]
            sizes[row, :count] = amounts
            sums[row, :count] = list(accumulate(amounts))
            largest[row, :count] = list(accumulate(amounts, max))

    def supports(self, pod: Pod) -> bool:
        """Refresh the index, and return whether all priorities are safe for 64-bit arithmetic."""
        self._refresh()
        return not self._overflowing and are_in_safe_range((pod.spec.priority,))

    def iter_lower_bounds(
        self, pod: Pod, rules: AffinityFilter | None, sensitive: set[str]
    ) -> Iterator[PreemptionCost]:
        """Return an iterator over lower bounds on each node's preemption cost, in ascending order.

        Nodes on which preemption is known not to help are omitted. `sensitive` names the nodes whose affinity result
        can change when their pods are evicted.
        """
        priority = pod.spec.priority
        request = pod.spec.request
        eligible = self._priority[:, 0] < priority
        if eligible.any():
            eligible &= self._columns.compute_static_feasibility_mask(request)
            if rules is not None:
                eligible &= ~self._columns.compute_unresolvable_mask(rules)
        rows = np.flatnonzero(eligible)
        if not len(rows):
            return iter(())
        enough = self._priority[rows] < priority
        deficits = [(index, minimum - self._columns.free[index][rows]) for index, minimum, _ in request.checks]
        for index, deficit in deficits:
            enough &= self._sums[index][rows] >= deficit[:, np.newaxis]
        last = enough.argmax(1)
        found = enough[np.arange(len(rows)), last]
        unknown = self._truncated[rows] & ~found & (self._priority[rows, -1] < priority)
        last[unknown] = self._width - 1
        chosen = np.flatnonzero(found | unknown)
        rows = rows[chosen]
        last = last[chosen]
        counts = np.ones(len(rows), np.int64)
        for index, deficit in deficits:
            remaining = deficit[chosen]
            counts[(counts < 2) & (self._sizes[index][rows, last] < remaining)] = 2
            # Even if every victim were as large as the largest, this many would be needed.
            largest = np.maximum(self._largest[index][rows, last], 1)
            np.maximum(counts, -(-remaining // largest), out=counts)
        counts[unknown[chosen]] = 1
        if sensitive:
            counts[self._columns.build_mask(sensitive)[rows]] = 1
        return self._iter_sorted(self._priority[rows, last], counts, rows)

    def _iter_sorted(self, priorities: Matrix, counts: Matrix, rows: NDArray[np.intp]) -> Iterator[PreemptionCost]:
        """Yield preemption costs in ascending order. Sorting is deferred, since callers often stop early."""
        if not len(rows):
            return
        names = self._columns.names
        lowest = priorities.min()
        fewest = counts[priorities == lowest].min()
        first = (priorities == lowest) & (counts == fewest)
        for row in rows[first]:
            yield PreemptionCost(int(lowest), int(fewest), names[row])
        for index in np.lexsort((rows, counts, priorities)):
            if not first[index]:
                yield PreemptionCost(int(priorities[index]), int(counts[index]), names[rows[index]])
