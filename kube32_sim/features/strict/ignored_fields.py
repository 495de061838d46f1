"""Find the scheduling and rollout settings in a request body that have no effect on kube32."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

from kube32_sim.apimachinery.group_resources import DAEMONSETS, DEPLOYMENTS, JOBS, NODES, PODS
from kube32_sim.apimachinery.meta import get_nested, list_or_empty
from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.scheduler.algorithms import load_algorithm
from kube32_sim.scheduler.cache import SchedulerCache
from kube32_sim.scheduler.interface import SchedulingAlgorithm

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
_AVAILABILITY_FIELDS = ("spec.strategy.type", "spec.strategy.rollingUpdate.maxUnavailable")
"""The fields in `IGNORED_FIELDS` that only a Deployment's rollout ignores. Its status depends on them."""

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
_DAEMONSET_DEFAULTS = {**_DEFAULTS, "maxSurge": 0}
_COUNTED_RESOURCES = ("memory", "esp32.io/", "esp.io/")
_MAX_LISTED = 5


class WarningRules(NamedTuple):
    """The settings of a server that decide which fields get a warning.

    `cache` is that of the server's scheduler. Without it, Kestrel is not recommended for a pod.
    `checks_quantities` says whether unquoted quantities get a warning too.
    `checks_defaults` says whether a field with its default value gets one, in a body that has no `metadata.uid`.
    """

    scheduler: type[SchedulingAlgorithm]
    strict: bool = False
    cache: SchedulerCache | None = None
    checks_quantities: bool = True
    checks_defaults: bool = True


class Differences(NamedTuple):
    """The warnings about one write.

    Attributes:
        is_ignored_here: This server also ignores one of their fields, or the whole object.
        needs_kestrel: This server ignores one of their fields, and Kestrel would handle all of them.
    """

    messages: list[str]
    is_ignored_here: bool = False
    needs_kestrel: bool = False


def describe_ignored_fields(group_resource: GroupResource, body: Any, rules: WarningRules) -> Differences:
    """Return warnings about fields that kube32 ignores and unquoted quantities that it counts as 0.

    `body` is an object, a merge patch or a JSON Patch. A field that the server's scheduler handles is named only in
    strict mode.
    """
    differences = _find_differences(group_resource, body, rules)
    if not differences.is_ignored_here:
        return differences
    kestrel_rules = rules._replace(scheduler=load_algorithm("kestrel"))
    with_kestrel = _find_differences(group_resource, body, kestrel_rules)
    return differences._replace(needs_kestrel=not with_kestrel.is_ignored_here)


def _find_differences(group_resource: GroupResource, body: Any, rules: WarningRules) -> Differences:
    fields: list[tuple[str, bool]] = []  # each path, and whether the scheduler handles it
    numbers: list[str] = []
    expects_eviction = False
    for obj in map(_expand_operation, body) if isinstance(body, list) else (body,):
        defaults = _DEFAULTS if get_nested(obj, "metadata.uid") else {}
        if not rules.checks_defaults:
            defaults = _DAEMONSET_DEFAULTS if group_resource == DAEMONSETS else _DEFAULTS
        spec = get_nested(obj, "spec")
        for path in _find_ignored_fields(spec, IGNORED_FIELDS[group_resource], "spec", defaults):
            fields.append((path, path.rpartition(".")[2] in rules.scheduler.handled_fields))
        if group_resource == NODES:
            for taint in filter(_is_user_taint, list_or_empty(get_nested(spec, "taints"))):
                fields.append(("spec.taints", taint["effect"] in rules.scheduler.honored_taint_effects))
                expects_eviction |= taint["effect"] == "NoExecute"
            numbers += _find_unquoted_quantities(get_nested(obj, "status"), "capacity", "allocatable")
        else:
            for container in list_or_empty(get_nested(get_nested(spec, "template.spec") or spec, "containers")):
                numbers += _find_unquoted_quantities(get_nested(container, "resources"), "requests", "limits")
    named = [path for path, is_honored in fields if rules.strict or not is_honored]
    ignored = [path for path in named if path not in _AVAILABILITY_FIELDS]
    messages = [f"real kube32 ignores {_format_names(ignored)}"] if ignored else []
    messages += [
        f"in kube32, {path} decides only the Available condition, and not how pods are replaced"
        for path in _AVAILABILITY_FIELDS
        if path in named
    ]
    if expects_eviction:
        messages.append("in kube32, your own NoExecute taint evicts no pods, so run `kubectl drain` to empty the node")
    if numbers and rules.checks_quantities:
        messages.append(
            "the simulator counts an unquoted number, but real kube32 reads it as 0; for real boards, you must quote "
            + _format_names(numbers)
        )
    return Differences(messages, is_ignored_here=expects_eviction or not all(is_honored for _, is_honored in fields))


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


def _is_user_taint(taint: Any) -> bool:
    key = str(get_nested(taint, "key"))
    # Despite its prefix, the out-of-service taint is one that an administrator adds.
    from_controller = key.startswith("node.kubernetes.io/") and key != "node.kubernetes.io/out-of-service"
    return get_nested(taint, "effect") in ("NoExecute", "NoSchedule", "PreferNoSchedule") and not from_controller


def _expand_operation(operation: Any) -> Any:
    """Return the partial object that a JSON Patch `add` or `replace` sets, or None for other operations."""
    if get_nested(operation, "op") not in ("add", "replace"):
        return None
    value = operation.get("value")
    for name in reversed(str(operation.get("path")).split("/")[1:]):
        value = [value] if name == "-" or name.isdecimal() else {name.replace("~1", "/"): value}
    return value
