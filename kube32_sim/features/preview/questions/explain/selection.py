"""Find the pod that `--explain` names."""

from collections.abc import Sequence
from dataclasses import replace

from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.meta import get_namespaced_name
from kube32_sim.apimachinery.output.terminal import format_names
from kube32_sim.apis.core.pod.state import is_finished
from kube32_sim.features.preview.cluster_copy.change_log import without_node
from kube32_sim.features.preview.cluster_copy.pod_roles import needs_place
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.questions.apply.placements import PlacementReporter
from kube32_sim.features.preview.results import CandidatePod, Placement, PreviewError


def _parse_pod_name(text: str, namespace: str) -> tuple[str, str]:
    """Parse `NAME`, `NAMESPACE/NAME` or `pod/NAME` into a namespace and a name."""
    words = text.split("/")
    if words[0] in ("pod", "pods", "po") and len(words) > 1:
        words = words[1:]
    if len(words) > 2 or not all(words):
        raise PreviewError(f"--explain: {text!r} is not a valid pod name; use NAME or NAMESPACE/NAME")
    return (words[0], words[1]) if len(words) == 2 else (namespace, words[0])


def find_placement(text: str, placements: Sequence[Placement], default_namespace: str) -> Placement:
    namespace, name = _parse_pod_name(text, default_namespace)
    has_namespace = "/" in text.removeprefix("pod/").removeprefix("pods/").removeprefix("po/")
    named = [placement for placement in placements if placement.pod.name == name]
    matches = [placement for placement in named if placement.pod.namespace == namespace or not has_namespace]
    if len(matches) == 1:
        return matches[0]
    if matches:
        qualified = ", ".join(get_namespaced_name(placement.pod.obj) for placement in matches)
        raise PreviewError(f"--explain: multiple pods are named {name}: {qualified}")
    # The list is abbreviated, so start with the pods that most need an explanation.
    names = [get_namespaced_name(item.pod.obj) for item in sorted(placements, key=lambda item: item.would_run)]
    raise PreviewError(f"--explain: no pod {text} in the manifests (new pods: {format_names(names) or 'none'})")


def find_pending_pod(text: str, cluster: ClusterCopy, default_namespace: str) -> Placement:
    """Find a Pending pod of the cluster, and return what has become of it in the copy."""
    key = "/".join(_parse_pod_name(text, default_namespace))
    pods = {get_namespaced_name(pod): pod for pod in cluster.state.pods}
    pod = pods.get(key)
    if pod is None:
        pending = [name for name, other in pods.items() if needs_place(other)]
        raise PreviewError(
            f"--explain: no pod {key} in the cluster "
            f"(Pending pods: {format_names(pending) or 'none'}); to explain a pod from a manifest, add -f FILE"
        )
    if is_finished(pod):
        raise PreviewError(f"--explain: pod {key} has finished, so it will not be scheduled")
    if not needs_place(pod):
        raise PreviewError(f"--explain: pod {key} is already bound to node {pod['spec']['nodeName']}")
    candidate = CandidatePod(without_node(pod), source=f"pod {key}")
    stored = cluster.store.get(PODS, key)
    if stored is None:
        return Placement(candidate, "", None, "a controller would delete the pod")
    placement = replace(PlacementReporter(cluster, {}).describe_existing(stored), pod=candidate)
    node = pod["spec"].get("nodeName")
    return replace(placement, message=f"the pod is bound to node {node}") if node else placement
