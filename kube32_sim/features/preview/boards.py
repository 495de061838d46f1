"""Predict the free resources that boards report and the pods that their kubelets reject."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from functools import cache
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import reports_free_resources, simulated_node_type
from kube32_sim.apis.core.pod.state import is_finished, is_unsettled
from kube32_sim.features.preview.placements import ClusterState
from kube32_sim.kestrel.policies import KUBE32
from kube32_sim.scheduler.kube32 import node_resources

if TYPE_CHECKING:
    from kube32_sim.apis.core.pod.requests import Amounts
    from kube32_sim.kubelet.node_types import NodeType

BOARD_LABEL = "kube32.io/board"


def revision_of(obj: JsonObject) -> int:
    """Return an object's resourceVersion as an integer, or 0 if it is missing or not numeric."""
    version = str(obj["metadata"].get("resourceVersion") or "")
    return int(version) if version.isascii() and version.isdigit() else 0


def node_type_name(node: JsonObject) -> str:
    """Return the node type of a board or simulated machine, or "" for any other node."""
    return str((node["metadata"].get("labels") or {}).get(BOARD_LABEL, "")) or simulated_node_type(node)


def release_pods(state: ClusterState, pods: Iterable[JsonObject]) -> ClusterState:
    """Return the state with the resources of `pods` added back to their boards' reports.

    Pods that have not started yet are not part of any report, so they free nothing.
    """
    latest = max(map(revision_of, (*state.nodes, *state.pods)), default=0)
    return replace(state, nodes=nodes_without_pods(state.nodes, pods, latest))


def nodes_without_pods(nodes: Iterable[JsonObject], pods: Iterable[JsonObject], revision: int = 0) -> list[JsonObject]:
    """Return the nodes as they would be reported at `revision` after `pods` are deleted."""
    freed = reported_by_node(pods)
    return [
        report_without_pods(node, freed[name], revision)
        if (name := node["metadata"]["name"]) in freed and reports_free_resources(node)
        else node
        for node in nodes
    ]


def reported_by_node(pods: Iterable[JsonObject]) -> dict[str, list[JsonObject]]:
    """Group by node the pods whose usage a board's report may already include."""
    by_node: dict[str, list[JsonObject]] = {}
    for pod in pods:
        node = pod["spec"].get("nodeName", "")
        if node and not is_finished(pod) and not is_unsettled(pod.get("status") or {}):
            by_node.setdefault(node, []).append(pod)
    return by_node


def report_without_pods(node: JsonObject, pods: Iterable[JsonObject], revision: int) -> JsonObject:
    """Return a copy of a node at `revision`, with the requests of `pods` added back to its allocatable."""
    from kube32_sim.kubelet.admission import pod_requests, sum_requests

    freed = sum_requests(map(pod_requests, pods))
    before = zip(KUBE32.fitted, node_resources(node).free, strict=True)
    increased = {name: str(free + freed[name]) for name, free in before if freed.get(name)}
    status = node["status"]
    allocatable = {**(status.get("allocatable") or status.get("capacity") or {}), **increased}
    metadata = {**node["metadata"], "resourceVersion": str(revision)}
    return {**node, "metadata": metadata, "status": {**status, "allocatable": allocatable}}


class KubeletAdmission:
    """A model of kubelet admission, in which a board can reject a pod that the scheduler bound to it.

    Args:
        get_node: Returns the Node with the given name, or None.
        pods_on: Returns the pods that are already bound to a node.
    """

    def __init__(
        self, get_node: Callable[[str], JsonObject | None], pods_on: Callable[[str], Iterable[JsonObject]]
    ) -> None:
        self._get_node = get_node
        self._pods_on = pods_on
        self._types_by_node: dict[str, NodeType | None] = {}
        self._totals: dict[str, Amounts] = {}
        self._device_claims: dict[str, list[Amounts]] = {}

    @classmethod
    def from_state(cls, state: ClusterState) -> KubeletAdmission:
        nodes = {node["metadata"]["name"]: node for node in state.nodes}
        pods: dict[str, list[JsonObject]] = {}
        for pod in state.pods:
            pods.setdefault(pod["spec"].get("nodeName", ""), []).append(pod)
        return cls(nodes.get, lambda name: pods.get(name, ()))

    def _get_node_type(self, name: str) -> NodeType | None:
        """Return a node's type, or None if it is unknown. The first call also counts the node's existing pods."""
        if name not in self._types_by_node:
            node = self._get_node(name)
            type_name = node_type_name(node) if node is not None else ""
            node_type = self._types_by_node[name] = _node_types().get(type_name) if type_name else None
            for pod in self._pods_on(name) if node_type is not None else ():
                if not is_finished(pod):
                    self.add(pod, name)
        return self._types_by_node[name]

    def add(self, pod: JsonObject, node: str) -> None:
        """Count a pod's requests against a node without checking admission."""
        self._update_usage(pod, node, 1)

    def remove(self, pod: JsonObject, node: str) -> None:
        """Release a pod's requests from a node."""
        self._update_usage(pod, node, -1)

    def _update_usage(self, pod: JsonObject, node: str, sign: int) -> None:
        """Add or subtract a pod's requests. For speed, pods that claim no specific pin or bus share one total."""
        if self._get_node_type(node) is None:
            return
        from kube32_sim.kubelet.admission import parse_device_unit, pod_requests

        requests = pod_requests(pod)
        if any(parse_device_unit(name) for name in requests):
            claims = self._device_claims.setdefault(node, [])
            claims.append(requests) if sign > 0 else claims.remove(requests)
            return
        totals = self._totals.setdefault(node, {})
        for name, amount in requests.items():
            totals[name] = totals.get(name, 0) + sign * amount

    def rejection(self, pod: JsonObject, node: str) -> str:
        """Return the reason why the kubelet would reject the pod, or "". Nodes of unknown type admit all pods."""
        node_type = self._get_node_type(node)
        if node_type is None:
            return ""
        from kube32_sim.kubelet.admission import admit

        rejected = admit(pod, node_type, (self._totals.get(node, {}), *self._device_claims.get(node, ())))
        return "" if rejected is None else f"{node} rejects the pod: {rejected.reason}"

    def admit(self, pod: JsonObject, node: str) -> str:
        """Add the pod to the node if the kubelet admits it. Return the rejection message, or ""."""
        rejected = self.rejection(pod, node)
        if not rejected:
            self.add(pod, node)
        return rejected


@cache
def _node_types() -> dict[str, NodeType]:
    from kube32_sim.kubelet.node_types import builtin_node_types

    return builtin_node_types()
