"""Visit the values whose schemas match a predicate, skipping subtrees that cannot match."""

from collections.abc import Callable
from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural.values import get_additional_properties, get_items_schema

VisitFunc = Callable[[JsonObject, Any, str], None]  # called with (schema, value, path)


def build_child_path(path: str, name: str) -> str:
    return f"{path}.{name}" if path else name


class SchemaVisitor:
    """A precomputed traversal of one schema. Create it with `build_visitor`."""

    __slots__ = ("_additional", "_children", "_items", "_matches", "_properties", "_schema")

    def __init__(self, schema: JsonObject, predicate: Callable[[JsonObject], bool]) -> None:
        self._schema = schema
        self._matches = predicate(schema)
        self._properties: JsonObject = schema.get("properties") or {}
        visitors = {name: build_visitor(subschema, predicate) for name, subschema in self._properties.items()}
        self._children = [(name, child) for name, child in visitors.items() if child is not None]
        self._additional = build_visitor(get_additional_properties(schema), predicate)
        self._items = build_visitor(get_items_schema(schema), predicate)

    @property
    def is_noop(self) -> bool:
        return not (self._matches or self._children or self._additional is not None or self._items is not None)

    def visit(self, value: Any, path: str, callback: VisitFunc) -> None:
        """Call `callback` for each matching value, parents before children."""
        if self._matches:
            callback(self._schema, value, path)
        if isinstance(value, dict):
            for name, child in self._children:
                if name in value:
                    child.visit(value[name], build_child_path(path, name), callback)
            if self._additional is not None:
                for name in [name for name in value if name not in self._properties]:
                    self._additional.visit(value[name], f"{path}[{name}]", callback)
        elif isinstance(value, list) and self._items is not None:
            for index, item in enumerate(value):
                self._items.visit(item, f"{path}[{index}]", callback)


def build_visitor(schema: JsonObject | None, predicate: Callable[[JsonObject], bool]) -> SchemaVisitor | None:
    """Build a visitor, or return None if no part of the schema matches `predicate`."""
    if schema is None:
        return None
    visitor = SchemaVisitor(schema, predicate)
    return None if visitor.is_noop else visitor
