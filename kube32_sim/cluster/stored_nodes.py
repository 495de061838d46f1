"""Record a server's node options in its store, so that a restart without them simulates the same nodes.

The Nodes themselves are not enough, because those of a `kube32-sim kubelet` process look like the server's own.
The Nodes of `--nodes FILE` describe themselves, so a restart does not need the file.
"""

from __future__ import annotations

import hashlib
import json
import logging
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from kube32_sim.apimachinery.leniency import LAST_APPLIED
from kube32_sim.apimachinery.meta import get_annotations, get_labels, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import (
    BOARD_LABEL,
    CONTROL_PLANE_LABEL,
    get_node_type_name,
    get_simulated_node_type,
)
from kube32_sim.apis.sim.annotations import RUNS_AS
from kube32_sim.client import NODES, ApiError, Client
from kube32_sim.kubelet.node_types import load_node_types
from kube32_sim.options import BOARDS, LINUX, NODE_PREFIX, OptionError, ServeOptions
from kube32_sim.storage.interface import Store, StoreError

log = logging.getLogger(__name__)

# The prefixes of the records' keys. A private entry cannot be changed, so each new record gets the next number.
_OPTIONS = "nodes-"
_FLEET = "fleet-"


async def record_node_options(store: Store, options: ServeOptions) -> None:
    """Record the options that select the nodes, unless they are the same as at the last start."""
    record = {"nodes": options.nodes, "board": options.board, "worker_board": options.worker_board}
    if options.node_file is not None:
        record["nodes"] = str(options.node_file.expanduser().absolute())
    if options.board_file is not None and (options.node_file or any(kind not in BOARDS for _, kind in options.boards)):
        record["board_file"] = str(options.board_file.expanduser().absolute())
    await _add_record(store, _OPTIONS, record)


async def apply_fleet(client: Client, store: Store, nodes: Mapping[str, JsonObject]) -> None:
    """Apply what has changed in `--nodes FILE` since the last start, so that a restart undoes no other changes.

    A new or changed entry replaces the Node of its name. The Node of a removed entry stays, but is no longer simulated,
    as when a count is lowered.
    """
    previous = await read_fleet_record(store)
    digests = {name: _compute_digest(node) for name, node in nodes.items()}
    try:
        for name in sorted(previous.keys() - nodes.keys()):
            if store.get(NODES.group_resource, name) is not None:
                await client.patch(NODES, "", name, {"metadata": {"annotations": {RUNS_AS: None}}})
                log.warning("node %s has left --nodes and is switched off; to remove it, use kubectl delete", name)
        for name, node in nodes.items():
            stored = store.get(NODES.group_resource, name)
            if digests[name] == previous.get(name):
                if stored is None:
                    log.warning("node %s was deleted and stays away; to bring it back, use kubectl apply", name)
            elif stored is None or _compute_digest(stored.get_object()) != digests[name]:
                if stored is not None:
                    await client.delete(NODES, "", name)
                await _create(client, node)
    except ApiError as error:
        raise OptionError(f"--nodes: {error.message}") from error
    await _add_record(store, _FLEET, digests)


async def _create(client: Client, node: JsonObject) -> None:
    try:
        await client.create(NODES, "", node)
    except ApiError as error:
        if error.reason != "AlreadyExists":  # Replicas that start together all create the Nodes.
            raise


def _compute_digest(node: JsonObject) -> str:
    """Return a digest of the manifest from which a Node was last applied."""
    return hashlib.sha256(get_annotations(node).get(LAST_APPLIED, "").encode()).hexdigest()[:16]


async def read_fleet_record(store: Store) -> dict[str, str]:
    """Return a digest of each Node that `--nodes FILE` had at the last start, by name."""
    return _find_latest_record(await store.read_private(), _FLEET)[1]


async def _add_record(store: Store, prefix: str, record: dict[str, Any]) -> None:
    number, latest = _find_latest_record(await store.read_private(), prefix)
    if record != latest:
        await store.get_or_create_private(f"{prefix}{number + 1}", json.dumps(record).encode)


def _find_latest_record(private: Mapping[str, bytes], prefix: str) -> tuple[int, dict[str, Any]]:
    number = sum(name.startswith(prefix) for name in private)
    return number, json.loads(private.get(f"{prefix}{number}", b"{}"))


def restore_node_options(options: ServeOptions, store: Store, private: Mapping[str, bytes]) -> ServeOptions:
    """Return the options with the nodes of an existing store, unless they select nodes themselves.

    Raises:
        StoreError: The store's nodes cannot be simulated.
    """
    _, record = _find_latest_record(private, _OPTIONS)
    nodes = [] if record else _list_registered_nodes(store)
    labels = {label for node in nodes for label in get_labels(node)}
    if "esp32.io/board" in labels and BOARD_LABEL not in labels:
        raise StoreError(
            f"--store {options.store} was written by a version before 0.3.0, whose boards are no longer supported; "
            "save a snapshot with version 0.3.0 and load it into a new store"
        )
    if options.nodes is not None or options.board or options.worker_board:
        return options
    try:
        if not record:
            return _infer_node_options(options, nodes)
        restored = replace(options, **record | {"board_file": options.board_file or record.get("board_file")})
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


def _infer_node_options(options: ServeOptions, nodes: list[JsonObject]) -> ServeOptions:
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
