"""Select the best node for a request.

Three strategies give identical results: a scan for small clusters (`filters`), an incremental heap for repeated
requests (`ranking`), and vectorized evaluation otherwise (`columns`). NumPy is imported only after the scans have
cost about as much time as the import takes.
"""

import sys
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from heapq import heapify, heappop
from typing import TYPE_CHECKING

from kube32_sim.kestrel.affinity import AffinityFilter
from kube32_sim.kestrel.filters import REASON_NODE_SELECTOR, evaluate_node, passes_static_filters, rank_fitting_nodes
from kube32_sim.kestrel.models import Node, Request
from kube32_sim.kestrel.nodes import NodeTable
from kube32_sim.kestrel.ranking import Ranking

if TYPE_CHECKING:
    from kube32_sim.kestrel.columns import NodeColumns

MAX_SCAN_NODES = 12  # clusters of up to this size never use NumPy
VECTOR_OVERHEAD = 160  # nodes that a scan covers in the time of one vectorized evaluation
NUMPY_IMPORT_THRESHOLD = 150_000  # nodes and pods that scans cover in the time of importing NumPy
MAX_TRACKED_REQUESTS = 1024
MAX_RANKINGS, MAX_RANKING_ENTRIES = 256, 250_000  # cached rankings, and node results in all of them
MAX_RANKING_LAG = 16  # discard a ranking this many changes behind, or 1/64 of the node count if larger


def is_numpy_loaded() -> bool:
    return "numpy" in sys.modules


@dataclass(slots=True)
class RequestStats:
    """A request's recent use count, the journal position of its last use, and its cached ranking."""

    count: int = 0
    last: int = 0
    ranking: Ranking | None = None


class NodePicker:
    """Selector of the best node for a request, using the evaluation strategy that is expected to be fastest."""

    def __init__(self, table: NodeTable) -> None:
        self._table = table
        self._policy = table.policy
        self._stats: dict[Request, RequestStats] = {}
        self._avoidable_work = 0
        self._columns: NodeColumns | None = None
        self._last_backend: Ranking | NodeColumns | None = None
        self._runner_up: tuple[int, str] | None = None

    def choose(self, request: Request, affinity: AffinityFilter | None = None) -> tuple[int, Node] | None:
        """Return the highest score and its node, or None if no node is feasible."""
        if request.selector:
            candidates = self._table.find_label_candidates(request.selector)
            if len(candidates) <= MAX_SCAN_NODES:
                return self._scan((self._table.nodes[name] for name in candidates), request, affinity)
        if affinity is None:
            ranking = self._track_and_get_ranking(request)
            if ranking is not None:
                self._last_backend = ranking
                return ranking.get_best()
        columns = self.get_columns(request)
        if columns is not None:
            self._last_backend = columns
            return columns.choose(request, affinity)
        return self._scan(self._table.nodes.values(), request, affinity)

    def get_runner_up(self) -> tuple[int, str] | None:
        """Return the second-best score and its node's name, or None if only one node was feasible.

        Call this at most once, directly after a successful `choose`.
        """
        if self._last_backend is not None:
            return self._last_backend.get_runner_up()
        return self._runner_up

    def count_rejections(self, request: Request, affinity: AffinityFilter | None = None) -> Counter[str]:
        """Count the rejected nodes by the reason of their first failing filter."""
        if request.selector:
            candidates = self._table.find_label_candidates(request.selector)
            if len(candidates) <= MAX_SCAN_NODES:
                return self._count_candidate_reasons(candidates, request, affinity)
        stats = self._stats.get(request)
        if affinity is None and stats is not None and stats.ranking is not None:
            return stats.ranking.count_rejections()
        columns = self.get_columns(request)
        if columns is not None:
            return columns.count_rejections(request, affinity)
        return self._count_reasons(self._table.nodes.values(), request, affinity)

    def list_nodes_with_score(self, request: Request, score: int, affinity: AffinityFilter | None = None) -> list[str]:
        """Return the sorted names of the feasible nodes that have this score."""
        columns = self.get_columns(request)
        if columns is not None:
            return columns.list_nodes_with_score(request, score, affinity)
        stats = self._stats.get(request)
        if affinity is None and stats is not None and stats.ranking is not None:
            return stats.ranking.list_nodes_with_score(score)
        nodes = self._table.nodes.values()
        matching = (node for node in nodes if evaluate_node(self._policy, request, node) == score)
        return sorted(node.name for node in matching if affinity is None or not affinity.find_rejection_reason(node))

    def _scan(
        self, nodes: Iterable[Node], request: Request, affinity: AffinityFilter | None
    ) -> tuple[int, Node] | None:
        table = self._table
        keys = rank_fitting_nodes(self._policy, request, nodes if affinity is None else affinity.select(nodes))
        heapify(keys)
        ranked = (heappop(keys) for _ in range(len(keys)))
        # The static filters run last, and only until two nodes have passed.
        feasible = (
            (-negated, name)
            for negated, name in ranked
            if passes_static_filters(self._policy, request, table.nodes[name])
        )
        best = next(feasible, None)
        self._last_backend = None
        self._runner_up = next(feasible, None)
        return None if best is None else (best[0], table.nodes[best[1]])

    def _count_reasons(self, nodes: Iterable[Node], request: Request, affinity: AffinityFilter | None) -> Counter[str]:
        reasons: Counter[str] = Counter()
        for node in nodes:
            value = evaluate_node(self._policy, request, node)
            reason = (
                value
                if isinstance(value, str)
                else affinity.find_rejection_reason(node)
                if affinity is not None
                else ""
            )
            if reason:
                reasons[reason] += 1
        return reasons

    def _count_candidate_reasons(
        self, candidates: set[str], request: Request, affinity: AffinityFilter | None
    ) -> Counter[str]:
        """Count all rejected nodes by reason, given the `candidates` that may match the request's selector.

        The other nodes need no evaluation unless the request names a node: they are either unschedulable or fail the
        selector.
        """
        nodes = self._table.nodes
        if request.node_name:
            return self._count_reasons(nodes.values(), request, affinity)
        reasons = self._count_reasons((nodes[name] for name in candidates), request, affinity)
        unschedulable = self._table.unschedulable_counts - Counter(
            nodes[name].unschedulable_reason for name in candidates
        )
        reasons += unschedulable
        reasons[REASON_NODE_SELECTOR] += len(nodes) - len(candidates) - unschedulable.total()
        return +reasons

    def record_scan_cost(self, count: int) -> None:
        """Add `count` scanned nodes or pods to the total that triggers the import of NumPy."""
        self._avoidable_work += count

    def get_columns(self, request: Request) -> NodeColumns | None:
        """Return up-to-date node columns, or None if scanning is faster or 64-bit integers could overflow."""
        count = len(self._table.nodes)
        if count <= MAX_SCAN_NODES:
            return None
        if self._columns is None:
            saving = max(0, count - VECTOR_OVERHEAD)
            self.record_scan_cost(saving)
            if self._avoidable_work < NUMPY_IMPORT_THRESHOLD and not (saving and is_numpy_loaded()):
                return None
            from kube32_sim.kestrel.columns import NodeColumns

            self._columns = NodeColumns(self._table)
        columns = self._columns
        columns.refresh()
        return columns if columns.supports(request) else None

    def _track_and_get_ranking(self, request: Request) -> Ranking | None:
        """Record a use of the request and return its ranking, or None if the request is too rare to have one."""
        position = self._table.position
        count = len(self._table.nodes)
        stats = self._stats.get(request)
        if stats is None:
            if len(self._stats) >= MAX_TRACKED_REQUESTS:
                self._trim_rankings(MAX_RANKINGS)
            stats = self._stats[request] = RequestStats()
        elif position - stats.last > max(MAX_RANKING_LAG, count // 64):
            stats.count = 0
            stats.ranking = None
        stats.last = position
        stats.count += 1
        if stats.ranking is None and stats.count > 2 + count // 128:
            self._trim_rankings(max(4, min(MAX_RANKINGS, MAX_RANKING_ENTRIES // (count + 1))) - 1)
            self._stats[request] = stats
            stats.ranking = Ranking(self._table, request)
        return stats.ranking

    def _trim_rankings(self, maximum: int) -> None:
        """Keep only the `maximum` most recently used rankings, and drop all other request statistics."""
        ranked = [item for item in self._stats.items() if item[1].ranking is not None]
        ranked.sort(key=lambda item: item[1].last)
        self._stats = dict(ranked[-maximum:])
