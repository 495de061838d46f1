"""Parse the body of a server-side apply request, which is a partial object in YAML or JSON."""

from typing import Any

from kube32_sim.apimachinery import errors, leniency
from kube32_sim.apimachinery.redaction import is_sensitive, redact_message
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.serializer import field_validation as strictness
from kube32_sim.apimachinery.serializer import jsontext, yamltext
from kube32_sim.apimachinery.serializer.decode import DecodeError, build_undecodable_body_error, decode_value
from kube32_sim.apimachinery.serializer.decode.diagnose import get_json_type_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.floats import convert_whole_floats
from kube32_sim.apis.apiextensions.decoding import decode_custom_resource


def _parse(data: bytes) -> tuple[Any, list[str]]:
    """Return the parsed document and duplicate-key messages. JSON is tried first because it parses faster."""
    try:
        if data.lstrip().startswith(b"{"):
            value = jsontext.loads(data)
            if not jsontext.may_have_duplicate_keys(data, jsontext.encode_within_limits(value)):
                return convert_whole_floats(value), []  # Upstream parses even JSON as YAML, where `2.0` becomes `2`.
    except jsontext.JsonError as error:
        if isinstance(error, jsontext.TooDeepError):
            raise _build_malformed_body_error(error) from None
    try:
        value, duplicates = yamltext.loads(data)
        jsontext.encode_within_limits(value)
    except (yamltext.YamlError, jsontext.JsonError) as error:
        raise _build_malformed_body_error(error) from None
    return value, duplicates


def _build_malformed_body_error(error: Exception) -> errors.ApiError:
    is_from_json = isinstance(error, (jsontext.JsonError, yamltext.NotFiniteError))
    prefix = "" if is_from_json else "error converting YAML to JSON: "
    return errors.bad_request(f"error decoding YAML: {prefix}{error}")


def _build_not_an_object_error(value: Any) -> errors.ApiError:
    reason = f"cannot unmarshal {get_json_type_name(value)} into Go value of type map[string]interface {{}}"
    return errors.bad_request(f"error decoding YAML: error unmarshaling JSON: while decoding JSON: json: {reason}")


def _build_duplicate_keys_error(duplicates: list[str]) -> errors.ApiError:
    details = "".join(f"\n  {message}" for message in duplicates)
    reason = f"error converting YAML to JSON: yaml: unmarshal errors:{details}"
    return errors.bad_request(f"error strict decoding YAML: {reason}")


class ApplyConfiguration:
    """A parsed apply body. `value` omits apiVersion and kind, and `warnings` reports duplicate keys."""

    def __init__(self, data: bytes, resource_type: ResourceType, field_validation: str) -> None:
        """Parse the body of a server-side apply request.

        Raise a 400 ApiError if the body is not a valid YAML or JSON object, or has the wrong apiVersion or kind.
        Duplicate keys are also an error if `field_validation` is Strict.
        """
        try:
            value, duplicates = _parse(data)
        except errors.ApiError as error:
            raise errors.bad_request(
                redact_message(error.message) if is_sensitive(resource_type) else error.message
            ) from None
        if value is not None and not isinstance(value, dict):
            raise _build_not_an_object_error(value)
        self.value: JsonObject = value or {}
        self.warnings: list[str] = [] if field_validation == strictness.IGNORE else list(duplicates)
        self._resource_type = resource_type
        self._check_type(self.value.pop("apiVersion", ""), self.value.pop("kind", ""))
        if duplicates and field_validation == strictness.STRICT:
            raise _build_duplicate_keys_error(duplicates)
        resource_type.strategy.check_applied(self.value)

    def _check_type(self, api_version: Any, kind: Any) -> None:
        resource_type = self._resource_type
        group_version, name = (part if isinstance(part, str) else "" for part in (api_version, kind))
        if (group_version, name) != (resource_type.api_version, resource_type.kind):
            group, _, version = group_version.rpartition("/")
            raise errors.bad_request(f"invalid object type: {group}/{version}, Kind={name}")

    def decode(self, obj: JsonObject) -> JsonObject:
        """Decode the merged object against the resource's schema. Raise a 400 ApiError on a type mismatch."""
        resource_type = self._resource_type
        if not resource_type.schema:
            return decode_custom_resource(obj, resource_type.kind, resource_type, keep_nulls=True)[0]
        try:
            decoded, unknown = decode_value(
                obj, resource_type.schema, lenient=resource_type.lenient, warnings=self.warnings
            )
        except DecodeError as error:
            raise build_undecodable_body_error(
                resource_type.kind, resource_type.version, resource_type.kind, str(error)
            ) from None
        resource_type.strategy.after_decode(decoded, obj)
        for path in unknown:
            if path.endswith(leniency.SD_SOURCE):  # The merge does not reject this kube32-only field.
                raise errors.bad_request(f"failed to create typed patch object: .{path}: field not declared in schema")
        return decoded
