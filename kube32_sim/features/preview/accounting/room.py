"""Check whether there is room for the pods that a real cluster may schedule later, and that the copy never does."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import suppress
from copy import deepcopy
from itertools import chain, islice, repeat
from typing import NamedTuple

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.group_resources import AUTOSCALERS, CRON_JOBS, JOBS, PODS, QUOTAS, STATEFUL_SETS
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.quantity import parse_resource_list
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.quota_usage import ZERO, compute_scoped_usage, parse_hard_limits
from kube32_sim.apiserver.admission.request import CREATE
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.accounting.omissions import NEEDS_ROOM, list_unbound_volumes
from kube32_sim.features.preview.cluster_copy.change_log import list_workload_pods
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.cluster_copy.stand_ins import build_twin
from kube32_sim.features.preview.results import PreviewError
from kube32_sim.features.preview.source.decoding import POD, RESOURCE_TYPES, decode_existing
from kube32_sim.features.preview.source.kinds import SCALED_JOB_KEY
from kube32_sim.features.preview.source.state import get_object_key
from kube32_sim.features.preview.warnings import Kind
from kube32_sim.scheduler.cache import get_pod_key
from kube32_sim.scheduler.interface import SchedulingAlgorithm
from kube32_sim.storage.objects import StoredObject

# At most this many existing pods are checked for room, and as many that do not exist yet, such as those of a CronJob's
# next run. Each costs a scheduling cycle, and `--survive` repeats the check for every node.
MAX_FUTURE_PODS = 100


class FuturePod(NamedTuple):
    """A pod that may need a node later. `kind` is the warning that it lacks room, and `subject` names it there.

    If the pod `exists`, `subject` is its key, and quotas already count it.
    """

    kind: Kind
    subject: str
    pod: JsonObject
    exists: bool = False


class Shortage(NamedTuple):
    """A future pod's lack of room. `victims` has the keys of the pods that it would preempt, if that helps."""

    kind: Kind
    subject: str
    victims: frozenset[str] = frozenset()


def list_future_pods(cluster: ClusterCopy, omitted: Iterable[tuple[StoredObject, Kind]]) -> list[FuturePod]:
    """Return the pods that may need a node later, starting with the `omitted` pods. See `MAX_FUTURE_PODS`."""
    # The order decides which pod lacks room, so it must be the same before and after the change.
    waiting = sorted((item for item in omitted if item[1] in NEEDS_ROOM), key=lambda item: item[0].key)
    existing = (
        FuturePod(omission, stored.key, _make_schedulable(cluster, stored.get_object()), exists=True)
        for stored, omission in waiting[:MAX_FUTURE_PODS]
    )
    planned = chain(
        _iter_stopping_pods(cluster),
        _iter_waiting_replicas(cluster),
        _iter_job_pods(cluster),
        _iter_autoscaled_pods(cluster),
        _iter_scaled_job_pods(cluster),
    )
    return [*existing, *islice(planned if cluster.is_upstream else (), MAX_FUTURE_PODS)]


def count_shortages(
    cluster: ClusterCopy, pods: Iterable[FuturePod], algorithm: SchedulingAlgorithm
) -> Counter[Shortage]:
    """Count the pods that exceed a quota, or find no free room if `algorithm` schedules all in turn.

    The copy is not changed.
    """
    cache = algorithm.cache
    shortages: Counter[Shortage] = Counter()
    with cache.transaction():
        for future in pods:
            # A pod must not block its own replacement, through anti-affinity or a ReadWriteOncePod volume.
            if future.exists and (original := cache.get_assigned_pod(future.subject)):
                cache.forget(original)
            spec = cache.model.read_pod(future.pod, None).spec
            if not future.exists and _exceeds_quota(cluster, future.pod):
                shortages[Shortage(future.kind, future.subject)] += 1
            elif best := algorithm.select_node(spec):
                cache.assume(cache.new_pod(spec), best[1].name)
            else:
                outranks_others = spec.priority > min(cache.priorities, default=spec.priority)
                node, victims = (outranks_others and algorithm.find_preemption(spec)) or ("", ())
                for victim in victims:
                    cache.forget(cache.bindings.get_pods_on_node(node)[victim])
                if victims:
                    cache.assume(cache.new_pod(spec), node)
                # Omit the victims that are future pods themselves, because they have other names in every check.
                shortages[Shortage(future.kind, future.subject, frozenset(cache.pods.keys() & victims))] += 1
    return shortages


def _exceeds_quota(cluster: ClusterCopy, pod: JsonObject) -> bool:
    for stored in cluster.store.list(QUOTAS, pod["metadata"]["namespace"]):
        quota = stored.get_object()
        hard = parse_hard_limits(quota)
        used = parse_resource_list(get_nested(quota, "status.used"))
        requested = compute_scoped_usage(quota.get("spec") or {}, hard, PODS, pod)
        if any(used.get(name, ZERO).nanos + amount.nanos > hard[name].nanos for name, amount in requested.items()):
            return True
    return False


def _make_schedulable(cluster: ClusterCopy, pod: JsonObject) -> JsonObject:
    """Return a pod without the fields and volumes that keep the default scheduler from looking for a node."""
    ignored = ("nodeName", "schedulerName", "schedulingGates")
    spec = {name: value for name, value in pod["spec"].items() if name not in ignored}
    if unbound := list_unbound_volumes(cluster, pod):
        spec["volumes"] = [volume for volume in spec["volumes"] if volume not in unbound]
    return {**pod, "spec": spec}


def _build_pod(cluster: ClusterCopy, key: str, template: JsonObject) -> JsonObject:
    namespace, _, name = key.partition("/")
    metadata = {**(template.get("metadata") or {}), "namespace": namespace, "name": name}
    pod = deepcopy({"metadata": metadata, "spec": template["spec"]})
    # Apply the defaults of a Pod, which a template does not get. They set a container's missing requests to its limits,
    # and the scheduler needs those requests.
    POD.strategy.set_defaults(pod)
    # The built-in admission plugins add default requests, overhead, a priority and a node selector. If one rejects the
    # pod, the cause may be an object that was not exported, so still check the pod's room.
    registry = cluster.registry
    request = WriteRequest(registry.table.get_by_group_resource(PODS), namespace, name, dry_run=True)
    plugins = registry.planner.get_plan(request.resource_type, CREATE).plugins
    with suppress(ApiError):
        plugins.mutate(pod, None, registry.build_write_context(request))
    return _make_schedulable(cluster, pod)


def _iter_stopping_pods(cluster: ClusterCopy) -> Iterator[FuturePod]:
    """Yield the pods that have stopped in the copy but may keep running for long, each restricted to its own node."""
    for pod in cluster.loaded.stopping_pods:
        node = pod["spec"]["nodeName"]
        if node in cluster.scope.failed_nodes or cluster.store.get_by_uid(pod["metadata"]["uid"]):
            continue
        twin = _make_schedulable(cluster, build_twin(pod))
        terms = [{"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}]
        required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}
        twin["spec"]["affinity"] = {"nodeAffinity": required}
        yield FuturePod("LongGracePeriod", get_pod_key(pod), twin)


def _iter_waiting_replicas(cluster: ClusterCopy) -> Iterator[FuturePod]:
    """Yield the pods that a StatefulSet creates only once an earlier replica, which is failing now, becomes ready."""
    store = cluster.store
    for stored in cluster.scope.list_active(STATEFUL_SETS):
        pods = list_workload_pods(store, stored)
        if any(pod.key in cluster.loaded.unusual_pods and pod.uid in cluster.loaded.frozen_pods for pod in pods):
            spec = stored.get_object()["spec"]
            for _ in range(spec.get("replicas", 1) - len(pods)):
                yield FuturePod("NoRoomForStatefulSet", stored.key, _build_pod(cluster, stored.key, spec["template"]))


def _iter_job_pods(cluster: ClusterCopy) -> Iterator[FuturePod]:
    """Yield the pods of each CronJob's next run and of each suspended Job."""
    for stored in (*cluster.store.list(CRON_JOBS), *cluster.store.list(JOBS)):
        spec = stored.get_object().get("spec") or {}
        is_cron_job = stored.group_resource == CRON_JOBS
        # Skip a suspended CronJob, which has no next run, and a Job that is not suspended, whose pods already exist.
        if is_cron_job == bool(spec.get("suspend")):
            continue
        job_spec = get_nested(spec, "jobTemplate.spec") if is_cron_job else spec
        yield from _iter_run(
            cluster, "NoRoomForCronJob" if is_cron_job else "NoRoomForSuspendedJob", stored.key, job_spec
        )


def _iter_scaled_job_pods(cluster: ClusterCopy) -> Iterator[FuturePod]:
    """Yield the pods of one Job for each of KEDA's ScaledJobs."""
    for obj in cluster.state.objects.get(SCALED_JOB_KEY, ()):
        namespace, name = get_object_key(obj)
        job = {"metadata": {"name": name}, "spec": get_nested(obj, "spec.jobTargetRef") or {}}
        manifest = Manifest({"apiVersion": "batch/v1", "kind": "Job", **job}, "the cluster", namespace or "default")
        try:
            spec = decode_existing(manifest, RESOURCE_TYPES["Job"])["spec"]
        except PreviewError:
            continue  # KEDA could not create such a Job either.
        yield from _iter_run(cluster, "NoRoomForScaledJob", f"{manifest.namespace}/{name}", spec)


def _iter_run(cluster: ClusterCopy, kind: Kind, key: str, job_spec: JsonObject) -> Iterator[FuturePod]:
    if get_nested(job_spec, "template.spec.containers"):
        pod = _build_pod(cluster, key, job_spec["template"])
        yield from repeat(FuturePod(kind, key, pod), job_spec.get("parallelism", 1))


def _iter_autoscaled_pods(cluster: ClusterCopy) -> Iterator[FuturePod]:
    """Yield the pods that each autoscaler has decided to add, or one pod if it can still scale up."""
    for stored in cluster.store.list(AUTOSCALERS):
        spec = stored.get_object()["spec"]
        resource_type = RESOURCE_TYPES.get(get_nested(spec, "scaleTargetRef.kind"))
        key = f"{stored.namespace}/{get_nested(spec, 'scaleTargetRef.name')}"
        target = cluster.store.get(resource_type.group_resource, key) if resource_type else None
        pods = list_workload_pods(cluster.store, target) if target else []
        if 0 < len(pods) < spec.get("maxReplicas", 0):
            desired = get_nested(stored.get_object(), "status.desiredReplicas") or 0
            for _ in range(max(1, desired - len(pods))):
                yield FuturePod("NoRoomForAutoscaler", stored.key, _make_schedulable(cluster, pods[0].get_object()))
        elif target and not pods and _scales_from_zero(stored.get_object()):
            template = get_nested(target.get_object(), "spec.template")
            if template and get_nested(target.get_object(), "spec.replicas") == 0:
                yield from repeat(
                    FuturePod("NoRoomForIdleWorkload", key, _build_pod(cluster, key, template)),
                    spec.get("minReplicas") or 1,
                )


def _scales_from_zero(autoscaler: JsonObject) -> bool:
    """Return whether something wakes the target of a HorizontalPodAutoscaler, which zero replicas usually turn off.

    KEDA starts the first pod itself. It keeps an autoscaler for each ScaledObject, so those need not be read.
    """
    owners = autoscaler["metadata"].get("ownerReferences") or ()
    return autoscaler["spec"].get("minReplicas") == 0 or any(owner.get("kind") == "ScaledObject" for owner in owners)
