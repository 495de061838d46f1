"""Estimate how many more pods of one template, or of a mix of templates, fit in a cluster.

Pods are placed one at a time until one is unschedulable or is rejected by its kubelet. Preemption is
disabled, because replacing a pod does not add capacity. `analysis` finds the other limits by simulation.
"""

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import repeat
from math import gcd
from operator import sub

from kube32_sim.apimachinery.meta import get_name
from kube32_sim.apimachinery.util.progress import ignore_progress
from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.apis.kube32.memory import RUNTIME_OVERHEAD
from kube32_sim.features.preview.questions.board_overhead import check_board_overhead
from kube32_sim.features.preview.results import CandidatePod
from kube32_sim.features.preview.scheduling.dry_run import Batch, BoundPod, DryRunScheduler, count_shortages
from kube32_sim.features.preview.scheduling.kestrel_input import check_pod_limits
from kube32_sim.features.preview.scheduling.profiles import create_dry_run
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.kestrel.models import Amounts
from kube32_sim.scheduler.kestrel.translation.held_resources import HELD_INDEX
from kube32_sim.scheduler.kube32.model import POD_SLOTS, UNLIMITED_PODS

MAX_PODS = 50_000  # if this many pods fit, no limit is reported
# The search stops after this many rounds that consume no resources, because any number of such pods would fit.
_MAX_EMPTY_ROUNDS = 2


@dataclass(frozen=True, slots=True)
class Template:
    """A pod template and its requested replica count. `name` is like `Deployment/web` or `pod/web`."""

    name: str
    pod: CandidatePod
    count: int = 1


@dataclass(frozen=True, slots=True)
class StopReason:
    """The reason why no more pods fit.

    Attributes:
        template: The template of the first pod that did not fit.
        rejection: The error of the kubelet or of admission, or "" if no node passed the filters.
        reasons: Number of nodes by their first failing filter.
        shortages: Number of otherwise eligible nodes by insufficient resource.
    """

    template: str
    rejection: str
    reasons: Mapping[str, int]
    shortages: Mapping[str, int]

    @property
    def limiting_factor(self) -> tuple[str, int]:
        """The most common limiting factor and the number of nodes that it affects.

        For a rejection by a kubelet or by admission, this is the error message and 1.
        """
        if self.rejection:
            return self.rejection, 1
        counts = self.shortages or self.reasons
        return max(counts.items(), key=lambda item: item[1]) if counts else ("no nodes", 0)


@dataclass(frozen=True, slots=True)
class ResourceUsage:
    """The capacity of one resource and its free amount before and after placement."""

    resource: str
    capacity: int
    free_before: int
    free_after: int


@dataclass(frozen=True, slots=True)
class CapacityEstimate:
    """A capacity estimate. Tuples of counts have one entry per template.

    Attributes:
        requested: The requested counts, or None if only the maximum was queried.
        fits: How many of the requested pods fit.
        per_round: The pods in one round: the requested counts divided by their greatest common divisor.
        rounds: Number of complete rounds that fit, or None if no limit was found.
        nodes, usage, by_node: Pods per node, total usage and usage per node. They describe the cluster with the
            requested pods placed, or with all complete rounds placed if `requested` is None.
        tried: Number of pods placed in complete rounds.
    """

    profile: str
    templates: tuple[Template, ...]
    requested: tuple[int, ...] | None
    fits: tuple[int, ...]
    per_round: tuple[int, ...]
    rounds: int | None
    stop_reason: StopReason | None
    nodes: Mapping[str, tuple[int, ...]]
    usage: tuple[ResourceUsage, ...]
    by_node: Mapping[str, tuple[ResourceUsage, ...]]
    tried: int

    @property
    def additional_pods(self) -> tuple[int, ...] | None:
        """The number of pods per template in all complete rounds, or None if no limit was found."""
        return None if self.rounds is None else tuple(count * self.rounds for count in self.per_round)


class CapacityPlanner:
    """Estimator that measures spare capacity by scheduling hypothetical pods until one does not fit.

    Pods are placed in rounds. A round is the smallest set of pods that has the templates' requested ratio. After
    `fill`, `rounds` holds the pods of each complete round.
    """

    def __init__(
        self,
        state: ClusterState,
        templates: Sequence[Template],
        profile: str,
        progress: Callable[[int], object] = ignore_progress,
    ) -> None:
        self.state = state
        self.templates = tuple(templates)
        self.scheduler: DryRunScheduler = create_dry_run(state, profile, [template.pod for template in templates])
        self._progress = progress
        self._free_before = _compute_free_by_node(self.scheduler)
        divisor = gcd(*(template.count for template in templates))
        self.per_round = tuple(template.count // divisor for template in templates)
        self.rounds: list[list[BoundPod]] = []
        self.stop_reason: StopReason | None = None
        self.bounded = True
        self._limit: tuple[int, StopReason] | None = None

    def limit_rounds(self, rounds: int, reason: StopReason) -> None:
        """Make `fill` stop after this many rounds, because of something that the scheduler does not see."""
        self._limit = rounds, reason

    def estimate(self, *, mix: bool) -> CapacityEstimate:
        """Compute the capacity estimate, leaving all complete rounds placed in the scheduler.

        With `mix`, also report how many of each template's requested replicas fit.
        """
        fits: tuple[int, ...] = ()
        bound_pods: list[BoundPod] = []
        if mix:
            with self.scheduler.cache.transaction():
                bound_pods, fits = self._place_candidates()
                summary = self._summarize(bound_pods)
        self.fill()
        counted = [bound_pod for bound_pods in self.rounds for bound_pod in bound_pods]
        if not mix:
            summary = self._summarize(counted)
        nodes, usage, by_node = summary
        self._check_nodes(counted or bound_pods)
        return CapacityEstimate(
            self.scheduler.policy.name,
            self.templates,
            tuple(template.count for template in self.templates) if mix else None,
            fits,
            self.per_round,
            len(self.rounds) if self.bounded else None,
            self.stop_reason,
            nodes,
            usage,
            by_node,
            sum(map(len, self.rounds)),
        )

    def _place_candidates(self) -> tuple[list[BoundPod], tuple[int, ...]]:
        """Place each template's requested pods, moving to the next template as soon as a pod does not fit.

        Return the placed pods and the number placed for each template.
        """
        bound_pods = list[BoundPod]()
        fits = []
        for template in self.templates:
            placed, _ = self._place(template, min(template.count, MAX_PODS))
            bound_pods += placed
            fits.append(len(placed))
        return bound_pods, tuple(fits)

    def fill(self) -> None:
        """Schedule rounds of pods until a pod does not fit, and roll back that incomplete round.

        If `MAX_PODS` is reached or the pods consume no capacity, stop and set `bounded` to False.
        """
        size = sum(self.per_round)
        while (len(self.rounds) + 1) * size <= MAX_PODS:
            if self._limit is not None and len(self.rounds) == self._limit[0]:
                self.stop_reason = self._limit[1]
                return
            bound_pods = self._place_round()
            if bound_pods is None:
                return
            self.rounds.append(bound_pods)
            is_unlimited = self._limit is None and len(self.rounds) == _MAX_EMPTY_ROUNDS
            if is_unlimited and not any(map(self._consumes_capacity, bound_pods)):
                break
        self.bounded = False

    def _place_round(self) -> list[BoundPod] | None:
        bound_pods: list[BoundPod] = []
        for template, count in zip(self.templates, self.per_round, strict=True):
            placed, refused = self._place(template, count)
            bound_pods += placed
            if refused:
                ((_, rejection),) = refused
                self.stop_reason = self._build_stop_reason(template, rejection)
                for bound_pod in reversed(bound_pods):
                    self.scheduler.remove(bound_pod)
                return None
        return bound_pods

    def _place(self, template: Template, count: int) -> Batch:
        batch = self.scheduler.schedule_in_turn(repeat(template.pod.obj, count))
        self._progress(len(batch.placed))
        return batch

    def _consumes_capacity(self, pod: BoundPod) -> bool:
        if self.scheduler.algorithm.follows_linux_kubelet or pod.node in self.scheduler.kubelet_nodes:
            return True  # kube-scheduler counts pods, and a board charges memory even to a pod that requests none.
        spec = pod.entry.spec
        # Every pod has a charge, so only the amounts before it tell whether the pod requests something.
        return any(spec.request.amounts[: HELD_INDEX.memory]) or bool(spec.anti_terms)

    def _build_stop_reason(self, template: Template, rejection: str) -> StopReason:
        obj = template.pod.obj
        if rejection:
            return StopReason(template.name, rejection, {}, {})
        reasons = self.scheduler.algorithm.count_rejections(self.scheduler.get_spec(obj))
        return StopReason(template.name, "", dict(reasons.most_common()), count_shortages(self.scheduler, obj))

    def _summarize(
        self, bound_pods: Sequence[BoundPod]
    ) -> tuple[dict[str, tuple[int, ...]], tuple[ResourceUsage, ...], dict[str, tuple[ResourceUsage, ...]]]:
        """Return the pod counts by node and template, the total usage, and the usage by node."""
        indexes = {id(template.pod.obj): index for index, template in enumerate(self.templates)}
        counts = Counter((bound_pod.node, indexes[id(bound_pod.obj)]) for bound_pod in bound_pods)
        names = sorted({bound_pod.node for bound_pod in bound_pods})
        nodes = {name: tuple(counts[name, index] for index in range(len(self.templates))) for name in names}
        free_after = _compute_free_by_node(self.scheduler)
        if self.state.is_strict and not self.state.firmware.sets_overhead:
            self._subtract_runtime(bound_pods, free_after)
        by_node = {name: self._compute_usage([name], free_after) for name in sorted(self.scheduler.table.nodes)}
        return nodes, self._compute_usage(list(by_node), free_after), by_node

    def _subtract_runtime(self, bound_pods: Sequence[BoundPod], free: dict[str, Amounts]) -> None:
        """Lower the free memory of boards by the Wasm runtime of the new pods, which the scheduler does not count."""
        boards = {name for name, node in self.scheduler.kubelet_nodes.items() if reports_free_resources(node)}
        overhead = [RUNTIME_OVERHEAD if resource == "memory" else 0 for resource in self.scheduler.resources]
        for pod in bound_pods:
            if pod.node in boards:
                free[pod.node] = tuple(map(sub, free[pod.node], overhead))

    def _compute_usage(self, names: Sequence[str], free_after: Mapping[str, Amounts]) -> tuple[ResourceUsage, ...]:
        """Return the total usage of those of the nodes that are schedulable."""
        nodes = self.scheduler.table.nodes
        names = [name for name in names if not nodes[name].unschedulable_reason]
        return tuple(
            ResourceUsage(
                resource,
                capacity=sum(nodes[name].capacity[index] for name in names),
                free_before=sum(self._free_before[name][index] for name in names),
                free_after=max(0, sum(free_after[name][index] for name in names)),
            )
            for index, resource in self._limited_resources
        )

    @cached_property
    def _limited_resources(self) -> Sequence[tuple[int, str]]:
        """The scheduler's resources with their indexes, without the number of pods if a node has no limit for it."""
        nodes = self.scheduler.table.nodes.values()
        return [
            (index, resource)
            for index, resource in enumerate(self.scheduler.resources)
            if resource != POD_SLOTS or all(node.capacity[index] != UNLIMITED_PODS for node in nodes)
        ]

    def _check_nodes(self, bound_pods: Sequence[BoundPod]) -> None:
        """Warn about the nodes whose real kubelets would not run all the pods that the scheduler gave them."""
        scheduler = self.scheduler
        used = {bound_pod.node for bound_pod in bound_pods}
        check_pod_limits(
            (node for node in self.state.nodes if get_name(node) in used), scheduler.cache, scheduler.warnings
        )
        if self.state.is_strict or self.state.firmware.sets_overhead:
            return  # The copy, whose kubelets count the overhead, confirms the count.
        check_board_overhead(
            ((bound_pod.node, bound_pod.obj) for bound_pod in bound_pods),
            scheduler.kubelet_nodes.get,
            lambda node: (pod.obj for pod in scheduler.existing_pods.get(node, ())),
            scheduler.warnings,
        )


def _compute_free_by_node(scheduler: DryRunScheduler) -> dict[str, Amounts]:
    return {name: tuple(max(0, amount) for amount in node.free) for name, node in scheduler.table.nodes.items()}
