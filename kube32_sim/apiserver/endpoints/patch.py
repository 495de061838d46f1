"""Parse a PATCH body, apply it and decode the result. The patch algorithms are in `apimachinery/patch`."""

from typing import Any

import orjson

from kube32_sim.apimachinery import errors, groupkinds
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.managedfields.gotext import format_value
from kube32_sim.apimachinery.meta import (
    drop_null_fields,
    get_managed_fields,
    get_name,
    get_nested,
    strip_managed_fields,
)
from kube32_sim.apimachinery.patch import apply_json_patch, apply_merge_patch, apply_strategic_merge_patch
from kube32_sim.apimachinery.patch.json import find_unknown_members, has_copy_or_move
from kube32_sim.apimachinery.redaction import REDACTED, is_sensitive, redact_message, redact_patch_error
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.serializer import field_validation as strictness
from kube32_sim.apimachinery.serializer import jsontext
from kube32_sim.apimachinery.serializer.decode import DecodeError, decode_value
from kube32_sim.apimachinery.serializer.decode.diagnose import get_json_type_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.decoding import coerce_custom_resource

_PATCH_TYPES = {
    "application/json-patch+json": "json",
    "application/merge-patch+json": "merge",
    "application/strategic-merge-patch+json": "strategic",
    "application/apply-patch+yaml": "apply",
}


def select_patch_type(content_type: str, resource_type: ResourceType) -> str:
    """Return the patch type for a media type, or raise a 415 ApiError if the resource does not support it."""
    kind = _PATCH_TYPES.get(content_type.partition(";")[0].strip())
    if kind is None or (kind == "strategic" and not resource_type.schema):
        raise _build_unsupported_patch_error(resource_type, known=kind is not None)
    return kind


def _drop_nulls_in_lists(value: Any) -> Any:
    """Return a copy of a merge patch in which objects inside lists have no null fields.

    Upstream drops these fields, although RFC 7396 would preserve them.
    """
    if isinstance(value, list):
        return drop_null_fields(value)
    if isinstance(value, dict):
        return {name: _drop_nulls_in_lists(item) for name, item in value.items()}
    return value


class Patcher:
    """A patch that can be applied repeatedly, so that a write can be retried if the object changes."""

    def __init__(self, data: bytes, content_type: str, resource_type: ResourceType) -> None:
        """Select the patch type. Raise a 415 ApiError if the resource does not support the media type."""
        self.kind = select_patch_type(content_type, resource_type)
        self.data = data
        self._resource_type = resource_type
        self.may_expose_secrets = False  # the patch may copy secret values into fields that errors quote

    def apply(self, current: JsonObject, field_validation: str, subresource: str = "") -> tuple[JsonObject, list[str]]:
        """Return a patched and decoded copy of `current`, and any warnings. Raise ApiError on failure.

        The result omits apiVersion and kind, but the patch can refer to them. If the patch does not touch
        managedFields, the result shares them with `current`. For the `status` subresource, the result also shares the
        untouched top-level fields other than status, or in the case of metadata, their values.
        """
        resource_type = self._resource_type
        patch, parse_errors = self._parse(field_validation)
        self.may_expose_secrets = self.kind == "json" and is_sensitive(resource_type) and has_copy_or_move(patch)
        document = {"apiVersion": resource_type.api_version, "kind": resource_type.kind, **current}
        try:
            patched = self._apply_patch(document, patch)
        except ApiError as error:
            raise (redact_patch_error(error) if is_sensitive(resource_type) else error) from None
        api_version = patched.pop("apiVersion", None)
        kind = patched.pop("kind", None)
        error_context = _PatchErrorContext(resource_type, self.kind, patch, patched, api_version, kind)
        untouched = {}
        if subresource == "status":
            untouched = {n: v for n, v in patched.items() if v is current.get(n) and n not in ("metadata", "status")}
            if resource_type.schema and patched.get("metadata") == current["metadata"]:
                untouched["metadata"] = current["metadata"].copy()
        warnings: list[str] = []
        touched = {name: value for name, value in patched.items() if name not in untouched}
        entries = get_nested(touched, "metadata.managedFields")
        if entries and entries is get_managed_fields(current):
            obj, unknown = self._decode(strip_managed_fields(touched), error_context, warnings, subresource)
            obj["metadata"]["managedFields"] = entries
        else:
            obj, unknown = self._decode(touched, error_context, warnings, subresource)
        obj |= untouched
        strict_errors = [*parse_errors, *map(strictness.format_unknown_field, unknown)]
        if field_validation == strictness.IGNORE or not strict_errors:
            return obj, warnings
        if field_validation == strictness.STRICT:
            raise error_context.build_invalid_patch_error(strictness.format_strict_error(strict_errors))
        return obj, strict_errors + warnings

    def _parse(self, field_validation: str) -> tuple[Any, list[str]]:
        """Return the parsed patch, and messages about duplicate keys and unknown JSON Patch fields."""
        try:
            patch = jsontext.loads(self.data)
            encoded = jsontext.encode_within_limits(patch)
        except jsontext.JsonError as error:
            raise errors.bad_request(
                str(error) if self.kind == "strategic" else f"error decoding patch: {error}"
            ) from None
        if field_validation == strictness.IGNORE:
            return patch, []
        unknown = find_unknown_members(patch) if self.kind == "json" else []
        if not unknown and not jsontext.may_have_duplicate_keys(self.data, encoded):
            return patch, []
        strict_errors = strictness.find_strict_errors(self.data, unknown)
        return patch, [f"json patch {message}" for message in strict_errors] if self.kind == "json" else strict_errors

    def _apply_patch(self, document: JsonObject, patch: Any) -> JsonObject:
        if self.kind == "json":
            patched = apply_json_patch(document, patch)
        elif self.kind == "merge":
            patched = apply_merge_patch(document, _drop_nulls_in_lists(patch) if b"null" in self.data else patch)
        else:
            patched = apply_strategic_merge_patch(document, patch, self._resource_type.schema)
        if not isinstance(patched, dict):
            raise errors.bad_request("the patched document is not an object")
        return patched

    def _decode(
        self, patched: JsonObject, error_context: _PatchErrorContext, warnings: list[str], subresource: str
    ) -> tuple[JsonObject, list[str]]:
        resource_type = self._resource_type
        try:
            jsontext.encode_within_limits(patched)
            if not resource_type.schema:
                result = coerce_custom_resource(patched, "", resource_type)
                self._check_custom_type(error_context, get_name(result[0]), subresource)
                return result
            self._check_type(error_context)
            obj, unknown = decode_value(
                patched,
                resource_type.schema,
                converting=self.kind == "strategic",
                warnings=warnings,
                lenient=resource_type.lenient,
            )
        except (DecodeError, jsontext.JsonError) as error:
            raise error_context.build_invalid_patch_error(str(error)) from None
        resource_type.strategy.after_decode(obj, patched)
        return obj, unknown

    def _check_type(self, error_context: _PatchErrorContext) -> None:
        """Reject a patch that changes apiVersion or kind, or removes apiVersion.

        As in upstream, strategic merge patches are exempt.
        """
        resource_type = self._resource_type
        api_version = error_context.get_api_version()
        kind = error_context.get_kind() or resource_type.kind
        if self.kind == "strategic" or (api_version == resource_type.api_version and kind == resource_type.kind):
            return
        reason = groupkinds.describe_kind_mismatch(api_version, kind, resource_type.group, resource_type.kind)
        if api_version and reason is not None:
            raise error_context.build_invalid_patch_error(reason)
        raise groupkinds.build_version_mismatch_error(api_version, resource_type.api_version)

    def _check_custom_type(self, error_context: _PatchErrorContext, name: str, subresource: str) -> None:
        """Reject a patch that removes or changes a custom object's apiVersion or kind."""
        resource_type = self._resource_type
        api_version = error_context.get_api_version()
        kind = error_context.get_kind()
        if not kind:
            raise error_context.build_invalid_patch_error("Object 'Kind' is missing in the patched object")
        if not api_version:
            raise groupkinds.build_version_mismatch_error("", resource_type.api_version)
        fields = (("kind", kind, resource_type.kind), ("apiVersion", api_version, resource_type.api_version))
        field_errors = [
            errors.invalid_value(field, actual, f"must be {expected}")
            for field, actual, expected in fields
            if actual != expected
        ]
        if field_errors and subresource != "status":  # A status write discards changes to other fields.
            raise errors.invalid(groupkinds.split_api_version(api_version)[0], kind, name, field_errors)


class _PatchErrorContext:
    """The data that a patch error quotes: the patched document, or the patch itself for a strategic merge."""

    def __init__(
        self, resource_type: ResourceType, patch_kind: str, patch: Any, patched: JsonObject, api_version: Any, kind: Any
    ) -> None:
        self._redact = is_sensitive(resource_type)
        self._patch_kind = patch_kind
        self._patch = patch
        self._patched = patched
        self._api_version = api_version
        self._kind = kind

    def get_api_version(self) -> str:
        return self._require_string("apiVersion", self._api_version)

    def get_kind(self) -> str:
        return self._require_string("kind", self._kind)

    def _require_string(self, name: str, value: Any) -> str:
        if value is None or isinstance(value, str):
            return value or ""
        reason = f"json: cannot unmarshal {get_json_type_name(value)} into Go struct field .{name} of type string"
        raise self.build_invalid_patch_error(f"couldn't get version/kind; json parse error: {reason}")

    def build_invalid_patch_error(self, reason: str) -> ApiError:
        """Build the 422 error for a patch whose result cannot be decoded."""
        if self._redact:
            value = REDACTED
            reason = redact_message(reason)
        elif self._patch_kind == "strategic":
            value = format_value(self._patch)
        else:
            document = {"apiVersion": self._api_version, "kind": self._kind, **self._patched}
            value = _to_sorted_json({name: item for name, item in document.items() if item is not None})
        return errors.invalid("", "", "", [errors.invalid_value("patch", value, reason)])


def _to_sorted_json(value: JsonObject) -> str:
    try:
        return orjson.dumps(value, option=orjson.OPT_SORT_KEYS).decode()
    except orjson.JSONEncodeError:
        return "{}"


def _build_unsupported_patch_error(resource_type: ResourceType, *, known: bool) -> ApiError:
    if known or not resource_type.schema:
        accepted = "application/json-patch+json, application/merge-patch+json, application/apply-patch+yaml"
        return errors.unsupported_media_type(
            f"the body of the request was in an unknown format - accepted media types include: {accepted}"
        )
    return ApiError(415, "UnsupportedMediaType", "415: Unsupported Media Type", {})
