"""Record a server's node options in its store, so that a restart without them simulates the same nodes.

The Nodes themselves are not enough, because those of a `kube32-sim kubelet` process look like the server's own.
The Nodes of `--nodes FILE` describe themselves, so a restart does not need the file.
"""

from __future__ import annotations

import hashlib
import json
import logging
from collections.abc import Callable, Collection, Mapping
from dataclasses import replace
from typing import Any

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.leniency import LAST_APPLIED
from kube32_sim.apimachinery.meta import get_annotations, get_labels, get_name, get_nested
from kube32_sim.apimachinery.output.terminal import format_noun_and_names
from kube32_sim.apimachinery.patch.three_way import build_patch
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import (
    BOARD_LABEL,
    CONTROL_PLANE_LABEL,
    WORKER_LABEL,
    get_node_type_name,
    get_simulated_node_type,
)
from kube32_sim.apis.sim.annotations import FAULT, RUNS_AS, TAKEN_OVER
from kube32_sim.client import NODES, Client
from kube32_sim.cluster.profile import Profile
from kube32_sim.kubelet.node.objects import RESOURCE_FIELDS
from kube32_sim.kubelet.node_types import NodeType, load_node_types
from kube32_sim.kubelet.takeover.nodes import resolve_node_type
from kube32_sim.options import BOARDS, LINUX, NODE_PREFIX, OptionError, ServeOptions
from kube32_sim.storage.interface import Store, StoreError

log = logging.getLogger(__name__)

# The prefixes of the records' keys. A private entry cannot be changed, so each new record gets the next number.
_OPTIONS = "nodes-"
_FLEET = "fleet-"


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
            "restart with the previous options, or clean up with kubectl delete node",
            format_noun_and_names("node", names),
        )


async def record_node_options(store: Store, options: ServeOptions) -> None:
    """Record the options that select the nodes, unless they are the same as at the last start."""
    record = {"nodes": options.nodes, "board": options.board, "worker_board": options.worker_board}
    if options.node_file is not None:
        record["nodes"] = str(options.node_file.expanduser().absolute())
    if options.board_file is not None and (options.node_file or any(kind not in BOARDS for _, kind in options.boards)):
        record["board_file"] = str(options.board_file.expanduser().absolute())
    await add_record(store, _OPTIONS, record)


async def check_fleet(dry_run_client: Client, store: Store, nodes: Mapping[str, JsonObject], profile: Profile) -> None:
    """Raise OptionError if the server would refuse one of the edits that `apply_fleet` would make."""
    try:
        await _make_edits(dry_run_client, store, nodes, profile, log_warning=lambda _: None)
    except ApiError as error:
        raise OptionError(f"--nodes: {error.message}; correct the file and start again") from error


async def apply_fleet(client: Client, store: Store, nodes: Mapping[str, JsonObject], profile: Profile) -> None:
    """Apply what has changed in `--nodes FILE` since the last start, so that a restart undoes no other changes.

    The Node of a removed entry stays, as when a count is lowered. It is not simulated until its entry returns.
    """
    previous = await read_fleet_record(store)
    digests = {name: _compute_digest(node) for name, node in nodes.items()}
    try:
        await _make_edits(client, store, nodes, profile, log_warning=log.warning)
    except ApiError as error:
        # An edit can pass `check_fleet` and still fail, for example if the edits before it have filled a strict store.
        # An empty digest makes the next start check each edit, even if the file is restored.
        unconfirmed = {name: "" for name in nodes if digests[name] != previous.get(name)}
        await add_record(store, _FLEET, previous | unconfirmed)
        raise OptionError(
            f"--nodes: {error.message}; correct the file and start again "
            "(its other edits may already have been applied)"
        ) from error
    await add_record(store, _FLEET, digests)


async def _make_edits(
    client: Client,
    store: Store,
    nodes: Mapping[str, JsonObject],
    profile: Profile,
    *,
    log_warning: Callable[[str], None],
) -> None:
    """Write the Nodes whose entries have been removed, added or changed since the last start."""
    previous = await read_fleet_record(store)
    for name in sorted(previous.keys() - nodes.keys()):
        stored = store.get(NODES.group_resource, name)
        if stored is not None and RUNS_AS in get_annotations(stored.get_object()):
            await client.patch(NODES, "", name, {"metadata": {"annotations": {RUNS_AS: None}}})
            log_warning(f"node {name} has left --nodes and is switched off; to remove it, use kubectl delete")
    for name, node in nodes.items():
        stored = store.get(NODES.group_resource, name)
        has_changed = _compute_digest(node) != previous.get(name)
        if stored is None and has_changed:
            await _create(client, node)
        elif stored is None:
            log_warning(f"node {name} was deleted and stays away; to bring it back, use kubectl apply")
        # Version 0.4.0 recorded that an entry had returned, but left its Node switched off.
        elif has_changed or _is_switched_off(stored.get_object(), node):
            await _update(client, stored.get_object(), node, profile.load_node_types(), log_warning=log_warning)


def _is_switched_off(current: JsonObject, entry: JsonObject) -> bool:
    """Return whether a Node was applied from this entry and has lost its simulated kubelet, but not to a real one."""
    annotations = get_annotations(current)
    was_given_back = TAKEN_OVER in get_annotations(entry) and TAKEN_OVER not in annotations
    return RUNS_AS not in annotations and _compute_digest(current) == _compute_digest(entry) and not was_given_back


def _is_simulated(node: JsonObject) -> bool:
    """Return whether a Node belongs to a simulated kubelet, even one that is switched off."""
    return bool(get_simulated_node_type(node) or get_annotations(node).keys() & {RUNS_AS, TAKEN_OVER})


async def _update(
    client: Client,
    current: JsonObject,
    entry: JsonObject,
    node_types: Mapping[str, NodeType],
    *,
    log_warning: Callable[[str], None],
) -> None:
    """Patch a Node to follow its entry. If the entry has another type, replace the Node, unless it is a real one."""
    name = get_name(entry)
    old_type, new_type = _describe_type(current, node_types), _describe_type(entry, node_types)
    if old_type != new_type and not _is_simulated(current):
        log_warning(
            f"node {name} is not simulated, so its entry in --nodes is ignored; "
            "rename the entry, or delete the Node and apply the file with kubectl"
        )
    elif old_type != new_type:
        log_warning(f"node {name} is replaced, because --nodes changes its type from {old_type} to {new_type}")
        await client.delete(NODES, "", name)
        await _create(client, entry)
    elif _compute_digest(current) == _compute_digest(entry):
        # The Node already follows this entry, and at most needs its kubelet again.
        annotations = {key: get_annotations(entry).get(key) for key in (RUNS_AS, TAKEN_OVER)}
        await client.patch(NODES, "", name, {"metadata": {"annotations": annotations}})
    else:
        await client.patch(NODES, "", name, _build_edit_patch(current, entry))
        # No kubelet supplies the resources of an exported real Node, so they must come from the file.
        if not get_simulated_node_type(current):
            resources = {key: entry["status"][key] for key in RESOURCE_FIELDS if key in entry.get("status", {})}
            before = {key: get_nested(_read_last_applied(current), f"status.{key}") for key in resources}
            status = build_patch(before, resources, current["status"], "")
            await client.patch(NODES, "", name, {"status": status}, subresource="status")


def _describe_type(node: JsonObject, node_types: Mapping[str, NodeType]) -> str:
    node_type = resolve_node_type(node, node_types)
    if node_type is None:
        return "unknown"
    return node_type.name if node_type.is_fully_specified else f"{node_type.name} (as reported in its status)"


def _read_last_applied(node: JsonObject) -> Any:
    """Return the manifest from which a Node was last applied, or None. A client may have written any JSON there."""
    try:
        return json.loads(get_annotations(node).get(LAST_APPLIED, ""))
    except ValueError:
        return None


def _build_edit_patch(current: JsonObject, entry: JsonObject) -> JsonObject:
    """Return a merge patch that sets what an entry has, and removes what only the last applied manifest had."""
    original = _read_last_applied(current)
    # Patch each map by its keys, so that removing an entry's last label does not remove those of other writers.
    labels = build_patch(get_nested(original, "metadata.labels"), dict(get_labels(entry)), None, "")
    annotations = build_patch(get_nested(original, "metadata.annotations"), dict(get_annotations(entry)), None, "")
    # The other fields of the spec cannot be removed. Decoding the entry has dropped an `unschedulable: false`.
    manifests = (original, _read_last_applied(entry))
    cleared = [
        key
        for key in ("taints", "unschedulable")
        if any(get_nested(manifest, f"spec.{key}") is not None for manifest in manifests)
    ]
    if get_simulated_node_type(current):
        # This label records the running type, but an export whose type was edited still names the old one.
        labels.pop(BOARD_LABEL, None)
        if CONTROL_PLANE_LABEL in get_labels(entry):  # The kubelet does not remove the label of its former role.
            labels.setdefault(WORKER_LABEL, None)
    if get_annotations(current).get(TAKEN_OVER) == "stopped":  # The fault came from the previous export's status.
        annotations.setdefault(FAULT, None)
    annotations.setdefault(TAKEN_OVER, None)
    return {"metadata": {"labels": labels, "annotations": annotations}, "spec": dict.fromkeys(cleared) | entry["spec"]}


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
    return find_latest_record(await store.read_private(), _FLEET)[1]


async def add_record(store: Store, prefix: str, record: dict[str, Any]) -> None:
    """Store a record under the next number of a prefix, unless it equals the latest one."""
    number, latest = find_latest_record(await store.read_private(), prefix)
    if record != latest:
        await store.get_or_create_private(f"{prefix}{number + 1}", json.dumps(record).encode)


def find_latest_record(private: Mapping[str, bytes], prefix: str) -> tuple[int, dict[str, Any]]:
    """Return the number and contents of the latest record with a prefix, or `(0, {})` if there is none."""
    number = sum(name.startswith(prefix) for name in private)
    return number, json.loads(private.get(f"{prefix}{number}", b"{}"))


def restore_node_options(options: ServeOptions, store: Store, private: Mapping[str, bytes]) -> ServeOptions:
    """Return the options with the nodes of an existing store, unless they select nodes themselves.

    Raises:
        StoreError: The store's nodes cannot be simulated.
    """
    _, record = find_latest_record(private, _OPTIONS)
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
