"""Normalize a JSON value as a round trip through its Go type would.

Follows `staging/src/k8s.io/apimachinery/pkg/runtime/serializer/json` and `vendor/sigs.k8s.io/json` of Kubernetes 1.36.

Nulls, unknown fields and omitempty zero values are dropped, and wrong types are rejected with Go's messages.
Quantities, timestamps and base64 are canonicalized. Field order is preserved. `fast` handles well-formed input and
`diagnose` handles the rest; `types` and `gotypes` describe the Go types.
"""

from typing import Any

from kube32_sim.apimachinery.errors import ApiError, bad_request
from kube32_sim.apimachinery.schema import get_go_type_name
from kube32_sim.apimachinery.serializer.decode import fast
from kube32_sim.apimachinery.serializer.decode.diagnose import DecodeAbortedError, DiagnosticDecoder
from kube32_sim.apimachinery.serializer.decode.types import GoType
from kube32_sim.apimachinery.types import JsonObject

MAX_DEPTH_MSG = "exceeded max depth"


class DecodeError(ValueError):
    """A value does not match its schema. The message matches Go, as in `json: cannot unmarshal …`.

    If a scalar's parser rejected the value, its error, such as a QuantityError, is the `__cause__`.
    """


class InexactNumberError(Exception):
    """A number's original text is needed. Parse the body with `jsontext.loads_exact` and decode again."""


def decode_value(
    value: Any,
    schema_key: str,
    *,
    exact: bool = False,
    converting: bool = False,
    lenient: bool = False,
    warnings: list[str] | None = None,
) -> tuple[JsonObject, list[str]]:
    """Decode `value` and return the new object and the paths of its unknown fields.

    Args:
        value: Parsed JSON. It is not modified, but the result may share schemaless fields such as RawExtension.
        schema_key: Name of the OpenAPI definition.
        exact: Raise `InexactNumberError` if the result depends on how a float was written.
        converting: Decode the result of a strategic merge patch, which accepts whole floats and has other errors.
        lenient: Accept kube32's volume source, unrecognized quantity suffixes, and any RFC 3339 time in a Lease.
        warnings: List to which a message is appended for each quantity with an unrecognized suffix.

    Raises:
        DecodeError: The value does not match the schema.
    """
    try:
        decoded: JsonObject = fast.get_struct_decoder(schema_key)(value)
    except fast.SlowPathRequiredError:
        decoder = DiagnosticDecoder(converting, lenient)
        result = _decode_slow(value, schema_key, exact, decoder)
        if warnings is not None:
            warnings += decoder.warnings
        return result
    except RecursionError:
        raise DecodeError(MAX_DEPTH_MSG) from None
    return decoded, []


def _decode_slow(value: Any, schema_key: str, exact: bool, decoder: DiagnosticDecoder) -> tuple[JsonObject, list[str]]:
    decoded: Any = {}
    try:
        decoded = decoder.decode(GoType("struct", get_go_type_name(schema_key), schema_key), value)
    except DecodeAbortedError as aborted:
        if not (exact and decoder.inexact):
            raise DecodeError(str(aborted)) from aborted.__cause__
    except RecursionError:
        raise DecodeError(MAX_DEPTH_MSG) from None
    if exact and decoder.inexact:
        raise InexactNumberError
    if decoder.error is not None:
        raise DecodeError(decoder.error)
    return decoded, list(decoder.unknown)


def decode(
    value: Any, schema_key: str, go_kind: str, version: str = "v1", *, lenient: bool = False
) -> tuple[JsonObject, list[str]]:
    """Decode like `decode_value`, but raise a 400 `ApiError` instead of a `DecodeError`.

    The kind `go_kind` and the apiVersion `version` are used only in the error message.
    """
    try:
        return decode_value(value, schema_key, lenient=lenient)
    except DecodeError as error:
        raise build_undecodable_body_error(go_kind, version, go_kind, str(error)) from None


def build_undecodable_body_error(kind: str, version: str, as_kind: str, reason: str) -> ApiError:
    """Return a 400 for a body of `kind` that cannot be decoded as `as_kind`."""
    return bad_request(f'{kind} in version "{version.rpartition("/")[2]}" cannot be handled as a {as_kind}: {reason}')
