"""Explain a node whose Ready condition is Unknown: it is either unreachable, or renews only its Lease."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.group_resources import NODES
from kube32_sim.apimachinery.meta import get_annotations, get_name
from kube32_sim.apimachinery.output.terminal import format_noun_and_names
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import has_simulated_kubelet, is_node_unknown
from kube32_sim.apis.core.pod.state import is_finished
from kube32_sim.apis.core.taints import UNREACHABLE
from kube32_sim.apis.sim.annotations import FAULT, parse_fault
from kube32_sim.features.why.objects import MAX_PROBLEMS
from kube32_sim.options import Traits
from kube32_sim.storage.interface import Store

if TYPE_CHECKING:
    from kube32_sim.features.why.upcoming import Forecast


def describe_missing_ready_report(node: JsonObject, forecast: Forecast | None, *, traits: Traits) -> list[str]:
    """Return a hint if a script's node stays Unknown although its Lease is fresh again.

    Only kube32 needs the hint, because it removes the node's taints and records a NodeReady Event, so that the node
    seems to have recovered.
    """
    if not traits.times_nodes_by_lease:
        return []
    if has_simulated_kubelet(node) or not is_node_unknown(node) or not _has_fresh_lease(node, forecast):
        return []
    return [
        f"renewing the Lease does not make node {get_name(node)} Ready again; its kubelet must also report Ready=True "
        "in the Node's status"
    ]


def describe_unreachable_pods(store: Store, pods: Iterable[JsonObject], forecast: Forecast | None) -> list[str]:
    """Return a line for each unreachable node that has unfinished pods. Before 0.2.0, kube32 leaves them ready."""
    names_by_node: dict[str, list[str]] = {}
    for pod in pods:
        if not is_finished(pod):
            names_by_node.setdefault(pod["spec"].get("nodeName", ""), []).append(get_name(pod))
    lines = []
    for node, names in names_by_node.items():
        stored = store.get(NODES, node)
        if stored is not None and _is_unreachable(stored.get_object(), forecast):
            lines.append(f"{format_noun_and_names('pod', names)}: the status is stale, because {node} is unreachable")
    return lines[:MAX_PROBLEMS]


def is_out_of_reach(node: JsonObject) -> bool:
    """Return whether a node is Unknown, or has lost its power or network before the node controller has noticed."""
    fault = parse_fault(get_annotations(node).get(FAULT, ""))
    return is_node_unknown(node) or (fault is not None and fault.kind in ("stopped", "partitioned"))


def _is_unreachable(node: JsonObject, forecast: Forecast | None) -> bool:
    return is_node_unknown(node) and not _has_fresh_lease(node, forecast)


def _has_fresh_lease(node: JsonObject, forecast: Forecast | None) -> bool:
    if forecast is not None:
        return forecast.has_fresh_lease(node)
    # Of several servers, only the leader times the Leases. The others go by the taint that it sets.
    return all(taint.get("key") != UNREACHABLE for taint in (node.get("spec") or {}).get("taints") or ())
