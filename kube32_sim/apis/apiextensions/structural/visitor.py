"""A walk to those values of an object whose schemas are of a wanted kind, and past everything else."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural.values import additional_properties, items_schema

VisitFunc = Callable[[JsonObject, Any, str], None]
"""What is done with (schema, value, path)."""


def child_path(path: str, name: str) -> str:
    return f"{path}.{name}" if path else name


class Visitor:
    """Of one schema; `build_visitor` makes it."""

    __slots__ = ("_additional", "_children", "_items", "_properties", "_schema", "_wanted")

    def __init__(self, schema: JsonObject, wanted: Callable[[JsonObject], bool]) -> None:
        self._schema = schema
        self._wanted = wanted(schema)
        self._properties: JsonObject = schema.get("properties") or {}
        found = {name: build_visitor(each, wanted) for name, each in self._properties.items()}
        self._children = [(name, child) for name, child in found.items() if child is not None]
        self._additional = build_visitor(additional_properties(schema), wanted)
        self._items = build_visitor(items_schema(schema), wanted)

    @property
    def is_noop(self) -> bool:
        return not (self._wanted or self._children or self._additional is not None or self._items is not None)

    def visit(self, value: Any, path: str, act: VisitFunc) -> None:
        """The outer value first."""
        if self._wanted:
            act(self._schema, value, path)
        if isinstance(value, dict):
            for name, child in self._children:
                if name in value:
                    child.visit(value[name], child_path(path, name), act)
            if self._additional is not None:
                for name in [name for name in value if name not in self._properties]:
                    self._additional.visit(value[name], f"{path}[{name}]", act)
        elif isinstance(value, list) and self._items is not None:
            for at, item in enumerate(value):
                self._items.visit(item, f"{path}[{at}]", act)


def build_visitor(schema: JsonObject | None, wanted: Callable[[JsonObject], bool]) -> Visitor | None:
    """None: nothing in the schema is wanted."""
    if schema is None:
        return None
    made = Visitor(schema, wanted)
    return None if made.is_noop else made
