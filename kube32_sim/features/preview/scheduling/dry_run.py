"""Add and remove hypothetical pods in a scheduler cache. Searches use this, because a simulation is too slow."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

from kube32_sim.apimachinery.meta import get_revision
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.preview.scheduling.boards import find_node_type, is_running
from kube32_sim.features.preview.warnings import Warnings
from kube32_sim.kestrel.bindings import Pod
from kube32_sim.kestrel.filters import find_static_rejection_reason
from kube32_sim.kestrel.models import PodSpec, Request
from kube32_sim.options.nodes import DEFAULT_KUBELET_RULES, KubeletRules
from kube32_sim.scheduler.interface import SchedulingAlgorithm
from kube32_sim.scheduler.kestrel.translation.unsupported import FieldProblem

if TYPE_CHECKING:
    from kube32_sim.kubelet.pods.ledger import ResourceLedger
    from kube32_sim.kubelet.state.grant import ResourceGrant


class BoundPod(NamedTuple):
    """A pod on a node of a simulation.

    Attributes:
        entry: The pod's binding in the cache.
        ignored: Unsupported constraints that matter only if the pod is rescheduled.
    """

    obj: JsonObject
    node: str
    entry: Pod
    ignored: Sequence[FieldProblem] = ()


class Batch(NamedTuple):
    """The pods that got room, and the others, each with the rejection that `schedule` returns."""

    placed: list[BoundPod]
    refused: list[tuple[JsonObject, str]]


class DryRunScheduler:
    """A scheduling algorithm, and the kubelets' resource ledgers, with hypothetical pods.

    A `cache.transaction()` rolls back `add` and `remove`.

    Args:
        algorithm: Holds the initial state.
        warnings: What the algorithm ignores in the initial state. Searches add their own.
        list_existing: Lists the initially bound pods, oldest first. Called on demand.
        kubelet_nodes: The Nodes whose kubelets can reject a pod, by name.
        rules: Those of the kubelets.
    """

    def __init__(
        self,
        algorithm: SchedulingAlgorithm,
        warnings: Warnings,
        list_existing: Callable[[], Iterable[BoundPod]],
        kubelet_nodes: Mapping[str, JsonObject],
        *,
        rules: KubeletRules = DEFAULT_KUBELET_RULES,
    ) -> None:
        self.rules = rules
        self.algorithm = algorithm
        self.cache = algorithm.cache
        self.table = algorithm.cache.table
        self.policy = self.cache.model.policy
        self.resources = self.cache.model.resources
        self.kubelet_nodes = kubelet_nodes
        self.warnings = warnings
        self.list_existing = list_existing
        self._ledgers: dict[str, ResourceLedger | None] = {}
        self._grants: dict[Pod, ResourceGrant] = {}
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
        if rejection := self.find_kubelet_rejection(obj, best[1].name):
            return rejection
        pod = BoundPod(obj, best[1].name, self.cache.new_pod(spec))
        self.add(pod)
        return pod

    def schedule_in_turn(self, pods: Iterable[JsonObject], *, max_refused: int | None = 1) -> Batch:
        """Schedule pods like `schedule`, and stop once `max_refused` of them have got no room."""
        batch = Batch([], [])
        for obj in pods:
            result = self.schedule(obj)
            if isinstance(result, BoundPod):
                batch.placed.append(result)
                continue
            batch.refused.append((obj, result))
            if len(batch.refused) == max_refused:
                break
        return batch

    def add(self, pod: BoundPod) -> None:
        self.cache.assume(pod.entry, pod.node)
        self._grant(pod)
        self.cache.on_rollback(self._release, pod)

    def remove(self, pod: BoundPod) -> None:
        self.cache.forget(pod.entry)
        self._release(pod)
        self.cache.on_rollback(self._grant, pod)

    def find_kubelet_rejection(self, obj: JsonObject, node: str) -> str:
        """Return why the kubelet of a node would not start a pod, or ""."""
        ledger = self._get_ledger(node)
        result = ledger.check(obj, self.kubelet_nodes[node]) if ledger else ()
        return "" if isinstance(result, tuple) else f"{node} rejects the pod: {result.summary}"

    def _get_ledger(self, node: str) -> ResourceLedger | None:
        """Return a node's ledger, which starts with its existing pods, or None if the node admits every pod."""
        if node in self.kubelet_nodes and node not in self._ledgers:
            from kube32_sim.kubelet.board.ledger import BoardLedger
            from kube32_sim.kubelet.platforms import select_platform

            pods = self.existing_pods.get(node, ())
            node_type = find_node_type(self.kubelet_nodes[node], (pod.obj for pod in pods if is_running(pod.obj)))
            self._ledgers[node] = select_platform(node_type, self.rules).create_ledger() if node_type else None
            get_sort_key = BoardLedger.get_restore_sort_key
            for pod in sorted(pods, key=lambda pod: (not is_running(pod.obj), get_sort_key(pod.obj))):
                self._grant(pod)
        return self._ledgers.get(node)

    def _grant(self, pod: BoundPod) -> None:
        if ledger := self._get_ledger(pod.node):
            node = self.kubelet_nodes[pod.node]
            result = ledger.restore(pod.obj, node) if is_running(pod.obj) else ledger.check(pod.obj, node)
            # A result other than a tuple is a rejection, and a pod that its kubelet rejects uses no resources.
            if isinstance(result, tuple):
                self._grants[pod.entry] = result
                ledger.add(result)

    def _release(self, pod: BoundPod) -> None:
        if (ledger := self._get_ledger(pod.node)) and pod.entry in self._grants:
            ledger.remove(self._grants.pop(pod.entry))

    @contextmanager
    def override_node(self, obj: JsonObject) -> Iterator[None]:
        """Apply the cordon, taints and conditions of a modified Node until the block exits."""
        with self.cache.transaction():
            if self.algorithm.has_plugin_filters:
                self.cache.put_node(obj, get_revision(obj))
            else:
                record = self.cache.model.read_node(obj)
                self.cache.restrict_node(record.name, record.unschedulable_reason, record.taints)
            yield

    def iter_feasible_nodes(self, obj: JsonObject) -> Iterator[str]:
        """Yield the nodes that pass both the filters and kubelet admission."""
        rejected = self.algorithm.run_filters(self.get_spec(obj), self.table.nodes.values())
        return (
            name for name in self.table.nodes if name not in rejected and not self.find_kubelet_rejection(obj, name)
        )

    def would_start(self, obj: JsonObject) -> bool:
        """Return whether a pod would start on the node that the algorithm selects for it, or would preempt others."""
        decision = self.algorithm.decide(self.get_spec(obj))
        return not self.find_kubelet_rejection(obj, decision.node) if decision.node else bool(decision.nominated)

    def can_run(self, obj: JsonObject) -> bool:
        """Return whether at least one node could run a pod, allowing preemption if the algorithm supports it.

        The algorithm may select another node, so confirm the answer with `would_start` or in the copy.
        """
        spec = self.get_spec(obj)
        best = self.algorithm.select_node(spec)
        if best is None:
            return self.algorithm.find_preemption(spec) is not None
        return not self.find_kubelet_rejection(obj, best[1].name) or any(self.iter_feasible_nodes(obj))


def count_shortages(scheduler: DryRunScheduler, obj: JsonObject) -> dict[str, int]:
    """Count, per resource, the otherwise eligible nodes that have too little of it for a pod."""
    request = scheduler.get_request(obj)
    shortages = Counter[str]()
    if scheduler.algorithm.has_plugin_filters:
        by_node = scheduler.algorithm.list_shortages(scheduler.get_spec(obj))
        shortages.update(resource for name in scheduler.table.nodes for resource in by_node.get(name, ()))
        return dict(shortages.most_common())
    for node in scheduler.table.nodes.values():
        if not find_static_rejection_reason(scheduler.policy, request, node):
            insufficient = {index for index, minimum, _ in request.checks if minimum > node.free[index]}
            shortages.update(scheduler.resources[index] for index in insufficient)
    return dict(shortages.most_common())
