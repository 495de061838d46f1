"""Collect what can be reached in a graph with cycles, such as that of a project's imports."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping


class Closure[Node, Key, Value]:
    """Visits each node once, however many questions lead to it.

    Args:
        expand: Returns a node's own entries, and its successors.
    """

    def __init__(self, expand: Callable[[Node], tuple[Mapping[Key, Value], Iterable[Node]]]) -> None:
        self._expand = expand
        self._entries: dict[Node, dict[Key, Value]] = {}  # those that each visited node reaches

    def collect(self, root: Node) -> Mapping[Key, Value]:
        """Return the entries of all nodes that can be reached from `root`, with one value for each key."""
        predecessors: defaultdict[Node, list[Node]] = defaultdict(list)
        pending = [root]
        while pending:
            node = pending.pop()
            if node not in self._entries:
                own, successors = self._expand(node)
                self._entries[node] = dict(own)
                for successor in successors:
                    predecessors[successor].append(node)
                    pending.append(successor)
        # Pass each entry back along the new edges. The nodes from earlier calls are complete already.
        news = [(node, key) for node in predecessors for key in self._entries[node]]
        for node, key in news:
            for predecessor in predecessors[node]:
                if key not in self._entries[predecessor]:
                    self._entries[predecessor][key] = self._entries[node][key]
                    news.append((predecessor, key))
        return self._entries[root]
