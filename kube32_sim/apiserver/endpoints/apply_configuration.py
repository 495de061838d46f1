"""The body of a server-side apply: an object in YAML (or JSON) that says only what its manager wants."""

from __future__ import annotations

from typing import Any

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.redaction import is_sensitive, redact_message
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.serializer import field_validation as strictness
from kube32_sim.apimachinery.serializer import jsontext
from kube32_sim.apimachinery.serializer.decode import DecodeError, decode_error, decode_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.decoding import decode_custom


def _parse(data: bytes) -> tuple[Any, list[str]]:
    """The document, and texts for keys that occur twice; most are JSON, which is read sooner as such."""
    from kube32_sim.apimachinery.serializer import yamltext

    try:
        if data.lstrip().startswith(b"{"):
            value = jsontext.loads(data)
            if not jsontext.may_have_duplicate_keys(data, jsontext.check_limits(value)):
                return value, []
    except jsontext.JsonError as error:
        if str(error) == jsontext.MAX_DEPTH_MSG:
            raise _parse_error(error) from None
    try:
        value, repeated = yamltext.loads(data)
        jsontext.check_limits(value)
    except (yamltext.YamlError, jsontext.JsonError) as error:
        raise _parse_error(error) from None
    return value, repeated


def _parse_error(error: Exception) -> errors.ApiError:
    converting = "error converting YAML to JSON: " if str(error).startswith("yaml: ") else ""
    return errors.bad_request(f"error decoding YAML: {converting}{error}")


def _not_an_object_error(value: Any) -> errors.ApiError:
    names = {list: "array", str: "string", bool: "bool"}
    reason = f"cannot unmarshal {names.get(value.__class__, 'number')} into Go value of type map[string]interface {{}}"
    return errors.bad_request(f"error decoding YAML: error unmarshaling JSON: while decoding JSON: json: {reason}")


def _duplicate_keys_error(repeated: list[str]) -> errors.ApiError:
    told = "".join(f"\n  {each}" for each in repeated)
    reason = f"error converting YAML to JSON: yaml: unmarshal errors:{told}"
    return errors.bad_request(f"error strict decoding YAML: {reason}")


class ApplyConfiguration:
    """value: the object without apiVersion and kind.  warnings: keys that occur twice, where that is only warned of."""

    def __init__(self, data: bytes, resource_type: ResourceType, field_validation: str) -> None:
        """Raises ApiError 400: no YAML, an object of another type, a key twice where that is refused."""
        try:
            value, repeated = _parse(data)
        except errors.ApiError as error:
            raise errors.bad_request(
                redact_message(error.message) if is_sensitive(resource_type) else error.message
            ) from None
        if value is not None and not isinstance(value, dict):
            raise _not_an_object_error(value)
        if repeated and field_validation == strictness.STRICT:
            raise _duplicate_keys_error(repeated)
        self.value: JsonObject = value or {}
        self.warnings: list[str] = [] if field_validation == strictness.IGNORE else list(repeated)
        self._resource_type = resource_type
        self._check_type(self.value.pop("apiVersion", ""), self.value.pop("kind", ""))

    def _check_type(self, api_version: Any, kind: Any) -> None:
        resource_type = self._resource_type
        of, name = (part if isinstance(part, str) else "" for part in (api_version, kind))
        if (of, name) != (resource_type.api_version, resource_type.kind):
            group, _, version = of.rpartition("/")
            raise errors.bad_request(f"invalid object type: {group}/{version}, Kind={name}")

    def decoded(self, obj: JsonObject) -> JsonObject:
        """What applying it has made, in the row's form; raises ApiError 400 where a value is none of its type."""
        resource_type = self._resource_type
        if not resource_type.schema:
            return decode_custom(obj, resource_type.kind, resource_type)[0]
        try:
            return decode_value(obj, resource_type.schema)[0]
        except DecodeError as error:
            raise decode_error(resource_type.kind, resource_type.version, resource_type.kind, str(error)) from None
