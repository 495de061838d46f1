"""Answer `--drain`: would the drain finish, and would its pods run elsewhere?"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import get_namespaced_name
from kube32_sim.apimachinery.output.terminal import format_names
from kube32_sim.apimachinery.selectors import parse_label_selector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.progress import ignore_progress
from kube32_sim.apis.core.pod.state import is_active
from kube32_sim.client import NODES
from kube32_sim.features.preview.cluster_copy.draining import BlockedPod
from kube32_sim.features.preview.cluster_copy.pod_roles import is_tied_to_node
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.questions.displacement import DisplacementCheck
from kube32_sim.features.preview.questions.plans.steps import DrainNodes
from kube32_sim.features.preview.questions.plans.trial import carry_out
from kube32_sim.features.preview.results import PreviewError
from kube32_sim.features.preview.warnings import Kind


@dataclass(frozen=True, slots=True)
class DrainResult:
    """The outcome of a drain. `stranded` lists the evicted pods that nothing replaces."""

    nodes: Sequence[str]
    evicted: Sequence[str]
    blocked: Sequence[BlockedPod]
    stranded: Sequence[str]

    @property
    def completes(self) -> bool:
        return not self.blocked


def select_nodes(cluster: ClusterCopy, text: str) -> list[str]:
    """Return the node named `text`, or the nodes that match it as a label selector. Raise PreviewError if none do."""
    name = text.removeprefix("node/")
    if cluster.store.get(NODES.group_resource, name) is not None:
        return [name]
    try:
        selector = parse_label_selector(text)
    except (ApiError, ValueError) as error:
        raise PreviewError(f'--drain: "{text}" is neither a node nor a valid label selector: {error}') from None
    nodes = cluster.store.list(NODES.group_resource)
    selected = [node.name for node in nodes if selector.matches(node.labels)]
    if not selected:
        known = format_names([node.name for node in nodes])
        raise PreviewError(f'--drain: no node has the name or labels "{text}" (nodes: {known})')
    return selected


async def drain_nodes(
    cluster: ClusterCopy, nodes: Sequence[str], progress: Callable[[int], object] = ignore_progress
) -> DrainResult:
    """Drain nodes, and find out what becomes of their pods. `progress` is called with 1 after each node.

    Raises PreviewError if admission rejects a cordon.
    """
    cluster.start_experiment()
    check = DisplacementCheck(cluster)
    outcome = await carry_out(cluster, [DrainNodes(nodes, progress)])
    evicted = outcome.evicted
    blocked = outcome.blocked
    displaced = [pod for pod in evicted if is_active(pod) and not is_tied_to_node(pod)]
    cluster.warnings.add(
        Kind.EMPTY_DIR_DATA, (get_namespaced_name(pod) for pod in displaced if _has_local_storage(pod))
    )
    named = [*map(get_namespaced_name, evicted), *(item.pod for item in blocked)]
    stranded = await check.find_stranded_pods(displaced, nodes, named)
    return DrainResult(nodes, list(map(get_namespaced_name, evicted)), blocked, stranded)


def _has_local_storage(pod: JsonObject) -> bool:
    return any("emptyDir" in volume for volume in pod["spec"].get("volumes") or ())
