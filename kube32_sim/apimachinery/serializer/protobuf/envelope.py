"""The envelope of a protobuf body: a magic prefix, then a `runtime.Unknown` with the kind and payload."""

from typing import Any, NamedTuple

from kube32_sim.apimachinery.serializer.negotiation import PROTOBUF
from kube32_sim.apimachinery.serializer.protobuf.messages import RUNTIME, get_message_class

PREFIX = b"k8s\0"
_UNKNOWN = f"{RUNTIME}.Unknown"


class Envelope(NamedTuple):
    """An encoded object, with the type that is needed to decode it."""

    api_version: str
    kind: str
    payload: bytes


def unwrap(data: bytes) -> Envelope:
    """Open the envelope of a body. Raise ValueError or DecodeError if it is invalid."""
    if not data:
        raise ValueError("empty data")
    if not data.startswith(PREFIX):
        raise ValueError("provided data does not appear to be a protobuf message, expected prefix [107 56 115 0]")
    if len(data) == len(PREFIX):
        raise ValueError("empty body")
    unknown: Any = get_message_class(_UNKNOWN).FromString(data[len(PREFIX) :])
    # Our message classes name each field after its number.
    type_meta, payload, encoding, content_type = unknown.f1, unknown.f2, unknown.f3, unknown.f4
    if encoding or content_type not in ("", PROTOBUF):
        raise ValueError(f"unsupported content in the protobuf envelope: type {content_type!r}, encoding {encoding!r}")
    return Envelope(api_version=type_meta.f1, kind=type_meta.f2, payload=payload)


def wrap(api_version: str, kind: str, data: bytes) -> bytes:
    unknown: Any = get_message_class(_UNKNOWN)()
    unknown.f1.f1 = api_version
    unknown.f1.f2 = kind
    unknown.f2 = data
    unknown.f3 = unknown.f4 = ""
    encoded: bytes = unknown.SerializeToString()
    return PREFIX + encoded
