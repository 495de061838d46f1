"""Defaults: what fills an object in, and the nulls that go because nothing may be null there."""

from __future__ import annotations

from typing import Any

from kube32_sim.apimachinery.serializer.jsontext import count_values
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural.values import (
    additional_properties,
    child_schema,
    deep_copy,
    items_schema,
    should_drop_null,
)


class DefaultingLimitError(Exception):
    """An object that would be far too large with its defaults: each of many items gets many."""


class DefaultingBudget:
    """How many values defaults may still add to an object."""

    __slots__ = ("_left",)

    def __init__(self, values: int) -> None:
        self._left = values

    def take(self, values: int) -> None:
        self._left -= values
        if self._left < 0:
            raise DefaultingLimitError


def has_defaults(schema: JsonObject) -> bool:
    """Whether anything in a schema has a default, itself included."""
    inside = [*(schema.get("properties") or {}).values(), additional_properties(schema), items_schema(schema)]
    return schema.get("default") is not None or any(has_defaults(each) for each in inside if each is not None)


class Defaulter:
    """Fills in what is in a map or list; `build_defaulter` says where there is anything to do."""

    __slots__ = ("_additional", "_children", "_constants", "_items", "_made", "_schema")

    def __init__(self, schema: JsonObject) -> None:
        self._schema = schema
        properties = schema.get("properties") or {}
        defaults = {name: each["default"] for name, each in properties.items() if each.get("default") is not None}
        self._constants = [(name, value) for name, value in defaults.items() if not isinstance(value, dict | list)]
        made = ((name, value) for name, value in defaults.items() if isinstance(value, dict | list))
        self._made = [(name, value, count_values(value)) for name, value in made]
        found = {name: build_defaulter(each) for name, each in properties.items()}
        self._children = [(name, child) for name, child in found.items() if child is not None]
        more, items = additional_properties(schema), items_schema(schema)
        self._additional = None if more is None else build_defaulter(more)
        self._items = None if items is None else Defaulter(items) if _defaults_null(items) else build_defaulter(items)

    @property
    def is_noop(self) -> bool:
        return not (
            self._schema.get("properties") or additional_properties(self._schema) is not None or self._items is not None
        )

    def apply(self, value: Any, budget: DefaultingBudget) -> None:
        if type(value) is dict:
            self._fields(value, budget)
        elif type(value) is list and self._items is not None:
            self._list(value, budget)

    def _fields(self, value: JsonObject, budget: DefaultingBudget) -> None:
        if None in value.values():
            self._nulls(value)
        before = len(value)
        for name, default in self._constants:
            if name not in value:
                value[name] = default
        if len(value) > before:
            budget.take(len(value) - before)
        for name, default, parts in self._made:
            if name not in value:
                budget.take(parts)
                value[name] = deep_copy(default)
        for name, child in self._children:
            item = value.get(name)
            if item.__class__ is dict or item.__class__ is list:
                child.apply(item, budget)
        if self._additional is not None:
            properties = self._schema.get("properties") or {}
            for name, item in value.items():
                if name not in properties:
                    self._additional.apply(item, budget)

    def _nulls(self, value: JsonObject) -> None:
        """Drops nulls that may not be there, or puts the default in their place."""
        for name in [name for name, item in value.items() if item is None]:
            child = child_schema(self._schema, name)
            if should_drop_null(child):
                del value[name]
            elif child is not None and not child.get("nullable"):
                value[name] = deep_copy(child["default"])

    def _list(self, value: list[Any], budget: DefaultingBudget) -> None:
        items = items_schema(self._schema) or {}
        for at, item in enumerate(value):
            if item is None and _defaults_null(items):
                value[at] = deep_copy(items["default"])
            if self._items is not None:
                self._items.apply(value[at], budget)


def _defaults_null(schema: JsonObject) -> bool:
    """Whether a null among items becomes the default."""
    return not schema.get("nullable") and schema.get("default") is not None


def build_defaulter(schema: JsonObject) -> Defaulter | None:
    """None: there is nothing to do."""
    made = Defaulter(schema)
    return None if made.is_noop else made
