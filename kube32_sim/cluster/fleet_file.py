"""Read and check the Nodes of `--nodes FILE`. Each gets the runs-as annotation, which will start its kubelet."""

import logging
from collections.abc import Mapping
from pathlib import Path

from kube32_controllers.kube32.device.discovery import describe_unused_labels

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.leniency import LAST_APPLIED
from kube32_sim.apimachinery.meta import get_labels
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.meta import validate_metadata
from kube32_sim.apis.core.node_state import get_runs_as
from kube32_sim.apis.core.node_validation import validate_node
from kube32_sim.apis.sim.annotations import RUNS_AS
from kube32_sim.apiserver.registry.field_manager import format_last_applied
from kube32_sim.client.manifests import Manifest, ManifestError
from kube32_sim.features.preview.source.decoding import NODE, decode_existing, decode_strictly
from kube32_sim.features.preview.warnings import Warnings
from kube32_sim.features.snapshot.importer.conversion import adopt_node
from kube32_sim.features.snapshot.reader import read_snapshot
from kube32_sim.kubelet.node_types import NodeType
from kube32_sim.kubelet.takeover.nodes import (
    describe_conflicting_amount,
    forget_previous_type,
    format_unknown_type,
    resolve_node_type,
)
from kube32_sim.options import CommandError, Firmware, OptionError

log = logging.getLogger(__name__)


def read_fleet(path: Path, node_types: Mapping[str, NodeType], firmware: Firmware) -> dict[str, JsonObject]:
    """Return the Nodes in a file by name, ready to be created.

    Raises:
        OptionError: The file has no Nodes, another object, or a Node that is invalid or cannot be simulated.
    """
    nodes: dict[str, JsonObject] = {}
    try:
        contents = read_snapshot([str(path)])
        for warning in contents.warnings:
            log.warning("--nodes %s", warning)
        for manifest in contents.parse_manifests():
            if manifest.name in nodes and manifest.kind == "Node":
                raise ManifestError(f"{manifest.display_name}: the name is already used; rename or remove one Node")
            nodes[manifest.name] = _build_node(manifest, node_types, firmware)
    except CommandError as error:
        raise OptionError(f"--nodes {error}") from None
    if not nodes:
        raise OptionError(f"--nodes {path}: the file contains no Node objects")
    return nodes


def _build_node(manifest: Manifest, node_types: Mapping[str, NodeType], firmware: Firmware) -> JsonObject:
    title = manifest.display_name
    if (manifest.api_version, manifest.kind) != ("v1", "Node"):
        raise ManifestError(
            f"{title}: expected kind Node with apiVersion v1; apply other objects once the cluster runs"
        )
    # Like kubectl, reject a misspelled field. An export may have fields of a newer version, which are dropped.
    if "uid" not in manifest.obj["metadata"]:
        decode_strictly(manifest, NODE, Warnings(), lenient=True)
    node = decode_existing(manifest, NODE)
    node["metadata"] = {
        key: node["metadata"][key] for key in ("name", "labels", "annotations") if key in node["metadata"]
    }
    if problems := errors.collect_field_errors(lambda: validate_metadata(node["metadata"], NODE) + validate_node(node)):
        raise ManifestError(f"{title}: {'; '.join(map(str, problems))}")
    if get_runs_as(node) is None and not node["status"].get("allocatable"):
        raise ManifestError(f"{title}: the Node has no type; add an annotation such as {RUNS_AS}: esp32-c3")
    if conflict := describe_conflicting_amount(manifest.obj, node_types, firmware):
        raise ManifestError(f"{manifest.source}: {conflict}")
    forget_previous_type(node)
    if adopt_node(node, (), ()):
        log.warning("node %s is not Ready in --nodes, so it starts with the fault stopped", manifest.name)
    if resolve_node_type(node, node_types) is None:
        raise ManifestError(f"{manifest.source}: {format_unknown_type(node, node_types)}")
    for warning in describe_unused_labels(get_labels(node)):
        log.warning("%s: %s", title, warning)
    # Record the manifest as kubectl does, so that the same file can be applied later, to change or restore a Node.
    node["metadata"]["annotations"][LAST_APPLIED] = format_last_applied(manifest.obj)
    return node
