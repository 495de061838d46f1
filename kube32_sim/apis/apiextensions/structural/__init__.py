"""Prune, default and validate custom resources according to a version's openAPIV3Schema.

Follows `staging/src/k8s.io/apiextensions-apiserver/pkg/apiserver/schema`,
`staging/src/k8s.io/apiextensions-apiserver/pkg/apiserver/validation` and `vendor/k8s.io/kube-openapi/pkg/validation`
of Kubernetes 1.36.

Each step is compiled on first use. `validation` reports the errors in a value that `fast_validation` rejected,
`embedded` handles embedded resources, and `default_validation` validates a schema's default values.
CEL rules are in `apis.cel`. The schema itself is validated by `apis.apiextensions.validation`.
"""

from functools import cached_property

from kube32_sim.apimachinery.errors import NIL_PATH, FieldError, invalid_value
from kube32_sim.apimachinery.managedfields.shapes import Shape
from kube32_sim.apimachinery.schema import TYPE_META_FIELDS
from kube32_sim.apimachinery.serializer.decode import MAX_DEPTH_MSG, DecodeError
from kube32_sim.apimachinery.serializer.jsontext import MAX_VALUES
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.floats import convert_whole_floats
from kube32_sim.apis.apiextensions.structural import defaulting
from kube32_sim.apis.apiextensions.structural.embedded import (
    coerce_metadata,
    drop_malformed_metadata,
    is_embedded,
    validate_embedded_resource,
)
from kube32_sim.apis.apiextensions.structural.fast_validation import FastValidator
from kube32_sim.apis.apiextensions.structural.managed_fields import build_object_shape
from kube32_sim.apis.apiextensions.structural.pruning import Pruner
from kube32_sim.apis.apiextensions.structural.validation import (
    is_set_or_map,
    validate_list_uniqueness,
    validate_object,
    validate_value,
)
from kube32_sim.apis.apiextensions.structural.values import deep_copy
from kube32_sim.apis.apiextensions.structural.visitor import SchemaVisitor, build_visitor


class StructuralSchema:
    """A CRD version's openAPIV3Schema, compiled lazily. The schema is never modified."""

    def __init__(self, schema: JsonObject) -> None:
        self._schema = schema

    def prune(
        self, obj: JsonObject, *, preserve: bool = False, stored: bool = False, keep_nulls: bool = False
    ) -> tuple[JsonObject, list[str]]:
        """Return a copy of `obj` without unknown fields, and the paths of those fields.

        Nulls in non-nullable fields without a default are also removed, unless `keep_nulls` is set.

        Args:
            obj: An object without apiVersion and kind. Its decoded metadata is shared with the result.
            preserve: Skip pruning, as for `spec.preserveUnknownFields`.
            stored: The object comes from storage, so drop malformed embedded metadata instead of failing.

        Raises:
            DecodeError: An embedded resource is malformed, or the object is nested too deeply.
        """
        unknown: list[str] = []
        pruner = self._null_keeping_pruner if keep_nulls else self._pruner
        try:
            result = _copy_unpruned(obj) if preserve else pruner.prune(obj, unknown, None)
        except RecursionError:
            raise DecodeError(MAX_DEPTH_MSG) from None
        unknown.sort()
        if self._embedded_resource_visitor is not None:
            dropped: list[str] = []
            if stored:
                self._embedded_resource_visitor.visit(result, "", lambda _, value, __: drop_malformed_metadata(value))
            self._embedded_resource_visitor.visit(
                result, "", lambda _, value, path: dropped.extend(coerce_metadata(value, path))
            )
            unknown += sorted(dropped)
        return result, unknown

    def set_defaults(self, obj: JsonObject) -> None:
        """Apply the schema's defaults to `obj` in place.

        Nested values are modified too, so they must not be shared with another object. The metadata may be shared,
        because it is copied before defaults are applied to it.

        Raises:
            DefaultingLimitError: The defaults would add more than `MAX_VALUES` values.
        """
        if self._defaulter is None:
            return
        if self._has_metadata_defaults and "metadata" in obj:
            obj["metadata"] = deep_copy(obj["metadata"])
        self._defaulter.apply(obj, defaulting.DefaultingBudget(MAX_VALUES))

    def validate(
        self, obj: JsonObject, old: JsonObject | None = None, *, only_status: bool = False
    ) -> list[FieldError]:
        """Validate an object against the schema, excluding CEL rules.

        With `old`, errors in unchanged values are ignored (ratcheting), except in embedded resources and for missing or
        excess fields at the root. With `only_status`, the status is the root, and embedded resources are not checked.
        """
        try:
            errors = [] if self._fast_validator.is_valid(obj) else self._collect_errors(obj, old, only_status)
        except RecursionError:
            return [invalid_value(NIL_PATH, "", MAX_DEPTH_MSG)]
        if self._embedded_resource_visitor is not None and not only_status:
            self._embedded_resource_visitor.visit(
                obj, "", lambda _, value, path: errors.extend(validate_embedded_resource(value, path))
            )
        if self._unique_list_visitor is not None and (
            old is None or not _validate_unique_items(self._unique_list_visitor, old)
        ):
            errors += _validate_unique_items(self._unique_list_visitor, obj)
        return errors

    def _collect_errors(self, obj: JsonObject, old: JsonObject | None, only_status: bool) -> list[FieldError]:
        schema = self._validation_schema
        path = ""
        if only_status:
            if "status" not in obj:
                return []
            path = "status"
            schema = (schema.get("properties") or {}).get(path, {})
            obj = obj[path]
            old = (old or {}).get(path)
        result = validate_value(schema, obj) if old is None else validate_object(schema, obj, old)
        return [violation.to_field_error(path) for violation in result.violations.values()]

    @cached_property
    def shape(self) -> Shape:
        """The object's shape for field ownership tracking."""
        return build_object_shape(self._schema)

    @cached_property
    def _pruner(self) -> Pruner:
        return Pruner(self._schema, root=True)

    @cached_property
    def _null_keeping_pruner(self) -> Pruner:
        return Pruner(self._schema, root=True, keep_nulls=True)

    @cached_property
    def _defaulter(self) -> defaulting.Defaulter | None:
        return defaulting.build_defaulter(convert_whole_floats(self._schema))

    @cached_property
    def has_defaults(self) -> bool:
        return defaulting.has_defaults(self._schema)

    @cached_property
    def _has_metadata_defaults(self) -> bool:
        return defaulting.has_defaults((self._schema.get("properties") or {}).get("metadata") or {})

    @cached_property
    def _validation_schema(self) -> JsonObject:
        """The schema without apiVersion and kind, which are checked and removed during decoding."""
        properties = self._schema.get("properties") or {}
        required = self._schema.get("required") or []
        if not any(name in properties or name in required for name in TYPE_META_FIELDS):
            return self._schema
        result = {**self._schema, "required": [name for name in required if name not in TYPE_META_FIELDS]}
        result["properties"] = {name: child for name, child in properties.items() if name not in TYPE_META_FIELDS}
        return result

    @cached_property
    def _fast_validator(self) -> FastValidator:
        return FastValidator(self._validation_schema)

    @cached_property
    def _embedded_resource_visitor(self) -> SchemaVisitor | None:
        return build_visitor(self._schema, is_embedded)

    @cached_property
    def _unique_list_visitor(self) -> SchemaVisitor | None:
        return build_visitor(self._schema, is_set_or_map)


def _copy_unpruned(obj: JsonObject) -> JsonObject:
    return {name: item if name == "metadata" else deep_copy(item) for name, item in obj.items()}


def _validate_unique_items(lists: SchemaVisitor, obj: JsonObject) -> list[FieldError]:
    errors: list[FieldError] = []
    lists.visit(obj, "", lambda schema, value, path: errors.extend(validate_list_uniqueness(schema, value, path)))
    return errors
