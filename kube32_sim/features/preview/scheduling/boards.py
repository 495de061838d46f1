"""Work out the type of a board, and what it would report without some of its pods."""

from collections.abc import Iterable
from dataclasses import replace
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.meta import get_annotations, get_revision
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import (
    get_node_type_name,
    get_simulated_node_type,
    list_constant_resources,
    reports_free_resources,
)
from kube32_sim.apis.core.pod.state import is_finished, is_pending_or_waiting
from kube32_sim.apis.kube32.inventory import FREE_PERIPHERALS, find_reported_inventory, format_inventory
from kube32_sim.apis.kube32.node_files import CARD_RESOURCE
from kube32_sim.apis.kube32.peripherals import PSRAM
from kube32_sim.features.preview.source.state import ClusterState
from kube32_sim.options.firmware import RELEASE_0_1
from kube32_sim.scheduler.kube32.model import KUBE32, read_node

if TYPE_CHECKING:
    from kube32_sim.kubelet.node_types import NodeType


def is_running(pod: JsonObject) -> bool:
    """Return whether a pod holds resources on its node: it has started, and is neither waiting nor finished."""
    return not is_finished(pod) and not is_pending_or_waiting(pod.get("status") or {})


def release_pods(state: ClusterState, pods: Iterable[JsonObject], *, strict: bool = False) -> ClusterState:
    """Return a copy of the state in which boards report the resources of `pods` as free.

    Pods that have not started or have already finished use nothing on a board, so they free nothing.
    """
    latest = max(map(get_revision, (*state.nodes, *state.pods)), default=0)
    return replace(state, nodes=copy_nodes_without_pods(state.nodes, pods, latest, strict=strict))


def copy_nodes_without_pods(
    nodes: Iterable[JsonObject], pods: Iterable[JsonObject], revision: int = 0, *, strict: bool = False
) -> list[JsonObject]:
    """Return the nodes as they would be if `pods` were not running.

    Each board that runs any of `pods` is copied at `revision`, and the pods' requests are added back to the copy's
    allocatable. With `strict`, so is the memory of their Wasm runtime. Other nodes are returned unchanged.
    """
    freed: dict[str, list[JsonObject]] = {}
    for pod in pods:
        # A board subtracts only running pods from the resources that it reports, so other pods free nothing.
        if is_running(pod):
            freed.setdefault(pod["spec"].get("nodeName", ""), []).append(pod)
    return [
        _copy_node_without_pods(node, freed[name], revision, strict=strict)
        if (name := node["metadata"]["name"]) in freed and reports_free_resources(node)
        else node
        for node in nodes
    ]


def _copy_node_without_pods(node: JsonObject, pods: list[JsonObject], revision: int, *, strict: bool) -> JsonObject:
    """Return a copy of a node at `revision`, with the requests of `pods` added back to its allocatable."""
    from kube32_sim.kubelet.board.ledger import compute_board_usage
    from kube32_sim.kubelet.takeover.wiring import release_peripherals

    freed = compute_board_usage(pods, find_node_type(node), strict=strict)
    before = zip(KUBE32.fitted, read_node(node).free, strict=True)
    constant = list_constant_resources(node)
    increased = {name: str(free + freed[name]) for name, free in before if freed.get(name) and name not in constant}
    status = node["status"]
    reported = status.get("allocatable") or status.get("capacity") or {}
    metadata = {**node["metadata"], "resourceVersion": str(revision)}
    inventory = release_peripherals(node, pods)
    if inventory is not None and inventory != find_reported_inventory(node):
        metadata["annotations"] = {**get_annotations(node), FREE_PERIPHERALS: format_inventory(inventory)}
        increased |= {name: str(count) for name, count in inventory.count_units().items() if name in reported}
    allocatable = {**reported, **increased}
    for name, amount in increased.items():
        if (alias := name.replace("esp32.io/", "esp.io/")) in allocatable:
            allocatable[alias] = amount
    return {**node, "metadata": metadata, "status": {**status, "allocatable": allocatable}}


def find_node_type(node: JsonObject, running: Iterable[JsonObject] = ()) -> NodeType | None:
    """Return a node's type, or None if it is unknown.

    For a real board, the memory, PSRAM and SD card sizes come from the node's status instead of the type's defaults.
    So does its wiring, if it lists that. Its `running` pods show what else it has.
    """
    if not get_node_type_name(node):
        return None
    from kube32_sim.kubelet.node_types import detect_node_type
    from kube32_sim.kubelet.takeover.wiring import add_unnamed_pins, derive_wiring

    node_type = detect_node_type(node)
    status = node.get("status") or {}
    if node_type is None or (chip := node_type.chip) is None or get_simulated_node_type(node):
        return node_type
    sizes = status.get("capacity") or status.get("allocatable") or {}
    if is_released := bool(list_constant_resources(node)):
        # Its allocatable memory is exactly what its pods can have, so the firmware must not resize it again.
        # Without cores, the type counts as an imported one, which keeps its sizes under every other firmware too.
        sizes = sizes | (status.get("allocatable") or {})
        node_type = replace(node_type, firmware=RELEASE_0_1, cores=0)
    memory, psram, card = (parse_amount(sizes.get(name)) for name in ("memory", PSRAM, CARD_RESOURCE))
    if is_released or memory != node_type.memory:
        node_type = replace(node_type, memory=memory, reserved=0, control_plane_reserved=0)
    if wiring := derive_wiring(node, running):
        node_type = replace(node_type, imported_inventory=add_unnamed_pins(wiring, node))
    return replace(node_type, chip=replace(chip, psram=psram, sd=card, shared_pool=memory == psram))
