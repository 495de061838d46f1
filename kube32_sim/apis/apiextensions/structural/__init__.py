"""Prune, default and validate custom resources according to a version's openAPIV3Schema.

Each step is compiled on first use. `validation` reports the errors in a value that `fast_validation` rejected,
`embedded` handles embedded resources, and `defaults` validates a schema's default values.
CEL rules are in `apis.cel`. The schema itself is validated by `apis.apiextensions.validation`.
"""

from __future__ import annotations

from functools import cached_property

from kube32_sim.apimachinery.errors import FieldError, invalid_value
from kube32_sim.apimachinery.managedfields.shapes import Shape
from kube32_sim.apimachinery.serializer.decode import MAX_DEPTH_MSG, DecodeError
from kube32_sim.apimachinery.serializer.jsontext import MAX_VALUES
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.structural import defaulting
from kube32_sim.apis.apiextensions.structural.embedded import (
    coerce_metadata,
    drop_malformed_metadata,
    is_embedded,
    validate_embedded,
)
from kube32_sim.apis.apiextensions.structural.fast_validation import FastValidator
from kube32_sim.apis.apiextensions.structural.managed_fields import shape_of_object
from kube32_sim.apis.apiextensions.structural.pruning import Pruner
from kube32_sim.apis.apiextensions.structural.validation import (
    NIL_PATH,
    is_set_or_map,
    validate_list,
    validate_object,
    validate_value,
)
from kube32_sim.apis.apiextensions.structural.values import deep_copy
from kube32_sim.apis.apiextensions.structural.visitor import Visitor, build_visitor

__all__ = ["StructuralSchema"]

_TYPE_META_FIELDS = ("apiVersion", "kind")


class StructuralSchema:
    """schema: as a CustomResourceDefinition stores it; never changed."""

    def __init__(self, schema: JsonObject) -> None:
        self._schema = schema

    def prune(self, obj: JsonObject, *, preserve: bool = False, stored: bool = False) -> tuple[JsonObject, list[str]]:
        """A new object, and the paths of the fields that it has not because nobody knows them.

        obj: without apiVersion and kind; its metadata, which is typed already, is in the result as it is, nothing else
        is shared.  Nulls that may not be there and have no default are gone, too.  preserve: of
        spec.preserveUnknownFields; drops nothing.  Raises DecodeError where an embedded resource cannot be decoded;
        stored: of an object that was stored before; its bad fields go instead.
        """
        unknown: list[str] = []
        try:
            made = _copy_unpruned(obj) if preserve else self._pruner.prune(obj, unknown, None)
        except RecursionError:
            raise DecodeError(MAX_DEPTH_MSG) from None
        unknown.sort()
        if self._embedded is not None:
            dropped: list[str] = []
            if stored:
                self._embedded.visit(made, "", lambda _, value, __: drop_malformed_metadata(value))
            self._embedded.visit(made, "", lambda _, value, path: dropped.extend(coerce_metadata(value, path)))
            unknown += sorted(dropped)
        return made, unknown

    def default(self, obj: JsonObject) -> None:
        """Fills an object in, in place: nulls that may not be there go, defaults come.

        obj: what `prune` made, or another that nobody else holds; its metadata is not changed.  Raises
        DefaultingLimitError where defaults would make more of it than a body may hold.
        """
        if self._defaulter is None:
            return
        if self._defaults_metadata and "metadata" in obj:
            obj["metadata"] = deep_copy(obj["metadata"])
        self._defaulter.apply(obj, defaulting.DefaultingBudget(MAX_VALUES))

    def validate(self, obj: JsonObject, old: JsonObject | None = None) -> list[FieldError]:
        """All failures but those of CEL rules.

        old: what obj is to replace; what did not change is not held against it, except embedded resources and what is
        missing or too much at the very root.
        """
        try:
            found = [] if self._checker.is_valid(obj) else self._explained(obj, old)
        except RecursionError:
            return [invalid_value(NIL_PATH, "", MAX_DEPTH_MSG)]
        if self._embedded is not None:
            self._embedded.visit(obj, "", lambda _, value, path: found.extend(validate_embedded(value, path)))
        if self._lists is not None and (old is None or not _validate_unique_items(self._lists, old)):
            found += _validate_unique_items(self._lists, obj)
        return found

    def _explained(self, obj: JsonObject, old: JsonObject | None) -> list[FieldError]:
        findings = validate_value(self._checked, obj) if old is None else validate_object(self._checked, obj, old)
        return [fault.error("") for fault in findings.violations.values()]

    def shape(self) -> Shape:
        """What is managed by itself: typed metadata, and the rest by its list types and map types."""
        return self._shape

    @property
    def has_defaults(self) -> bool:
        return self._has_defaults

    @cached_property
    def _pruner(self) -> Pruner:
        return Pruner(self._schema, root=True)

    @cached_property
    def _defaulter(self) -> defaulting.Defaulter | None:
        return defaulting.build_defaulter(self._schema)

    @cached_property
    def _has_defaults(self) -> bool:
        return defaulting.has_defaults(self._schema)

    @cached_property
    def _defaults_metadata(self) -> bool:
        return defaulting.has_defaults((self._schema.get("properties") or {}).get("metadata") or {})

    @cached_property
    def _checked(self) -> JsonObject:
        """The schema without what it says of apiVersion and kind, which are checked before they are taken off."""
        properties, required = self._schema.get("properties") or {}, self._schema.get("required") or []
        if not any(name in properties or name in required for name in _TYPE_META_FIELDS):
            return self._schema
        made = {**self._schema, "required": [name for name in required if name not in _TYPE_META_FIELDS]}
        made["properties"] = {name: each for name, each in properties.items() if name not in _TYPE_META_FIELDS}
        return made

    @cached_property
    def _checker(self) -> FastValidator:
        return FastValidator(self._checked)

    @cached_property
    def _embedded(self) -> Visitor | None:
        return build_visitor(self._schema, is_embedded)

    @cached_property
    def _lists(self) -> Visitor | None:
        return build_visitor(self._schema, is_set_or_map)

    @cached_property
    def _shape(self) -> Shape:
        return shape_of_object(self._schema)


def _copy_unpruned(obj: JsonObject) -> JsonObject:
    return {name: item if name == "metadata" else deep_copy(item) for name, item in obj.items()}


def _validate_unique_items(lists: Visitor, obj: JsonObject) -> list[FieldError]:
    found: list[FieldError] = []
    lists.visit(obj, "", lambda schema, value, path: found.extend(validate_list(schema, value, path)))
    return found
