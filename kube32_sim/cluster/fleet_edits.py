"""Apply the edits of `--nodes FILE` to the Nodes of an existing store."""

import hashlib
import json
import logging
from collections.abc import Callable, Mapping
from typing import Any

from kube32_sim.apimachinery.errors import ApiError, ignore_api_error
from kube32_sim.apimachinery.leniency import LAST_APPLIED
from kube32_sim.apimachinery.meta import get_annotations, get_labels, get_name, get_nested
from kube32_sim.apimachinery.patch.three_way import build_patch
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.node_state import (
    BOARD_LABEL,
    CONTROL_PLANE_LABEL,
    WORKER_LABEL,
    get_simulated_node_type,
)
from kube32_sim.apis.sim.annotations import FAULT, RUNS_AS, TAKEN_OVER
from kube32_sim.client import NODES, Client
from kube32_sim.cluster.migrations import was_left_switched_off
from kube32_sim.cluster.profile import Profile
from kube32_sim.cluster.records import add_record, find_latest_record
from kube32_sim.kubelet.node.objects import RESOURCE_FIELDS
from kube32_sim.kubelet.node_types import NodeType
from kube32_sim.kubelet.takeover.nodes import resolve_node_type
from kube32_sim.options import OptionError
from kube32_sim.storage.interface import Store

log = logging.getLogger(__name__)

_FLEET = "fleet-"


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
            log_warning(f"node {name} has left --nodes and is switched off; to remove it, delete the Node")
    for name, node in nodes.items():
        stored = store.get(NODES.group_resource, name)
        has_changed = _compute_digest(node) != previous.get(name)
        if stored is None and has_changed:
            await _create(client, node)
        elif stored is None:
            log_warning(f"node {name} was deleted and stays away; to bring it back, apply its entry")
        elif has_changed or was_left_switched_off(stored.get_object(), node):
            await _update(client, stored.get_object(), node, profile.load_node_types(), log_warning=log_warning)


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
            "rename the entry, or delete the Node and apply the file"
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
    with ignore_api_error("AlreadyExists"):  # Replicas that start together all create the Nodes.
        await client.create(NODES, "", node)


def _compute_digest(node: JsonObject) -> str:
    """Return a digest of the manifest from which a Node was last applied."""
    return hashlib.sha256(get_annotations(node).get(LAST_APPLIED, "").encode()).hexdigest()[:16]


async def read_fleet_record(store: Store) -> dict[str, str]:
    """Return a digest of each Node that `--nodes FILE` had at the last start, by name."""
    return find_latest_record(await store.read_private(), _FLEET)[1]
