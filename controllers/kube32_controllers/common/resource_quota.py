"""Keep the status of ResourceQuotas up to date.

Follows `pkg/controller/resourcequota` of Kubernetes 1.36.

Quota admission may increase the usage in the status, but only this controller lowers it.
"""

from collections.abc import Iterator, Mapping, Sequence
from math import inf
from typing import Any

from kube32_controllers.common.util.source import AllResourcesController, AllResourcesSource, to_resource
from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.core.quota_usage import (
    ObjectUsage,
    compute_scoped_usage,
    compute_total_usage,
    compute_usage_expiry,
    find_group_resource,
    get_usage_summarizer,
    parse_hard_limits,
)
from kube32_sim.client import QUOTAS
from kube32_sim.client.runtime.controller import Lister, ReconcileResult, Update
from kube32_sim.client.runtime.lister import prefetch_summaries
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event, StoredObject


def group_limits_by_resource(quota: JsonObject) -> dict[GroupResource, list[str]]:
    """Group the quota's limit names by the resource type that they count."""
    names_by_type: dict[GroupResource, list[str]] = {}
    for name in parse_hard_limits(quota):
        group_resource = find_group_resource(name)
        if group_resource is not None:
            names_by_type.setdefault(group_resource, []).append(name)
    return names_by_type


def reconcile_quota(
    quota: JsonObject, usages: Mapping[GroupResource, Sequence[ObjectUsage]], now: float
) -> ReconcileResult:
    """Return a result that updates a ResourceQuota's status unless it is up to date.

    `usages` holds the usage of the namespace's objects by group-resource. No usage is reported for types that it omits.
    """
    used: dict[str, str] = {}
    for group_resource, names in group_limits_by_resource(quota).items():
        if group_resource in usages:
            amounts = compute_total_usage(quota["spec"], names, group_resource, usages[group_resource], now)
            used |= {name: amount.text for name, amount in amounts.items()}
    hard = {name: limit.text for name, limit in parse_hard_limits(quota).items()}
    status = {key: value for key, value in (("hard", hard), ("used", used)) if value}
    expiries = (usage.expires_at for usage in usages.get(PODS, ()) if now < usage.expires_at < inf)
    requeue_at = min(expiries, default=None)
    if status == (quota.get("status") or {}):
        return ReconcileResult(requeue_at=requeue_at)
    update = Update(QUOTAS, quota["metadata"]["namespace"], {**quota, "status": status}, "status")
    return ReconcileResult((update,), requeue_at)


def _needs_recount(quota: JsonObject, event: Event, recount_time: float, *, counts_units: bool) -> bool:
    """Return whether a store event changes the quota's usage before `recount_time`, when it is recounted anyway."""
    group_resource = event.stored.group_resource
    names = group_limits_by_resource(quota).get(group_resource)
    if not names:
        return False

    def compute_usage(stored: StoredObject | None) -> tuple[dict[str, Any], float]:
        if stored is None:
            return {}, recount_time
        obj = stored.get_object()
        amounts = compute_scoped_usage(quota["spec"], names, group_resource, obj, counts_units=counts_units)
        # Ignore later expiries, or each pod that starts to terminate would cause a recount of its whole namespace.
        return amounts, min(compute_usage_expiry(group_resource, obj), recount_time)

    current = None if event.type == "DELETED" else event.stored
    return compute_usage(event.previous) != compute_usage(current)


class ResourceQuotaController(AllResourcesController):
    """Keeps `status.hard` and `status.used` of each ResourceQuota up to date.

    `compute_object_usage` explains `counts_units`.
    """

    def __init__(self, store: Store, table: ResourceTable, *, counts_units: bool = False) -> None:
        self._counts_units = counts_units
        self._table = table
        self._quotas: dict[str, dict[str, JsonObject]] = {}  # by namespace and name
        self._recount_times: dict[str, float] = {}  # by key: when the next terminating pod stops counting
        initial = [self._cache_quota(stored) for stored in store.list(QUOTAS.group_resource)]
        self.source = AllResourcesSource(store, self.map_event_to_keys, initial)

    def map_event_to_keys(self, event: Event) -> Iterator[str]:
        """Yield the keys of the quotas that a store event affects."""
        stored = event.stored
        if stored.group_resource == QUOTAS.group_resource:
            if event.type == "DELETED":
                self._drop_quota(stored)
            else:
                yield self._cache_quota(stored)
        for name, quota in self._quotas.get(stored.namespace, {}).items():
            key = f"{stored.namespace}/{name}"
            if _needs_recount(quota, event, self._recount_times.get(key, inf), counts_units=self._counts_units):
                yield key

    def _cache_quota(self, stored: StoredObject) -> str:
        self._quotas.setdefault(stored.namespace, {})[stored.name] = stored.get_object()
        return f"{stored.namespace}/{stored.name}"

    def _drop_quota(self, stored: StoredObject) -> None:
        quotas = self._quotas.get(stored.namespace, {})
        quotas.pop(stored.name, None)
        self._recount_times.pop(f"{stored.namespace}/{stored.name}", None)
        if not quotas:
            self._quotas.pop(stored.namespace, None)

    def prepare(self, key: str, lister: Lister) -> Iterator[object]:
        if (quota := lister.get_by_key(QUOTAS, key)) is not None:
            for group_resource, objects in self._list_counted_objects(quota, lister).items():
                summarize_usage = get_usage_summarizer(group_resource, counts_units=self._counts_units)
                yield from prefetch_summaries(objects, summarize_usage)

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        quota = lister.get_by_key(QUOTAS, key)
        if quota is None:
            return ReconcileResult()
        usages = {}
        for group_resource, objects in self._list_counted_objects(quota, lister).items():
            summarize_usage = get_usage_summarizer(group_resource, counts_units=self._counts_units)
            usages[group_resource] = [obj.summarize(summarize_usage) for obj in objects]
        result = reconcile_quota(quota, usages, now)
        self._recount_times[key] = result.requeue_at or inf
        return result

    def _list_counted_objects(self, quota: JsonObject, lister: Lister) -> dict[GroupResource, Sequence[StoredObject]]:
        served = frozenset(self._table.list_group_resources())
        return {
            key: lister.select(to_resource(self._table.get_by_group_resource(key)), quota["metadata"]["namespace"])
            for key in group_limits_by_resource(quota)
            if key in served
        }
