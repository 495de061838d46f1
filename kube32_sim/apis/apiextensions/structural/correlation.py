"""Match the parts of a new object to those of the old one, like upstream's CorrelatedObject.

Fields are matched by name and map-list items by key. Items of other lists are not matched.
"""

from typing import Any

from kube32_sim.apimachinery.equality import is_deep_equal
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural.values import get_child_schema, get_items_schema


class CorrelatedObject:
    """The new and old versions of a value, with their schema."""

    __slots__ = ("_equal", "_old_items", "_schema", "new", "old")

    def __init__(self, schema: JsonObject, new: Any, old: Any) -> None:
        self._schema = schema
        self.new = new
        self.old = old
        self._equal: bool | None = None
        self._old_items: dict[tuple[Any, ...], Any] | None = None

    def correlate_field(self, name: str) -> CorrelatedObject | None:
        """Return the new and old values of a field, or None if either is missing or the field has no schema."""
        new = self.new
        old = self.old
        if not isinstance(new, dict) or not isinstance(old, dict) or name not in new or name not in old:
            return None
        schema = get_child_schema(self._schema, name)
        return None if schema is None else CorrelatedObject(schema, new[name], old[name])

    def correlate_item(self, index: int) -> CorrelatedObject | None:
        """Return the new list item at `index` paired with the old item that has the same key.

        Return None if the list is not of type `map` or no old item matches.
        """
        schema = get_items_schema(self._schema)
        if not self._is_map_list or schema is None or not isinstance(self.new, list) or not isinstance(self.old, list):
            return None
        if self._old_items is None:
            self._old_items = {}
            for old in self.old:
                if (key := self._build_item_key(old)) is not None:
                    self._old_items.setdefault(key, old)
        old_item = self._old_items.get(self._build_item_key(self.new[index]) or ())
        return None if old_item is None else CorrelatedObject(schema, self.new[index], old_item)

    @property
    def _is_map_list(self) -> bool:
        return self._schema.get("x-kubernetes-list-type") == "map"

    def _build_item_key(self, item: Any) -> tuple[Any, ...] | None:
        keys = self._schema.get("x-kubernetes-list-map-keys") or ()
        if not isinstance(item, dict) or any(isinstance(item.get(key), dict | list | None) for key in keys):
            return None
        return tuple((type(item[key]), item[key]) for key in keys)

    @property
    def is_equal(self) -> bool:
        """Whether the new value equals the old one. An object that has a field without a schema counts as changed."""
        if self._equal is None:
            self._equal = self._are_values_equal()
        return self._equal

    def _are_values_equal(self) -> bool:
        new = self.new
        old = self.old
        if isinstance(new, dict) and isinstance(old, dict):
            return len(new) == len(old) and all(_is_unchanged(self.correlate_field(name)) for name in new)
        if isinstance(new, list) and isinstance(old, list) and self._is_map_list and new and old:
            return len(new) == len(old) and all(_is_unchanged(self.correlate_item(index)) for index in range(len(new)))
        return is_deep_equal(new, old)


def _is_unchanged(pair: CorrelatedObject | None) -> bool:
    return pair is not None and pair.is_equal
