"""What becomes of pods when a node, or a zone, is lost: do they all fit on the rest?

Of a loss it is computed: the nodes take nothing any more, their pods are placed on the others one after the other,
highest priority first and of equal ones the oldest, and all other pods stay where they are.  Nobody is evicted.  Pods
of a DaemonSet, and those that a kubelet runs by itself, are lost with their node.

With a greedy choice fewer pods may have bad luck where more have not, so nothing here searches by halves: numbers are
tried from the largest down, each against every loss, and the first that survives all of them is the answer.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from kube32_controllers.util.pod_control import get_controller_ref

from kube32_sim.features.preview.capacity import CapacityPlanner
from kube32_sim.features.preview.placements import CandidatePod, ClusterState, PreviewError, format_names
from kube32_sim.features.preview.profiles import create_simulation
from kube32_sim.features.preview.simulation import BoundPod, SchedulingSimulation
from kube32_sim.kestrel.filters import static_ok
from kube32_sim.scheduler.cache import ZONE_LABEL
from kube32_sim.scheduler.translation.affinity import namespaced_name
from kube32_sim.scheduler.translation.unsupported import pinned_node

NODE, ZONE = "node", "zone"
_MIRROR = "kubernetes.io/config.mirror"


@dataclass(frozen=True, slots=True)
class DomainFailure:
    """domain: a node's name, or a zone's.  moved: how many pods need another place.  stranded: those without one."""

    domain: str
    nodes: tuple[str, ...]
    moved: int
    stranded: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class FailureAnalysis:
    """of: node or zone.  rounds: the largest number of complete rounds with which every loss is survived; None: not
    even without new pods, or that nothing was scaled.  unbounded: that no number was found that is not survived.

    losses: each of them, with that many new pods (or the wanted ones).  worst: of one round more where that is what
    fails; else of those losses; the one that strands most pods, then moves most, then by name.
    unplaced: wanted pods that fit nowhere even before a loss.
    """

    of: str
    losses: tuple[DomainFailure, ...]
    worst: DomainFailure | None
    rounds: int | None = None
    unbounded: bool = False
    unplaced: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()

    @property
    def survives(self) -> bool:
        return not self.unplaced and not any(loss.stranded for loss in self.losses)


def failure_domains(state: ClusterState, of: str) -> tuple[dict[str, tuple[str, ...]], list[str]]:
    """(nodes by domain, what to know).  Nodes without a zone are in none and cannot be lost with one.

    Raises PreviewError where no node is in a zone.
    """
    names = {node["metadata"]["name"]: (node["metadata"].get("labels") or {}).get(ZONE_LABEL) for node in state.nodes}
    if of == NODE:
        return {name: (name,) for name in sorted(names)}, []
    found: dict[str, list[str]] = {}
    for name, zone in names.items():
        if zone:
            found.setdefault(zone, []).append(name)
    if not found:
        raise PreviewError(f"--survive zone: no node has the label {ZONE_LABEL}")
    outside = [name for name, zone in names.items() if not zone]
    told = [f"no label {ZONE_LABEL} on node {format_names(outside)}: it is lost with no zone"] if outside else []
    return {zone: tuple(nodes) for zone, nodes in sorted(found.items())}, told


def estimate_resilient_capacity(
    planner: CapacityPlanner, of: str, progress: Callable[[int], object] = int
) -> FailureAnalysis:
    """How many of the rounds that fit also survive every loss; planner: after its answer."""
    domains, told = failure_domains(planner.state, of)
    analyzer = NodeFailureAnalyzer(
        planner.simulation, domains, [bound_pod for bound_pods in planner.rounds for bound_pod in bound_pods]
    )
    top, last = len(planner.rounds), None
    while analyzer.fails():
        progress(1)
        if not planner.rounds:
            losses = analyzer.losses()
            return FailureAnalysis(of, losses, _worst(losses), warnings=(*told, *analyzer.ignored_constraints()))
        last = planner.rounds.pop()
        analyzer.remove_pods(last)
    rounds, losses = len(planner.rounds), analyzer.losses()
    worst = _worst(losses)
    if last is not None:
        analyzer.restore_pods(last)
        worst = _worst(analyzer.losses())
        analyzer.remove_pods(last)
    unbounded = not planner.bounded and rounds == top
    return FailureAnalysis(of, losses, worst, rounds, unbounded, warnings=(*told, *analyzer.ignored_constraints()))


def analyze_failures(state: ClusterState, wanted: Sequence[CandidatePod], profile: str, of: str) -> FailureAnalysis:
    """Whether what is there and what is wanted survives every loss of one node or zone."""
    domains, told = failure_domains(state, of)
    simulation = create_simulation(state, profile, wanted)
    bound_pods, unplaced = list[BoundPod](), []
    for pod in wanted:
        bound_pod = simulation.schedule(pod.obj)
        if isinstance(bound_pod, str):
            unplaced.append(namespaced_name(pod.obj))
        else:
            bound_pods.append(bound_pod)
    analyzer = NodeFailureAnalyzer(simulation, domains, bound_pods)
    losses = analyzer.losses()
    warnings = (*simulation.warnings, *told, *analyzer.ignored_constraints())
    return FailureAnalysis(of, losses, _worst(losses), unplaced=tuple(unplaced), warnings=warnings)


def _worst(losses: Sequence[DomainFailure]) -> DomainFailure | None:
    return min(losses, key=lambda loss: (-len(loss.stranded), -loss.moved, loss.domain), default=None)


class NodeFailureAnalyzer:
    """Simulates the failure of each domain. `bound_pods` are the new pods, in placement order."""

    def __init__(
        self, simulation: SchedulingSimulation, domains: Mapping[str, tuple[str, ...]], bound_pods: Sequence[BoundPod]
    ) -> None:
        self._simulation, self._domains = simulation, domains
        self._likely_first = list(domains)
        self._new: dict[str, list[BoundPod]] = {}
        for bound_pod in bound_pods:
            self._new.setdefault(bound_pod.node, []).append(bound_pod)
        self._bound = CapacityBound(simulation, bound_pods)

    def remove_pods(self, bound_pods: Sequence[BoundPod]) -> None:
        """The pods that were placed last."""
        for bound_pod in reversed(bound_pods):
            self._simulation.remove(bound_pod)
            self._new[bound_pod.node].pop()
            self._bound.count(bound_pod, -1)

    def restore_pods(self, bound_pods: Sequence[BoundPod]) -> None:
        for bound_pod in bound_pods:
            self._simulation.add(bound_pod)
            self._new.setdefault(bound_pod.node, []).append(bound_pod)
            self._bound.count(bound_pod, 1)

    def fails(self) -> bool:
        """Whether some loss strands a pod; the one that did last is asked first, as it mostly does again."""
        if any(self._bound.is_short(nodes) for nodes in self._domains.values()):
            return True
        for place, domain in enumerate(self._likely_first):
            if self._simulate_failure(domain, enough=1).stranded:
                self._likely_first.insert(0, self._likely_first.pop(place))
                return True
        return False

    def losses(self) -> tuple[DomainFailure, ...]:
        return tuple(self._simulate_failure(domain) for domain in self._domains)

    def _simulate_failure(self, domain: str, enough: int = 0) -> DomainFailure:
        """All is as it was afterwards.  enough: so many stranded pods are all that is asked for; 0: all of them."""
        simulation, nodes = self._simulation, self._domains[domain]
        gone = sorted(self._movable(nodes), key=lambda bound_pod: -(bound_pod.obj["spec"].get("priority") or 0))
        stranded = []
        with simulation.cache.transaction():
            for bound_pod in gone:
                simulation.remove(bound_pod)
            for node in nodes:
                simulation.cache.restrict_node(node, "node(s) were lost", simulation.table.nodes[node].taints)
            for bound_pod in gone:
                if isinstance(simulation.schedule(bound_pod.obj), str):
                    stranded.append(namespaced_name(bound_pod.obj))
                    if len(stranded) == enough:
                        break
        return DomainFailure(domain, nodes, len(gone), tuple(stranded))

    def _movable(self, nodes: Sequence[str]) -> Iterator[BoundPod]:
        """Those that are there, oldest first, then the new ones."""
        for node in nodes:
            yield from filter(_is_movable, self._simulation.existing_pods.get(node, ()))
        for node in nodes:
            yield from filter(_is_movable, self._new.get(node, ()))

    def ignored_constraints(self) -> Iterator[str]:
        """What Kestrel does not look at when it finds new places for pods that are there."""
        found: dict[str, list[str]] = {}
        for bound_pod in self._movable([node for nodes in self._domains.values() for node in nodes]):
            for problem in map(str, bound_pod.ignored):
                found.setdefault(problem, []).append(namespaced_name(bound_pod.obj))
        for problem, names in found.items():
            yield f"new places of pod {format_names(names)} are found without {problem}"


class CapacityBound:
    """Tells cheaply of losses that cannot be survived: the new pods of a template ask for more than is free, in all, on
    the nodes that its selector and tolerations leave.  Says nothing where there is enough: it may lie in pieces.
    """

    def __init__(self, simulation: SchedulingSimulation, bound_pods: Sequence[BoundPod]) -> None:
        self._simulation = simulation
        self._counts: dict[int, Counter[str]] = {}
        self._eligible: dict[int, frozenset[str]] = {}
        self._amounts: dict[int, tuple[int, ...]] = {}
        for bound_pod in filter(_is_movable, bound_pods):
            key = id(bound_pod.obj)
            if key not in self._counts:
                request = simulation.request(bound_pod.obj)
                nodes = simulation.table.nodes.values()
                fit = frozenset(node.name for node in nodes if static_ok(simulation.policy, request, node))
                self._counts[key], self._eligible[key] = Counter(), fit
                self._amounts[key] = request.amounts
            self.count(bound_pod, 1)

    def count(self, bound_pod: BoundPod, by: int) -> None:
        if id(bound_pod.obj) in self._counts:
            self._counts[id(bound_pod.obj)][bound_pod.node] += by

    def is_short(self, lost: Sequence[str]) -> bool:
        nodes = self._simulation.table.nodes
        for key, counts in self._counts.items():
            number = sum(counts[name] for name in lost)
            if not number:
                continue
            left = [nodes[name].free for name in self._eligible[key].difference(lost)]
            for place, amount in enumerate(self._amounts[key]):
                if amount > 0 and sum(free[place] // amount for free in left if free[place] > 0) < number:
                    return True
        return False


def _is_movable(bound_pod: BoundPod) -> bool:
    metadata = bound_pod.obj["metadata"]
    owner = get_controller_ref(bound_pod.obj)
    of_the_node = owner is not None and owner.get("kind") == "DaemonSet"
    going = "deletionTimestamp" in metadata
    return not (
        of_the_node or going or _MIRROR in (metadata.get("annotations") or {}) or pinned_node(bound_pod.obj["spec"])
    )
