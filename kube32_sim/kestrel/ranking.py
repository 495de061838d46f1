"""Rank all nodes incrementally for a repeated request, re-evaluating only the nodes that changed."""

from collections import Counter
from heapq import heapify, heappop, heappush

from kube32_sim.kestrel.filters import evaluate_node
from kube32_sim.kestrel.models import Node, Request
from kube32_sim.kestrel.nodes import NodeTable
from kube32_sim.kestrel.score import build_rank_key


class Ranking:
    """The score or rejection reason of every node for one request, with a heap for finding the best node."""

    def __init__(self, table: NodeTable, request: Request) -> None:
        self.position = -1
        self._table = table
        self._request = request
        self._results: dict[str, int | str] = {}
        self._reasons: Counter[str] = Counter()
        self._heap: list[tuple[int, str]] = []

    def get_best(self) -> tuple[int, Node] | None:
        """Return the highest score and its node, or None if no node is feasible."""
        if self._table.position != self.position:
            self._refresh()
        heap = self._heap
        results = self._results
        while heap:
            negated_score, name = heap[0]
            if results.get(name) == -negated_score:
                return -negated_score, self._table.nodes[name]
            heappop(heap)
        return None

    def get_runner_up(self) -> tuple[int, str] | None:
        """Return the second-best score and its node's name, or None if only one node is feasible.

        Call this only directly after a successful `get_best`.
        """
        heap = self._heap
        results = self._results
        if len(heap) > 2:
            child = min(heap[1], heap[2])  # The second-smallest entry is a child of the root.
            if results.get(child[1]) == -child[0] and child != heap[0]:
                return -child[0], child[1]
        best = heappop(heap)
        while heap and (heap[0] == best or results.get(heap[0][1]) != -heap[0][0]):
            heappop(heap)
        second = (-heap[0][0], heap[0][1]) if heap else None
        heappush(heap, best)
        return second

    def count_rejections(self) -> Counter[str]:
        """Count the rejected nodes by reason."""
        if self._table.position != self.position:
            self._refresh()
        return +self._reasons

    def list_nodes_with_score(self, score: int) -> list[str]:
        if self._table.position != self.position:
            self._refresh()
        return sorted(name for name, result in self._results.items() if result == score)

    def _refresh(self) -> None:
        changed = self._table.list_changed_since(self.position)
        if changed is None:
            self._build()
        else:
            for name in changed:
                self._update(name)
        self.position = self._table.position

    def _build(self) -> None:
        policy = self._table.policy
        request = self._request
        self._results = {name: evaluate_node(policy, request, node) for name, node in self._table.nodes.items()}
        self._reasons = Counter(result for result in self._results.values() if isinstance(result, str))
        self._rebuild_heap()

    def _rebuild_heap(self) -> None:
        self._heap = [
            build_rank_key(name, value) for name, value in self._results.items() if not isinstance(value, str)
        ]
        heapify(self._heap)

    def _update(self, name: str) -> None:
        old = self._results.pop(name, None)
        if isinstance(old, str):
            self._reasons[old] -= 1
        node = self._table.nodes.get(name)
        if node is None:
            return
        new = self._results[name] = evaluate_node(self._table.policy, self._request, node)
        if isinstance(new, str):
            self._reasons[new] += 1
        elif new != old:
            heappush(self._heap, build_rank_key(name, new))
            if len(self._heap) > 2 * len(self._results) + 64:
                self._rebuild_heap()
