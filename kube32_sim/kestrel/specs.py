"""Validate and parse the JSON node and pod specs of the Kestrel contract.

Validation is strict: an unknown key, a missing required key or an out-of-range value makes the whole spec invalid.
Booleans and floats are not accepted as integers, and null is not the same as an absent key.
"""

from __future__ import annotations

from typing import Any

from kube32_sim.kestrel.models import TOPOLOGIES, Amounts, Labels, Node, PodSpec, Taint, Term, Toleration, build_request

TAINT_EFFECTS = ("NoSchedule", "NoExecute")
PREEMPTION_POLICIES = ("PreemptLowerPriority", "Never")
_NODE_KEYS = frozenset(("cpu", "mem", "zone", "labels", "taints"))
_NODE_REQUIRED = ("cpu", "mem", "zone")
_POD_KEYS = frozenset(("requests", "limits", "priority", "selector", "labels", "tolerations", "affinity", "preemption"))


class InvalidSpecError(ValueError):
    """A node or pod spec is invalid. The message names the field."""


def parse_node(name: str, spec: Any) -> Node:
    """Parse a node spec: `cpu` (millicores), `mem` (MiB), `zone`, and optional `labels` and `taints`."""
    fields = _require_object(spec, "spec", _NODE_KEYS, _NODE_REQUIRED)
    capacity = (_require_int(fields["cpu"], "cpu", 1), _require_int(fields["mem"], "mem", 1))
    zone = _require_str(fields["zone"], "zone", allow_empty=False)
    labels = dict(_parse_labels(fields, "labels"))
    taints = tuple(map(_parse_taint, _get_list(fields, "taints")))
    return Node(name, zone, labels, taints, capacity, capacity)


def parse_pod(spec: Any) -> PodSpec:
    """Parse a pod spec. Only `requests`, with `cpu` (millicores) and `mem` (MiB), is required."""
    fields = _require_object(spec, "spec", _POD_KEYS, ("requests",))
    amounts = _parse_requests(fields["requests"])
    _check_limits(fields, amounts)
    priority = _require_int(fields["priority"], "priority", None) if "priority" in fields else 0
    selector = _parse_labels(fields, "selector")
    labels = _parse_labels(fields, "labels")
    tolerations = tuple(map(_parse_toleration, _get_list(fields, "tolerations")))
    affinity = _require_object(fields.get("affinity", {}), "affinity", frozenset(("pod_affinity", "pod_anti_affinity")))
    return PodSpec(
        build_request(amounts, selector, tolerations),
        priority,
        labels,
        tuple(map(_parse_term, _get_list(affinity, "pod_affinity"))),
        tuple(map(_parse_term, _get_list(affinity, "pod_anti_affinity"))),
        _require_one_of(fields.get("preemption", PREEMPTION_POLICIES[0]), "preemption", PREEMPTION_POLICIES)
        == PREEMPTION_POLICIES[0],
    )


def _parse_requests(value: Any) -> Amounts:
    requests = _require_object(value, "requests", frozenset(("cpu", "mem")), ("cpu", "mem"))
    return _require_int(requests["cpu"], "requests.cpu", 0), _require_int(requests["mem"], "requests.mem", 0)


def _check_limits(fields: dict[str, Any], amounts: Amounts) -> None:
    limits = _require_object(fields.get("limits", {}), "limits", frozenset(("cpu", "mem")))
    for name, minimum in zip(("cpu", "mem"), amounts, strict=True):
        if name in limits:
            _require_int(limits[name], f"limits.{name}", minimum)


def _parse_taint(value: Any) -> Taint:
    fields = _require_object(value, "taints", frozenset(("key", "value", "effect")), ("key", "effect"))
    return Taint(
        _require_str(fields["key"], "taints.key", allow_empty=False),
        _require_str(fields.get("value", ""), "taints.value"),
        _require_one_of(fields["effect"], "taints.effect", TAINT_EFFECTS),
    )


def _parse_toleration(value: Any) -> Toleration:
    fields = _require_object(value, "tolerations", frozenset(("key", "operator", "value", "effect")))
    toleration = Toleration(
        _require_str(fields.get("key", ""), "tolerations.key"),
        _require_one_of(fields.get("operator", "Equal"), "tolerations.operator", ("Equal", "Exists")),
        _require_str(fields.get("value", ""), "tolerations.value"),
        _require_one_of(fields.get("effect", ""), "tolerations.effect", ("", *TAINT_EFFECTS)),
    )
    if toleration.operator == "Equal" and not toleration.key:
        raise InvalidSpecError("tolerations.key: must not be empty unless the operator is Exists")
    if toleration.operator == "Exists" and toleration.value:
        raise InvalidSpecError("tolerations.value: must be empty when the operator is Exists")
    return toleration


def _parse_term(value: Any) -> Term:
    fields = _require_object(value, "affinity", frozenset(("match", "topology")), ("match", "topology"))
    return Term(_parse_labels(fields, "match"), _require_one_of(fields["topology"], "topology", TOPOLOGIES))


def _require_object(value: Any, field: str, keys: frozenset[str], required: tuple[str, ...] = ()) -> dict[str, Any]:
    if type(value) is not dict:
        raise InvalidSpecError(f"{field}: must be an object")
    if not value.keys() <= keys:
        raise InvalidSpecError(f"{field}: unknown key {min(value.keys() - keys)!r}")
    for key in required:
        if key not in value:
            raise InvalidSpecError(f"{field}: {key!r} is missing")
    return value


def _get_list(fields: dict[str, Any], key: str) -> list[Any]:
    value = fields.get(key, [])
    if type(value) is not list:
        raise InvalidSpecError(f"{key}: must be a list")
    return value


def _parse_labels(fields: dict[str, Any], key: str) -> Labels:
    value = fields.get(key, {})
    if type(value) is not dict or not all(type(text) is str for text in value.values()):
        raise InvalidSpecError(f"{key}: must be an object with string values")
    return tuple(sorted(value.items()))


def _require_int(value: Any, field: str, minimum: int | None) -> int:
    if type(value) is not int or (minimum is not None and value < minimum):
        # Omit the minimum, which may exceed Python's digit limit for string conversion.
        raise InvalidSpecError(f"{field}: must be an integer in the allowed range")
    return value


def _require_str(value: Any, field: str, *, allow_empty: bool = True) -> str:
    if type(value) is not str or not (value or allow_empty):
        raise InvalidSpecError(f"{field}: must be a {'' if allow_empty else 'non-empty '}string")
    return value


def _require_one_of(value: Any, field: str, allowed: tuple[str, ...]) -> str:
    if type(value) is not str or value not in allowed:
        raise InvalidSpecError(f"{field}: must be one of {', '.join(map(repr, allowed))}")
    return value
