"""Turn a Node into a node type, whether it comes from a manifest, a snapshot or the store.

The runs-as annotation selects the type of a new Node. Its kubelet records that type in the Node's labels and
`providerID`, and from then on the annotation has no effect, just as editing a Node cannot change a real board.
"""

from collections.abc import Iterable, Mapping

from kube32_sim.apimachinery.group_resources import NODES
from kube32_sim.apimachinery.meta import find_condition, get_name, get_nested
from kube32_sim.apimachinery.quantity import parse_amount
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import get_node_type_name, get_runs_as, get_simulated_node_type
from kube32_sim.apis.kube32.node_files import CARD_RESOURCE
from kube32_sim.apis.sim.annotations import RUNS_AS
from kube32_sim.kubelet.node.objects import RESOURCE_ALIASES, format_amount
from kube32_sim.kubelet.node_types import NodeType, detect_node_type
from kube32_sim.kubelet.takeover.imported_nodes import build_imported_type, format_runs_as_annotation
from kube32_sim.options import Firmware, ServeOptions
from kube32_sim.storage.interface import Store


def resolve_node_type(
    node: JsonObject, node_types: Mapping[str, NodeType], pods: Iterable[JsonObject] = (), *, strict: bool = False
) -> NodeType | None:
    """Return the type and role with which a kubelet runs a Node, or None if the Node names an unknown type.

    A Node without a type runs with the resources in its status. For that case, `pods` and `strict` are passed to
    `format_runs_as_annotation`.
    """
    annotation = get_runs_as(node)
    name = get_node_type_name(node) if get_simulated_node_type(node) else annotation
    named = node_types.get(name or "")
    # The Node of a user-defined board holds its own definition, so it needs no board file. That definition also
    # outranks a type of the same name that has been built in since.
    is_in_board_file = named is not None and named.definition
    if not is_in_board_file and name == get_node_type_name(node) and (own_type := detect_node_type(node)):
        return own_type
    if named is not None:
        return named.with_role_of(node)
    if annotation is None:
        annotation = format_runs_as_annotation(node, pods, strict=strict, has_other_pods=True)
    return build_imported_type(annotation, node)


def forget_previous_type(node: JsonObject) -> None:
    """Prepare a new Node in place: if it is an export whose type was then edited, drop what the old kubelet wrote."""
    if get_simulated_node_type(node) and get_runs_as(node) not in (None, get_node_type_name(node)):
        del node["spec"]["providerID"]
        node.pop("status", None)


def format_unknown_type(node: JsonObject, node_types: Iterable[str]) -> str:
    """Return the message for a Node whose annotation names none of `node_types`."""
    return (
        f'annotation {RUNS_AS} of node {get_name(node)} names the unknown type "{get_runs_as(node)}"; '
        f"use one of {', '.join(node_types)}, or define it in a board file"
    )


def describe_conflicting_amount(
    manifest: JsonObject, node_types: Mapping[str, NodeType], firmware: Firmware
) -> str | None:
    """Return a message if a hand-written Node declares another amount of a resource than its type has.

    The manifest must be as it was written, because defaulting copies the capacity to `status.allocatable`.
    """
    node_type = node_types.get(get_runs_as(manifest) or "")
    if node_type is None or _is_export(manifest):
        return None
    node_type = node_type.with_role_of(manifest).with_firmware(firmware)
    absent = dict.fromkeys((*RESOURCE_ALIASES, CARD_RESOURCE), 0) if node_type.chip else {}
    defined = {"capacity": node_type.compute_capacity(), "allocatable": node_type.compute_allocatable()}
    for field, amounts in defined.items():
        for name, declared in (get_nested(manifest, f"status.{field}") or {}).items():
            amount = (absent | amounts).get(name.replace("esp.io/", "esp32.io/"))
            if amount is not None and parse_amount(declared) != amount:
                return (
                    f"status.{field}.{name} of node {get_name(manifest)} is {declared}, but its type {node_type.name} "
                    f"has {format_amount(name, amount)}; remove the field, or define your own type with --board-file"
                )
    return None


def _is_export(node: JsonObject) -> bool:
    """Return whether a manifest has fields that only a server or a kubelet writes."""
    has_heartbeat = "lastHeartbeatTime" in find_condition(node, "Ready")
    return bool(has_heartbeat or get_nested(node, "metadata.uid") or get_simulated_node_type(node))


def list_simulated_types(options: ServeOptions, store: Store, node_types: Mapping[str, NodeType]) -> list[str]:
    """Return the type name of each node that a server simulates: the counted ones, and then the annotated ones."""
    # A counted node that is missing has been removed, unless it waits for a leader to register it.
    types = {name: kind for name, kind in options.boards if options.leader_election_enabled or store.get(NODES, name)}
    for stored in store.list(NODES):
        node = stored.get_object()
        if get_runs_as(node) is not None and (node_type := resolve_node_type(node, node_types)):
            types[stored.name] = node_type.name
        elif not get_simulated_node_type(node):
            types.pop(stored.name, None)  # Another client may have registered a counted node's name.
    return list(types.values())
