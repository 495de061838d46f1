"""Find objects by the value of a label, at no cost to writes."""

from collections.abc import Collection, Mapping

from kube32_sim.storage.changes import ChangeLog
from kube32_sim.storage.objects import StoredObject


class LabelIndex:
    """The keys of one type's objects by their value of one label. It catches up with the changes when it is read."""

    def __init__(self, label: str) -> None:
        self._label = label
        self._position: int | None = None
        self._values: dict[str, str] = {}  # by key
        self._keys: dict[str, set[str]] = {}  # by value

    def find_keys(self, value: str, objects: Mapping[str, StoredObject], changes: ChangeLog) -> Collection[str]:
        changed = None if self._position is None else changes.list_since(self._position)
        self._position = changes.position
        if changed is None:
            self._values.clear()
            self._keys.clear()
        for key in objects if changed is None else changed:
            stored = objects.get(key)
            self._set_value(key, None if stored is None else stored.labels.get(self._label))
        return self._keys.get(value, ())

    def _set_value(self, key: str, value: str | None) -> None:
        previous = self._values.pop(key, None)
        if previous is not None:
            self._keys[previous].remove(key)
            if not self._keys[previous]:
                del self._keys[previous]
        if value is not None:
            self._values[key] = value
            self._keys.setdefault(value, set()).add(key)
