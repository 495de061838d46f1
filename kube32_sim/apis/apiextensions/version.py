"""One version of a custom type: what its schema does to objects, and how they are shown, scaled and printed."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from typing import TYPE_CHECKING

import orjson

from kube32_sim.apimachinery.errors import FieldError, invalid_value, too_large
from kube32_sim.apimachinery.managedfields.shapes import Shape
from kube32_sim.apimachinery.resources import version_rank
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.jsonpath import parse_simple_path
from kube32_sim.apis.apiextensions.scale import ScalePaths, validate_scale_spec, validate_scale_status
from kube32_sim.apis.apiextensions.structural import StructuralSchema
from kube32_sim.apis.apiextensions.structural.defaulting import DefaultingLimitError

if TYPE_CHECKING:
    from kube32_sim.apis.cel.rules import SchemaRules


_BLOCKING_REASONS = frozenset(
    f"FieldValue{kind}" for kind in ("Required", "TooLong", "TooMany", "NotSupported", "TypeInvalid")
)
"""Failures after which upstream evaluates no rules."""
_RULES_SKIPPED_MSG = (
    "some validation rules were not checked because the object was invalid; correct the existing errors to complete "
    "validation"
)


class CustomType:
    """What the versions of one CustomResourceDefinition share.

    terminating: the definition is being deleted, nothing new may be created.  gone: it is deleted.
    versions: by their apiVersion.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self.versions: Mapping[str, CustomVersion] = {}
        self.terminating = False
        self.deleted = False


class CustomVersion:
    """Of one entry of `spec.versions`.  stored: the version that objects are stored in, None where it is this one."""

    def __init__(self, kind: CustomType, spec: JsonObject, version: JsonObject, stored: CustomVersion | None) -> None:
        self.type = kind
        self._raw: JsonObject = (version.get("schema") or {}).get("openAPIV3Schema") or {}
        self._preserves = bool(spec.get("preserveUnknownFields"))
        self._stored = stored
        self._kind: str = spec["names"]["kind"]
        self.api_version = f"{spec['group']}/{version['name']}"
        self.as_stored = stored is None or stored._raw == self._raw
        self.schema: StructuralSchema = StructuralSchema(self._raw)
        if stored is not None and self.as_stored:
            self.schema = stored.schema
        subresources = version.get("subresources") or {}
        self.has_status = "status" in subresources
        self.scale = _parse_scale_paths(subresources.get("scale"))
        self.fields = tuple(
            each["jsonPath"].removeprefix(".") for each in version.get("selectableFields") or () if each.get("jsonPath")
        )
        self.deprecation = _deprecation_warning(version, spec)

    @property
    def openapi_schema(self) -> JsonObject:
        """The schema as the definition has it; never to be changed."""
        return self._raw

    @cached_property
    def rules(self) -> SchemaRules | None:
        """The schema's CEL rules, None where it has none."""
        if b'"x-kubernetes-validations":' not in orjson.dumps(self._raw):
            return None
        from kube32_sim.apis.cel.rules import SchemaRules  # its library takes much memory, and few need it

        return SchemaRules(self._raw)

    def shape(self) -> Shape:
        return self.schema.shape()

    def sibling(self, api_version: str) -> CustomVersion | None:
        return self.type.versions.get(api_version)

    def prune(self, obj: JsonObject) -> tuple[JsonObject, list[str]]:
        """An object without apiVersion and kind as decoding leaves it, and the paths of unknown fields."""
        return self.schema.prune(obj, preserve=self._preserves)

    def _coerce(self, obj: JsonObject) -> JsonObject:
        """An object that is stored, or was in another version: what does not fit is left out, not refused."""
        return self.schema.prune(obj, preserve=self._preserves, stored=True)[0]

    def from_storage(self, stored: JsonObject) -> JsonObject:
        """A stored object in this version: no more than its schema knows."""
        return stored if self.as_stored else self._coerce(stored)

    def to_storage(self, obj: JsonObject) -> JsonObject:
        """An object in this version as it is stored: what the stored version does not know is lost, as upstream.

        The stored version's defaults come in, which upstream adds whenever it reads the object.
        """
        if self.as_stored or self._stored is None:
            return obj
        self.apply_defaults(obj)
        return self._stored.migrate(obj)

    def apply_defaults(self, obj: JsonObject) -> None:
        """Give an object its defaults, in place; raises ApiError 413 where there would be far too many."""
        try:
            self.schema.default(obj)
        except DefaultingLimitError:
            raise too_large("the object would be too large with its defaults") from None

    def migrate(self, obj: JsonObject) -> JsonObject:
        """An object stored under an earlier schema as this one shows it."""
        made = self._coerce(obj)
        with suppress(DefaultingLimitError):  # then it lacks some of those that came with the new schema
            self.schema.default(made)
        return made

    def validate(self, obj: JsonObject, old: JsonObject | None, *, only_status: bool = False) -> list[FieldError]:
        """By the schema, and by its rules, unless they could not be evaluated for what is wrong already.

        only_status: the status is written by itself; how many replicas are wanted is not looked at then.
        """
        shown = self.from_storage(obj)
        before = None if old is None else self.from_storage(old)
        found = self.schema.validate(shown, before)
        if self.scale is not None:
            found += ([] if only_status else validate_scale_spec(self.scale, shown)) + validate_scale_status(
                self.scale, shown
            )
        if self.rules is None:
            return found
        if any(fault.reason in _BLOCKING_REASONS for fault in found):
            return [*found, invalid_value("<nil>", None, _RULES_SKIPPED_MSG)]
        return found + self.rules.validate(shown, before, api_version=self.api_version, kind=self._kind)


def _parse_scale_paths(scale: JsonObject | None) -> ScalePaths | None:
    if scale is None:
        return None
    paths = (scale.get(name, "") for name in ("specReplicasPath", "statusReplicasPath", "labelSelectorPath"))
    return ScalePaths(*map(parse_simple_path, paths))


def _deprecation_warning(version: JsonObject, spec: JsonObject) -> str | None:
    """Return the warning for a deprecated version. The default text recommends the best newer version, if any."""
    if not version.get("deprecated"):
        return None
    if (custom := version.get("deprecationWarning")) is not None:
        return custom or None
    group, name, kind = spec["group"], version["name"], spec["names"]["kind"]
    supported = [each["name"] for each in spec["versions"] if each.get("served") and not each.get("deprecated")]
    best = min([name, *supported], key=version_rank)
    return f"{group}/{name} {kind} is deprecated" + (f"; use {group}/{best} {kind}" if best != name else "")


def selectable_paths(versions: Sequence[CustomVersion]) -> tuple[str, ...]:
    """All that objects may be selected by in any version."""
    return tuple(dict.fromkeys(path for version in versions for path in version.fields))
