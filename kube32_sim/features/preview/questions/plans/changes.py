"""Make the changes to a workload, to nodes and to other pods that a step of a plan lists."""

from collections.abc import Sequence

import orjson
from kube32_controllers.common.util.source import to_resource

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.group_resources import NODES, PODS, QUOTAS
from kube32_sim.apimachinery.meta import get_conditions, get_controller_of, get_name, get_namespaced_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.prepare import unmerge_label_keys
from kube32_sim.apis.core.pod.validation.annotations import DELETION_COST
from kube32_sim.apis.core.quota_usage import compute_scoped_usage
from kube32_sim.client import PODS as POD_RESOURCE
from kube32_sim.client import PRIORITY_CLASSES
from kube32_sim.features.preview.cluster_copy.change_log import find_workload, list_workload_pods, without_node
from kube32_sim.features.preview.cluster_copy.new_nodes import schedule_by_size
from kube32_sim.features.preview.cluster_copy.pod_roles import honors_deletion_cost, needs_place
from kube32_sim.features.preview.cluster_copy.replicas import get_owner, list_replicas
from kube32_sim.features.preview.cluster_copy.retries import postpone_retries, retry_failed_daemons
from kube32_sim.features.preview.cluster_copy.running import MAX_JOB_BACKOFF, ClusterCopy
from kube32_sim.features.preview.cluster_copy.stand_ins import build_twin
from kube32_sim.features.preview.cluster_copy.timing import Timing
from kube32_sim.features.preview.questions.apply.manifests import Applier
from kube32_sim.features.preview.questions.plans.steps import (
    MakeChanges,
    ProposedChange,
)
from kube32_sim.features.preview.results import Workload
from kube32_sim.features.preview.source.decoding import RESOURCE_TYPES
from kube32_sim.storage.objects import StoredObject

_PRIORITY_CLASS = "suggested"


class InapplicableChangeError(Exception):
    """A change concerns something that the user does not have, such as a field that admission has added."""


def apply_changes(changes: Sequence[ProposedChange], pod: JsonObject) -> JsonObject:
    """Return the pod with those of the changes that concern it."""
    for change in changes:
        pod = change.apply_to(pod)
    return pod


async def make_changes(cluster: ClusterCopy, step: MakeChanges, timing: Timing) -> None:
    """Make changes, and let the copy settle.

    Raises:
        ApiError: The API server rejects a change.
        InapplicableChangeError: A change cannot be made.
    """
    async with postpone_retries(cluster, [step.workload], timing.retries):
        # Pending pods race for the room of an uncordoned node or a deleted pod, as they do for that of a new node.
        if timing.arrival.is_by_size:
            cluster.scheduler.hold_back(lambda pod: True)
        for change in step.changes:
            if change.kind == "priority":
                priority_class = {"metadata": {"name": _PRIORITY_CLASS}, "value": change.after}
                await cluster.client.create(PRIORITY_CLASSES, "", priority_class)
            if change.deleted_pod:
                await _delete_for_good(cluster, change.deleted_pod)
            if change.fixed_node:
                await _fix_node(cluster, change.fixed_node)
        if timing.arrival.is_by_size:
            await cluster.settle()
            await schedule_by_size(cluster, timing.arrival, last=timing.last)
        if any(change.edit for change in step.changes):
            await _edit_workload(cluster, step)
        await cluster.settle()
        await retry_failed_daemons(cluster)


async def _edit_workload(cluster: ClusterCopy, step: MakeChanges) -> None:
    changes, pod, workload, manifest = step
    if manifest is not None:
        if manifest.kind in ("Pod", "Job"):  # Their pod spec is immutable.
            await Applier(cluster).delete_existing(manifest)
    elif owner := get_owner(cluster, workload):
        await _update_workload(cluster, workload, owner, changes)
    else:
        others = [item for item in list_replicas(cluster, workload) if get_name(item) != get_name(pod)]
        for replica in (pod, *map(without_node, filter(needs_place, others))):
            await _replace_pod(cluster, replica, changes)


def edit_template(obj: JsonObject, changes: Sequence[ProposedChange]) -> JsonObject:
    """Return a Pod with the changes, or a workload with the changes in its template.

    Raises InapplicableChangeError if it lacks a field that is to be changed.
    """
    if template := obj["spec"].get("template"):
        return {**obj, "spec": {**obj["spec"], "template": edit_template(template, changes)}}
    try:
        spec = dict(apply_changes(changes, obj)["spec"])
    except LookupError:
        raise InapplicableChangeError from None
    if any(change.kind == "priority" for change in changes):
        del spec["priority"]
        spec["priorityClassName"] = _PRIORITY_CLASS
    return {**obj, "spec": spec}


async def _update_workload(
    cluster: ClusterCopy, workload: Workload, owner: StoredObject, changes: Sequence[ProposedChange]
) -> None:
    resource = to_resource(RESOURCE_TYPES[workload.kind])
    obj = edit_template(owner.copy(), changes)
    if workload.kind == "Job":
        await cluster.client.delete(resource, owner.namespace, owner.name, options={"propagationPolicy": "Background"})
        await cluster.settle()
        await retry_failed_daemons(cluster)
        # The generated selector has the old UID, which validation accepts only as a manual one.
        job = {"metadata": {"name": owner.name}, "spec": {**obj["spec"], "manualSelector": True}}
        await cluster.client.create(resource, owner.namespace, job)
        return
    await cluster.client.update(resource, owner.namespace, obj)
    # The other controllers do not replace a pending pod when its template changes.
    if workload.kind not in ("Deployment", "DaemonSet"):
        for pod in list_workload_pods(cluster.store, owner):
            if needs_place(pod.get_object()):
                await cluster.client.delete(POD_RESOURCE, pod.namespace, pod.name)


async def _replace_pod(cluster: ClusterCopy, pod: JsonObject, changes: Sequence[ProposedChange]) -> None:
    """Pass the changed pod through admission. Its controller does not run in between, and so does not notice."""
    stored = cluster.store.get(PODS, get_namespaced_name(pod))
    if stored is None:
        raise InapplicableChangeError
    resolved = ("priority", "preemptionPolicy", "overhead")
    spec = {name: value for name, value in edit_template(pod, changes)["spec"].items() if name not in resolved}
    new = orjson.loads(orjson.dumps({"metadata": build_twin(pod)["metadata"], "spec": spec}))
    unmerge_label_keys(new)
    await cluster.store.delete(PODS, get_namespaced_name(pod), lambda current: None)
    await _release_quotas(cluster, pod)
    if stored.get_field_value("spec.nodeName") and get_controller_of(pod) is None:
        await cluster.settle()  # Pending pods can take its room before the user has created it again.
        await retry_failed_daemons(cluster)
    await cluster.client.create(POD_RESOURCE, pod["metadata"]["namespace"], new)


async def _release_quotas(cluster: ClusterCopy, pod: JsonObject) -> None:
    """Stop charging the namespace's quotas for a deleted pod, as their controller would."""
    for quota in cluster.store.list(QUOTAS, pod["metadata"]["namespace"]):
        obj = quota.copy()
        used = obj.get("status", {}).get("used", {})
        for name, amount in compute_scoped_usage(obj["spec"], used, PODS, pod).items():
            used[name] = quantity.subtract(quantity.parse(used[name]), amount).text
        await cluster.put(QUOTAS, quota.key, obj)


async def _fix_node(cluster: ClusterCopy, fixed: JsonObject) -> None:
    """Give a node the spec and the conditions of `fixed`, whose free resources may count pods that do not exist yet."""
    stored = cluster.store.get(NODES, get_name(fixed))
    if stored is None:
        raise InapplicableChangeError
    node = stored.copy()
    node["spec"] = fixed["spec"]
    node["status"]["conditions"] = get_conditions(fixed)
    cluster.loaded.down_nodes.discard(stored.name)
    await cluster.put(NODES, stored.key, node)


async def _delete_for_good(cluster: ClusterCopy, victim: JsonObject) -> None:
    workload = find_workload(cluster.store, victim)
    namespace = workload.namespace
    owner = get_owner(cluster, workload)
    replicas = owner and owner.get_object()["spec"].get("replicas")
    if not replicas:
        await cluster.client.delete(POD_RESOURCE, namespace, get_name(victim))
        if workload.kind == "Job":
            # The room stays free only until the Job's backoff ends, which can outlast the usual wait.
            await cluster.settle(MAX_JOB_BACKOFF, until=lambda: bool(cluster.experiment.log.created))
        return
    # Do only what the suggestion tells the user to do, so that the controller chooses the pod to delete.
    if honors_deletion_cost(victim):
        patch = {"metadata": {"annotations": {DELETION_COST: str(-(2**31))}}}
        await cluster.client.patch(POD_RESOURCE, namespace, get_name(victim), patch)
    resource = to_resource(RESOURCE_TYPES[workload.kind])
    await cluster.client.patch(resource, namespace, workload.name, {"spec": {"replicas": replicas - 1}})
