"""Which node is best for a request: the one question that scheduler, replays and previews ask.

Three ways give the same answer.  Few nodes are simply asked (`filters`); a request that keeps coming has a ranking
(`ranking`); all others are asked of all nodes at once (`columns`, which takes numpy: loaded when it begins to pay).
"""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Iterable
from typing import TYPE_CHECKING

from kube32_sim.kestrel.affinity import AffinityFilter
from kube32_sim.kestrel.filters import REASON_NODE_SELECTOR, evaluate
from kube32_sim.kestrel.models import Node, Request
from kube32_sim.kestrel.nodes import NodeTable
from kube32_sim.kestrel.ranking import Ranking
from kube32_sim.kestrel.score import rank_key

if TYPE_CHECKING:
    from kube32_sim.kestrel.columns import NodeColumns

MAX_SCAN_NODES = 12
"""Up to so many nodes are asked one by one."""
NUMPY_IMPORT_THRESHOLD = 24_000
"""So many nodes are asked one by one before numpy is loaded, which takes about as long."""
MAX_TRACKED_REQUESTS = 1024
"""Of how many requests it is known how often they come."""
MAX_RANKINGS, MAX_RANKING_ENTRIES = 256, 250_000
"""How many rankings are kept at most, and how many (request, node) verdicts in all of them."""
MAX_RANKING_LAG = 16
"""A ranking so many changes behind is not worth catching up (in large clusters: 1/64 of the nodes)."""

RankKey = tuple[int, str]
"""What `score.rank_key` makes of a node: the smallest is the best."""


def numpy_loaded() -> bool:
    return "numpy" in sys.modules


class RequestStats:
    """Of a request: how often it came lately, and when last (position in the table's journal)."""

    __slots__ = ("count", "last", "ranking")

    def __init__(self) -> None:
        self.count = 0
        self.last = 0
        self.ranking: Ranking | None = None


class NodePicker:
    def __init__(self, table: NodeTable) -> None:
        self._table = table
        self._profile = table.profile
        self._stats: dict[Request, RequestStats] = {}
        self._evaluations = 0
        self._columns: NodeColumns | None = None
        self._last_backend: Ranking | NodeColumns | None = None
        self._runner_up: RankKey | None = None

    def choose(self, request: Request, barrier: AffinityFilter | None = None) -> tuple[int, Node] | None:
        """(score, node) of the best node for a request; None where it fits nowhere.

        barrier: what the affinity rules say of the nodes, if anything.
        """
        if request.selector:
            candidates = self._table.label_candidates(request.selector)
            if len(candidates) <= MAX_SCAN_NODES:
                return self._scan((self._table.nodes[name] for name in candidates), request, barrier)
        if barrier is None:
            ranking = self._ranking(request)
            if ranking is not None:
                self._last_backend = ranking
                return ranking.best()
        columns = self.columns(request)
        if columns is not None:
            self._last_backend = columns
            return columns.choose(request, barrier)
        return self._scan(self._table.nodes.values(), request, barrier)

    def second(self) -> tuple[int, str] | None:
        """(score, name) of the node that would have been chosen next; only right after `choose` has found one."""
        if self._last_backend is not None:
            return self._last_backend.second()
        return None if self._runner_up is None else (-self._runner_up[0], self._runner_up[1])

    def reasons(self, request: Request, barrier: AffinityFilter | None = None) -> Counter[str]:
        """How many nodes fail, by the reason: that of the first filter that a node fails."""
        if request.selector:
            candidates = self._table.label_candidates(request.selector)
            if len(candidates) <= MAX_SCAN_NODES:
                return self._candidate_reasons(candidates, request, barrier)
        uses = self._stats.get(request)
        if barrier is None and uses is not None and uses.ranking is not None:
            return uses.ranking.reasons()
        columns = self.columns(request)
        if columns is not None:
            return columns.reasons(request, barrier)
        return self._count_reasons(self._table.nodes.values(), request, barrier)

    def tied(self, request: Request, score: int, barrier: AffinityFilter | None = None) -> list[str]:
        """The feasible nodes of a score, sorted: among those of the best one the name decides."""
        columns = self.columns(request)
        if columns is not None:
            return columns.tied(request, score, barrier)
        nodes = self._table.nodes.values()
        found = (node for node in nodes if evaluate(self._profile, request, node) == score)
        return sorted(node.name for node in found if barrier is None or not barrier.reason(node))

    # one by one

    def _scan(self, nodes: Iterable[Node], request: Request, barrier: AffinityFilter | None) -> tuple[int, Node] | None:
        best: tuple[RankKey, Node] | None = None
        second: RankKey | None = None
        for node in nodes:
            value = evaluate(self._profile, request, node)
            if isinstance(value, str) or (barrier is not None and barrier.reason(node)):
                continue
            ranked = rank_key(node.name, value)
            if best is None or ranked < best[0]:
                best, second = (ranked, node), best[0] if best is not None else None
            elif second is None or ranked < second:
                second = ranked
        self._last_backend, self._runner_up = None, second
        return None if best is None else (-best[0][0], best[1])

    def _count_reasons(self, nodes: Iterable[Node], request: Request, barrier: AffinityFilter | None) -> Counter[str]:
        reasons: Counter[str] = Counter()
        for node in nodes:
            value = evaluate(self._profile, request, node)
            reason = value if isinstance(value, str) else barrier.reason(node) if barrier is not None else ""
            if reason:
                reasons[reason] += 1
        return reasons

    def _candidate_reasons(
        self, candidates: set[str], request: Request, barrier: AffinityFilter | None
    ) -> Counter[str]:
        """The other nodes fail on the selector, unless they take no pod at all or not this one by name."""
        nodes = self._table.nodes
        if request.node_name:
            return self._count_reasons(nodes.values(), request, barrier)
        reasons = self._count_reasons((nodes[name] for name in candidates), request, barrier)
        barred = self._table.barred - Counter(nodes[name].barred for name in candidates)
        reasons += barred
        reasons[REASON_NODE_SELECTOR] += len(nodes) - len(candidates) - barred.total()
        return +reasons

    # all at once

    def columns(self, request: Request) -> NodeColumns | None:
        """The nodes as columns, up to date; None where it is better, or more exact, to ask one by one."""
        count = len(self._table.nodes)
        if count <= MAX_SCAN_NODES:
            return None
        if self._columns is None:
            self._evaluations += count
            if self._evaluations < NUMPY_IMPORT_THRESHOLD and not numpy_loaded():
                return None
            from kube32_sim.kestrel.columns import NodeColumns

            self._columns = NodeColumns(self._table)
        columns = self._columns
        columns.refresh()
        return columns if columns.supports(request) else None

    # what comes again and again

    def _ranking(self, request: Request) -> Ranking | None:
        """The ranking for a request that has come often enough to pay for it."""
        position, count = self._table.position, len(self._table.nodes)
        uses = self._stats.get(request)
        if uses is None:
            if len(self._stats) >= MAX_TRACKED_REQUESTS:
                self._trim_rankings(MAX_RANKINGS)
            uses = self._stats[request] = RequestStats()
        elif position - uses.last > max(MAX_RANKING_LAG, count // 64):
            uses.count, uses.ranking = 0, None
        uses.last = position
        uses.count += 1
        if uses.ranking is None and uses.count > 2 + count // 128:
            self._trim_rankings(max(4, min(MAX_RANKINGS, MAX_RANKING_ENTRIES // (count + 1))) - 1)
            self._stats[request] = uses
            uses.ranking = Ranking(self._table, request)
        return uses.ranking

    def _trim_rankings(self, maximum: int) -> None:
        """Forget all requests but those whose rankings were used last."""
        ranked = [item for item in self._stats.items() if item[1].ranking is not None]
        ranked.sort(key=lambda item: item[1].last)
        self._stats = dict(ranked[-maximum:])
