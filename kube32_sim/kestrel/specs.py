"""Node and pod specs: every field, what is invalid, and the records they become.

A spec is what `json.loads` makes of JSON, so values may be of any type.  Strict: an unknown key at any level, a missing
required key or a value out of range makes the whole spec invalid.  A bool is no int, a float is none, None no absence.

Node spec: `cpu` (millicores) and `mem` (MiB), ints > 0; `zone`, non-empty str; optional `labels`, str to str; optional
`taints`, a list of `key` non-empty str, optional `value` str, `effect` NoSchedule or NoExecute.

Pod spec: `requests`, exactly `cpu` and `mem`, ints >= 0; all others optional: `limits`, any of the two, not below the
request; `priority`, int; `selector` and `labels`, str to str; `tolerations`, a list of `key`, `operator` (Equal or
Exists), `value`, `effect` ("", NoSchedule or NoExecute), where an empty key wants Exists and Exists wants no value;
`affinity`, any of `pod_affinity` and `pod_anti_affinity`, lists of terms with exactly `match`, str to str, and
`topology`, node or zone; `preemption`, PreemptLowerPriority or Never.
"""

from __future__ import annotations

from typing import Any

from kube32_sim.kestrel.models import TOPOLOGIES, Amounts, Labels, Node, PodSpec, Taint, Term, Toleration, build_request

TAINT_EFFECTS = ("NoSchedule", "NoExecute")
PREEMPTION_POLICIES = ("PreemptLowerPriority", "Never")
_NODE_KEYS, _NODE_REQUIRED = frozenset(("cpu", "mem", "zone", "labels", "taints")), ("cpu", "mem", "zone")
_POD_KEYS = frozenset(("requests", "limits", "priority", "selector", "labels", "tolerations", "affinity", "preemption"))


class InvalidSpecError(ValueError):
    """A spec that is none; the message names the field."""


def parse_node(name: str, spec: Any) -> Node:
    fields = _require_object(spec, "spec", _NODE_KEYS, _NODE_REQUIRED)
    room = (_require_int(fields["cpu"], "cpu", 1), _require_int(fields["mem"], "mem", 1))
    zone = _require_str(fields["zone"], "zone", empty=False)
    labels = dict(_parse_labels(fields, "labels"))
    taints = tuple(map(_parse_taint, _get_list(fields, "taints")))
    return Node(name, zone, labels, taints, room, room)


def parse_pod(spec: Any) -> PodSpec:
    fields = _require_object(spec, "spec", _POD_KEYS, ("requests",))
    amounts = _parse_requests(fields["requests"])
    _check_limits(fields, amounts)
    priority = _require_int(fields["priority"], "priority", None) if "priority" in fields else 0
    selector, labels = _parse_labels(fields, "selector"), _parse_labels(fields, "labels")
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
        _require_str(fields["key"], "taints.key", empty=False),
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
        raise InvalidSpecError("tolerations.key: may be empty with operator Exists only")
    if toleration.operator == "Exists" and toleration.value:
        raise InvalidSpecError("tolerations.value: has to be empty with operator Exists")
    return toleration


def _parse_term(value: Any) -> Term:
    fields = _require_object(value, "affinity", frozenset(("match", "topology")), ("match", "topology"))
    return Term(_parse_labels(fields, "match"), _require_one_of(fields["topology"], "topology", TOPOLOGIES))


def _require_object(value: Any, field: str, keys: frozenset[str], required: tuple[str, ...] = ()) -> dict[str, Any]:
    if type(value) is not dict:
        raise InvalidSpecError(f"{field}: not an object")
    if not value.keys() <= keys:
        raise InvalidSpecError(f"{field}: unknown key {min(value.keys() - keys)!r}")
    for key in required:
        if key not in value:
            raise InvalidSpecError(f"{field}: {key!r} is missing")
    return value


def _get_list(fields: dict[str, Any], key: str) -> list[Any]:
    value = fields.get(key, [])
    if type(value) is not list:
        raise InvalidSpecError(f"{key}: not a list")
    return value


def _parse_labels(fields: dict[str, Any], key: str) -> Labels:
    value = fields.get(key, {})
    if type(value) is not dict or not all(type(text) is str for text in value.values()):
        raise InvalidSpecError(f"{key}: not an object of strings")
    return tuple(sorted(value.items()))


def _require_int(value: Any, field: str, minimum: int | None) -> int:
    if type(value) is not int or (minimum is not None and value < minimum):
        raise InvalidSpecError(f"{field}: not an int, or too small")  # the bound may have too many digits to be printed
    return value


def _require_str(value: Any, field: str, *, empty: bool = True) -> str:
    if type(value) is not str or not (value or empty):
        raise InvalidSpecError(f"{field}: not a {'' if empty else 'non-empty '}string")
    return value


def _require_one_of(value: Any, field: str, allowed: tuple[str, ...]) -> str:
    if type(value) is not str or value not in allowed:
        raise InvalidSpecError(f"{field}: none of {', '.join(map(repr, allowed))}")
    return value
