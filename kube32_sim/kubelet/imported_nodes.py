"""Nodes that came with a snapshot, and the boards that run them from then on.

An annotation of the Node says as what: a profile of the simulator's own, where it was one of its boards, or what its
kubelet had reported as allocatable, before anything was taken off for the pods that run there.  A node of the latter
kind keeps its labels, addresses and nodeInfo; its allocatable stays constant unless it is a kube32 board.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

import orjson

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import reports_free_resources
from kube32_sim.apis.core.pod.requests import Amounts
from kube32_sim.apis.core.pod.state import is_finished, is_unsettled
from kube32_sim.apis.sim.annotations import RUNS_AS
from kube32_sim.kubelet.admission import IGNORED_RESOURCES, pod_requests, sum_requests
from kube32_sim.kubelet.node_object import node_type_name
from kube32_sim.kubelet.node_types import NodeType, builtin_node_types


@dataclass(frozen=True)
class ImportedNodeType(NodeType):
    """What a node of another cluster has, by its own report: total, and for pods.

    Of what no pod is refused for, such as cpu, the Node goes on saying what it says.
    """

    total: Mapping[str, int] = field(default_factory=dict)
    allocatable_amounts: Mapping[str, int] = field(default_factory=dict)
    is_board: bool = False

    @property
    def reports_free(self) -> bool:
        return self.is_board

    def capacity(self) -> Amounts:
        return dict(self.total)

    def allocatable(self) -> Amounts:
        return dict(self.allocatable_amounts)


def format_runs_as(node: JsonObject, pods: Iterable[JsonObject] = ()) -> str:
    """Return the runs-as annotation: a node type, or the allocatable resources of the empty node as JSON.

    Args:
        node: The Node object.
        pods: The pods bound to it. Only read for an external board, which has already subtracted those that run.
    """
    kind = node_type_name(node)
    if kind:
        return kind
    status = node.get("status") or {}
    capacity = status.get("capacity") or {}
    allocatable = dict(status.get("allocatable") or capacity)
    if reports_free_resources(node):
        running = (pod for pod in pods if not is_finished(pod) and not is_unsettled(pod.get("status") or {}))
        for name, used in sum_requests(map(pod_requests, running)).items():
            if name in allocatable and name not in IGNORED_RESOURCES:
                total = quantity.value(allocatable[name]) + used
                allocatable[name] = str(min(total, quantity.value(capacity[name])) if name in capacity else total)
    return orjson.dumps(allocatable).decode()


def annotated_node_type(node: JsonObject) -> NodeType | None:
    """As what a node is run by its annotation; None where it has none that can be read."""
    return parse_runs_as((node["metadata"].get("annotations") or {}).get(RUNS_AS, ""), node)


def parse_runs_as(text: str, node: JsonObject) -> NodeType | None:
    """As what a node is run by such a description; None where it cannot be read."""
    known = builtin_node_types().get(text)
    if known is not None:
        return known
    for_pods = _parse_amounts(text)
    if for_pods is None:
        return None
    status = node.get("status") or {}
    info = status.get("nodeInfo") or {}
    total = {name: quantity.value(amount) for name, amount in (status.get("capacity") or {}).items()}
    return ImportedNodeType(
        name="played",
        instance_type="",
        arch=info.get("architecture", ""),
        os=info.get("operatingSystem", ""),
        os_image=info.get("osImage", ""),
        kernel=info.get("kernelVersion", ""),
        cores=0,
        memory=0,
        system=0,
        group_resource=0,
        host_ip=_host_ip(status),
        is_board=reports_free_resources(node),
        total=total or for_pods,
        allocatable_amounts={name: amount for name, amount in for_pods.items() if name not in IGNORED_RESOURCES},
    )


def _parse_amounts(text: str) -> Amounts | None:
    try:
        return {name: quantity.value(amount) for name, amount in orjson.loads(text).items()}
    except (ValueError, AttributeError, TypeError):
        return None


def _host_ip(status: JsonObject) -> str:
    addresses = status.get("addresses") or ()
    return next((str(one.get("address")) for one in addresses if one.get("type") == "InternalIP"), "")
