"""Record a server's node options in its store, so that a restart without them simulates the same nodes.

The Nodes themselves are not enough, because those of a `kube32-sim kubelet` process look like the server's own.
The Nodes of `--nodes FILE` describe themselves, so a restart does not need the file.
"""

import logging
from collections.abc import Collection, Mapping
from dataclasses import replace

from kube32_sim.apimachinery.meta import get_annotations, get_labels, get_name
from kube32_sim.apimachinery.output.terminal import format_noun_and_names
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import (
    CONTROL_PLANE_LABEL,
    get_simulated_node_type,
)
from kube32_sim.apis.sim.annotations import RUNS_AS
from kube32_sim.client import NODES
from kube32_sim.cluster.migrations import check_boards_are_supported, infer_node_options
from kube32_sim.cluster.records import add_record, find_latest_record
from kube32_sim.kubelet.node_types import load_node_types
from kube32_sim.options import OptionError, ServeOptions, read_board_file
from kube32_sim.storage.interface import Store, StoreError

log = logging.getLogger(__name__)

_OPTIONS = "nodes-"


async def warn_about_dropped_nodes(store: Store, options: ServeOptions, fleet: Collection[str]) -> None:
    """Log the Nodes that the last start's count had, but that neither the options nor the `fleet` file name now."""
    _, record = find_latest_record(await store.read_private(), _OPTIONS)
    if not record:
        return
    try:
        previous = replace(options, **record)
    except OptionError:  # A file that the last start used is gone or has changed, which must not prevent this start.
        return
    dropped = dict(previous.boards).keys() - dict(options.boards).keys() - set(fleet)
    if names := sorted(dropped.intersection(map(get_name, _list_registered_nodes(store)))):
        log.warning(
            "switching off %s, which --nodes no longer includes; "
            "restart with the previous options, or delete each of these Nodes",
            format_noun_and_names("node", names),
        )


async def record_node_options(store: Store, options: ServeOptions) -> None:
    """Record the options that select the nodes, unless they are the same as at the last start."""
    record = {"nodes": options.nodes, "board": options.board, "worker_board": options.worker_board}
    if options.node_file is not None:
        record["nodes"] = str(options.node_file.expanduser().absolute())
    own_types = read_board_file(options.board_file)
    if options.board_file is not None and (options.node_file or any(kind in own_types for _, kind in options.boards)):
        record["board_file"] = str(options.board_file.expanduser().absolute())
    await add_record(store, _OPTIONS, record)


def restore_node_options(options: ServeOptions, store: Store, private: Mapping[str, bytes]) -> ServeOptions:
    """Return the options with the nodes of an existing store, unless they select nodes themselves.

    Raises:
        StoreError: The store's nodes cannot be simulated.
    """
    _, record = find_latest_record(private, _OPTIONS)
    nodes = [] if record else _list_registered_nodes(store)
    check_boards_are_supported(options, nodes)
    if options.nodes is not None or options.board or options.worker_board:
        return options
    try:
        if not record:
            return infer_node_options(options, nodes)
        fields: JsonObject = record | {"board_file": options.board_file or record.get("board_file")}
        restored = replace(options, **fields)
        load_node_types(restored.board_file)
    except OptionError as error:
        raise StoreError(
            f"cannot simulate the nodes in --store {options.store}: {error}; "
            "select the nodes with --nodes, or pass the --board-file that defines their types"
        ) from None
    return restored


def _list_registered_nodes(store: Store) -> list[JsonObject]:
    """Return the Nodes that simulated kubelets have registered, with the control plane first."""
    nodes = (stored.get_object() for stored in store.list(NODES.group_resource))
    registered = (node for node in nodes if get_simulated_node_type(node) and RUNS_AS not in get_annotations(node))
    return sorted(registered, key=lambda node: CONTROL_PLANE_LABEL not in get_labels(node))
