"""Tell from a pod's choice of nodes whether its author means it for a board or for a Linux node."""

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from kube32_sim.apimachinery.group_resources import NODES
from kube32_sim.apimachinery.meta import get_labels, get_name, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.storage.interface import Store

OS_LABELS = ("kubernetes.io/os", "beta.kubernetes.io/os")


def is_meant_for_board(nodes: Store | Sequence[JsonObject], spec: JsonObject, *, needs_board: bool) -> bool:
    """Return whether a pod allows only boards or, if it `needs_board`, at least one.

    If its `nodeName` or `nodeSelector` allows no node yet, all nodes count. An empty fleet counts as boards.
    `nodes` are the cluster's nodes, or the store that holds them.
    """
    if isinstance(nodes, Sequence):
        summaries = list(map(_summarize_node, nodes))
    else:
        summaries = [stored.summarize(_summarize_node) for stored in nodes.list_unordered(NODES)]
    are_boards = [node.is_board for node in _select_nodes(summaries, spec) or summaries]
    return all(are_boards) or (needs_board and any(are_boards))


def list_linux_selectors(spec: JsonObject) -> list[str]:
    """Return the labels by which a pod's `nodeSelector` asks for Linux."""
    selector = spec.get("nodeSelector") or {}
    return [label for label in OS_LABELS if selector.get(label) == "linux"]


def requires_linux(spec: JsonObject) -> bool:
    """Return whether a pod's `nodeSelector` asks for Linux, or each term of its required node affinity does."""
    required = get_nested(spec, "affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution") or {}
    terms = required.get("nodeSelectorTerms") or ()
    return bool(list_linux_selectors(spec) or (terms and all(map(_selects_linux, terms))))


def _selects_linux(term: JsonObject) -> bool:
    return any(
        item.get("key") in OS_LABELS and item.get("operator") == "In" and item.get("values") == ["linux"]
        for item in term.get("matchExpressions") or ()
    )


class _Node(NamedTuple):
    name: str
    labels: Mapping[str, str]
    is_board: bool


def _summarize_node(node: JsonObject) -> _Node:
    return _Node(get_name(node), get_labels(node), reports_free_resources(node))


def _select_nodes(nodes: Iterable[_Node], spec: JsonObject) -> list[_Node]:
    """Return the node that a pod names or, if it names none, the nodes that match its nodeSelector."""
    if name := spec.get("nodeName"):
        return [node for node in nodes if node.name == name]
    selector = (spec.get("nodeSelector") or {}).items()
    return [node for node in nodes if selector <= node.labels.items()]
