"""Find out what becomes of the pods that `--drain` or `--survive` takes from their nodes."""

from collections import Counter, defaultdict
from collections.abc import Collection, Sequence

from kube32_controllers.upstream.statefulset.identity import REVISION_LABEL

from kube32_sim.apimachinery.group_resources import JOBS, PODS
from kube32_sim.apimachinery.meta import get_conditions, get_controller_of, get_labels, get_namespaced_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.accounting.audit import Audit
from kube32_sim.features.preview.accounting.pod_fates import Fate, PodFates, classify_pods
from kube32_sim.features.preview.cluster_copy.change_log import find_workload
from kube32_sim.features.preview.cluster_copy.pod_roles import is_tied_to_node
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.questions.apply.containers import check_replacements
from kube32_sim.features.preview.questions.apply.placements import PlacementReporter, report_reasons
from kube32_sim.features.preview.questions.plans.races import REPLACEMENT_RACE
from kube32_sim.features.preview.questions.pod_order import find_replacement_race
from kube32_sim.features.preview.results import Workload
from kube32_sim.features.preview.warnings import Kind


class DisplacementCheck:
    """The check of one or more experiments that take nodes away. Create it before the first."""

    def __init__(self, cluster: ClusterCopy) -> None:
        self._cluster = cluster
        self._audit = Audit(cluster)
        self._watched: set[Workload] = set()

    async def find_stranded_pods(
        self, displaced: Sequence[JsonObject], nodes: Collection[str], evicted: Collection[str] = ()
    ) -> list[str]:
        """Return the keys of the pods that had to leave the `nodes`, or were preempted, and may not be replaced.

        `evicted` holds the keys of further pods that the answer names.
        """
        cluster = self._cluster
        log = cluster.experiment.log
        fates = classify_pods(cluster, displaced, nodes)
        uids = dict.fromkeys((*(pod["metadata"]["uid"] for pod in displaced), *log.preemptors))
        entries = [fates.affected[uid] for uid in uids if uid in fates.affected]
        stranded = [entry.pod for entry in entries if entry.fate is Fate.LOST]
        victims = (pod for pod in stranded if pod["metadata"]["uid"] in log.preemptors)
        cluster.warnings.add(Kind.VICTIM_STRANDED, map(get_namespaced_name, victims))
        # Two kinds of pod need no warning of their own: a pending replacement, because the answer lists the pod that it
        # replaces as stranded, and a DaemonSet or static pod of a lost node, which is expected to stop.
        workloads = {find_workload(cluster.store, pod) for pod in stranded}
        reported = {*evicted, *map(get_namespaced_name, (*displaced, *stranded))}
        for pod, fate in fates.affected.values():
            is_replacement = fate is Fate.NOT_PLACED and find_workload(cluster.store, pod) in workloads
            if is_replacement or (is_tied_to_node(pod) and pod["spec"].get("nodeName") in nodes):
                reported.add(get_namespaced_name(pod))
        self._audit.report(fates, reported)
        _note_caveats(cluster, displaced, nodes)
        race = find_replacement_race(cluster, uids, is_staggered=len(nodes) > 1)
        cluster.warnings.add(Kind.RACE, (workload.display_name for workload in race.workloads), race=REPLACEMENT_RACE)
        await self._watch_replacements(fates)
        if stranded:
            _report_reasons(cluster, stranded, nodes)
        # The copy has run one order only, in which the pods may have been lucky.
        if any(find_workload(cluster.store, entry.pod) in race.workloads for entry in entries):
            pods = [entry.pod for entry in sorted(entries, key=lambda entry: entry.fate is not Fate.LOST)]
            stranded = max(stranded, *(_select_pods(cluster, pods, outcome) for outcome in race.outcomes), key=len)
        return list(map(get_namespaced_name, stranded))

    async def _watch_replacements(self, fates: PodFates) -> None:
        """Run the scripts of the new pods, unless an earlier experiment has run those of their workload."""
        store = self._cluster.store
        pods = [pod for pod in fates.list_pods(Fate.PLACED) if find_workload(store, pod) not in self._watched]
        self._watched.update(find_workload(store, pod) for pod in pods)
        await check_replacements(self._cluster, pods)


def _select_pods(cluster: ClusterCopy, pods: Sequence[JsonObject], counts: Counter[Workload]) -> list[JsonObject]:
    """Return the first pods of each workload, as many as it has in `counts`."""
    by_workload = defaultdict(list)
    for pod in pods:
        by_workload[find_workload(cluster.store, pod)].append(pod)
    return [pod for workload, own in by_workload.items() for pod in own[: counts[workload]]]


def _report_reasons(cluster: ClusterCopy, stranded: Sequence[JsonObject], nodes: Collection[str]) -> None:
    """Record why the replacements of pods do not run, or the pods themselves if they were bound again."""
    reporter = PlacementReporter(cluster, {})
    remaining = filter(None, (cluster.store.get_by_uid(pod["metadata"]["uid"]) for pod in stranded))
    moved = (pod for pod in remaining if not pod.deleting and pod.get_field_value("spec.nodeName") not in nodes)
    report_reasons(cluster, (*map(reporter.describe_existing, moved), *reporter.list_placements()))


def _note_caveats(cluster: ClusterCopy, displaced: Sequence[JsonObject], nodes: Collection[str]) -> None:
    """Note what the user should know about the replacements, beyond whether they run."""
    for record in cluster.experiment.log.created.values():
        is_back = not record.is_deleted and record.latest.get_field_value("spec.nodeName") in nodes
        if is_back and not is_tied_to_node(record.admitted):
            cluster.warnings.add(Kind.REPLACEMENT_RETURNS, record.workload.display_name)
    for pod in displaced:
        key = get_namespaced_name(pod)
        successor = cluster.store.get(PODS, key)
        if successor is not None and successor.labels.get(REVISION_LABEL) != get_labels(pod).get(REVISION_LABEL):
            cluster.warnings.add(Kind.START_ASSUMED, key, assumption="the newer template of its StatefulSet works")
        owner = cluster.store.get_by_uid((get_controller_of(pod) or {}).get("uid", ""))
        for condition in get_conditions(owner.get_object()) if owner and owner.group_resource == JOBS else ():
            if condition["type"] in ("FailureTarget", "Failed"):
                cluster.warnings.add(Kind.JOB_FAILED, key, reason=condition.get("reason"))
