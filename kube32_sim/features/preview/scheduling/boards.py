"""Predict the free resources that boards report and the pods that their kubelets reject."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.integers import parse_clamped
from kube32_sim.apis.core.node_state import get_node_type_name, get_simulated_node_type, reports_free_resources
from kube32_sim.apis.core.pod.state import is_finished, is_pending_or_waiting
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.kestrel.policies import KUBE32
from kube32_sim.scheduler.kestrel.translation.affinity import format_namespaced_name
from kube32_sim.scheduler.kube32.model import read_node

if TYPE_CHECKING:
    from kube32_sim.kubelet.admission import ResourceGrant, ResourceLedger
    from kube32_sim.kubelet.node_types import NodeType


def get_revision(obj: JsonObject) -> int:
    """Return an object's resourceVersion as an integer, or 0 if it is missing or not numeric."""
    version = str(obj["metadata"].get("resourceVersion") or "")
    return parse_clamped(version) if version.isascii() and version.isdigit() else 0


def release_pods(state: ClusterState, pods: Iterable[JsonObject]) -> ClusterState:
    """Return a copy of the state in which boards report the resources of `pods` as free.

    Pods that have not started or have already finished use nothing on a board, so they free nothing.
    """
    latest = max(map(get_revision, (*state.nodes, *state.pods)), default=0)
    return replace(state, nodes=copy_nodes_without_pods(state.nodes, pods, latest))


def copy_nodes_without_pods(
    nodes: Iterable[JsonObject], pods: Iterable[JsonObject], revision: int = 0
) -> list[JsonObject]:
    """Return the nodes as they would be if `pods` were not running.

    Each board that runs any of `pods` is copied at `revision`, and the pods' requests are added back to the copy's
    allocatable. Other nodes are returned unchanged.
    """
    freed: dict[str, list[JsonObject]] = {}
    for pod in pods:
        if not is_finished(pod) and _is_running(pod):  # A board's report includes no other pods.
            freed.setdefault(pod["spec"].get("nodeName", ""), []).append(pod)
    return [
        _copy_node_without_pods(node, freed[name], revision)
        if (name := node["metadata"]["name"]) in freed and reports_free_resources(node)
        else node
        for node in nodes
    ]


def _copy_node_without_pods(node: JsonObject, pods: Iterable[JsonObject], revision: int) -> JsonObject:
    """Return a copy of a node at `revision`, with the requests of `pods` added back to its allocatable."""
    from kube32_sim.kubelet.admission import compute_board_usage

    freed = compute_board_usage(pods, find_node_type(node))
    before = zip(KUBE32.fitted, read_node(node).free, strict=True)
    increased = {name: str(free + freed[name]) for name, free in before if freed.get(name)}
    status = node["status"]
    allocatable = {**(status.get("allocatable") or status.get("capacity") or {}), **increased}
    for name, amount in increased.items():
        if (alias := name.replace("esp32.io/", "esp.io/")) in allocatable:
            allocatable[alias] = amount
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
        self.get_node = get_node
        self.pods_on = pods_on
        self._ledgers: dict[str, ResourceLedger | None] = {}
        self._grants: dict[tuple[str, str], list[ResourceGrant]] = {}  # by node and pod; replicas may share a name

    @classmethod
    def from_state(cls, state: ClusterState) -> KubeletAdmission:
        nodes = {node["metadata"]["name"]: node for node in state.nodes}
        pods: dict[str, list[JsonObject]] = {}
        for pod in state.pods:
            pods.setdefault(pod["spec"].get("nodeName", ""), []).append(pod)
        return cls(nodes.get, lambda name: pods.get(name, ()))

    def _get_ledger(self, name: str) -> ResourceLedger | None:
        """Return a node's resource ledger, or None if the node or its type is unknown.

        The first call for a node creates the ledger and adds the node's existing pods to it.
        """
        if name not in self._ledgers:
            self._ledgers[name] = None
            if (node := self.get_node(name)) is not None and (node_type := find_node_type(node)) is not None:
                from kube32_sim.kubelet.admission import create_ledger, get_grant_restore_sort_key

                ledger = self._ledgers[name] = create_ledger(node_type)
                deferred = []  # pods whose grant depends on the other pods
                for pod in self.pods_on(name):
                    if is_finished(pod):
                        continue
                    if _is_running(pod) and not (grant := ledger.restore(pod)).units:
                        self._record_grant(ledger, pod, name, grant)
                    else:
                        deferred.append(pod)
                for pod in sorted(
                    deferred, key=lambda pod: (0, get_grant_restore_sort_key(pod)) if _is_running(pod) else (1,)
                ):
                    self.add(pod, name)
        return self._ledgers[name]

    def add(self, pod: JsonObject, node: str) -> None:
        """Reserve a pod's resources on a node. A pod that is not running reserves them only if the node admits it."""
        if (ledger := self._get_ledger(node)) is None:
            return
        if _is_running(pod):
            self._record_grant(ledger, pod, node, ledger.restore(pod))
        else:
            self.admit(pod, node)

    def _record_grant(self, ledger: ResourceLedger, pod: JsonObject, node: str, grant: ResourceGrant) -> None:
        ledger.add(grant)
        self._grants.setdefault((node, format_namespaced_name(pod)), []).append(grant)

    def remove(self, pod: JsonObject, node: str) -> None:
        """Release a pod's resources on a node."""
        if (ledger := self._get_ledger(node)) and (grants := self._grants.get((node, format_namespaced_name(pod)))):
            ledger.remove(grants.pop())

    def find_rejection_reason(self, pod: JsonObject, node: str) -> str:
        """Return the reason why the kubelet would not start the pod, or "". Nodes of unknown type admit all pods."""
        return self.admit(pod, node, dry_run=True)

    def admit(self, pod: JsonObject, node: str, *, dry_run: bool = False) -> str:
        """Return the kubelet's rejection message for a pod, or "" if the node admits it.

        An admitted pod's resources are reserved on the node unless `dry_run` is set.
        """
        if (ledger := self._get_ledger(node)) is None:
            return ""
        result = ledger.check(pod, self.get_node(node))
        if not isinstance(result, tuple):
            return f"{node} rejects the pod: {result.summary}"
        if not dry_run:
            self._record_grant(ledger, pod, node, result)
        return ""


def _is_running(pod: JsonObject) -> bool:
    return not is_pending_or_waiting(pod.get("status") or {})


def find_node_type(node: JsonObject) -> NodeType | None:
    """Return a node's type, or None if it is unknown.

    For a real board, the memory, PSRAM and SD card sizes come from the node's status instead of the type's defaults.
    """
    if not get_node_type_name(node):
        return None
    from kube32_sim.kubelet.firewall import parse_amount
    from kube32_sim.kubelet.node_types import PSRAM, SD, detect_node_type

    node_type = detect_node_type(node)
    status = node.get("status") or {}
    if node_type is None or (chip := node_type.chip) is None or get_simulated_node_type(node):
        return node_type
    capacity = status.get("capacity") or status.get("allocatable") or {}
    memory, psram, card = (parse_amount(capacity.get(name)) for name in ("memory", PSRAM, SD))
    if memory != node_type.memory:
        node_type = replace(node_type, memory=memory, reserved=0, control_plane_reserved=0)
    return replace(node_type, chip=replace(chip, psram=psram, sd=card, shared_pool=memory == psram))
