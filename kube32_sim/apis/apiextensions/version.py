"""Pruning, defaulting, validation and storage conversion for each version of a CRD."""

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from typing import TYPE_CHECKING

import orjson

from kube32_sim.apimachinery.equality import is_json_equal
from kube32_sim.apimachinery.errors import NIL_PATH, FieldError, invalid_value, request_entity_too_large
from kube32_sim.apimachinery.managedfields.shapes import Shape
from kube32_sim.apimachinery.resources import compute_version_rank
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.floats import convert_whole_floats, may_have_whole_floats
from kube32_sim.apis.apiextensions.jsonpath import parse_simple_path
from kube32_sim.apis.apiextensions.scale import ScalePaths, validate_scale
from kube32_sim.apis.apiextensions.structural import StructuralSchema
from kube32_sim.apis.apiextensions.structural.defaulting import DefaultingLimitError

if TYPE_CHECKING:
    from kube32_sim.apis.cel.rules import SchemaRules


_BLOCKING_REASONS = frozenset(
    f"FieldValue{kind}" for kind in ("Required", "TooLong", "TooMany", "NotSupported", "TypeInvalid")
)
"""Error types that make upstream skip the CEL rules."""
_RULES_SKIPPED_MSG = (
    "some validation rules were not checked because the object was invalid; correct the existing errors to complete "
    "validation"
)


class CrdState:
    """State shared by all versions of one CRD.

    Attributes:
        versions: The versions by apiVersion, starting with the storage version.
        first_stored_version: The apiVersion of objects that were stored before the CRD had a conversion webhook.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self.versions: Mapping[str, CustomVersion] = {}
        self.first_stored_version = ""
        self.terminating = False
        self.deleted = False


class CustomVersion:
    """Pruning, defaulting, validation and conversion for one entry of a CRD's `spec.versions`.

    `stored` is the CRD's storage version. Pass None when creating the storage version itself.
    """

    def __init__(
        self, custom_type: CrdState, spec: JsonObject, version: JsonObject, stored: CustomVersion | None
    ) -> None:
        self.type = custom_type
        self.openapi_schema: JsonObject = (version.get("schema") or {}).get("openAPIV3Schema") or {}
        self._preserve_unknown = bool(spec.get("preserveUnknownFields"))
        self.uses_webhook = (spec.get("conversion") or {}).get("strategy") == "Webhook"
        if self.uses_webhook:
            stored = None  # Objects stay in the requested version until the registry calls the webhook to store them.
        self._stored = stored
        self._kind: str = spec["names"]["kind"]
        self.api_version = f"{spec['group']}/{version['name']}"
        self.matches_storage_schema = stored is None or is_json_equal(stored.openapi_schema, self.openapi_schema)
        self.schema: StructuralSchema = StructuralSchema(self.openapi_schema)
        if stored is not None and self.matches_storage_schema:
            self.schema = stored.schema
        subresources = version.get("subresources") or {}
        self.has_status = "status" in subresources
        self.scale = _parse_scale_paths(subresources.get("scale"))
        self.fields = tuple(
            entry["jsonPath"].removeprefix(".")
            for entry in version.get("selectableFields") or ()
            if entry.get("jsonPath")
        )
        self.deprecation = _build_deprecation_warning(version, spec)

    @cached_property
    def rules(self) -> SchemaRules | None:
        """The schema's CEL rules, or None if it has none."""
        if b'"x-kubernetes-validations":' not in orjson.dumps(self.openapi_schema):
            return None
        from kube32_sim.apis.cel.rules import SchemaRules

        return SchemaRules(self.openapi_schema)

    def get_shape(self) -> Shape:
        return self.schema.shape

    def get_sibling(self, api_version: str) -> CustomVersion | None:
        return self.type.versions.get(api_version)

    def prune(self, obj: JsonObject, *, keep_nulls: bool = False) -> tuple[JsonObject, list[str]]:
        """Return the object without unknown fields, and the paths of those fields."""
        return self.schema.prune(obj, preserve=self._preserve_unknown, keep_nulls=keep_nulls)

    def coerce(self, obj: JsonObject, *, keep_nulls: bool = False) -> JsonObject:
        """Prune a stored or converted object, dropping malformed embedded metadata instead of rejecting it."""
        return self.schema.prune(obj, preserve=self._preserve_unknown, stored=True, keep_nulls=keep_nulls)[0]

    def from_storage(self, stored: JsonObject) -> JsonObject:
        """Convert a stored object to this version by pruning. If the CRD has a conversion webhook, it is unchanged."""
        return stored if self.matches_storage_schema else self.coerce(stored)

    def to_storage(self, obj: JsonObject) -> JsonObject:
        """Convert a defaulted object to the storage version. As in upstream, fields unknown to that version are lost.

        The storage version's defaults are applied here, whereas upstream applies them on every read. If the CRD has a
        conversion webhook, `obj` is returned unchanged, and the registry converts it.
        """
        if self.uses_webhook:
            return obj
        if self._stored is not None and not self.matches_storage_schema:
            return self._stored.migrate(obj)
        # A create discards the status, including its default.
        lacks_default = "status" not in obj and "default" in self.openapi_schema.get("properties", {}).get("status", {})
        encoded = orjson.dumps(obj)
        # Server-side apply keeps nulls, and validation accepts them in fields without a type.
        if lacks_default or b":null" in encoded or may_have_whole_floats(encoded):
            return self.prune_and_default(obj)
        return obj

    def apply_defaults(self, obj: JsonObject) -> None:
        """Apply defaults in place, raising a 413 if they would make the object too large."""
        try:
            self.schema.set_defaults(obj)
        except DefaultingLimitError:
            raise request_entity_too_large(
                "the object would be too large after applying the defaults in its CRD schema"
            ) from None

    def migrate(self, obj: JsonObject) -> JsonObject:
        """Prune and default an object that was stored under an earlier schema."""
        if self.uses_webhook:
            api_version = obj.get("apiVersion") or self.type.first_stored_version
            version = self.get_sibling(api_version)
            return {**(obj if version is None else version.prune_and_default(obj)), "apiVersion": api_version}
        return self.prune_and_default(obj)

    def with_version_marker(self, obj: JsonObject) -> JsonObject:
        return {**obj, "apiVersion": self.api_version} if self.uses_webhook else obj

    def prune_and_default(self, obj: JsonObject) -> JsonObject:
        """Prune and default an object in this version for storage, and drop its apiVersion."""
        if "apiVersion" in obj:
            obj = {name: value for name, value in obj.items() if name != "apiVersion"}
        migrated = self.coerce(obj)
        with suppress(DefaultingLimitError):  # keep the object even if it is only partly defaulted
            self.schema.set_defaults(migrated)
        return convert_whole_floats(migrated)

    def validate(
        self,
        obj: JsonObject,
        old: JsonObject | None,
        *,
        only_status: bool = False,
        warn: Callable[[Sequence[str]], None] | None = None,
    ) -> list[FieldError]:
        """Validate an object against the schema and then, unless there are blocking errors, the CEL rules.

        Set `only_status` for a write to the status subresource. If an unchanged value violates a CEL rule that
        does not use `oldSelf`, the message is passed to `warn` instead of being returned (ratcheting).
        """
        new = obj if self.matches_storage_schema else self.coerce(obj, keep_nulls=True)
        previous = None if old is None else self.from_storage(old)
        errors = self.schema.validate(new, previous, only_status=only_status)
        if self.scale is not None:
            errors += validate_scale(self.scale, new, only_status=only_status)
        if self.rules is None:
            return errors
        if any(error.reason in _BLOCKING_REASONS for error in errors):
            return [*errors, invalid_value(NIL_PATH, None, _RULES_SKIPPED_MSG)]
        return errors + self.rules.validate(new, previous, api_version=self.api_version, kind=self._kind, warn=warn)


def _parse_scale_paths(scale: JsonObject | None) -> ScalePaths | None:
    if scale is None:
        return None
    paths = (scale.get(name, "") for name in ("specReplicasPath", "statusReplicasPath", "labelSelectorPath"))
    return ScalePaths(*map(parse_simple_path, paths))


def _build_deprecation_warning(version: JsonObject, spec: JsonObject) -> str | None:
    """Return the deprecation warning for a CRD version, or None if it has none.

    A custom `deprecationWarning` takes precedence. The default text recommends the highest-priority served version that
    is not deprecated, if it ranks above this version.
    """
    if not version.get("deprecated"):
        return None
    if (custom := version.get("deprecationWarning")) is not None:
        return custom or None
    group = spec["group"]
    name = version["name"]
    kind = spec["names"]["kind"]
    supported = [entry["name"] for entry in spec["versions"] if entry.get("served") and not entry.get("deprecated")]
    best = min([name, *supported], key=compute_version_rank)
    return f"{group}/{name} {kind} is deprecated" + (f"; use {group}/{best} {kind}" if best != name else "")


def list_selectable_paths(versions: Sequence[CustomVersion]) -> tuple[str, ...]:
    """Return the union of the selectable fields of all versions."""
    return tuple(dict.fromkeys(path for version in versions for path in version.fields))
