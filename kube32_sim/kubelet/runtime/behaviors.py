"""Hold a cluster's ContainerBehaviors, and find the one that applies to a container."""

from __future__ import annotations

import glob
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from heapq import merge

from sortedcontainers import SortedDict, SortedSet

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.container_behaviors import ContainerBehavior, parse_container_behavior
from kube32_sim.kubelet.runtime.container_ids import follows_behavior


class BehaviorSet:
    """The current ContainerBehaviors. `on_change` receives the old and new versions of those that have changed.

    Attributes:
        unused: The names of behaviors that a test has set. Each is removed once it affects a container.
    """

    def __init__(self, on_change: Callable[[list[ContainerBehavior]], None]) -> None:
        self.unused: set[str] = set()
        self._on_change = on_change
        self._by_name: dict[str, ContainerBehavior] = SortedDict()
        # A test may give each node a behavior, and no pod should have to try them all.
        self._names_by_node: dict[str, set[str]] = defaultdict(SortedSet)

    def __bool__(self) -> bool:
        return bool(self._by_name)

    def __iter__(self) -> Iterator[ContainerBehavior]:
        """Iterate in name order."""
        return map(self._by_name.__getitem__, self._by_name)

    def replace_all(self, objects: Iterable[JsonObject]) -> None:
        new = {obj["metadata"]["name"]: parse_container_behavior(obj) for obj in objects}
        self._update(dict.fromkeys(self._by_name) | new)

    def apply_event(self, event_type: str, obj: JsonObject) -> None:
        """Update the set from a watch event."""
        self._update({obj["metadata"]["name"]: None if event_type == "DELETED" else parse_container_behavior(obj)})

    def find(self, pod: JsonObject, container: JsonObject, node_labels: Mapping[str, str]) -> ContainerBehavior | None:
        """Return the first behavior, by name, that matches a container."""
        node = pod["spec"].get("nodeName")
        names = merge(self._names_by_node[""], self._names_by_node.get(node, ())) if node else self._by_name
        behaviors = map(self._by_name.__getitem__, names)
        return next((behavior for behavior in behaviors if behavior.matches(pod, container, node_labels)), None)

    def find_by_container_id(self, container_id: str) -> ContainerBehavior | None:
        """Return the current version of the behavior with which an attempt started, if it still exists."""
        return next((self._by_name[name] for name in self._by_name if follows_behavior(container_id, name)), None)

    def _update(self, behaviors: Mapping[str, ContainerBehavior | None]) -> None:
        """Set behaviors by name. None removes one."""
        changed = []
        for name, new in behaviors.items():
            if self._by_name.get(name) == new:
                continue
            if old := self._by_name.pop(name, None):
                self._names_by_node[_get_only_node(old)].remove(name)
                changed.append(old)
            if new:
                self._by_name[name] = new
                self._names_by_node[_get_only_node(new)].add(name)
                changed.append(new)
        if changed:
            self._on_change(changed)


def _get_only_node(behavior: ContainerBehavior) -> str:
    """Return the name of the one node that a behavior selects, or "" if it may select any."""
    pattern = behavior.match.get("node") or ""
    return pattern if glob.escape(pattern) == pattern else ""
