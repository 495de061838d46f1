"""Find the scheduling and rollout settings in a request body that have no effect on kube32."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from kube32_sim.apimachinery.group_resources import DAEMONSETS, DEPLOYMENTS, JOBS, NODES, PODS
from kube32_sim.apimachinery.meta import get_nested, list_or_empty
from kube32_sim.apimachinery.types import GroupResource

_POD_FIELDS = dict.fromkeys(
    (
        *("affinity", "initContainers", "preemptionPolicy", "priority", "priorityClassName", "resourceClaims"),
        *("resources", "runtimeClassName", "schedulerName", "schedulingGates", "topologySpreadConstraints"),
    )
)
_JOB_FIELDS = dict.fromkeys(
    (
        *("activeDeadlineSeconds", "backoffLimitPerIndex", "completionMode", "managedBy", "maxFailedIndexes"),
        *("podFailurePolicy", "podReplacementPolicy", "successPolicy", "suspend", "ttlSecondsAfterFinished"),
    )
)
IGNORED_FIELDS: Mapping[GroupResource, Mapping[str, Any]] = {
    NODES: {},
    PODS: _POD_FIELDS,
    DEPLOYMENTS: {
        **dict.fromkeys(("minReadySeconds", "paused", "progressDeadlineSeconds", "revisionHistoryLimit")),
        "strategy": {"type": None, "rollingUpdate": {"maxSurge": None, "maxUnavailable": None}},
        "template": {"spec": _POD_FIELDS},
    },
    DAEMONSETS: {
        **dict.fromkeys(("minReadySeconds", "revisionHistoryLimit")),
        "updateStrategy": {"rollingUpdate": {"maxSurge": None}},
        "template": {"spec": {**_POD_FIELDS, "nodeName": None}},
    },
    JOBS: {**_JOB_FIELDS, "template": {"spec": {**_POD_FIELDS, "nodeName": None}}},
}
"""The fields under `spec` that kube32 ignores, by resource, as nested dicts whose leaves are None."""

_NEUTRAL_VALUES = {
    "completionMode": "NonIndexed",
    "maxSurge": 0,
    "minReadySeconds": 0,
    "paused": False,
    "priority": 0,
    "schedulerName": "default-scheduler",
    "suspend": False,
    "type": "RollingUpdate",
}
"""Field values that need no warning, because they match kube32's fixed behavior."""
_DEFAULTS = {
    "maxSurge": "25%",
    "maxUnavailable": "25%",
    "podReplacementPolicy": "TerminatingOrFailed",
    "preemptionPolicy": "PreemptLowerPriority",
    "progressDeadlineSeconds": 600,
    "revisionHistoryLimit": 10,
}
"""Server-side defaults, which cause no warning when a client sends back an object that it has read."""
_COUNTED_RESOURCES = ("memory", "esp32.io/", "esp.io/")
_MAX_LISTED = 5


def describe_ignored_fields(group_resource: GroupResource, body: Any) -> list[str]:
    """Return warnings about fields that kube32 ignores and unquoted quantities that it counts as 0.

    `body` is an object, a merge patch or a JSON Patch.
    """
    fields: list[str] = []
    numbers: list[str] = []
    for obj in map(_expand_operation, body) if isinstance(body, list) else (body,):
        defaults = _DEFAULTS if get_nested(obj, "metadata.uid") else {}
        spec = get_nested(obj, "spec")
        fields += _find_ignored_fields(spec, IGNORED_FIELDS[group_resource], "spec", defaults)
        if group_resource == NODES:
            fields += (
                ["spec.taints"] if any(map(_is_scheduling_taint, list_or_empty(get_nested(spec, "taints")))) else []
            )
            numbers += _find_unquoted_quantities(get_nested(obj, "status"), "capacity", "allocatable")
        else:
            for container in list_or_empty(get_nested(get_nested(spec, "template.spec") or spec, "containers")):
                numbers += _find_unquoted_quantities(get_nested(container, "resources"), "requests", "limits")
    messages = [f"real kube32 ignores {_format_names(fields)}"] if fields else []
    if numbers:
        messages.append(f"kube32 counts an unquoted number as 0, so you must quote {_format_names(numbers)}")
    return messages


def _format_names(names: list[str]) -> str:
    unique = list(dict.fromkeys(names))
    return ", ".join(unique[:_MAX_LISTED]) + (" and more" if len(unique) > _MAX_LISTED else "")


def _find_ignored_fields(obj: Any, tree: Mapping[str, Any], path: str, defaults: Mapping[str, object]) -> Iterator[str]:
    for name, value in obj.items() if isinstance(obj, dict) else ():
        if name not in tree:
            continue
        if tree[name] is not None:
            yield from _find_ignored_fields(value, tree[name], f"{path}.{name}", defaults)
        elif value not in (None, "", [], {}, _NEUTRAL_VALUES.get(name), defaults.get(name)):
            yield f"{path}.{name}"


def _find_unquoted_quantities(obj: Any, *sections: str) -> Iterator[str]:
    for section in sections:
        amounts = get_nested(obj, section)
        for name, amount in amounts.items() if isinstance(amounts, dict) else ():
            if isinstance(amount, (int, float)) and amount and name.startswith(_COUNTED_RESOURCES):
                yield name


def _is_scheduling_taint(taint: Any) -> bool:
    from_controller = str(get_nested(taint, "key")).startswith("node.kubernetes.io/")
    return get_nested(taint, "effect") in ("NoSchedule", "PreferNoSchedule") and not from_controller


def _expand_operation(operation: Any) -> Any:
    """Return the partial object that a JSON Patch `add` or `replace` sets, or None for other operations."""
    if get_nested(operation, "op") not in ("add", "replace"):
        return None
    value = operation.get("value")
    for name in reversed(str(operation.get("path")).split("/")[1:]):
        value = [value] if name == "-" or name.isdecimal() else {name.replace("~1", "/"): value}
    return value
