"""Answer `--survive`: fail each node or zone in the copy, and find the pods that do not run again elsewhere.

A failed node stops sending heartbeats. The controllers notice, taint it, evict its pods and replace them, and the node
remains in the cluster throughout. DaemonSet pods and static pods are lost with their node.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass

from kube32_controllers.common.util.pod_control import get_controller_ref

from kube32_sim.apimachinery.group_resources import JOBS, PODS
from kube32_sim.apimachinery.meta import get_conditions, get_labels, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.terminal import format_names
from kube32_sim.apis.core.pod.state import is_active
from kube32_sim.features.preview.cluster_copy.change_log import find_workload
from kube32_sim.features.preview.cluster_copy.owners import REVISION_LABEL
from kube32_sim.features.preview.cluster_copy.pod_roles import is_tied_to_node
from kube32_sim.features.preview.cluster_copy.running import RETRY_PERIOD, UNSETTLED_MESSAGE, ClusterCopy
from kube32_sim.features.preview.questions.apply.placements import describe_startup_problem, explain_missing_pods
from kube32_sim.features.preview.results import PreviewError
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.scheduler.cache import ZONE_LABEL, get_pod_key
from kube32_sim.storage.objects import StoredObject

NODE = "node"
DETECTION_PERIOD = 120.0  # seconds within which a silent node is tainted, even at the slowest eviction rate
MAX_TOLERATION = 3600  # seconds; a pod that tolerates a failed node for longer counts as stranded
_FENCING_WARNING = (
    "these pods are replaced only after their failed node is deleted or tainted node.kubernetes.io/out-of-service, "
    "which the preview assumes:"
)
_QUOTA_DELAY_WARNING = "a quota still counts the lost pods at first, which can delay their replacements by minutes"


@dataclass(frozen=True, slots=True)
class DomainFailure:
    """The outcome of losing one node or zone.

    `moved` is the number of pods that need a new node. `stranded` lists, as `namespace/name`, those that find none.
    """

    domain: str
    nodes: tuple[str, ...]
    moved: int
    stranded: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class FailureAnalysis:
    """The outcome of failing each node or zone in turn.

    Attributes:
        domain_type: `node` or `zone`.
        worst: The failure that strands the most pods, with ties broken by the number of moved pods. If failures limit
            `rounds`, this is the worst failure with one additional round placed.
        rounds: The most rounds of new pods that survive every failure. None if even zero rounds do not, or if capacity
            was not estimated.
        unbounded: No limit on the number of rounds was found.
        unplaced: Requested pods that do not fit even without a failure.
    """

    domain_type: str
    failures: tuple[DomainFailure, ...]
    worst: DomainFailure | None
    rounds: int | None = None
    unbounded: bool = False
    unplaced: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()

    @property
    def is_survivable(self) -> bool:
        return not self.unplaced and not any(failure.stranded for failure in self.failures)


def find_failure_domains(state: ClusterState, domain_type: str) -> tuple[dict[str, tuple[str, ...]], list[str]]:
    """Return the node names by failure domain, and warnings about nodes without a zone.

    Raises:
        PreviewError: Zones were requested, but no node has a zone label.
    """
    zones = {get_name(node): get_labels(node).get(ZONE_LABEL) for node in state.nodes}
    if domain_type == NODE:
        return {name: (name,) for name in sorted(zones)}, []
    by_zone: dict[str, list[str]] = {}
    for name, zone in zones.items():
        if zone:
            by_zone.setdefault(zone, []).append(name)
    if not by_zone:
        raise PreviewError(f"--survive zone: no node has the label {ZONE_LABEL}")
    warnings = []
    if unlabeled := [name for name, zone in zones.items() if not zone]:
        warnings.append(
            f"nodes without the label {ZONE_LABEL} are excluded from zone failures: {format_names(unlabeled)}"
        )
    return {zone: tuple(nodes) for zone, nodes in sorted(by_zone.items())}, warnings


def find_worst_failure(failures: Sequence[DomainFailure]) -> DomainFailure | None:
    return min(failures, key=lambda failure: (-len(failure.stranded), -failure.moved, failure.domain), default=None)


async def analyze_failures(
    cluster: ClusterCopy, domain_type: str, progress: Callable[[int], object] = int
) -> FailureAnalysis:
    """Fail each node or zone in turn. `progress` is called with the number of nodes after each failure."""
    domains, warnings = find_failure_domains(cluster.capture_state(), domain_type)
    summary = cluster.start_experiment()
    failures: list[DomainFailure] = []
    for domain, nodes in domains.items():
        pods = list_movable_pods(cluster, nodes)
        stranded = []
        if pods:
            async with cluster.trial(frozenset(nodes)) as experiment:
                experiment.notes = summary.notes  # One warning names the subjects of all failures.
                warnings += await _wait_for_recovery(cluster, nodes, pods)
                stranded = find_stranded_pods(cluster, pods, nodes)
                if stranded and not any(failure.stranded for failure in failures):  # One is enough to show the cause.
                    warnings += explain_missing_pods(cluster)
        for pod in pods if cluster.is_upstream else ():
            if get_controller_ref(pod) is None and get_pod_key(pod) in stranded:
                summary.note("pods without a controller are not recreated:", get_pod_key(pod))
        failures.append(DomainFailure(domain, nodes, len(pods), tuple(stranded)))
        progress(len(nodes))
    warnings += summary.list_warnings()
    return FailureAnalysis(domain_type, tuple(failures), find_worst_failure(failures), warnings=tuple(warnings))


def list_movable_pods(cluster: ClusterCopy, nodes: Iterable[str]) -> list[JsonObject]:
    pods = (pod.get_object() for node in nodes for pod in cluster.store.list_by_field(PODS, "spec.nodeName", node))
    return [pod for pod in pods if is_active(pod) and not is_tied_to_node(pod)]


async def _wait_for_recovery(cluster: ClusterCopy, nodes: Collection[str], pods: Sequence[JsonObject]) -> list[str]:
    """Let the controllers evict and replace the `pods` of the failed `nodes`, and return warnings."""
    experiment = cluster.experiment
    warnings = []
    tolerated = (item.get("tolerationSeconds") or 0 for pod in pods for item in pod["spec"].get("tolerations") or ())
    longest = min(max(tolerated, default=0), MAX_TOLERATION)
    await cluster.settle(DETECTION_PERIOD + longest, until=lambda: not list_movable_pods(cluster, nodes))
    # Without a kubelet, an evicted pod terminates forever. Most controllers do not wait for it.
    for pod in pods:
        stored = cluster.store.get_by_uid(pod["metadata"]["uid"])
        if stored is not None and stored.deleting and _waits_for_deletion(cluster, pod):
            await cluster.store.delete(PODS, stored.key, lambda current: None)
            if (get_controller_ref(pod) or {}).get("kind") not in (None, "ReplicaSet"):
                experiment.note(_FENCING_WARNING, stored.key)
    if experiment.log.denied_by_quota:
        # A quota stops charging for a terminating pod when its grace period ends.
        grace_periods = (pod["spec"].get("terminationGracePeriodSeconds", 30) for pod in pods)
        await cluster.settle(min(max(grace_periods), MAX_TOLERATION) + RETRY_PERIOD)
        warnings.append(_QUOTA_DELAY_WARNING)
    await cluster.settle()
    return warnings if experiment.is_settled else [*warnings, UNSETTLED_MESSAGE]


def _waits_for_deletion(cluster: ClusterCopy, pod: JsonObject) -> bool:
    """Return whether a pod's controller replaces it only after it is gone."""
    reference = get_controller_ref(pod)
    if reference is None:
        return cluster.requeues_standalone_pods
    owner = cluster.store.get_by_uid(reference["uid"])
    return (
        owner is None
        or cluster.has_absent_controller(pod)
        or reference["kind"] == "StatefulSet"
        or owner.get_object()["spec"].get("podReplacementPolicy") == "Failed"
    )


def find_stranded_pods(cluster: ClusterCopy, displaced: Sequence[JsonObject], nodes: Collection[str]) -> list[str]:
    """Return the pods that left `nodes`, or were preempted, in the current experiment and that nothing replaces.

    Caveats about the replacements are noted in the experiment.
    """
    store = cluster.store
    log = cluster.experiment.log
    _note_caveats(cluster, displaced, nodes)
    were_unready = {find_workload(store, pod) for pod in displaced if _is_running_but_unready(pod)}

    def is_running_elsewhere(stored: StoredObject | None) -> bool:
        if stored is None or stored.deleting or stored.get_field_value("spec.nodeName") in ("", *nodes):
            return False
        pod = stored.get_object()
        is_no_worse = _is_running_but_unready(pod) and find_workload(store, pod) in were_unready
        return is_no_worse or not describe_startup_problem(pod)

    running = [record for uid, record in log.created.items() if is_running_elsewhere(store.get_by_uid(uid))]
    same_names = {record.latest.key for record in running}
    lost = {pod["metadata"]["uid"]: pod for pod in displaced}
    lost |= {uid: pod for uid, pod in log.deleted.items() if uid in log.preemptors and uid not in log.created}
    lost_names = set(map(get_pod_key, lost.values()))
    replacements = Counter(record.workload for record in running if record.latest.key not in lost_names)
    stranded = []
    for uid, pod in lost.items():
        # kube32 moves the pod itself, and a StatefulSet reuses its name.
        if is_running_elsewhere(store.get_by_uid(uid)) or get_pod_key(pod) in same_names:
            continue
        workload = find_workload(store, pod)
        replacements[workload] -= 1
        if replacements[workload] < 0:
            stranded.append(get_pod_key(pod))
    return stranded


def _is_running_but_unready(pod: JsonObject) -> bool:
    return pod["status"].get("phase") == "Running" and bool(describe_startup_problem(pod))


def _note_caveats(cluster: ClusterCopy, displaced: Sequence[JsonObject], nodes: Collection[str]) -> None:
    """Note what the user should know about the replacements, beyond whether they run."""
    experiment = cluster.experiment
    for record in experiment.log.created.values():
        is_back = not record.is_deleted and record.latest.get_field_value("spec.nodeName") in nodes
        if is_back and not is_tied_to_node(record.admitted):
            experiment.note("replacements would return to the same nodes for", record.workload[1])
    for pod in displaced:
        key = get_pod_key(pod)
        if _is_running_but_unready(pod):
            experiment.note("assuming that a replacement becomes ready, unlike", key)
        successor = cluster.store.get(PODS, key)
        if successor is not None and successor.labels.get(REVISION_LABEL) != get_labels(pod).get(REVISION_LABEL):
            experiment.note("assuming that the newer template of its StatefulSet works for the replacement of", key)
        owner = cluster.store.get_by_uid((get_controller_ref(pod) or {}).get("uid", ""))
        for condition in get_conditions(owner.get_object()) if owner and owner.group_resource == JOBS else ():
            if condition["type"] in ("FailureTarget", "Failed"):
                experiment.note(f"a Job would fail with {condition.get('reason')} on losing", key)
