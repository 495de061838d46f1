"""ResourceQuota admission: reject writes that would exceed a namespace's quotas.

With `by_status`, limits and usage are read from the quota's status, as in upstream, so a quota without a status allows
everything. Otherwise, limits are read from its spec and the existing objects are counted on each write.
"""

from collections.abc import Collection, Iterable
from functools import partial

from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.group_resources import CLAIMS, PODS, QUOTAS, SERVICES
from kube32_sim.apimachinery.quantity import add, parse_resource_list, subtract
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.core.pod.resources import ResourceList
from kube32_sim.apis.core.quota_usage import (
    ZERO,
    compute_scoped_usage,
    compute_total_usage,
    find_group_resource,
    find_missing_resources,
    get_usage_summarizer,
    is_claim_usage_changed,
    matches_scopes,
    parse_hard_limits,
)
from kube32_sim.apiserver.admission.plugins.errors import build_forbidden_error


def check(
    obj: JsonObject,
    old: JsonObject | None,
    context: WriteContext,
    *,
    by_status: bool,
    recount: bool = False,
    counts_units: bool = False,
) -> None:
    """Raise a 403 ApiError if a create or update would exceed a quota in the object's namespace.

    With `by_status` and `recount`, the write must fit both the reported and the counted usage.
    `compute_object_usage` explains `counts_units`.
    """
    group_resource = context.resource_type.group_resource
    if old is not None and not is_charged_update(group_resource, context.subresource, obj, old):
        return
    applicable: list[tuple[JsonObject, ResourceList]] = []
    for quota in context.cluster.list(QUOTAS, context.namespace):
        name = quota["metadata"]["name"]
        status = quota.get("status") or {}
        hard = parse_resource_list(status.get("hard")) if by_status else parse_hard_limits(quota)
        hard = {key: hard[key] for key in sorted(hard) if find_group_resource(key) == group_resource}
        if not hard or not matches_scopes(quota.get("spec") or {}, group_resource, obj):
            continue
        if group_resource == PODS and (missing := find_missing_resources(hard, obj["spec"])):
            details = "; ".join(f"{resource} for: {','.join(containers)}" for resource, containers in missing.items())
            raise build_forbidden_error(context, obj, f"failed quota: {name}: must specify {details}")
        if by_status and hard.keys() - (status.get("used") or {}):
            raise build_forbidden_error(context, obj, f"status unknown for quota: {name}, resources: {','.join(hard)}")
        applicable.append((quota, hard))
    for quota, hard in applicable:
        requested = _compute_increase(quota, hard, group_resource, obj, old, counts_units=counts_units)
        if by_status:
            _check_limits(quota, hard, requested, parse_resource_list(quota["status"]["used"]), obj, context)
        if requested and (recount or not by_status):
            summarize = get_usage_summarizer(group_resource, counts_units=counts_units)
            usages = context.cluster.summarize(group_resource, context.namespace, summarize)
            used = compute_total_usage(
                quota.get("spec") or {}, requested, group_resource, usages, parse_time(context.now)
            )
            _check_limits(quota, hard, requested, used, obj, context)


def is_charged_update(group_resource: GroupResource, subresource: str, obj: JsonObject, old: JsonObject) -> bool:
    """Return whether an update must be checked against quotas.

    This is true for updates of Services, claims and claims' status, for pod resizes, and for adding
    activeDeadlineSeconds to a pod, which moves the pod into the Terminating scope.
    """
    if subresource:
        return subresource == "resize" or (group_resource == CLAIMS and is_claim_usage_changed(obj, old))
    if group_resource == PODS:
        return "activeDeadlineSeconds" in obj["spec"] and "activeDeadlineSeconds" not in old["spec"]
    return group_resource in (SERVICES, CLAIMS)


def _compute_increase(
    quota: JsonObject,
    names: Collection[str],
    group_resource: GroupResource,
    obj: JsonObject,
    old: JsonObject | None,
    *,
    counts_units: bool = False,
) -> ResourceList:
    """Return the increase in usage over the old object, omitting resources that did not grow."""
    spec = quota.get("spec") or {}
    compute_usage = partial(compute_scoped_usage, spec, names, group_resource, counts_units=counts_units)
    usage = compute_usage(obj)
    old_usage = {} if old is None else compute_usage(old)
    delta = {name: subtract(amount, old_usage.get(name, ZERO)) for name, amount in usage.items()}
    return {name: amount for name, amount in delta.items() if amount.nanos > 0}


def _check_limits(
    quota: JsonObject,
    hard: ResourceList,
    requested: ResourceList,
    used: ResourceList,
    obj: JsonObject,
    context: WriteContext,
) -> None:
    exceeded = [name for name in requested if used[name].nanos + requested[name].nanos > hard[name].nanos]
    if exceeded:
        reason = (
            f"exceeded quota: {quota['metadata']['name']}, requested: {_format_amounts(exceeded, requested)}, "
            f"used: {_format_amounts(exceeded, used)}, limited: {_format_amounts(exceeded, hard)}"
        )
        error = build_forbidden_error(context, obj, reason)
        error.denied_by = "quota"
        raise error


def _format_amounts(names: Iterable[str], amounts: ResourceList) -> str:
    return ",".join(f"{name}={amounts[name].text}" for name in names)


def add_usage(
    quota: JsonObject, group_resource: GroupResource, obj: JsonObject, old: JsonObject | None
) -> JsonObject | None:
    """Return the quota's status with a write's increase in usage added, or None if there is no increase."""
    status = quota.get("status") or {}
    usage = _compute_increase(quota, sorted(status.get("hard") or ()), group_resource, obj, old)
    if not usage:
        return None
    used = parse_resource_list(status.get("used"))
    totals = {name: add(used.get(name, ZERO), amount).text for name, amount in usage.items()}
    return {**status, "used": {**(status.get("used") or {}), **totals}}
