"""Hold the state of a Kestrel run, and apply the decisions of `selection` and `preemption` to it."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from kube32_sim.kestrel.affinity import build_affinity_filter
from kube32_sim.kestrel.bindings import Bindings, Pod, get_eviction_sort_key, get_reschedule_sort_key
from kube32_sim.kestrel.models import Node, PodSpec
from kube32_sim.kestrel.pending import PendingPods
from kube32_sim.kestrel.policies import KESTREL, SchedulingPolicy
from kube32_sim.kestrel.preemption import PreemptionEvaluator
from kube32_sim.kestrel.selection import NodePicker


class SubmitResult(NamedTuple):
    """The node that a submitted pod was bound to, and the pods that it preempted, in eviction order.

    A victim's `node` attribute is its new node, or None if it is now pending.
    """

    node: Node
    victims: tuple[Pod, ...] = ()


class Cluster:
    """Nodes, bound and pending pods, and the event log. Attributes are read-only for callers.

    Callers must check preconditions, such as that a name is unused or a pod exists.
    """

    def __init__(self, policy: SchedulingPolicy = KESTREL) -> None:
        self.policy = policy
        self._bindings = Bindings(policy)
        self.table = self._bindings.table
        self.affinity = self._bindings.affinity
        self.picker = NodePicker(self.table)
        self.pods: dict[str, Pod] = {}
        self.log: list[str] = []
        self.evictions = 0
        self._pending = PendingPods()
        self._binds = 0
        self._preemption = PreemptionEvaluator(self._bindings, self.picker)

    def get_pods_on_node(self, node: str) -> Mapping[str, Pod]:
        """Return the pods bound to a node, by name."""
        return self._bindings.get_pods_on_node(node)

    def list_pending(self) -> list[Pod]:
        """Return the evicted pods that are waiting for a node, by priority and then age."""
        return self._pending.list_in_order()

    def add_node(self, node: Node) -> None:
        self._bindings.put_node(node)
        self._pending.record_freed_room(node)

    def submit(self, name: str, spec: PodSpec) -> SubmitResult | None:
        """Bind a new pod, preempting if necessary and allowed. Return None, changing nothing, if it cannot fit."""
        pod = Pod(name, spec, self.affinity.get_info(spec))
        node = self.find_best_node(pod)
        if node is not None:
            self.pods[name] = pod
            self._bind(pod, node)
            return SubmitResult(node)
        if not (self.policy.preemption and spec.preempts):
            return None
        candidate = self._preemption.find_preemption(pod)
        if candidate is None:
            return None
        node, victims = candidate
        self.pods[name] = pod
        return SubmitResult(node, self._preempt(pod, node, victims))

    def delete(self, pod: Pod) -> None:
        if pod.node is not None:
            self._unbind(pod, pod.node)
        else:
            self._pending.remove(pod)
        del self.pods[pod.name]
        self.log.append(f"delete {pod.name}")

    def retry_pending(self) -> list[tuple[str, str]]:
        """Try to schedule each pending pod without preemption, and return the new (pod, node) name pairs."""
        placed = []
        for pod in self._pending.iter_attempts():
            node = self.find_best_node(pod)
            if node is not None:
                self._pending.remove(pod)
                self._bind(pod, node)
                placed.append((pod.name, node.name))
        return placed

    def find_best_node(self, pod: Pod) -> Node | None:
        """Return the feasible node with the highest score, or None."""
        best = self.picker.choose(
            pod.spec.request, build_affinity_filter(pod.affinity_info) if self.policy.affinity else None
        )
        return None if best is None else best[1]

    def _bind(self, pod: Pod, node: Node) -> None:
        if not pod.seq:
            self._binds += 1
            pod.seq = self._binds
        self._bindings.bind(pod, node)
        self._pending.record_change(pod)
        self.log.append(f"bind {pod.name} {node.name}")

    def _unbind(self, pod: Pod, node: Node) -> None:
        self._bindings.unbind(pod)
        self._pending.record_change(pod)
        self._pending.record_freed_room(node)

    def _preempt(self, pod: Pod, node: Node, victims: Iterable[Pod]) -> tuple[Pod, ...]:
        """Evict the victims, bind the pod, and reschedule the victims without preemption. Return the victims."""
        victims = sorted(victims, key=get_eviction_sort_key)
        for victim in victims:
            self._unbind(victim, node)
            self.log.append(f"evict {victim.name} {node.name} for {pod.name}")
        self.evictions += len(victims)
        self._bind(pod, node)
        for victim in sorted(victims, key=get_reschedule_sort_key):
            new_node = self.find_best_node(victim)
            if new_node is not None:
                self._bind(victim, new_node)
            else:
                self._pending.add(victim)
                self.log.append(f"pending {victim.name}")
        return tuple(victims)
