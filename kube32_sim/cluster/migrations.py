"""Recover what earlier versions did not record in a store, or recorded wrongly."""

from dataclasses import replace

from kube32_sim.apimachinery.leniency import LAST_APPLIED
from kube32_sim.apimachinery.meta import get_annotations, get_labels, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import (
    BOARD_LABEL,
    CONTROL_PLANE_LABEL,
    get_node_type_name,
)
from kube32_sim.apis.sim.annotations import RUNS_AS, TAKEN_OVER
from kube32_sim.options import LINUX, NODE_PREFIX, OptionError, ServeOptions
from kube32_sim.storage.interface import StoreError


def check_boards_are_supported(options: ServeOptions, nodes: list[JsonObject]) -> None:
    """Raise StoreError if the Nodes were registered by a version before 0.3.0."""
    labels = {label for node in nodes for label in get_labels(node)}
    if "esp32.io/board" in labels and BOARD_LABEL not in labels:
        raise StoreError(
            f"--store {options.store} was written by a version before 0.3.0, whose boards are no longer supported; "
            "save a snapshot with version 0.3.0 and load it into a new store"
        )


def infer_node_options(options: ServeOptions, nodes: list[JsonObject]) -> ServeOptions:
    """Return the options that give the Nodes their names, types and roles. Version 0.3.0 did not record them."""
    types: dict[str, str] = {}
    counts: dict[str, int] = {}  # by name prefix; a deleted Node leaves a gap in the numbers
    for node in nodes:
        name, kind = get_name(node), get_node_type_name(node)
        prefix = name.rstrip("0123456789")
        if prefix in (NODE_PREFIX, f"{kind}-"):  # Other names belong to `kube32-sim kubelet`.
            types[name] = kind
            counts[prefix] = max(counts.get(prefix, 0), int(name.removeprefix(prefix)) + (prefix != NODE_PREFIX))
    if NODE_PREFIX in counts:
        kinds = list(types.values())
        options = replace(options, nodes=sum(counts.values()), board=kinds[0], worker_board=kinds[-1])
    else:
        options = replace(options, nodes=",".join(f"{prefix[:-1]}={count}" for prefix, count in counts.items()) or 0)
    first_board = [name for name, kind in options.boards if kind != LINUX][:1]
    control_planes = [get_name(node) for node in nodes if get_labels(node).keys() >= {BOARD_LABEL, CONTROL_PLANE_LABEL}]
    if control_planes != first_board or not set(options.boards).issuperset(types.items()):
        raise OptionError("it does not record its node options, and none match the names, types and roles of its Nodes")
    return options


def was_left_switched_off(current: JsonObject, entry: JsonObject) -> bool:
    """Return whether a Node was applied from this entry and has lost its simulated kubelet, but not to a real one.

    Version 0.4.0 recorded that an entry had returned to `--nodes FILE`, but left its Node switched off.
    """
    annotations, wanted = get_annotations(current), get_annotations(entry)
    was_given_back = TAKEN_OVER in wanted and TAKEN_OVER not in annotations
    is_from_entry = annotations.get(LAST_APPLIED, "") == wanted.get(LAST_APPLIED, "")
    return RUNS_AS not in annotations and is_from_entry and not was_given_back
