"""Keep objects sorted into classes, so that a controller can count them without reading those that have not changed."""

from collections.abc import Callable, Collection, Hashable, Iterator
from itertools import count
from typing import NamedTuple

from kube32_sim.apimachinery.selectors import EVERYTHING, LabelSelector
from kube32_sim.client import Resource
from kube32_sim.storage.objects import StoredObject

type Classifier[K] = Callable[[StoredObject], K | None]
"""Returns an object's class, or None to leave it out. Equal classifiers must agree, as frozen dataclasses do."""


class Scope(NamedTuple):
    """The objects of a resource in one namespace that match a selector and, if `owner_uid` is set, have that owner."""

    resource: Resource
    namespace: str
    owner_uid: str = ""
    selector: LabelSelector = EVERYTHING

    def contains(self, stored: StoredObject) -> bool:
        has_owner = not self.owner_uid or self.owner_uid in stored.owners
        return has_owner and stored.namespace == self.namespace and self.selector.matches(stored.labels)


class Groups[K: Hashable]:
    """Objects by class, such as a workload's pods by their state. There should be few classes.

    Only the keys are kept, so the groups of a deleted workload do not retain its pods.
    """

    def __init__(self, classify: Classifier[K], get: Callable[[str], StoredObject | None]) -> None:
        self.classify = classify
        self._get = get
        self._classes: dict[str, K] = {}  # by key
        self._positions: dict[str, int] = {}
        self._groups: dict[K, set[str]] = {}
        self._counter = count()

    def __len__(self) -> int:
        return len(self._classes)

    def __contains__(self, key: str) -> bool:
        return key in self._classes

    def __getitem__(self, key: str) -> StoredObject:
        stored = self._get(key) if key in self._classes else None
        if stored is None:
            raise KeyError(key)
        return stored

    def list_classes(self) -> Collection[K]:
        return self._groups.keys()

    def count(self, predicate: Callable[[K], object]) -> int:
        return sum(len(keys) for name, keys in self._groups.items() if predicate(name))

    def select(self, predicate: Callable[[K], object]) -> list[StoredObject]:
        """Return the objects of some classes, in the order in which they joined the groups."""
        keys = [key for name, keys in self._groups.items() if predicate(name) for key in keys]
        return [self[key] for key in sorted(keys, key=self._positions.__getitem__)]

    def iter_samples(self, *, without: Collection[str]) -> Iterator[tuple[StoredObject, int]]:
        """Yield the first object of each class by key, with the size of the class. Ignore the keys in `without`."""
        for keys in self._groups.values():
            if remaining := keys if keys.isdisjoint(without) else keys.difference(without):
                yield self[min(remaining)], len(remaining)

    def reclassify(self, predicate: Callable[[K], object]) -> None:
        """Classify the objects of some classes again, which is needed if they depend on the time."""
        for stored in self.select(predicate):
            self.put(stored)

    def put(self, stored: StoredObject) -> None:
        key = stored.key
        name = self.classify(stored)
        position = self._positions.get(key)
        self.discard(key)
        if name is not None:
            self._classes[key] = name
            self._positions[key] = next(self._counter) if position is None else position
            self._groups.setdefault(name, set()).add(key)

    def discard(self, key: str) -> None:
        if key in self._classes:
            name = self._classes.pop(key)
            del self._positions[key]
            self._groups[name].remove(key)
            if not self._groups[name]:
                del self._groups[name]
