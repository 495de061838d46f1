"""Put every pod of the copy into exactly one class, according to what the current experiment has done to it."""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from enum import Enum, auto
from typing import NamedTuple

from kube32_sim.apimachinery.meta import get_namespaced_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.accounting.omissions import Omission, list_omitted_pods
from kube32_sim.features.preview.cluster_copy.change_log import find_workload
from kube32_sim.features.preview.cluster_copy.pod_roles import describe_startup_problem, is_running_but_unready
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.storage.objects import StoredObject


class Fate(Enum):
    """What an experiment has done to a pod."""

    PLACED = auto()  # It is new or was pending, and now runs.
    NOT_PLACED = auto()  # It is new or has just got a node, and does not run.
    MOVED = auto()  # It ran before, and now it or a replacement runs.
    LOST = auto()  # It ran before, and nothing runs in its place.
    GONE = auto()  # It has been deleted, but was created only during the experiment or had ended before it.


class Entry(NamedTuple):
    """The fate of a pod that the experiment has affected."""

    pod: JsonObject
    fate: Fate


class PodFates(NamedTuple):
    """The pods by UID. Each pod is in at most one of the mappings, and is unchanged if it is in neither.

    Attributes:
        affected: The pods that the experiment has created, scheduled or deleted.
        left_out: The pods that the copy does not follow. There can be many, so they are not decoded.
    """

    affected: Mapping[str, Entry]
    left_out: Mapping[str, tuple[StoredObject, Omission]]

    def list_pods(self, *fates: Fate) -> list[JsonObject]:
        return [entry.pod for entry in self.affected.values() if entry.fate in fates]


def classify_pods(cluster: ClusterCopy, displaced: Sequence[JsonObject] = (), nodes: Collection[str] = ()) -> PodFates:
    """Classify the pods of a settled copy.

    Args:
        displaced: The pods that had to leave the `nodes`, as they were before the experiment.
        nodes: The drained or failed nodes. A pod on one of them does not count as running.
    """
    store = cluster.store
    log = cluster.experiment.log
    left_out = {pod.uid: (pod, omission) for pod, omission in list_omitted_pods(cluster)}
    affected = {}
    for uid in (*log.decisions, *log.created):
        stored = store.get_by_uid(uid)
        if stored is None or stored.deleting:
            continue
        if not _is_running(stored, nodes):
            affected[uid] = Entry(stored.get_object(), Fate.NOT_PLACED)
        elif uid not in left_out:
            affected[uid] = Entry(stored.get_object(), Fate.PLACED)
    # List the displaced pods first. Replacements are assigned in this dict's order, so if a workload has too few, they
    # go to the displaced pods before any other deleted pod.
    departed = {pod["metadata"]["uid"]: pod for pod in displaced}
    for uid, pod in log.deleted.items():
        if uid not in log.created and uid not in log.already_ended:
            departed.setdefault(uid, pod)
        elif uid not in left_out:
            affected[uid] = Entry(pod, Fate.GONE)
    for pod, is_replaced in _match_replacements(cluster, departed, nodes):
        affected[pod["metadata"]["uid"]] = Entry(pod, Fate.MOVED if is_replaced else Fate.LOST)
    return PodFates(affected, {uid: item for uid, item in left_out.items() if uid not in affected})


def _is_running(stored: StoredObject | None, nodes: Collection[str], *, may_be_unready: bool = False) -> bool:
    if stored is None or stored.deleting or stored.get_field_value("spec.nodeName") in ("", *nodes):
        return False
    pod = stored.get_object()
    return not describe_startup_problem(pod) or (may_be_unready and is_running_but_unready(pod))


def _match_replacements(
    cluster: ClusterCopy, departed: Mapping[str, JsonObject], nodes: Collection[str]
) -> Iterator[tuple[JsonObject, bool]]:
    """Yield each departed pod, and whether it or a new pod of its workload runs outside the `nodes`."""
    if not departed:
        return
    store = cluster.store
    # If a workload's departed pod was already unready, accept replacements that are unready too, because they leave the
    # workload no worse off.
    were_unready = {find_workload(store, pod) for pod in departed.values() if is_running_but_unready(pod)}
    running = [
        record
        for uid, record in cluster.experiment.log.created.items()
        if _is_running(store.get_by_uid(uid), nodes, may_be_unready=record.workload in were_unready)
    ]
    new_names = {record.latest.key for record in running}
    old_names = set(map(get_namespaced_name, departed.values()))
    unmatched = Counter(record.workload for record in running if record.latest.key not in old_names)
    for uid, pod in departed.items():
        workload = find_workload(store, pod)
        # Look for an exact match first: kube32 moves a pod to another node with the same UID, and a StatefulSet's
        # replacement has the same name. Any other pod uses up one of its workload's remaining new pods.
        has_moved = _is_running(store.get_by_uid(uid), nodes, may_be_unready=workload in were_unready)
        if has_moved or get_namespaced_name(pod) in new_names:
            yield pod, True
        else:
            unmatched[workload] -= 1
            yield pod, unmatched[workload] >= 0
