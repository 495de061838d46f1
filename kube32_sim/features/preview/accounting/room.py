"""Check whether there is room for the pods that a real cluster may schedule later, and that the copy never does."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from copy import deepcopy
from itertools import chain, islice
from typing import NamedTuple

from kube32_sim.apimachinery.group_resources import AUTOSCALERS, CRON_JOBS, JOBS
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.accounting.omissions import Omission, Risk
from kube32_sim.features.preview.cluster_copy.change_log import list_workload_pods
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.source.decoding import POD, RESOURCE_TYPES
from kube32_sim.storage.objects import StoredObject

MAX_FUTURE_PODS = 100  # Each costs a scheduling cycle, which `--survive` repeats for every node.
_CRON_JOB = "no room would be left for the next run of CronJob"
_SUSPENDED_JOB = "no room would be left for the pods of the suspended Job"
_AUTOSCALER = "no room would be left for the next pod of HorizontalPodAutoscaler"


class FuturePod(NamedTuple):
    """A pod that may need a node later. `text` starts the warning that it lacks room, and `subject` names it there."""

    text: str
    subject: str
    pod: JsonObject


def list_future_pods(cluster: ClusterCopy, omitted: Iterable[tuple[StoredObject, Omission]]) -> list[FuturePod]:
    """Return the first `MAX_FUTURE_PODS` pods that may need a node later, starting with the `omitted` pods."""
    existing = (
        FuturePod(omission.text, stored.key, _make_schedulable(stored.get_object()))
        for stored, omission in omitted
        if omission.risk is Risk.NEEDS_ROOM
    )
    planned = chain(_iter_job_pods(cluster), _iter_autoscaled_pods(cluster)) if cluster.is_upstream else ()
    return list(islice(chain(existing, planned), MAX_FUTURE_PODS))


def select_without_room(cluster: ClusterCopy, pods: Iterable[FuturePod]) -> list[FuturePod]:
    """Return the pods that find no node if all are scheduled in turn, without preemption. The copy is not changed."""
    algorithm = cluster.scheduler.algorithm
    cache = algorithm.cache
    without_room = []
    with cache.transaction():
        for future in pods:
            spec = cache.model.read_pod(future.pod, None).spec
            if best := algorithm.select_node(spec):
                cache.assume(cache.new_pod(spec), best[1].name)
            else:
                without_room.append(future)
    return without_room


def _make_schedulable(pod: JsonObject) -> JsonObject:
    """Return a pod without the fields that keep the default scheduler from looking for a node."""
    ignored = ("nodeName", "schedulerName", "schedulingGates")
    return {**pod, "spec": {name: value for name, value in pod["spec"].items() if name not in ignored}}


def _iter_job_pods(cluster: ClusterCopy) -> Iterator[FuturePod]:
    """Yield the pods of each CronJob's next run and of each suspended Job."""
    for stored in (*cluster.store.list(CRON_JOBS), *cluster.store.list(JOBS)):
        spec = stored.get_object().get("spec") or {}
        is_cron_job = stored.group_resource == CRON_JOBS
        if is_cron_job == bool(spec.get("suspend")):  # A suspended CronJob has no next run, and other Jobs have pods.
            continue
        job_spec = get_nested(spec, "jobTemplate.spec") if is_cron_job else spec
        if not get_nested(job_spec, "template.spec.containers"):
            continue
        template = deepcopy(job_spec["template"])
        metadata = {**(template.get("metadata") or {}), "namespace": stored.namespace, "name": stored.name}
        pod = {"metadata": metadata, "spec": template["spec"]}
        POD.strategy.set_defaults(pod)  # This turns limits into requests.
        for _ in range(job_spec.get("parallelism", 1)):
            yield FuturePod(_CRON_JOB if is_cron_job else _SUSPENDED_JOB, stored.key, _make_schedulable(pod))


def _iter_autoscaled_pods(cluster: ClusterCopy) -> Iterator[FuturePod]:
    """Yield one more pod of each workload that an autoscaler can still scale up."""
    for stored in cluster.store.list(AUTOSCALERS):
        spec = stored.get_object()["spec"]
        resource_type = RESOURCE_TYPES.get(get_nested(spec, "scaleTargetRef.kind"))
        key = f"{stored.namespace}/{get_nested(spec, 'scaleTargetRef.name')}"
        target = cluster.store.get(resource_type.group_resource, key) if resource_type else None
        pods = list_workload_pods(cluster.store, target) if target else []
        if 0 < len(pods) < spec.get("maxReplicas", 0):
            yield FuturePod(_AUTOSCALER, stored.key, _make_schedulable(pods[0].get_object()))
