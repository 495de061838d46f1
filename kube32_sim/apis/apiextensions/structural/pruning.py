"""Remove unknown fields and disallowed nulls from custom resources."""

from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural.values import (
    deep_copy,
    get_additional_properties,
    get_child_schema,
    get_items_schema,
    should_drop_null,
)

Path = tuple[Any, str | int] | None  # linked list of (parent path, field name or index)

META_FIELDS = frozenset(("apiVersion", "kind", "metadata"))


def format_path(path: Path, name: str) -> str:
    """Format the path of a field, as in `spec.items[0].name`."""
    steps = [f".{name}"]
    while path is not None:
        path, step = path
        steps.append(f".{step}" if isinstance(step, str) else f"[{step}]")
    return "".join(reversed(steps)).removeprefix(".")


class Pruner:
    """The pruning logic for one schema. The `root` pruner shares the object's metadata instead of copying it."""

    __slots__ = (
        "_additional",
        "_children",
        "_embedded",
        "_items",
        "_keep_nulls",
        "_preserve_unknown",
        "_properties",
        "_root",
        "_schema",
    )

    def __init__(
        self, schema: JsonObject | None, *, preserve_unknown: bool = False, root: bool = False, keep_nulls: bool = False
    ) -> None:
        keywords = schema or {}
        self._schema = schema
        self._preserve_unknown = preserve_unknown or bool(keywords.get("x-kubernetes-preserve-unknown-fields"))
        self._embedded = root or bool(keywords.get("x-kubernetes-embedded-resource"))
        self._root = root
        self._keep_nulls = keep_nulls
        self._properties: JsonObject = keywords.get("properties") or {}
        self._additional = keywords.get("additionalProperties") is not None
        self._children: dict[str, Pruner] = {}
        self._items: Pruner | None = None

    def prune(self, value: Any, unknown: list[str], path: Path) -> Any:
        """Return a pruned copy of a map or list, appending the paths of unknown fields to `unknown`."""
        if self._preserve_unknown and self._schema is None:
            return deep_copy(value)
        return (
            self._prune_fields(value, unknown, path) if type(value) is dict else self._prune_items(value, unknown, path)
        )

    def _prune_fields(self, value: JsonObject, unknown: list[str], path: Path) -> JsonObject:
        pruned: JsonObject = {}
        properties = self._properties
        embedded = self._embedded
        for name, item in value.items():
            if embedded and name in META_FIELDS:
                pruned[name] = item if self._root else deep_copy(item)
            elif self._additional or name in properties:
                kind = type(item)
                if kind is dict or kind is list:
                    child = self._children.get(name) or self._get_child(name)
                    pruned[name] = child.prune(item, unknown, (path, name))
                elif (
                    item is not None
                    or self._keep_nulls
                    or not should_drop_null(get_child_schema(self._schema or {}, name))
                ):
                    pruned[name] = item
            elif self._preserve_unknown:
                pruned[name] = deep_copy(item)
            elif path is not None or name not in META_FIELDS:
                unknown.append(format_path(path, name))
        return pruned

    def _prune_items(self, value: list[Any], unknown: list[str], path: Path) -> list[Any]:
        schema = get_items_schema(self._schema) if self._schema is not None else None
        items = self._items
        if items is None:
            items = self._items = Pruner(schema, preserve_unknown=self._preserve_unknown, keep_nulls=self._keep_nulls)
        pruned: list[Any] = []
        for index, item in enumerate(value):
            kind = type(item)
            if kind is dict or kind is list:
                pruned.append(items.prune(item, unknown, (path, index)))
            else:
                pruned.append(item)
        return pruned

    def _get_child(self, name: str) -> Pruner:
        """Return the pruner for the field `name`. All fields that are not listed in `properties` share one pruner."""
        if name in self._properties:
            child = self._children[name] = Pruner(self._properties[name], keep_nulls=self._keep_nulls)
            return child
        rest = self._children.get("")
        if rest is None or "" in self._properties:
            rest = self._children[""] = Pruner(
                get_additional_properties(self._schema or {}), keep_nulls=self._keep_nulls
            )
        return rest
