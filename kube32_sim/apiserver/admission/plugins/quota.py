"""ResourceQuota admission: reject writes that would exceed a namespace's quotas.

Usage is normally counted from the existing objects on each write. With `by_status` (used when no controllers run), it
is read from the quota's status instead. As in upstream, a quota without a status then allows everything.
"""

from __future__ import annotations

from collections.abc import Iterable

from kube32_sim.apimachinery.quantity import add, parse_resource_list, sub
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.resources import ResourceList
from kube32_sim.apis.core.quota_usage import (
    CLAIMS,
    PODS,
    SERVICES,
    ZERO,
    find_missing_resources,
    hard_limits,
    matches_scopes,
    scoped_usage,
    total_usage,
)
from kube32_sim.apiserver.admission.plugins.errors import forbidden_error

QUOTAS = ("", "resourcequotas")
_CHECKED_ON_UPDATE = (SERVICES, CLAIMS)  # an update can increase the usage of these resources


def check(obj: JsonObject, old: JsonObject | None, context: WriteContext, *, by_status: bool) -> None:
    """Raise a 403 ApiError if a create or update would exceed a quota in the object's namespace."""
    group_resource = context.resource_type.group_resource
    if old is not None and group_resource not in _CHECKED_ON_UPDATE:
        return
    applicable: list[tuple[JsonObject, ResourceList, ResourceList]] = []
    for quota in context.cluster.list(QUOTAS, context.namespace):
        hard = parse_resource_list((quota.get("status") or {}).get("hard")) if by_status else hard_limits(quota)
        requested = scoped_usage(quota.get("spec") or {}, sorted(hard), group_resource, obj)
        missing = _describe_missing_resources(quota, hard, obj, context)
        if missing:
            raise forbidden_error(context, obj, f"failed quota: {quota['metadata']['name']}: must specify {missing}")
        if requested:
            applicable.append((quota, hard, requested))
    for quota, hard, requested in applicable:
        _check_quota(
            quota, hard, _compute_usage_delta(quota, requested, old, context), obj, context, by_status=by_status
        )


def _describe_missing_resources(quota: JsonObject, hard: ResourceList, obj: JsonObject, context: WriteContext) -> str:
    """Describe the requests and limits that the quota requires but the pod's containers omit."""
    if context.resource_type.group_resource != PODS or not matches_scopes(quota.get("spec") or {}, PODS, obj):
        return ""
    missing = find_missing_resources(hard, obj["spec"])
    return "; ".join(f"{resource} for: {','.join(containers)}" for resource, containers in missing.items())


def _compute_usage_delta(
    quota: JsonObject, requested: ResourceList, old: JsonObject | None, context: WriteContext
) -> ResourceList:
    """Return the increase in usage over the old object, omitting resources that did not grow."""
    group_resource = context.resource_type.group_resource
    old_usage = {} if old is None else scoped_usage(quota.get("spec") or {}, requested, group_resource, old)
    delta = {name: sub(amount, old_usage.get(name, ZERO)) for name, amount in requested.items()}
    return {name: amount for name, amount in delta.items() if amount.nanos > 0}


def _check_quota(
    quota: JsonObject,
    hard: ResourceList,
    requested: ResourceList,
    obj: JsonObject,
    context: WriteContext,
    *,
    by_status: bool,
) -> None:
    group_resource, name = context.resource_type.group_resource, quota["metadata"]["name"]
    if by_status:
        used = parse_resource_list((quota.get("status") or {}).get("used"))
        if unknown := [resource for resource in requested if resource not in used]:
            raise forbidden_error(context, obj, f"status unknown for quota: {name}, resources: {','.join(unknown)}")
    else:
        used = total_usage(
            quota["spec"], requested, group_resource, context.cluster.list(group_resource, context.namespace)
        )
    exceeded = [name for name in requested if used[name].nanos + requested[name].nanos > hard[name].nanos]
    if exceeded:
        reason = (
            f"exceeded quota: {name}, requested: {_format_amounts(exceeded, requested)}, "
            f"used: {_format_amounts(exceeded, used)}, limited: {_format_amounts(exceeded, hard)}"
        )
        raise forbidden_error(context, obj, reason)


def _format_amounts(names: Iterable[str], amounts: ResourceList) -> str:
    return ",".join(f"{name}={amounts[name].text}" for name in names)


def add_usage(quota: JsonObject, group_resource: tuple[str, str], obj: JsonObject) -> JsonObject | None:
    """Return the quota's status with a new object's usage added, or None if the quota does not count it."""
    status = quota.get("status") or {}
    usage = scoped_usage(quota.get("spec") or {}, sorted(status.get("hard") or ()), group_resource, obj)
    if not usage:
        return None
    used = parse_resource_list(status.get("used"))
    totals = {name: add(used.get(name, ZERO), amount).text for name, amount in usage.items()}
    return {**status, "used": {**(status.get("used") or {}), **totals}}
