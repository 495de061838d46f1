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
from kube32_sim.apis.core.node_state import reports_free
from kube32_sim.apis.core.pod.requests import Amounts
from kube32_sim.apis.core.pod.state import finished, is_unsettled
from kube32_sim.apis.sim.annotations import RUNS_AS
from kube32_sim.kubelet.admission import IGNORED, pod_requests, usage
from kube32_sim.kubelet.node_object import kind_of
from kube32_sim.kubelet.node_types import NodeType, profiles


@dataclass(frozen=True)
class ImportedNodeType(NodeType):
    """What a node of another cluster has, by its own report: total, and for pods.

    Of what no pod is refused for, such as cpu, the Node goes on saying what it says.
    """

    total: Mapping[str, int] = field(default_factory=dict)
    for_pods: Mapping[str, int] = field(default_factory=dict)
    is_board: bool = False

    @property
    def reports_free(self) -> bool:
        return self.is_board

    def capacity(self) -> Amounts:
        return dict(self.total)

    def allocatable(self) -> Amounts:
        return dict(self.for_pods)


def description(node: JsonObject, pods: Iterable[JsonObject] = ()) -> str:
    """Return the runs-as annotation: a node type, or the allocatable resources of the empty node as JSON.

    Args:
        node: The Node object.
        pods: The pods bound to it. Only read for an external board, which has already subtracted those that run.
    """
    kind = kind_of(node)
    if kind:
        return kind
    status = node.get("status") or {}
    capacity = status.get("capacity") or {}
    allocatable = dict(status.get("allocatable") or capacity)
    if reports_free(node):
        running = (pod for pod in pods if not finished(pod) and not is_unsettled(pod.get("status") or {}))
        for name, used in usage(map(pod_requests, running)).items():
            if name in allocatable and name not in IGNORED:
                total = quantity.value(allocatable[name]) + used
                allocatable[name] = str(min(total, quantity.value(capacity[name])) if name in capacity else total)
    return orjson.dumps(allocatable).decode()


def profile_of(node: JsonObject) -> NodeType | None:
    """As what a node is run by its annotation; None where it has none that can be read."""
    return described_by((node["metadata"].get("annotations") or {}).get(RUNS_AS, ""), node)


def described_by(text: str, node: JsonObject) -> NodeType | None:
    """As what a node is run by such a description; None where it cannot be read."""
    known = profiles().get(text)
    if known is not None:
        return known
    for_pods = _figures(text)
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
        storage=0,
        host_ip=_host_ip(status),
        is_board=reports_free(node),
        total=total or for_pods,
        for_pods={name: amount for name, amount in for_pods.items() if name not in IGNORED},
    )


def _figures(text: str) -> Amounts | None:
    try:
        return {name: quantity.value(amount) for name, amount in orjson.loads(text).items()}
    except (ValueError, AttributeError, TypeError):
        return None


def _host_ip(status: JsonObject) -> str:
    addresses = status.get("addresses") or ()
    return next((str(one.get("address")) for one in addresses if one.get("type") == "InternalIP"), "")
