"""Find the nodes that the real control plane runs on. That of the copy runs on none, and so never fails."""

from collections import defaultdict
from collections.abc import Collection

from kube32_sim.apimachinery.group_resources import NODES, PODS
from kube32_sim.apis.core.node_state import CONTROL_PLANE_LABEL
from kube32_sim.apis.core.pod.state import is_ready
from kube32_sim.features.preview.cluster_copy.admission import get_component
from kube32_sim.features.preview.cluster_copy.pod_roles import is_mirror_pod
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy

_ETCD = "etcd"
_COMPONENTS = (_ETCD, "kube-apiserver", "kube-controller-manager", "kube-scheduler")
_ROLE_LABELS = frozenset({CONTROL_PLANE_LABEL, "node-role.kubernetes.io/master"})  # Older clusters have the second.


class ControlPlaneHosts:
    """The nodes of the control plane's static pods, and the nodes that have its role. A managed cluster has neither.

    Attributes:
        names: All of those nodes.
    """

    def __init__(self, cluster: ClusterCopy) -> None:
        self._nodes: dict[str, set[str]] = defaultdict(set)
        self._healthy_nodes: dict[str, set[str]] = defaultdict(set)
        for stored in cluster.store.list(PODS, "kube-system"):
            pod = stored.get_object()
            if is_mirror_pod(pod) and (component := get_component(pod)) in _COMPONENTS:
                node = stored.get_field_value("spec.nodeName")
                self._nodes[component].add(node)
                if is_ready(pod) and node not in cluster.loaded.down_nodes:
                    self._healthy_nodes[component].add(node)
        labeled = {node.name for node in cluster.store.list(NODES) if not _ROLE_LABELS.isdisjoint(node.labels)}
        self._labeled_nodes = labeled - cluster.loaded.down_nodes or labeled
        self.names = frozenset(labeled.union(*self._nodes.values()))

    def list_stopped_components(self, failed_nodes: Collection[str] = ()) -> list[str]:
        """Return the components that do not work without these nodes. etcd needs a majority, and the others one pod."""
        stopped = []
        for component, nodes in sorted(self._nodes.items()):
            needed = len(nodes) // 2 + 1 if component == _ETCD else 1
            if len(self._healthy_nodes[component].difference(failed_nodes)) < needed:
                stopped.append(component)
        return stopped

    def list_lost_components(self, failed_nodes: Collection[str]) -> list[str]:
        """Return the components that work now, and stop if these nodes fail."""
        already_stopped = self.list_stopped_components()
        return [name for name in self.list_stopped_components(failed_nodes) if name not in already_stopped]

    def loses_all_nodes(self, failed_nodes: Collection[str]) -> bool:
        """Return whether every working node with the role fails. On boards and in k3s, no pod shows the components."""
        return bool(self._labeled_nodes) and self._labeled_nodes.issubset(failed_nodes)

    def would_stop(self, failed_nodes: Collection[str]) -> bool:
        return self.loses_all_nodes(failed_nodes) or bool(self.list_lost_components(failed_nodes))
