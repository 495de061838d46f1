"""Define the input that kube32 accepts although Kubernetes rejects it.

These relaxed rules apply only to resource types that set `ResourceType.lenient`. The special handling of requests from
a board's kubelet is in `apiserver/endpoints/board_requests.py`.
"""

import re
from collections.abc import Callable, Mapping
from contextvars import ContextVar

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.errors import FieldError, collect_field_errors
from kube32_sim.apimachinery.types import JsonObject

VOLUME_SCHEMA_KEY = "io.k8s.api.core.v1.Volume"
SD_SOURCE = "kube32.io/sd"
SD_SCHEMA: JsonObject = {
    "description": "A directory on the microSD card of a kube32 node.",
    "properties": {"claim": {"description": "Name of the directory.", "type": "string"}},
    "type": "object",
}
# Go drops an empty list, but to kube32's scheduler, a Node that lists no images differs from one without the list.
KEPT_EMPTY_LIST = ("io.k8s.api.core.v1.NodeStatus", "images")
UNKNOWN_SUFFIX_MSG = "has an unrecognized suffix and counts as 0 in kube32; use Ki, Mi, Gi, k, M, G or m"

BOARD_DOMAINS = ("esp32.io/", "esp.io/", "hardware.kube32.io/")
_INLINE_MODULE = "kube32.io/wasm-base64"
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
_SUFFIXED_NUMBER = re.compile(r"[0-9]{1,20}(\.[0-9]{0,20})? ?[A-Za-z]{1,20}").fullmatch

# A context variable avoids passing a flag through the deeply nested validators of every workload kind.
_lenient = ContextVar("lenient", default=False)


def run_validation(validate: Callable[[], list[FieldError]], lenient: bool) -> list[FieldError]:
    """Run `validate` and return its field errors, using kube32's relaxed rules if `lenient` is set."""
    token = _lenient.set(lenient)
    try:
        return collect_field_errors(validate)
    finally:
        _lenient.reset(token)


def is_lenient() -> bool:
    """Return whether the validation in progress uses kube32's relaxed rules."""
    return _lenient.get()


def is_limit_optional(resource: str) -> bool:
    """Return whether an extended resource may be requested without an equal limit."""
    return _lenient.get() and resource.startswith(BOARD_DOMAINS)


def omits_probe_handler(container: JsonObject, kind: str) -> bool:
    """Return whether a container has a `wasm://` image and its probe `kind`, such as livenessProbe, has no handler."""
    return (
        kind in container
        and container.get("image", "").startswith("wasm://")
        and container[kind].keys().isdisjoint(("exec", "grpc", "httpGet", "tcpSocket"))
    )


def select_size_limited_annotations(annotations: Mapping[str, str]) -> Mapping[str, str]:
    """Return the annotations that count toward the size limit.

    Lenient validation excludes an inline Wasm module, and the last-applied-configuration annotation if it contains such
    a module. Otherwise, all annotations count.
    """
    if not _lenient.get():
        return annotations
    return {
        key: value
        for key, value in annotations.items()
        if key != _INLINE_MODULE and not (key == LAST_APPLIED and f'"{_INLINE_MODULE}"' in value)
    }


def has_unknown_suffix(value: object) -> bool:
    """Return whether a value is a string such as `64KB`: a number with a suffix that is not valid in a quantity."""
    return isinstance(value, str) and _SUFFIXED_NUMBER(value) is not None and not quantity.is_quantity(value)


def with_sd_volume_source(volume: JsonObject) -> JsonObject:
    """Return a copy of the Volume schema that includes kube32's volume source."""
    return {**volume, "properties": {**volume["properties"], SD_SOURCE: SD_SCHEMA}}
