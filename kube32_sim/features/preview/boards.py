"""What boards do that the scheduler only learns of: they report what they measure as free, and they refuse pods.

Their own arithmetic (`kubelet.admission`) is used in both directions.
"""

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

BOARD_LABEL = "esp32.io/board"


def revision_of(obj: JsonObject) -> int:
    """An object's place in the order of writes; 0 for one from a file that does not tell."""
    version = str(obj["metadata"].get("resourceVersion") or "")
    return int(version) if version.isascii() and version.isdigit() else 0


def node_type_name(node: JsonObject) -> str:
    """The name of a board's profile, or of that of an ordinary node that is simulated; "" of any other."""
    return str((node["metadata"].get("labels") or {}).get(BOARD_LABEL, "")) or simulated_node_type(node)


def release_pods(state: ClusterState, pods: Iterable[JsonObject]) -> ClusterState:
    """The state as its boards will report it, a moment later, when these pods have gone: what they take is free again.

    A pod that does not run yet takes nothing from a report.
    """
    latest = max(map(revision_of, (*state.nodes, *state.pods)), default=0)
    return replace(state, nodes=nodes_without_pods(state.nodes, pods, latest))


def nodes_without_pods(nodes: Iterable[JsonObject], pods: Iterable[JsonObject], revision: int = 0) -> list[JsonObject]:
    """revision: of the reports that say so."""
    freed = reported_by_node(pods)
    return [
        report_without_pods(node, freed[name], revision)
        if (name := node["metadata"]["name"]) in freed and reports_free_resources(node)
        else node
        for node in nodes
    ]


def reported_by_node(pods: Iterable[JsonObject]) -> dict[str, list[JsonObject]]:
    """Of these pods those that a report may include, by their nodes."""
    found: dict[str, list[JsonObject]] = {}
    for pod in pods:
        node = pod["spec"].get("nodeName", "")
        if node and not is_finished(pod) and not is_unsettled(pod.get("status") or {}):
            found.setdefault(node, []).append(pod)
    return found


def report_without_pods(node: JsonObject, gone: Iterable[JsonObject], revision: int) -> JsonObject:
    """A node as its board will report it when these pods have gone, in a write of that revision."""
    from kube32_sim.kubelet.admission import pod_requests, sum_requests

    freed = sum_requests(map(pod_requests, gone))
    before = zip(KUBE32.fitted, node_resources(node).free, strict=True)
    more = {name: str(free + freed[name]) for name, free in before if freed.get(name)}
    status = node["status"]
    allocatable = {**(status.get("allocatable") or status.get("capacity") or {}), **more}
    metadata = {**node["metadata"], "resourceVersion": str(revision)}
    return {**node, "metadata": metadata, "status": {**status, "allocatable": allocatable}}


class KubeletAdmission:
    """The capability firewalls of the boards: what they would not run though the scheduler binds it to them.

    node_of: the Node object of a name, if any.  pods_on: the pods of a node that are there already.
    """

    def __init__(
        self, node_of: Callable[[str], JsonObject | None], pods_on: Callable[[str], Iterable[JsonObject]]
    ) -> None:
        self._node_of = node_of
        self._pods_on = pods_on
        self._boards: dict[str, NodeType | None] = {}
        self._counted: dict[str, Amounts] = {}
        self._naming: dict[str, list[Amounts]] = {}

    @classmethod
    def from_state(cls, state: ClusterState) -> KubeletAdmission:
        nodes = {node["metadata"]["name"]: node for node in state.nodes}
        pods: dict[str, list[JsonObject]] = {}
        for pod in state.pods:
            pods.setdefault(pod["spec"].get("nodeName", ""), []).append(pod)
        return cls(nodes.get, lambda name: pods.get(name, ()))

    def _board(self, name: str) -> NodeType | None:
        """What a node's board is like; None of a node that is no board that is known."""
        if name not in self._boards:
            node = self._node_of(name)
            profile = node_type_name(node) if node is not None else ""
            board = self._boards[name] = _node_types().get(profile) if profile else None
            for pod in self._pods_on(name) if board is not None else ():
                if not is_finished(pod):
                    self.add(pod, name)
        return self._boards[name]

    def add(self, pod: JsonObject, node: str) -> None:
        """A pod runs on a node from now on, whatever the board says of it."""
        self._change(pod, node, 1)

    def remove(self, pod: JsonObject, node: str) -> None:
        """The opposite of `add`."""
        self._change(pod, node, -1)

    def _change(self, pod: JsonObject, node: str, by: int) -> None:
        """Pods that name no single pin or bus count together: a board may have many, and each asks of all."""
        if self._board(node) is None:
            return
        from kube32_sim.kubelet.admission import parse_device_unit, pod_requests

        asked = pod_requests(pod)
        if any(parse_device_unit(name) for name in asked):
            naming = self._naming.setdefault(node, [])
            naming.append(asked) if by > 0 else naming.remove(asked)
            return
        counted = self._counted.setdefault(node, {})
        for name, amount in asked.items():
            counted[name] = counted.get(name, 0) + by * amount

    def rejection(self, pod: JsonObject, node: str) -> str:
        """Why the board would refuse a pod that comes to it now, as a pod's reason and message say; "" where it runs.

        Of a node that is no board that is known nothing is said.
        """
        node_type = self._board(node)
        if node_type is None:
            return ""
        from kube32_sim.kubelet.admission import admit

        rejected = admit(pod, node_type, (self._counted.get(node, {}), *self._naming.get(node, ())))
        return "" if rejected is None else f"{node} refuses it: {rejected.reason}"

    def admit(self, pod: JsonObject, node: str) -> str:
        """The same; a pod that runs takes its share from now on."""
        rejected = self.rejection(pod, node)
        if not rejected:
            self.add(pod, node)
        return rejected


@cache
def _node_types() -> dict[str, NodeType]:
    from kube32_sim.kubelet.node_types import builtin_node_types

    return builtin_node_types()
