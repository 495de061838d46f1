"""Apply a schema's defaults to missing fields and to nulls in non-nullable fields."""

from typing import Any

from kube32_sim.apimachinery.serializer.jsontext import count_values
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural.values import (
    deep_copy,
    get_additional_properties,
    get_child_schema,
    get_items_schema,
)


class DefaultingLimitError(Exception):
    """Applying defaults would make an object too large."""


class DefaultingBudget:
    """The number of values that defaulting may still add to an object."""

    __slots__ = ("_remaining",)

    def __init__(self, values: int) -> None:
        self._remaining = values

    def spend(self, values: int) -> None:
        self._remaining -= values
        if self._remaining < 0:
            raise DefaultingLimitError


def has_defaults(schema: JsonObject) -> bool:
    """Return whether a schema or any of its subschemas has a default."""
    children = [*(schema.get("properties") or {}).values(), get_additional_properties(schema), get_items_schema(schema)]
    return schema.get("default") is not None or any(
        has_defaults(subschema) for subschema in children if subschema is not None
    )


class Defaulter:
    """The compiled defaulting logic for one object or array schema."""

    __slots__ = ("_additional", "_children", "_composites", "_constants", "_items", "_schema")

    def __init__(self, schema: JsonObject) -> None:
        self._schema = schema
        properties = schema.get("properties") or {}
        defaults = {
            name: subschema["default"] for name, subschema in properties.items() if subschema.get("default") is not None
        }
        self._constants = [(name, value) for name, value in defaults.items() if not isinstance(value, dict | list)]
        composites = ((name, value) for name, value in defaults.items() if isinstance(value, dict | list))
        self._composites = [(name, value, count_values(value)) for name, value in composites]
        defaulters = {name: build_defaulter(subschema) for name, subschema in properties.items()}
        self._children = [(name, child) for name, child in defaulters.items() if child is not None]
        additional = get_additional_properties(schema)
        items = get_items_schema(schema)
        self._additional = None if additional is None else build_defaulter(additional)
        self._items = (
            None if items is None else Defaulter(items) if _should_default_null(items) else build_defaulter(items)
        )

    @property
    def is_noop(self) -> bool:
        return not (
            self._schema.get("properties")
            or get_additional_properties(self._schema) is not None
            or self._items is not None
        )

    def apply(self, value: Any, budget: DefaultingBudget) -> None:
        if type(value) is dict:
            self._apply_to_fields(value, budget)
        elif type(value) is list and self._items is not None:
            self._apply_to_items(value, budget)

    def _apply_to_fields(self, value: JsonObject, budget: DefaultingBudget) -> None:
        if None in value.values():
            self._replace_nulls(value, budget)
        before = len(value)
        for name, default in self._constants:
            if name not in value:
                value[name] = default
        if len(value) > before:
            budget.spend(len(value) - before)
        for name, default, size in self._composites:
            if name not in value:
                budget.spend(size)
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

    def _replace_nulls(self, value: JsonObject, budget: DefaultingBudget) -> None:
        """Replace each non-nullable null with its default, if it has one."""
        for name in [name for name, item in value.items() if item is None]:
            child = get_child_schema(self._schema, name)
            if child is not None and _should_default_null(child):
                budget.spend(count_values(child["default"]))
                value[name] = deep_copy(child["default"])

    def _apply_to_items(self, value: list[Any], budget: DefaultingBudget) -> None:
        items = get_items_schema(self._schema) or {}
        for index, item in enumerate(value):
            if item is None and _should_default_null(items):
                budget.spend(count_values(items["default"]))
                value[index] = deep_copy(items["default"])
            if self._items is not None:
                self._items.apply(value[index], budget)


def _should_default_null(schema: JsonObject) -> bool:
    """Return whether a null value is replaced by the default."""
    return not schema.get("nullable") and schema.get("default") is not None


def build_defaulter(schema: JsonObject) -> Defaulter | None:
    """Compile a schema's defaulter, or return None if the schema describes no fields and its items need no defaults."""
    defaulter = Defaulter(schema)
    return None if defaulter.is_noop else defaulter
