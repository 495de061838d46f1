"""Store a cluster's nodes and a journal of their changes.

The caches in `ranking`, `columns` and `candidates` remember a journal position and update only the nodes changed since.
"""

from collections import Counter
from collections.abc import Iterable, Sequence

from kube32_sim.kestrel.models import Amounts, Node
from kube32_sim.kestrel.policies import SchedulingPolicy

JOURNAL_SLACK = 1024  # the journal is halved when it exceeds this plus four entries per node


class NodeTable:
    """Nodes by name, with a label index and a change journal.

    `unschedulable_counts` counts the nodes that reject all pods, by reason. `layout` counts node additions,
    removals and zone changes.
    """

    def __init__(self, policy: SchedulingPolicy) -> None:
        self.policy = policy
        self.nodes: dict[str, Node] = {}
        self.unschedulable_counts: Counter[str] = Counter()
        self.layout = 0
        self._by_label: dict[tuple[str, str], set[str]] = {}
        self._journal: list[str] = []
        self._journal_offset = 0

    @property
    def position(self) -> int:
        """The number of node changes so far."""
        return self._journal_offset + len(self._journal)

    def list_changed_since(self, position: int) -> Iterable[str] | None:
        """Return the names of the nodes changed since `position`, or None if the journal no longer reaches that far."""
        if position < self._journal_offset:
            return None
        return dict.fromkeys(self._journal[position - self._journal_offset :])

    def mark_changed(self, name: str) -> None:
        """Invalidate the results that have been derived from a node."""
        if len(self._journal) > 4 * len(self.nodes) + JOURNAL_SLACK:
            half = len(self._journal) // 2
            del self._journal[:half]
            self._journal_offset += half
        self._journal.append(name)

    def put(self, node: Node) -> None:
        """Add or replace a node."""
        old = self.nodes.get(node.name)
        self.nodes[node.name] = node
        if old == node:
            return
        self._reindex(old, node)
        self.layout += old is None or old.zone != node.zone
        self.mark_changed(node.name)

    def drop(self, name: str) -> None:
        old = self.nodes.pop(name, None)
        if old is not None:
            self._reindex(old, None)
            self.layout += 1
            self.mark_changed(name)

    def release(self, node: Node, amounts: Amounts) -> None:
        """Add `amounts` to a node's free resources."""
        node.free = tuple(map(int.__add__, node.free, amounts))
        self.mark_changed(node.name)

    def reserve(self, node: Node, amounts: Amounts) -> None:
        """Subtract `amounts` from a node's free resources."""
        node.free = tuple(map(int.__sub__, node.free, amounts))
        self.mark_changed(node.name)

    def _reindex(self, old: Node | None, new: Node | None) -> None:
        if old is not None:
            if old.unschedulable_reason:
                self.unschedulable_counts[old.unschedulable_reason] -= 1
            for item in old.labels.items():
                self._by_label[item].discard(old.name)
                if not self._by_label[item]:
                    del self._by_label[item]
        if new is not None:
            if new.unschedulable_reason:
                self.unschedulable_counts[new.unschedulable_reason] += 1
            for item in new.labels.items():
                self._by_label.setdefault(item, set()).add(new.name)

    def find_label_candidates(self, selector: Sequence[tuple[str, str]]) -> set[str]:
        """Return the names of the nodes that may match a non-empty selector.

        Only the selector's rarest label is checked, so callers must check the other labels.
        """
        return min((self._by_label.get(item, set()) for item in selector), key=len)
