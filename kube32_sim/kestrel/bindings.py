"""Track pod bindings, keeping free resources and affinity counts consistent with them."""

from dataclasses import dataclass

from kube32_sim.kestrel.affinity import AffinityIndex, PodAffinityInfo
from kube32_sim.kestrel.models import Node, PodSpec
from kube32_sim.kestrel.nodes import NodeTable
from kube32_sim.kestrel.policies import SchedulingPolicy


@dataclass(slots=True, eq=False)
class Pod:
    """A pod that is bound to `node`, or is pending if `node` is None.

    `seq` numbers pods in the order in which they were first bound. It is 0 until a number is assigned.
    """

    name: str
    spec: PodSpec
    affinity_info: PodAffinityInfo
    seq: int = 0
    node: Node | None = None


def get_victim_sort_key(pod: Pod) -> tuple[int, int]:
    """Return the sort key for choosing victims: lowest priority first, then newest."""
    return pod.spec.priority, -pod.seq


def get_reschedule_sort_key(pod: Pod) -> tuple[int, int]:
    """Return the sort key for rescheduling: highest priority first, then oldest."""
    return -pod.spec.priority, pod.seq


def get_eviction_sort_key(pod: Pod) -> tuple[int, int]:
    """Return the sort key for the order in which chosen victims are evicted: lowest priority first, then oldest."""
    return pod.spec.priority, pod.seq


class Bindings:
    """The pods bound to each node, with the node table and affinity index derived from them."""

    def __init__(self, policy: SchedulingPolicy) -> None:
        self.table = NodeTable(policy)
        self.affinity = AffinityIndex()
        self._pods_on: dict[str, dict[str, Pod]] = {}
        self._sorted_pods: dict[str, list[Pod]] = {}

    def put_node(self, node: Node) -> None:
        """Add or replace a node, subtracting the requests of its bound pods from `node.free`.

        To change a node's zone, unbind its pods first.
        """
        pods = self._pods_on.setdefault(node.name, {}).values()
        for pod in pods:
            pod.node = node
        if pods:
            used = map(sum, zip(*[pod.spec.request.amounts for pod in pods], strict=True))
            node.free = tuple(map(int.__sub__, node.free, used))
        self.table.put(node)

    def drop_node(self, name: str) -> None:
        """Remove a node, which must have no pods."""
        assert not self._pods_on[name]
        del self._pods_on[name]
        self._sorted_pods.pop(name, None)
        self.table.drop(name)

    def get_pods_on_node(self, node: str) -> dict[str, Pod]:
        """Return the pods bound to a node, by name."""
        return self._pods_on[node]

    def list_pods_in_victim_order(self, node: str) -> list[Pod]:
        """Return a node's pods in victim selection order. The list is cached and must not be modified."""
        pods = self._sorted_pods.get(node)
        if pods is None:
            pods = self._sorted_pods[node] = sorted(self._pods_on[node].values(), key=get_victim_sort_key)
        return pods

    def bind(self, pod: Pod, node: Node) -> None:
        pod.node = node
        self._pods_on[node.name][pod.name] = pod
        self._sorted_pods.pop(node.name, None)
        self.affinity.add(pod.affinity_info, node)
        self.table.reserve(node, pod.spec.request.amounts)

    def unbind(self, pod: Pod) -> None:
        node = pod.node
        assert node is not None
        pod.node = None
        del self._pods_on[node.name][pod.name]
        self._sorted_pods.pop(node.name, None)
        self.affinity.remove(pod.affinity_info, node)
        self.table.release(node, pod.spec.request.amounts)
