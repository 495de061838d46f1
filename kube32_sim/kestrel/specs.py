"""Validate and parse the JSON node and pod specs of the Kestrel contract.

Validation is strict: an unknown key, a missing required key or an out-of-range value makes the whole spec invalid.
Booleans and floats are not accepted as integers, and null is not the same as an absent key.
"""

from collections.abc import Callable
from typing import Any

from kube32_sim.kestrel.models import TOPOLOGIES, Amounts, Labels, Node, PodSpec, Taint, Term, Toleration, build_request

TAINT_EFFECTS = ("NoSchedule", "NoExecute")
PREEMPTION_POLICIES = ("PreemptLowerPriority", "Never")
_NODE_KEYS = frozenset(("cpu", "mem", "zone", "labels", "taints"))
_NODE_REQUIRED = ("cpu", "mem", "zone")
_POD_KEYS = frozenset(("requests", "limits", "priority", "selector", "labels", "tolerations", "affinity", "preemption"))


class InvalidSpecError(ValueError):
    """The spec of a node, pod or bulk operation is invalid. The message names the field."""


def parse_node(name: str, spec: Any) -> Node:
    """Parse a node spec: `cpu` (millicores), `mem` (MiB), `zone`, and optional `labels` and `taints`."""
    fields = _require_object(spec, "spec", _NODE_KEYS, _NODE_REQUIRED)
    capacity = (require_int(fields["cpu"], "cpu", 1), require_int(fields["mem"], "mem", 1))
    zone = require_str(fields["zone"], "zone", allow_empty=False)
    labels = dict(_parse_labels(fields.get("labels", {}), "labels"))
    taints = _parse_list(fields.get("taints", []), "taints", _parse_taint)
    return Node(name, zone, labels, taints, capacity, capacity)


def parse_pod(spec: Any) -> PodSpec:
    """Parse a pod spec. Only `requests`, with `cpu` (millicores) and `mem` (MiB), is required."""
    fields = _require_object(spec, "spec", _POD_KEYS, ("requests",))
    amounts = _parse_requests(fields["requests"])
    _check_limits(fields, amounts)
    priority = require_int(fields["priority"], "priority", None) if "priority" in fields else 0
    selector = _parse_labels(fields.get("selector", {}), "selector")
    labels = _parse_labels(fields.get("labels", {}), "labels")
    tolerations = _parse_list(fields.get("tolerations", []), "tolerations", _parse_toleration)
    affinity = _require_object(fields.get("affinity", {}), "affinity", frozenset(("pod_affinity", "pod_anti_affinity")))
    return PodSpec(
        build_request(amounts, selector, tolerations),
        priority,
        labels,
        _parse_list(affinity.get("pod_affinity", []), "affinity.pod_affinity", _parse_term),
        _parse_list(affinity.get("pod_anti_affinity", []), "affinity.pod_anti_affinity", _parse_term),
        _require_one_of(fields.get("preemption", PREEMPTION_POLICIES[0]), "preemption", PREEMPTION_POLICIES)
        == PREEMPTION_POLICIES[0],
    )


def _parse_requests(value: Any) -> Amounts:
    requests = _require_object(value, "requests", frozenset(("cpu", "mem")), ("cpu", "mem"))
    return require_int(requests["cpu"], "requests.cpu", 0), require_int(requests["mem"], "requests.mem", 0)


def _check_limits(fields: dict[str, Any], amounts: Amounts) -> None:
    limits = _require_object(fields.get("limits", {}), "limits", frozenset(("cpu", "mem")))
    for name, minimum in zip(("cpu", "mem"), amounts, strict=True):
        if name in limits and require_int(limits[name], f"limits.{name}", None) < minimum:
            raise InvalidSpecError(f"limits.{name}: must be at least requests.{name}")


def _parse_taint(value: Any, path: str) -> Taint:
    fields = _require_object(value, path, frozenset(("key", "value", "effect")), ("key", "effect"))
    return Taint(
        require_str(fields["key"], f"{path}.key", allow_empty=False),
        require_str(fields.get("value", ""), f"{path}.value"),
        _require_one_of(fields["effect"], f"{path}.effect", TAINT_EFFECTS),
    )


def _parse_toleration(value: Any, path: str) -> Toleration:
    fields = _require_object(value, path, frozenset(("key", "operator", "value", "effect")))
    toleration = Toleration(
        require_str(fields.get("key", ""), f"{path}.key"),
        _require_one_of(fields.get("operator", "Equal"), f"{path}.operator", ("Equal", "Exists")),
        require_str(fields.get("value", ""), f"{path}.value"),
        _require_one_of(fields.get("effect", ""), f"{path}.effect", ("", *TAINT_EFFECTS)),
    )
    if toleration.operator == "Equal" and not toleration.key:
        raise InvalidSpecError(f"{path}.key: must not be empty unless the operator is Exists")
    if toleration.operator == "Exists" and toleration.value:
        raise InvalidSpecError(f"{path}.value: must be empty when the operator is Exists")
    return toleration


def _parse_term(value: Any, path: str) -> Term:
    fields = _require_object(value, path, frozenset(("match", "topology")), ("match", "topology"))
    return Term(
        _parse_labels(fields["match"], f"{path}.match"),
        _require_one_of(fields["topology"], f"{path}.topology", TOPOLOGIES),
    )


def _require_object(value: Any, field: str, keys: frozenset[str], required: tuple[str, ...] = ()) -> dict[str, Any]:
    if type(value) is not dict:
        raise InvalidSpecError(f"{field}: must be an object")
    if not value.keys() <= keys:
        raise InvalidSpecError(f"{field}: unknown key {min(value.keys() - keys)!r}; use {', '.join(sorted(keys))}")
    for key in required:
        if key not in value:
            raise InvalidSpecError(f"{field}: {key!r} is missing")
    return value


def _parse_list[T](value: Any, field: str, parse_item: Callable[[Any, str], T]) -> tuple[T, ...]:
    if type(value) is not list:
        raise InvalidSpecError(f"{field}: must be a list")
    return tuple(parse_item(item, f"{field}[{index}]") for index, item in enumerate(value))


def _parse_labels(value: Any, field: str) -> Labels:
    if type(value) is not dict or not all(type(text) is str for text in value.values()):
        raise InvalidSpecError(f"{field}: must be an object with string values")
    return tuple(sorted(value.items()))


def require_int(value: Any, field: str, minimum: int | None) -> int:
    if type(value) is not int or (minimum is not None and value < minimum):
        raise InvalidSpecError(f"{field}: must be an integer{'' if minimum is None else f' of at least {minimum}'}")
    return value


def require_str(value: Any, field: str, *, allow_empty: bool = True) -> str:
    if type(value) is not str or not (value or allow_empty):
        raise InvalidSpecError(f"{field}: must be a {'' if allow_empty else 'non-empty '}string")
    return value


def _require_one_of(value: Any, field: str, allowed: tuple[str, ...]) -> str:
    if type(value) is not str or value not in allowed:
        raise InvalidSpecError(f"{field}: must be one of {', '.join(map(repr, allowed))}")
    return value
