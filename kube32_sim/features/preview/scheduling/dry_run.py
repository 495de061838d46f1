"""Add and remove hypothetical pods in a scheduler cache, including kubelet admission."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cached_property
from typing import NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.scheduling.boards import KubeletAdmission, get_revision
from kube32_sim.kestrel.bindings import Pod
from kube32_sim.kestrel.filters import find_static_rejection_reason
from kube32_sim.kestrel.models import Amounts, PodSpec, Request
from kube32_sim.scheduler.interface import SchedulingAlgorithm
from kube32_sim.scheduler.kestrel.translation.affinity import ParsedTerm
from kube32_sim.scheduler.kestrel.translation.unsupported import FieldProblem
from kube32_sim.scheduler.kubernetes.algorithm import KubernetesAlgorithm


class BoundPod(NamedTuple):
    """A pod on a node of a simulation.

    Attributes:
        entry: The pod's binding in the cache.
        ignored: Unsupported constraints that matter only if the pod is rescheduled.
        unsupported_terms: Anti-affinity terms that the algorithm cannot evaluate.
    """

    obj: JsonObject
    node: str
    entry: Pod
    ignored: Sequence[FieldProblem] = ()
    unsupported_terms: Sequence[ParsedTerm] = ()


class DryRunScheduler:
    """A simulation that adds and removes hypothetical pods in a scheduling algorithm's cache.

    A `cache.transaction()` rolls back `add` and `remove`, including their effect on kubelet admission.

    Args:
        algorithm: Holds the initial state.
        admission: Predicts kubelet admission.
        warnings: Messages about the parts of the initial state that the simulation ignores.
        list_existing: Lists the initially bound pods, oldest first. Called on demand.
        pod_limits: Pod counts by node above which a preview warns.
    """

    def __init__(
        self,
        algorithm: SchedulingAlgorithm,
        admission: KubeletAdmission,
        warnings: Iterable[str],
        list_existing: Callable[[], Iterable[BoundPod]] = tuple,
        pod_limits: Mapping[str, int | None] | None = None,
    ) -> None:
        self.algorithm = algorithm
        self.cache = algorithm.cache
        self.table = algorithm.cache.table
        self.policy = self.cache.model.policy
        self.resources = self.cache.model.resources
        self.admission = admission
        self.is_upstream = isinstance(algorithm, KubernetesAlgorithm)  # Its filters go beyond `policy`.
        self.warnings = tuple(warnings)
        self.list_existing = list_existing
        self.pod_limits = pod_limits or {}
        self._specs: dict[int, tuple[JsonObject, PodSpec]] = {}

    @cached_property
    def existing_pods(self) -> Mapping[str, list[BoundPod]]:
        """The initially bound pods by node, oldest first."""
        by_node: dict[str, list[BoundPod]] = {}
        for pod in self.list_existing():
            by_node.setdefault(pod.node, []).append(pod)
        return by_node

    def get_spec(self, obj: JsonObject) -> PodSpec:
        """Return the scheduler's `PodSpec` for a Pod object, cached by object identity."""
        key = id(obj)
        if key not in self._specs:
            if len(self._specs) > 4096:
                self._specs.clear()
            self._specs[key] = obj, self.cache.model.read_pod(obj, None).spec
        return self._specs[key][1]

    def get_request(self, obj: JsonObject) -> Request:
        return self.get_spec(obj).request

    def schedule(self, obj: JsonObject) -> BoundPod | str:
        """Schedule a pod without preemption and return the resulting `BoundPod`.

        On failure, return a string instead: the kubelet's rejection message, or "" if no node fits.
        """
        spec = self.get_spec(obj)
        best = self.algorithm.select_node(spec)
        if best is None:
            return ""
        if rejection := self.admission.find_rejection_reason(obj, best[1].name):
            return rejection
        pod = BoundPod(obj, best[1].name, self.cache.new_pod(spec))
        self.add(pod)
        return pod

    def add(self, pod: BoundPod) -> None:
        self.cache.assume(pod.entry, pod.node)
        self.admission.add(pod.obj, pod.node)
        self.cache.on_rollback(self.admission.remove, pod.obj, pod.node)

    def remove(self, pod: BoundPod) -> None:
        self.cache.forget(pod.entry)
        self.admission.remove(pod.obj, pod.node)
        self.cache.on_rollback(self.admission.add, pod.obj, pod.node)

    @contextmanager
    def override_node(self, obj: JsonObject) -> Iterator[None]:
        """Apply the cordon, taints and conditions of a modified Node until the block exits."""
        with self.cache.transaction():
            if self.is_upstream:
                self.cache.put_node(obj, get_revision(obj))
            else:
                record = self.cache.model.read_node(obj)
                self.cache.restrict_node(record.name, record.unschedulable_reason, record.taints)
            yield

    def iter_feasible_nodes(self, obj: JsonObject) -> Iterator[str]:
        """Yield the nodes that pass both the filters and kubelet admission."""
        rejected = self.algorithm.run_filters(self.get_spec(obj), self.table.nodes.values())
        return (
            name
            for name in self.table.nodes
            if name not in rejected and not self.admission.find_rejection_reason(obj, name)
        )

    def can_run(self, obj: JsonObject) -> bool:
        """Return whether at least one node could run a pod, allowing preemption if the algorithm supports it."""
        spec = self.get_spec(obj)
        best = self.algorithm.select_node(spec)
        if best is None:
            return self.algorithm.find_preemption(spec) is not None
        return not self.admission.find_rejection_reason(obj, best[1].name) or any(self.iter_feasible_nodes(obj))


def count_shortages(scheduler: DryRunScheduler, obj: JsonObject) -> dict[str, int]:
    """Count, per resource, the otherwise eligible nodes that have too little of it for a pod."""
    request = scheduler.get_request(obj)
    shortages = Counter[str]()
    if scheduler.is_upstream:
        for reasons in scheduler.algorithm.run_filters(
            scheduler.get_spec(obj), scheduler.table.nodes.values()
        ).values():
            shortages.update(re.findall(r"(?:Insufficient|Too many) ([^,]+)", reasons))
        return dict(shortages.most_common())
    for node in scheduler.table.nodes.values():
        if not find_static_rejection_reason(scheduler.policy, request, node):
            insufficient = {index for index, minimum, _ in request.checks if minimum > node.free[index]}
            shortages.update(scheduler.resources[index] for index in insufficient)
    return dict(shortages.most_common())


def compute_resource_totals(
    scheduler: DryRunScheduler, names: Collection[str] | None = None
) -> tuple[Amounts, Amounts]:
    """Return the total capacity and the total free amount of each resource on schedulable nodes.

    If `names` is given, count only the schedulable nodes with those names.
    """
    nodes = [
        node
        for node in scheduler.table.nodes.values()
        if not node.unschedulable_reason and (names is None or node.name in names)
    ]
    indexes = range(len(scheduler.resources))
    capacity = tuple(sum(node.capacity[index] for node in nodes) for index in indexes)
    free = tuple(sum(max(0, node.free[index]) for node in nodes) for index in indexes)
    return capacity, free
