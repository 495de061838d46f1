"""ResourceQuota: a namespace's objects and what its pods ask for stay within what its quotas allow.

Usage is counted from the objects that are there when something new comes: it does not depend on what the status of the
quotas says.  Where nobody counts (`by_status`, a bare API server), the status is what there is: a quota without one
allows everything, as upstream's does that no controller has looked at.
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
_CHECKED_ON_UPDATE = (SERVICES, CLAIMS)
"""Types that may count for more after an update."""


def check(obj: JsonObject, old: JsonObject | None, context: WriteContext, *, by_status: bool) -> None:
    """403 where a new object, or one that grows, exceeds a quota of its namespace; old: what it was."""
    group_resource = context.resource_type.group_resource
    if old is not None and group_resource not in _CHECKED_ON_UPDATE:
        return
    concerned: list[tuple[JsonObject, ResourceList, ResourceList]] = []
    for quota in context.cluster.list(QUOTAS, context.namespace):
        hard = parse_resource_list((quota.get("status") or {}).get("hard")) if by_status else hard_limits(quota)
        wanted = scoped_usage(quota.get("spec") or {}, sorted(hard), group_resource, obj)
        figures = _describe_missing_resources(quota, hard, obj, context)
        if figures:
            raise forbidden_error(context, obj, f"failed quota: {quota['metadata']['name']}: must specify {figures}")
        if wanted:
            concerned.append((quota, hard, wanted))
    for quota, hard, wanted in concerned:
        _check_quota(quota, hard, _compute_usage_delta(quota, wanted, old, context), obj, context, by_status=by_status)


def _describe_missing_resources(quota: JsonObject, hard: ResourceList, obj: JsonObject, context: WriteContext) -> str:
    """What the containers of a pod should have said."""
    if context.resource_type.group_resource != PODS or not matches_scopes(quota.get("spec") or {}, PODS, obj):
        return ""
    missing = find_missing_resources(hard, obj["spec"])
    return "; ".join(f"{resource} for: {','.join(containers)}" for resource, containers in missing.items())


def _compute_usage_delta(
    quota: JsonObject, wanted: ResourceList, old: JsonObject | None, context: WriteContext
) -> ResourceList:
    """What an object counts for beyond what it counted for already."""
    had = (
        {} if old is None else scoped_usage(quota.get("spec") or {}, wanted, context.resource_type.group_resource, old)
    )
    more = {name: sub(amount, had.get(name, ZERO)) for name, amount in wanted.items()}
    return {name: amount for name, amount in more.items() if amount.nanos > 0}


def _check_quota(
    quota: JsonObject,
    hard: ResourceList,
    wanted: ResourceList,
    obj: JsonObject,
    context: WriteContext,
    *,
    by_status: bool,
) -> None:
    group_resource, name = context.resource_type.group_resource, quota["metadata"]["name"]
    if by_status:
        used = parse_resource_list((quota.get("status") or {}).get("used"))
        if unknown := [resource for resource in wanted if resource not in used]:
            raise forbidden_error(context, obj, f"status unknown for quota: {name}, resources: {','.join(unknown)}")
    else:
        used = total_usage(
            quota["spec"], wanted, group_resource, context.cluster.list(group_resource, context.namespace)
        )
    over = [name for name in wanted if used[name].nanos + wanted[name].nanos > hard[name].nanos]
    if over:
        reason = (
            f"exceeded quota: {name}, requested: {_format_amounts(over, wanted)}, "
            f"used: {_format_amounts(over, used)}, limited: {_format_amounts(over, hard)}"
        )
        raise forbidden_error(context, obj, reason)


def _format_amounts(names: Iterable[str], amounts: ResourceList) -> str:
    return ",".join(f"{name}={amounts[name].text}" for name in names)


def add_usage(quota: JsonObject, group_resource: tuple[str, str], obj: JsonObject) -> JsonObject | None:
    """A quota's status with what a new object counts for added to what is used; None where that is nothing."""
    status = quota.get("status") or {}
    counted = scoped_usage(quota.get("spec") or {}, sorted(status.get("hard") or ()), group_resource, obj)
    if not counted:
        return None
    used = parse_resource_list(status.get("used"))
    more = {name: add(used.get(name, ZERO), amount).text for name, amount in counted.items()}
    return {**status, "used": {**(status.get("used") or {}), **more}}
