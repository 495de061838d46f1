"""Which pods are on which nodes, and everything that is derived from it.

A pod enters a node in `enter` and leaves it in `leave`, whatever the reason: there the nodes' figures, the affinity
counts and the pods of the node are kept true together.
"""

from __future__ import annotations

from dataclasses import dataclass

from kube32_sim.kestrel.affinity import AffinityIndex, PodAffinityInfo
from kube32_sim.kestrel.models import Node, PodSpec
from kube32_sim.kestrel.nodes import NodeTable
from kube32_sim.kestrel.policies import SchedulingPolicy


@dataclass(slots=True, eq=False)
class Pod:
    """A pod that a cluster knows: bound where it has a node, else pending.

    relations: what its labels and terms mean among the cluster's pods.  seq: order of first binds; 0 before the first.
    """

    name: str
    spec: PodSpec
    relations: PodAffinityInfo
    seq: int = 0
    node: Node | None = None


def cheapest_first(pod: Pod) -> tuple[int, int]:
    """Order in which preemption removes pods: lowest priority first, of those the newest."""
    return pod.spec.priority, -pod.seq


def highest_priority_first(pod: Pod) -> tuple[int, int]:
    """Order in which pods get their place back or a new one: highest priority first, of those the oldest."""
    return -pod.spec.priority, pod.seq


def eviction_order(pod: Pod) -> tuple[int, int]:
    """Order in which victims go: lowest priority first, of those the oldest."""
    return pod.spec.priority, pod.seq


class Bindings:
    """table: the nodes, with what pods leave free.  affinity: who is bound where, as far as affinity asks."""

    def __init__(self, policy: SchedulingPolicy) -> None:
        self.table = NodeTable(policy)
        self.affinity = AffinityIndex()
        self._pods_on: dict[str, dict[str, Pod]] = {}
        self._sorted_pods: dict[str, list[Pod]] = {}

    def add_node(self, node: Node) -> None:
        self.table.put(node)
        self._pods_on[node.name] = {}

    def put_node(self, node: Node) -> None:
        """Add a node with all that it has free, or let it take the place, and the pods, of the one of its name.

        The zone has to be the same: of another one the pods have to leave first.
        """
        pods = self._pods_on.setdefault(node.name, {}).values()
        for pod in pods:
            pod.node = node
        if pods:
            used = map(sum, zip(*[pod.spec.request.amounts for pod in pods], strict=True))
            node.free = tuple(map(int.__sub__, node.free, used))
        self.table.put(node)

    def drop_node(self, name: str) -> None:
        """Of a node that no pod is on."""
        assert not self._pods_on.pop(name)
        self._sorted_pods.pop(name, None)
        self.table.drop(name)

    def pods_on(self, node: str) -> dict[str, Pod]:
        """The pods bound to a node, by name."""
        return self._pods_on[node]

    def lowest_priority_first(self, node: str) -> list[Pod]:
        """The same in the order in which preemption removes them; not to be changed."""
        found = self._sorted_pods.get(node)
        if found is None:
            found = self._sorted_pods[node] = sorted(self._pods_on[node].values(), key=cheapest_first)
        return found

    def enter(self, pod: Pod, node: Node) -> None:
        pod.node = node
        self._pods_on[node.name][pod.name] = pod
        self._sorted_pods.pop(node.name, None)
        self.affinity.add(pod.relations, node)
        self.table.take(node, pod.spec.request.amounts)

    def unbind(self, pod: Pod) -> None:
        node = pod.node
        assert node is not None
        pod.node = None
        del self._pods_on[node.name][pod.name]
        self._sorted_pods.pop(node.name, None)
        self.affinity.remove(pod.relations, node)
        self.table.release(node, pod.spec.request.amounts)
