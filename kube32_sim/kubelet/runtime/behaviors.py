"""Hold a cluster's ContainerBehaviors, and find the one that applies to a container."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping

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
        self._by_name: dict[str, ContainerBehavior] = {}  # in name order

    def __bool__(self) -> bool:
        return bool(self._by_name)

    def __iter__(self) -> Iterator[ContainerBehavior]:
        return iter(self._by_name.values())

    def replace_all(self, objects: Iterable[JsonObject]) -> None:
        self._set({obj["metadata"]["name"]: parse_container_behavior(obj) for obj in objects})

    def apply_event(self, event_type: str, obj: JsonObject) -> None:
        """Update the set from a watch event."""
        name = obj["metadata"]["name"]
        behaviors = {other: behavior for other, behavior in self._by_name.items() if other != name}
        if event_type != "DELETED":
            behaviors[name] = parse_container_behavior(obj)
        self._set(behaviors)

    def find(self, pod: JsonObject, container: JsonObject, node_labels: Mapping[str, str]) -> ContainerBehavior | None:
        """Return the first behavior, by name, that matches a container."""
        return next((behavior for behavior in self if behavior.matches(pod, container, node_labels)), None)

    def find_by_container_id(self, container_id: str) -> ContainerBehavior | None:
        """Return the current version of the behavior with which an attempt started, if it still exists."""
        return next(
            (behavior for name, behavior in self._by_name.items() if follows_behavior(container_id, name)), None
        )

    def _set(self, new: dict[str, ContainerBehavior]) -> None:
        old = self._by_name
        self._by_name = dict(sorted(new.items()))
        changed = [behavior for name, behavior in old.items() if new.get(name) != behavior]
        changed += [behavior for name, behavior in new.items() if old.get(name) != behavior]
        if changed:
            self._on_change(changed)
