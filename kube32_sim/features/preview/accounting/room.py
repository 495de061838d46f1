"""Check whether there is room for the pods that a real cluster may schedule later, unlike the copy."""

from collections import Counter
from collections.abc import Iterable, Iterator
from itertools import chain, islice, repeat
from typing import NamedTuple

from kube32_sim.apimachinery.group_resources import CRON_JOBS, JOBS, STATEFUL_SETS
from kube32_sim.apimachinery.meta import get_namespaced_name, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.accounting.omissions import NEEDS_ROOM, Omission, list_unbound_volumes
from kube32_sim.features.preview.cluster_copy.change_log import list_workload_pods
from kube32_sim.features.preview.cluster_copy.pod_templates import build_template_pod
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.cluster_copy.stand_ins import build_twin
from kube32_sim.scheduler.interface import SchedulingAlgorithm
from kube32_sim.storage.objects import StoredObject

# At most this many existing pods are checked for room, and as many that do not exist yet, such as those of a CronJob's
# next run. Each costs a scheduling cycle, and `--survive` repeats the check for every node.
MAX_FUTURE_PODS = 100


class FuturePod(NamedTuple):
    """A pod as the scheduler may see it later. `key` is its own or, if it does not exist yet, its workload's."""

    omission: Omission
    key: str
    pod: JsonObject
    exists: bool = False


class Shortage(NamedTuple):
    """A future pod's lack of room. `victims` has the keys of the pods that it would preempt, if that helps."""

    omission: Omission
    key: str
    victims: frozenset[str] = frozenset()


def list_future_pods(
    cluster: ClusterCopy, omitted: Iterable[tuple[StoredObject, Omission]], *, with_jobs: bool = True
) -> list[FuturePod]:
    """Return the pods that will need a node later, starting with the `omitted` pods. See `MAX_FUTURE_PODS`."""
    # The order decides which pod lacks room, so it must be the same before and after the change.
    waiting = sorted((item for item in omitted if item[1] in NEEDS_ROOM), key=lambda item: item[0].key)
    existing = [
        FuturePod(omission, stored.key, make_schedulable(cluster, stored.get_object()), exists=True)
        for stored, omission in waiting[:MAX_FUTURE_PODS]
    ]
    job_pods = _iter_job_pods(cluster) if with_jobs else ()
    planned = chain(_iter_stopping_pods(cluster), _iter_waiting_replicas(cluster), job_pods)
    return [*existing, *islice(planned if cluster.traits.has_upstream_workloads else (), MAX_FUTURE_PODS)]


def count_shortages(pods: Iterable[FuturePod], algorithm: SchedulingAlgorithm) -> Counter[Shortage]:
    """Count the pods that find no free room if `algorithm` schedules all in turn. The copy is not changed."""
    cache = algorithm.cache
    shortages: Counter[Shortage] = Counter()
    with cache.transaction():
        for future in pods:
            # A pod must not block its own replacement, through anti-affinity or a ReadWriteOncePod volume.
            if future.exists and (original := cache.get_assigned_pod(future.key)):
                cache.forget(original)
            spec = cache.model.read_pod(future.pod, None).spec
            if best := algorithm.select_node(spec):
                cache.assume(cache.new_pod(spec), best[1].name)
            else:
                outranks_others = spec.priority > min(cache.priorities, default=spec.priority)
                node, victims = (outranks_others and algorithm.find_preemption(spec)) or ("", ())
                for victim in victims:
                    cache.forget(cache.bindings.get_pods_on_node(node)[victim])
                if victims:
                    cache.assume(cache.new_pod(spec), node)
                # Omit the victims that are future pods themselves, because they have other names in every check.
                shortages[Shortage(future.omission, future.key, frozenset(cache.pods.keys() & victims))] += 1
    return shortages


def make_schedulable(cluster: ClusterCopy, pod: JsonObject) -> JsonObject:
    """Return a pod without the fields and volumes that keep the default scheduler from looking for a node."""
    ignored = ("nodeName", "schedulerName", "schedulingGates")
    spec = {name: value for name, value in pod["spec"].items() if name not in ignored}
    if unbound := list_unbound_volumes(cluster, pod):
        spec["volumes"] = [volume for volume in spec["volumes"] if volume not in unbound]
    return {**pod, "spec": spec}


def _iter_stopping_pods(cluster: ClusterCopy) -> Iterator[FuturePod]:
    """Yield the pods that have stopped in the copy but may keep running for long, each restricted to its own node."""
    for pod in cluster.loaded.stopping_pods:
        node = pod["spec"]["nodeName"]
        if node in cluster.scope.failed_nodes or cluster.store.get_by_uid(pod["metadata"]["uid"]):
            continue
        twin = make_schedulable(cluster, build_twin(pod))
        terms = [{"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}]
        required = {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}
        twin["spec"]["affinity"] = {"nodeAffinity": required}
        yield FuturePod(Omission.STOPPING, get_namespaced_name(pod), twin)


def _iter_waiting_replicas(cluster: ClusterCopy) -> Iterator[FuturePod]:
    """Yield the pods that a StatefulSet creates only once an earlier replica, which is failing now, becomes ready."""
    store = cluster.store
    for stored in cluster.scope.list_active(STATEFUL_SETS):
        pods = list_workload_pods(store, stored)
        if any(pod.key in cluster.loaded.unusual_pods and pod.uid in cluster.loaded.frozen_pods for pod in pods):
            spec = stored.get_object()["spec"]
            pod = make_schedulable(cluster, build_template_pod(cluster, stored.key, spec["template"]))
            yield from repeat(FuturePod(Omission.WAITING_REPLICA, stored.key, pod), spec.get("replicas", 1) - len(pods))


def _iter_job_pods(cluster: ClusterCopy) -> Iterator[FuturePod]:
    """Yield the pods of each CronJob's next run and of each suspended Job."""
    for stored in (*cluster.store.list(CRON_JOBS), *cluster.store.list(JOBS)):
        spec = stored.get_object().get("spec") or {}
        is_cron_job = stored.group_resource == CRON_JOBS
        # Skip a suspended CronJob, which has no next run, and a Job that is not suspended, whose pods already exist.
        if is_cron_job == bool(spec.get("suspend")):
            continue
        job_spec = get_nested(spec, "jobTemplate.spec") if is_cron_job else spec
        if get_nested(job_spec, "template.spec.containers"):
            omission = Omission.CRON_JOB if is_cron_job else Omission.SUSPENDED_JOB
            pod = make_schedulable(cluster, build_template_pod(cluster, stored.key, job_spec["template"]))
            yield from repeat(FuturePod(omission, stored.key, pod), job_spec.get("parallelism", 1))
