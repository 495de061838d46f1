"""Find nodes that are Ready, and therefore get pods, although there are signs that they cannot run them."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from typing import NamedTuple

from kube32_sim.apimachinery.group_resources import NODES
from kube32_sim.apimachinery.meta import get_conditions, get_namespaced_name, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import list_container_statuses
from kube32_sim.features.preview.cluster_copy.admission import get_component
from kube32_sim.features.preview.cluster_copy.pod_roles import is_tied_to_node
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy

# node-problem-detector sets these conditions. Unlike those of the kubelet, they do not lead to a taint.
_PROBLEM_CONDITIONS = ("ContainerRuntimeUnhealthy", "KernelDeadlock", "KubeletUnhealthy", "ReadonlyFilesystem")
_NETWORK_AGENTS = ("aws-node", "calico-node", "canal", "cilium", "flannel", "kube-proxy", "kube-router")


class NodeProblem(NamedTuple):
    """A sign of trouble on a node.

    Attributes:
        text: A clause such as `node a is being deleted`.
        spares_host_network: Pods in the host's network are not affected.
        driver: If set, only pods with a volume of this CSI driver are affected.
    """

    text: str
    spares_host_network: bool = False
    driver: str = ""

    def affects(self, pod: JsonObject, drivers: Collection[str]) -> bool:
        """Return whether the problem concerns a pod whose volumes need the CSI `drivers`."""
        if self.driver:
            return self.driver in drivers
        return not (self.spares_host_network and pod["spec"].get("hostNetwork"))


def find_node_problems(cluster: ClusterCopy, failing_pods: Iterable[JsonObject]) -> dict[str, list[NodeProblem]]:
    """Return the problems by node name. `failing_pods` are the existing pods that do not become ready."""
    problems = defaultdict(list)
    # There is no need to decode all nodes: `loaded.active` includes every node that was being deleted or had an unusual
    # condition when it was loaded.
    for node in filter(None, (cluster.store.get(NODES, name) for name in cluster.loaded.active[NODES])):
        if node.deleting:
            problems[node.name].append(NodeProblem(f"node {node.name} is being deleted"))
        for condition in get_conditions(node.get_object()):
            if condition.get("type") in _PROBLEM_CONDITIONS and condition.get("status") == "True":
                problems[node.name].append(NodeProblem(f"node {node.name} has the condition {condition['type']}"))
    for pod in failing_pods:
        problems[pod["spec"]["nodeName"]] += _iter_problems_shown_by(pod)
    return dict(problems)


def _iter_problems_shown_by(pod: JsonObject) -> Iterator[NodeProblem]:
    key = get_namespaced_name(pod)
    node = pod["spec"]["nodeName"]
    if is_tied_to_node(pod):
        paths = [get_nested(volume, "hostPath.path") or "" for volume in pod["spec"].get("volumes") or ()]
        if get_component(pod) in _NETWORK_AGENTS or any("/cni/" in f"{path}/" for path in paths):
            yield NodeProblem(f"the network agent {key} is not ready on {node}", spares_host_network=True)
        for path in paths:
            # By convention, a CSI node plugin has its socket in `/var/lib/kubelet/plugins/DRIVER`.
            if driver := path.partition("/plugins/")[2].partition("/")[0]:
                yield NodeProblem(f"the CSI plugin {key} is not ready on {node}", driver=driver)
    if _lacks_sandbox(pod):
        yield NodeProblem(f"{key} is stuck in ContainerCreating on {node}", spares_host_network=True)


def _lacks_sandbox(pod: JsonObject) -> bool:
    """Return whether a stuck pod waits for its sandbox, for example because its node has run out of IP addresses."""
    reasons = {get_nested(item, "state.waiting.reason") for item in list_container_statuses(pod["status"])}
    # A pod whose volumes cannot be mounted has the same status, and that says nothing about its node.
    volumes = [item for item in pod["spec"].get("volumes") or () if not item["name"].startswith("kube-api-access-")]
    may_wait_for_volume = any("emptyDir" not in volume for volume in volumes)
    return reasons == {"ContainerCreating"} and not pod["status"].get("podIP") and not may_wait_for_volume
