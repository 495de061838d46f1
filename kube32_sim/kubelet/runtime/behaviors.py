"""Hold a cluster's ContainerBehaviors, and find the one that applies to a container."""

import glob
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from heapq import merge

from sortedcontainers import SortedDict, SortedSet

from kube32_sim.apimachinery.group_resources import CONTAINER_BEHAVIORS
from kube32_sim.apimachinery.selectors import parse_label_selector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.container_behaviors import ContainerBehavior, parse_container_behavior
from kube32_sim.kubelet.runtime.container_ids import follows_behavior
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import StoredObject

_Property = tuple[str, str]
"""A field of a behavior's `match`, and the label's key if that field is a selector."""
_NODE_FIELDS = ("node", "nodeSelector")


class BehaviorSet:
    """The current ContainerBehaviors. `on_change` receives the old and new versions of those that have changed.

    Attributes:
        unused: The names of behaviors that a test has set. Each is removed once it affects a container.
    """

    def __init__(self, on_change: Callable[[list[ContainerBehavior]], None] = lambda changed: None) -> None:
        self.unused: set[str] = set()
        self._on_change = on_change
        self._by_name: dict[str, ContainerBehavior] = SortedDict()
        # A test may give each node or app a behavior, and no pod should have to try them all.
        self._for_bound_pods = _MatchIndex()
        self._for_unbound_pods = _MatchIndex(ignored_fields=_NODE_FIELDS)

    def __bool__(self) -> bool:
        return bool(self._by_name)

    def __iter__(self) -> Iterator[ContainerBehavior]:
        """Iterate in name order."""
        return map(self._by_name.__getitem__, self._by_name)

    def follow_store(self, store: Store) -> None:
        """Read the behaviors from a store, and apply each later change as soon as it is written."""

        # The registry and the runtime each have a set. `summarize` lets them share one parsed behavior.
        def apply(stored: StoredObject, *, exists: bool = True) -> None:
            self._update({stored.name: stored.summarize(parse_container_behavior) if exists else None})

        for stored in store.list(CONTAINER_BEHAVIORS):
            apply(stored)
        store.subscribe(lambda event: apply(event.stored, exists=event.type != "DELETED"), [CONTAINER_BEHAVIORS])

    def replace_all(self, objects: Iterable[JsonObject]) -> None:
        new = {obj["metadata"]["name"]: parse_container_behavior(obj) for obj in objects}
        self._update(dict.fromkeys(self._by_name) | new)

    def apply_event(self, event_type: str, obj: JsonObject) -> None:
        """Update the set from a watch event."""
        self._update({obj["metadata"]["name"]: None if event_type == "DELETED" else parse_container_behavior(obj)})

    def find(self, pod: JsonObject, container: JsonObject, node_labels: Mapping[str, str]) -> ContainerBehavior | None:
        """Return the first behavior, by name, that matches a container."""
        if not self._by_name:
            return None
        index = self._for_bound_pods if pod["spec"].get("nodeName") else self._for_unbound_pods
        behaviors = map(self._by_name.__getitem__, index.iter_candidates(pod, container, node_labels))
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
                self._for_bound_pods.remove(old)
                self._for_unbound_pods.remove(old)
                changed.append(old)
            if new:
                self._by_name[name] = new
                self._for_bound_pods.add(new)
                self._for_unbound_pods.add(new)
                changed.append(new)
        if changed:
            self._on_change(changed)


class _MatchIndex:
    """The names of behaviors, by the properties for which each requires one exact value, and by those values."""

    def __init__(self, ignored_fields: tuple[str, ...] = ()) -> None:
        self._ignored_fields = ignored_fields
        self._names: dict[tuple[_Property, ...], dict[tuple[str | None, ...], SortedSet]] = {}

    def add(self, behavior: ContainerBehavior) -> None:
        required = self._find_required_values(behavior)
        by_values = self._names.setdefault(tuple(required), defaultdict(SortedSet))
        by_values[tuple(required.values())].add(behavior.name)

    def remove(self, behavior: ContainerBehavior) -> None:
        required = self._find_required_values(behavior)
        self._names[tuple(required)][tuple(required.values())].remove(behavior.name)

    def iter_candidates(self, pod: JsonObject, container: JsonObject, node_labels: Mapping[str, str]) -> Iterator[str]:
        """Iterate in order over names that include those of all behaviors that match a container."""
        actual: dict[str, Mapping[str, str]] = {
            "image": {"": _get_image_prefix(container.get("image", ""))},
            "container": {"": container.get("name", "")},
            "namespace": {"": pod["metadata"].get("namespace", "")},
            "node": {"": pod["spec"].get("nodeName", "")},
            "labelSelector": pod["metadata"].get("labels") or {},
            "nodeSelector": node_labels,
        }
        groups = (
            by_values.get(tuple(actual[field].get(key) for field, key in properties), ())
            for properties, by_values in self._names.items()
        )
        return merge(*groups)

    def _find_required_values(self, behavior: ContainerBehavior) -> dict[_Property, str]:
        required: dict[_Property, str] = {}
        for field, text in sorted(behavior.match.items()):
            if not text or field in self._ignored_fields:
                continue
            if field in ("labelSelector", "nodeSelector"):
                required |= {(field, key): value for key, value in parse_label_selector(text).list_required_labels()}
            elif field in ("image", "container", "namespace", "node"):
                pattern = _get_image_prefix(text) if field == "image" else text
                if glob.escape(pattern) == pattern:
                    required[field, ""] = pattern
        return required


def _get_image_prefix(image: str) -> str:
    """Return the part before any colon, which is exact in the usual pattern `etl:*`."""
    return image.partition(":")[0]
