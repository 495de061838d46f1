"""The envelope of a protobuf body: a magic prefix, then a `runtime.Unknown` with the kind and payload."""

from __future__ import annotations

from typing import Any

from kube32_sim.apimachinery.serializer.negotiation import PROTOBUF
from kube32_sim.apimachinery.serializer.protobuf.messages import RUNTIME, get_message_class

PREFIX = b"k8s\0"
_UNKNOWN = f"{RUNTIME}.Unknown"


def unwrap(data: bytes) -> tuple[str, str, bytes]:
    """Return (apiVersion, kind, payload). Raise ValueError or DecodeError if the envelope is invalid."""
    if not data:
        raise ValueError("empty data")
    if not data.startswith(PREFIX):
        raise ValueError("provided data does not appear to be a protobuf message, expected prefix [107 56 115 0]")
    if len(data) == len(PREFIX):
        raise ValueError("empty body")
    unknown: Any = get_message_class(_UNKNOWN).FromString(data[len(PREFIX) :])
    if unknown.f3 or unknown.f4 not in ("", PROTOBUF):
        raise ValueError(f"unsupported content in the protobuf envelope: type {unknown.f4!r}, encoding {unknown.f3!r}")
    return unknown.f1.f1, unknown.f1.f2, unknown.f2


def wrap(api_version: str, kind: str, data: bytes) -> bytes:
    unknown: Any = get_message_class(_UNKNOWN)()
    unknown.f1.f1 = api_version
    unknown.f1.f2 = kind
    unknown.f2 = data
    unknown.f3 = unknown.f4 = ""
    encoded: bytes = unknown.SerializeToString()
    return PREFIX + encoded
