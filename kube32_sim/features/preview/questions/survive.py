"""Answer `--survive`: fail each node or zone in the copy, and find the pods that do not run again elsewhere."""

from collections import Counter, defaultdict
from collections.abc import AsyncIterator, Callable, Collection, Hashable, Iterable, Sequence
from dataclasses import dataclass

from kube32_sim.apimachinery.group_resources import BUDGETS
from kube32_sim.apimachinery.meta import get_controller_of, get_labels, get_name, get_namespaced_name, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.progress import ignore_progress
from kube32_sim.apis.core.pod.state import is_ready
from kube32_sim.features.preview.accounting.control_plane_hosts import ControlPlaneHosts
from kube32_sim.features.preview.accounting.new_pods import is_attached_to_one_node, list_persistent_volumes
from kube32_sim.features.preview.cluster_copy.node_failures import list_movable_pods
from kube32_sim.features.preview.cluster_copy.pod_roles import is_mirror_pod, list_budgets
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.questions.displacement import DisplacementCheck
from kube32_sim.features.preview.questions.equal_nodes import fingerprint_nodes
from kube32_sim.features.preview.questions.plans.steps import FailNodes
from kube32_sim.features.preview.questions.plans.trial import carry_out
from kube32_sim.features.preview.results import PreviewError
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.features.preview.warnings import Kind, Warnings
from kube32_sim.scheduler.cache import ZONE_LABEL

NODE = "node"


@dataclass(frozen=True, slots=True)
class DomainFailure:
    """The outcome of losing one node or zone.

    Attributes:
        moved: The number of the domain's pods that need a new node.
        stranded: The pods that do not run again, as `namespace/name`.
        preempted: The stranded pods that ran outside of the domain until they were preempted.
        stops_evictions: Kubernetes leaves pods on the failed nodes, whatever room the others have.
        control_plane: The domain's control-plane nodes, if the control plane stops without them.
    """

    domain: str
    nodes: tuple[str, ...]
    moved: int
    stranded: tuple[str, ...]
    preempted: tuple[str, ...] = ()
    stops_evictions: bool = False
    control_plane: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class FailureAnalysis:
    """The outcome of failing each node or zone in turn.

    Attributes:
        domain_type: `node` or `zone`.
        worst: The failure that stops the control plane, or else strands the most pods, or else moves the most. If
            failures limit `rounds`, this is the worst failure with one additional round placed.
        rounds: The most rounds of new pods that survive every failure. None if even zero rounds do not, or if capacity
            was not estimated.
        unbounded: No limit on the number of rounds was found.
        unplaced: Requested pods that do not fit even without a failure.
        is_workers_only: The cluster has control-plane nodes, and they were spared.
    """

    domain_type: str
    failures: tuple[DomainFailure, ...]
    worst: DomainFailure | None
    rounds: int | None = None
    unbounded: bool = False
    unplaced: tuple[str, ...] = ()
    is_workers_only: bool = False

    @property
    def loses_control_plane(self) -> bool:
        return any(failure.control_plane for failure in self.failures)

    @property
    def is_survivable(self) -> bool:
        strands_pods = any(failure.stranded for failure in self.failures)
        return not (self.unplaced or strands_pods or self.loses_control_plane)


def find_failure_domains(
    state: ClusterState, domain_type: str, warnings: Warnings, *, spared: Collection[str] = ()
) -> dict[str, tuple[str, ...]]:
    """Return the node names by failure domain, without the `spared` ones, and warn about nodes without a zone.

    Raises:
        PreviewError: Zones were requested, but no node has a zone label.
    """
    zones = {get_name(node): get_labels(node).get(ZONE_LABEL) for node in state.nodes}
    if domain_type == NODE:
        return {name: (name,) for name in sorted(zones) if name not in spared}
    by_zone: dict[str, list[str]] = {}
    for name, zone in zones.items():
        if zone and name not in spared:
            by_zone.setdefault(zone, []).append(name)
    if not any(zones.values()):
        raise PreviewError(f"--survive zone: no node has the label {ZONE_LABEL}")
    warnings.add(Kind.NODE_WITHOUT_ZONE, (name for name, zone in zones.items() if not zone and name not in spared))
    return {zone: tuple(nodes) for zone, nodes in sorted(by_zone.items())}


def find_worst_failure(failures: Sequence[DomainFailure]) -> DomainFailure | None:
    return min(
        failures,
        key=lambda failure: (not failure.control_plane, -len(failure.stranded), -failure.moved, failure.domain),
        default=None,
    )


async def analyze_failures(
    cluster: ClusterCopy,
    domain_type: str,
    progress: Callable[[int], object] = ignore_progress,
    *,
    spared: Collection[str] = (),
    stops_early: bool = False,
) -> FailureAnalysis:
    """Fail each node or zone in turn, except for the `spared` nodes.

    `progress` is called with the number of nodes after each failure. With `stops_early`, the first failure that
    strands a pod is the last.
    """
    failures = []
    async for failure in iter_failures(cluster, domain_type, spared=spared):
        failures.append(failure)
        progress(len(failure.nodes))
        if stops_early and failure.stranded:
            break
    return summarize_failures(domain_type, failures, spared)


def summarize_failures(domain_type: str, failures: Iterable[DomainFailure], spared: Collection[str]) -> FailureAnalysis:
    ordered = tuple(sorted(failures, key=lambda failure: failure.domain))
    return FailureAnalysis(domain_type, ordered, find_worst_failure(ordered), is_workers_only=bool(spared))


async def iter_failures(
    cluster: ClusterCopy, domain_type: str, *, spared: Collection[str], first: Sequence[str] = ()
) -> AsyncIterator[DomainFailure]:
    """Yield the outcome of each failure once it is undone, starting with those of the domains in `first`."""
    domains = find_failure_domains(cluster.capture_state(), domain_type, cluster.warnings, spared=spared)
    cluster.start_experiment()
    check = DisplacementCheck(cluster)
    control_plane = ControlPlaneHosts(cluster)
    static_pods = _group_static_pods(cluster.state)
    fingerprints = fingerprint_nodes(cluster) if domain_type == NODE else {}
    harmless: set[Hashable] = set()  # the fingerprints of the nodes whose failure left nothing to report
    for domain in filter(domains.__contains__, dict.fromkeys((*first, *domains))):
        nodes = domains[domain]
        pods = list_movable_pods(cluster, nodes)
        keys = tuple(map(get_namespaced_name, pods))
        if control_plane.would_stop(nodes):
            if components := control_plane.list_lost_components(nodes):
                cluster.warnings.add(Kind.CONTROL_PLANE_LOST, domain, components=", ".join(components))
            else:
                cluster.warnings.add(Kind.CONTROL_PLANE_NODES_LOST, domain)
            hosts = tuple(sorted(control_plane.names.intersection(nodes)))
            failure = DomainFailure(domain, nodes, len(pods), stranded=keys, control_plane=hosts)
        elif fingerprints.get(domain) in harmless:
            failure = DomainFailure(domain, nodes, len(pods), stranded=())
        else:
            warnings = list(cluster.warnings)
            stranded, stops_evictions = await _fail_nodes(cluster, check, nodes, pods)
            lost = (group[0] for group in static_pods if all(pod["spec"]["nodeName"] in nodes for pod in group))
            cluster.warnings.add(Kind.STATIC_POD_LOST, map(get_namespaced_name, lost))
            preempted = tuple(sorted(set(stranded).difference(keys)))
            failure = DomainFailure(
                domain, nodes, len(pods), stranded=tuple(stranded), preempted=preempted, stops_evictions=stops_evictions
            )
            if domain in fingerprints and not stranded and list(cluster.warnings) == warnings:
                harmless.add(fingerprints[domain])
        _note_broken_budgets(cluster, pods, domain)
        yield failure


async def _fail_nodes(
    cluster: ClusterCopy, check: DisplacementCheck, nodes: Sequence[str], pods: Sequence[JsonObject]
) -> tuple[list[str], bool]:
    """Fail the `nodes` of these `pods` in a trial. Return the keys of the stranded pods, and whether evictions stop."""
    if not pods and not cluster.backends.list_confined_to(nodes):
        return [], False
    async with cluster.trial(keep_warnings=True, starts_controllers=False):
        _note_attached_volumes(cluster, pods)
        unevicted = (await carry_out(cluster, [FailNodes(nodes)])).unevicted
        stranded = list(dict.fromkeys((*await check.find_stranded_pods(pods, nodes), *unevicted)))
    if not cluster.traits.unbinds_lost_pods:
        bare = (get_namespaced_name(pod) for pod in pods if get_controller_of(pod) is None)
        cluster.warnings.add(Kind.POD_NOT_RECREATED, (key for key in bare if key in stranded))
    return stranded, bool(unevicted)


def _group_static_pods(state: ClusterState) -> list[list[JsonObject]]:
    """Return the mirror pods, grouped by the name in their file. A kubelet appends its node's name to that name."""
    groups = defaultdict(list)
    for pod in filter(is_mirror_pod, state.pods):
        if node := get_nested(pod, "spec.nodeName"):
            groups[get_namespaced_name(pod).removesuffix(f"-{node}")].append(pod)
    return list(groups.values())


def _note_broken_budgets(cluster: ClusterCopy, pods: Iterable[JsonObject], domain: str) -> None:
    """Note the budgets that the loss of `pods` violates. A budget cannot stop that, but often stands for a quorum."""
    losses = Counter(budget.key for pod in filter(is_ready, pods) for budget in list_budgets(cluster.store, pod))
    for key, lost in losses.items():
        budget = cluster.store.get(BUDGETS, key)
        if budget and lost > (get_nested(budget.get_object(), "status.disruptionsAllowed") or 0):
            cluster.warnings.add(Kind.BUDGET_VIOLATED, key, lost_nodes=[domain])


def _note_attached_volumes(cluster: ClusterCopy, pods: Iterable[JsonObject]) -> None:
    for pod in pods:
        if any(is_attached_to_one_node(cluster.store, item) for item in list_persistent_volumes(cluster.store, pod)):
            cluster.warnings.add(Kind.VOLUME_DETACH, get_namespaced_name(pod))
