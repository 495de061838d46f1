"""Try the changes that `--explain` is about to suggest in the copy of the cluster."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

import orjson

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import NODES, PODS, QUOTAS
from kube32_sim.apimachinery.meta import get_controller_of, get_name, get_namespaced_name, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.prepare import unmerge_label_keys
from kube32_sim.apis.core.pod.validation.annotations import DELETION_COST
from kube32_sim.apis.core.quota_usage import compute_scoped_usage
from kube32_sim.client import PODS as POD_RESOURCE
from kube32_sim.client import PRIORITY_CLASSES, Resource
from kube32_sim.features.preview.cluster_copy.change_log import find_workload
from kube32_sim.features.preview.cluster_copy.new_nodes import add_nodes
from kube32_sim.features.preview.cluster_copy.pod_roles import honors_deletion_cost, is_tied_to_node
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.cluster_copy.stand_ins import build_twin
from kube32_sim.features.preview.questions.apply.placements import PlacementReporter
from kube32_sim.features.preview.questions.explain.pod_changes import ProposedChange
from kube32_sim.features.preview.results import Placement
from kube32_sim.features.preview.source.decoding import RESOURCE_TYPES


def apply_changes(changes: Sequence[ProposedChange], pod: JsonObject) -> JsonObject:
    """Return the pod with those of the changes that concern it."""
    for change in changes:
        pod = change.apply_to(pod)
    return pod


class SuggestionTrials:
    """Trials of changes to `pod`, which does not run in the copy, or to the rest of the copy."""

    def __init__(self, cluster: ClusterCopy, pod: JsonObject) -> None:
        self._cluster = cluster
        self._pod = pod

    async def run(self, changes: Sequence[ProposedChange]) -> Placement | None:
        """Return the pod's placement after the changes, or None if it does not run or the changes do harm.

        They do harm if they evict another replica, if another new pod stays pending, or if a backend such as the
        cluster's DNS loses its last pod.
        """
        cluster = self._cluster
        async with cluster.trial() as experiment:
            # If admission rejects a change, the pod does not run, and the check below discards the suggestion.
            with suppress(ApiError):
                await self._make_changes(changes)
            await cluster.settle()
            stored = cluster.store.get(PODS, get_namespaced_name(self._pod))
            placement = stored and PlacementReporter(cluster, {}).describe_existing(stored)
            has_outage = any(backend.name in experiment.outages for backend in cluster.backends)
            has_side_effects = has_outage or self._has_side_effects(changes)
        return placement if placement and placement.would_run and not has_side_effects else None

    def _has_side_effects(self, changes: Sequence[ProposedChange]) -> bool:
        cluster = self._cluster
        log = cluster.experiment.log
        # A deletion is useless if the pod comes back, or if scaling down removes another pod. A StatefulSet removes its
        # last pod, and a ReplicaSet prefers one that is not ready.
        if any(
            change.deleted_pod and cluster.store.get(PODS, get_namespaced_name(change.deleted_pod))
            for change in changes
        ):
            return True
        # Taking the place of another replica of the same workload only changes which of them is pending.
        own = find_workload(cluster.store, self._pod)
        victims = [pod for uid, pod in log.deleted.items() if log.preemptors.get(uid) == get_namespaced_name(self._pod)]
        victims += (change.deleted_pod for change in changes if change.deleted_pod)
        if any(find_workload(cluster.store, victim) == own for victim in victims):
            return True
        # Look for new pods that are left pending. Two kinds do not count: further pods of the explained pod's own
        # workload, and the replacements of preempted pods, which the suggestion already names.
        return any(
            record.latest.key in cluster.scheduler.cache.waiting
            for uid, record in log.created.items()
            if record.workload != own and (uid not in log.replacements.values() or is_tied_to_node(record.admitted))
        )

    async def _make_changes(self, changes: Sequence[ProposedChange]) -> None:
        cluster = self._cluster
        if any(change.edit for change in changes):
            await self._replace_pod(apply_changes(changes, self._pod))
        for change in changes:
            if change.deleted_pod:
                await self._delete_for_good(change.deleted_pod)
            if node := change.fixed_node:
                cluster.loaded.down_nodes.discard(get_name(node))
                await cluster.put(NODES, get_name(node), {**node, "metadata": dict(node["metadata"])})
            if change.new_node:
                await add_nodes(cluster, {change.target.removeprefix("node/"): change.new_node})

    async def _replace_pod(self, pod: JsonObject) -> None:
        """Pass the changed pod through admission. Its controller does not run in between, and so does not notice."""
        cluster = self._cluster
        resolved = ("priority", "preemptionPolicy", "overhead")
        spec = {name: value for name, value in pod["spec"].items() if name not in resolved}
        if pod["spec"].get("priority") != self._pod["spec"].get("priority"):
            spec["priorityClassName"] = "suggested"
            priority_class = {"metadata": {"name": "suggested"}, "value": pod["spec"]["priority"]}
            await cluster.client.create(PRIORITY_CLASSES, "", priority_class)
        new = orjson.loads(orjson.dumps({"metadata": build_twin(pod)["metadata"], "spec": spec}))
        unmerge_label_keys(new)
        await cluster.store.delete(PODS, get_namespaced_name(pod), lambda current: None)
        await self._release_quotas(pod["metadata"]["namespace"])
        await cluster.client.create(POD_RESOURCE, pod["metadata"]["namespace"], new)

    async def _release_quotas(self, namespace: str) -> None:
        """Stop charging the namespace's quotas for the deleted pod, as their controller would."""
        store = self._cluster.store
        for quota in store.list(QUOTAS, namespace):
            obj = quota.copy()
            used = obj.get("status", {}).get("used", {})
            for name, amount in compute_scoped_usage(obj["spec"], used, PODS, self._pod).items():
                used[name] = quantity.subtract(quantity.parse(used[name]), amount).text
            await self._cluster.put(QUOTAS, quota.key, obj)

    async def _delete_for_good(self, victim: JsonObject) -> None:
        cluster = self._cluster
        workload = find_workload(cluster.store, victim)
        namespace = workload.namespace
        reference = get_controller_of(victim)
        has_controller = reference is not None and cluster.store.get_by_uid(reference["uid"]) is not None
        resource_type = RESOURCE_TYPES.get(workload.kind) if has_controller else None
        lookup = cluster.registry.lookup
        owner = lookup.get(resource_type.group_resource, namespace, workload.name) if resource_type else None
        replicas = get_nested(owner, "spec.replicas")
        if resource_type is None or not replicas:
            await cluster.client.delete(POD_RESOURCE, namespace, get_name(victim))
            return
        # Do only what the suggestion tells the user to do, so that the controller chooses the pod to delete.
        if honors_deletion_cost(victim):
            patch = {"metadata": {"annotations": {DELETION_COST: str(-(2**31))}}}
            await cluster.client.patch(POD_RESOURCE, namespace, get_name(victim), patch)
        resource = Resource(resource_type.group, "v1", resource_type.plural)
        await cluster.client.patch(resource, namespace, workload.name, {"spec": {"replicas": replicas - 1}})
