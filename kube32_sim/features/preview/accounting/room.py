"""Check whether there is room for existing pods that a real cluster may schedule later, unlike the copy."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.accounting.omissions import NEEDS_ROOM, Omission, list_unbound_volumes
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.scheduler.interface import SchedulingAlgorithm
from kube32_sim.storage.objects import StoredObject

# At most this many pods are checked for room. Each costs a scheduling cycle, and `--survive` repeats the check for
# every node.
MAX_FUTURE_PODS = 100


class FuturePod(NamedTuple):
    """An existing pod as the scheduler may see it later."""

    omission: Omission
    key: str
    pod: JsonObject


class Shortage(NamedTuple):
    """A future pod's lack of room. `victims` has the keys of the pods that it would preempt, if that helps."""

    omission: Omission
    key: str
    victims: frozenset[str] = frozenset()


def list_future_pods(cluster: ClusterCopy, omitted: Iterable[tuple[StoredObject, Omission]]) -> list[FuturePod]:
    """Return those of the `omitted` pods that may need a node later. See `MAX_FUTURE_PODS`."""
    # The order decides which pod lacks room, so it must be the same before and after the change.
    waiting = sorted((item for item in omitted if item[1] in NEEDS_ROOM), key=lambda item: item[0].key)
    return [
        FuturePod(omission, stored.key, _make_schedulable(cluster, stored.get_object()))
        for stored, omission in waiting[:MAX_FUTURE_PODS]
    ]


def count_shortages(pods: Iterable[FuturePod], algorithm: SchedulingAlgorithm) -> Counter[Shortage]:
    """Count the pods that find no free room if `algorithm` schedules all in turn. The copy is not changed."""
    cache = algorithm.cache
    shortages: Counter[Shortage] = Counter()
    with cache.transaction():
        for future in pods:
            # A pod must not block its own replacement, through anti-affinity or a ReadWriteOncePod volume.
            if original := cache.get_assigned_pod(future.key):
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


def _make_schedulable(cluster: ClusterCopy, pod: JsonObject) -> JsonObject:
    """Return a pod without the fields and volumes that keep the default scheduler from looking for a node."""
    ignored = ("nodeName", "schedulerName", "schedulingGates")
    spec = {name: value for name, value in pod["spec"].items() if name not in ignored}
    if unbound := list_unbound_volumes(cluster, pod):
        spec["volumes"] = [volume for volume in spec["volumes"] if volume not in unbound]
    return {**pod, "spec": spec}
