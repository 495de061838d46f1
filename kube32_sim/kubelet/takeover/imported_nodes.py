"""Determine how to simulate nodes that were imported from a snapshot.

An imported Node's runs-as annotation holds either the name of a node type or the resources that are allocatable when
the node has no pods. In the second case, the Node keeps its labels, addresses and nodeInfo, and its
`status.allocatable` is constant unless it is a kube32 board. If the board lists its free peripherals, the resources
include that list, as it is without pods.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field, replace

import orjson

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import get_simulated_node_type, list_constant_resources, reports_free_resources
from kube32_sim.apis.core.pod.requests import Amounts
from kube32_sim.apis.core.pod.state import is_finished, is_pending_or_waiting
from kube32_sim.apis.kube32.inventory import FREE_PERIPHERALS, format_inventory, parse_inventory
from kube32_sim.apis.kube32.peripherals import PSRAM
from kube32_sim.kubelet.board.ledger import compute_board_usage
from kube32_sim.kubelet.node_types import NodeType, detect_node_type
from kube32_sim.kubelet.pods.ledger import IGNORED_RESOURCES
from kube32_sim.kubelet.takeover.wiring import add_unnamed_pins, derive_wiring, release_peripherals


@dataclass(frozen=True)
class ImportedNodeType(NodeType):
    """A node type derived from an imported Node's status.

    `allocatable_amounts` omits CPU, ephemeral storage and the pod limit, so status reports leave them unchanged.
    """

    allocatable_amounts: Mapping[str, int] = field(default_factory=dict)
    is_board: bool = False

    @property
    def reports_free_resources(self) -> bool:
        return self.is_board

    def compute_allocatable(self) -> Amounts:
        return dict(self.allocatable_amounts)


def format_runs_as_annotation(
    node: JsonObject, pods: Iterable[JsonObject] = (), *, strict: bool = False, has_other_pods: bool = False
) -> str:
    """Return a Node's runs-as annotation value: its type name, or its allocatable resources without pods as JSON.

    Args:
        node: The Node object.
        pods: The pods bound to the node. A real board subtracts the usage of running pods from its allocatable
            resources, so that usage is added back. Ignored for other nodes.
        strict: Also add back the memory of the Wasm runtime, which a strict kubelet subtracts again.
        has_other_pods: The board may run pods that are not among `pods`, so the pins that those hold stay in use.
    """
    if get_simulated_node_type(node) and (node_type := detect_node_type(node)):
        return node_type.name
    status = node.get("status") or {}
    capacity = status.get("capacity") or {}
    allocatable = dict(status.get("allocatable") or capacity)
    if reports_free_resources(node):
        running = [pod for pod in pods if not is_finished(pod) and not is_pending_or_waiting(pod.get("status") or {})]
        reported = build_imported_type(orjson.dumps(allocatable).decode(), node)
        for name, used in compute_board_usage(running, reported, strict=strict).items():
            if name in allocatable and used and name not in list_constant_resources(node):
                total = quantity.parse_value(allocatable[name]) + used
                allocatable[name] = str(min(total, quantity.parse_value(capacity[name])) if name in capacity else total)
        if inventory := release_peripherals(node, running) if has_other_pods else derive_wiring(node, running):
            allocatable[FREE_PERIPHERALS] = format_inventory(inventory)
    return orjson.dumps(allocatable).decode()


def build_imported_type(text: str, node: JsonObject) -> NodeType | None:
    """Return the type of a Node whose runs-as annotation lists resources, or None if `text` is no such list."""
    try:
        entries = orjson.loads(text)
        listed = parse_inventory(entries.pop(FREE_PERIPHERALS, ""))
        allocatable = {name: quantity.parse_value(amount) for name, amount in entries.items()}
    except ValueError, AttributeError, TypeError:
        return None
    status = node.get("status") or {}
    total = {name: quantity.parse_value(amount) for name, amount in (status.get("capacity") or {}).items()}
    is_board = reports_free_resources(node)
    # If the annotation lists nothing, use the capacity. A board's `status.allocatable` would be too small, because it
    # excludes the running pods.
    if is_board and not allocatable:
        allocatable = total
    own_type = detect_node_type(node)
    chip = own_type.chip if own_type else None
    # If memory and PSRAM share a pool, a board reports the same amount for both. Different amounts come from early
    # firmware, which keeps them separate on every chip.
    if chip and allocatable.get("memory") != allocatable.get(PSRAM):
        chip = replace(chip, shared_pool=False)
    inventory = (listed or derive_wiring(node)) if is_board else None
    if inventory is not None:
        allocatable |= {name: count for name, count in inventory.count_units().items() if name in allocatable}
    return ImportedNodeType(
        name=own_type.name if own_type else "imported",
        imported_inventory=inventory and add_unnamed_pins(inventory, node),
        chip=chip,
        host_ip=_get_host_ip(status),
        is_board=is_board,
        allocatable_amounts={name: amount for name, amount in allocatable.items() if name not in IGNORED_RESOURCES},
    )


def _get_host_ip(status: JsonObject) -> str:
    addresses = status.get("addresses") or ()
    return next((str(address.get("address")) for address in addresses if address.get("type") == "InternalIP"), "")
