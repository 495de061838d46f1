"""Decode and encode the Kubernetes protobuf format that kubectl and Go clients use.

Follows `staging/src/k8s.io/apimachinery/pkg/runtime/serializer/protobuf` of Kubernetes 1.36.

The protobuf runtime is imported on first use to keep startup fast.
"""

from typing import Any

from kube32_sim.apimachinery.errors import ApiError, bad_request
from kube32_sim.apimachinery.redaction import REDACTED, SENSITIVE_KINDS
from kube32_sim.apimachinery.serializer.decode import build_undecodable_body_error
from kube32_sim.apimachinery.serializer.jsontext import encode_within_limits
from kube32_sim.apimachinery.serializer.protobuf.decoder import read_object
from kube32_sim.apimachinery.serializer.protobuf.encoder import write
from kube32_sim.apimachinery.serializer.protobuf.envelope import unwrap, wrap
from kube32_sim.apimachinery.serializer.protobuf.messages import META, find_message_name, get_message_class
from kube32_sim.apimachinery.types import JsonObject

_PREVIEW_BYTES = 30


def decode(data: bytes, expected: tuple[str, str] = ("", "")) -> tuple[str, str, JsonObject]:
    """Decode a request body into (apiVersion, kind, object), raising a 400 if it is invalid.

    `expected` is the (apiVersion, kind) of the request path. It is used in error messages, and if the body omits them.
    """
    # The protobuf runtime is slow to load, and most clusters never need it.
    from google.protobuf.message import DecodeError

    try:
        api_version, kind, raw = unwrap(data)
    except (DecodeError, ValueError) as error:
        raise _build_unrecognized_error(data, expected[1], _format_error(error)) from None
    api_version = api_version or expected[0]
    kind = kind or expected[1]
    try:
        value = read_object(api_version, kind, raw)
        encode_within_limits(value)
        return api_version, kind, value
    except (DecodeError, ValueError, RecursionError) as error:
        if not kind:
            raise _build_unrecognized_error(data, "", _format_error(error)) from None
        raise build_undecodable_body_error(kind, api_version, expected[1] or kind, _format_error(error)) from None


def _format_error(error: Exception) -> str:
    """Return an error's message without the runtime's internal name for the message type."""
    if isinstance(error, RecursionError):
        return "exceeded max depth"
    runtime, separator, text = str(error).rpartition("': ")
    return f"proto: {text}" if separator and runtime.startswith("Error parsing message") else str(error)


def _build_unrecognized_error(data: bytes, kind: str, reason: str) -> ApiError:
    type_hint = f" (must be of type {kind})" if kind else ""
    preview = f"{data[:_PREVIEW_BYTES].hex()} ..." if len(data) > _PREVIEW_BYTES else data.hex() or "<empty>"
    if kind in SENSITIVE_KINDS:
        preview = REDACTED
    return bad_request(f"the object provided is unrecognized{type_hint}: {reason} ({preview})")


def encode(api_version: str, kind: str, obj: JsonObject) -> bytes:
    """Encode an object in an envelope. Raise ValueError for an unknown kind or a mistyped value."""
    name = find_message_name(api_version, kind)
    if name is None:
        raise ValueError(f'no kind "{kind}" is registered for version "{api_version}"')
    return wrap(api_version, kind, serialize(name, obj))


def serialize(message: str, obj: JsonObject) -> bytes:
    """Encode an object as the named message, without an envelope. Raise ValueError for a mistyped value."""
    proto: Any = get_message_class(message)()
    try:
        write(message, proto, obj)
    except (TypeError, AttributeError) as error:
        raise ValueError(str(error)) from None
    data: bytes = proto.SerializeToString()
    return data


def encode_event(kind: str, obj: bytes) -> bytes:
    """Encode a WatchEvent of type `kind`, such as ADDED, around an encoded object.

    The result starts with the length of the event as four big-endian bytes.
    """
    event: Any = get_message_class(f"{META}.WatchEvent")()
    event.f1 = kind
    event.f2.f1 = obj
    data: bytes = event.SerializeToString()
    return len(data).to_bytes(4, "big") + data
