"""Find the changes that users have made to a built-in object, and that replacing it would undo.

managedFields say who has set each field. They do not say who has removed one or added a Node's taint, so the settings
of Nodes and of the default StorageClass are also compared with those that the server has given them.
"""

from contextlib import suppress

import orjson

from kube32_sim.apimachinery.group_resources import ENDPOINT_SLICES, ENDPOINTS, LEASES, NODES, STORAGE_CLASSES
from kube32_sim.apimachinery.leniency import LAST_APPLIED
from kube32_sim.apimachinery.managedfields.compare import compare_values, to_field_set
from kube32_sim.apimachinery.managedfields.entries import decode_managed_fields
from kube32_sim.apimachinery.managedfields.fieldset import (
    FieldSet,
    compute_intersection,
    compute_union,
    format_path,
    iter_paths,
)
from kube32_sim.apimachinery.managedfields.shapes import Shape
from kube32_sim.apimachinery.meta import get_annotations, get_labels, get_name, get_nested
from kube32_sim.apimachinery.serializer.decode import DecodeError, decode_value
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.default_classes import DEFAULT_STORAGE_CLASS_KEYS
from kube32_sim.apis.sim.annotations import FAULT, TAKEN_OVER
from kube32_sim.apiserver.registry.field_manager import get_resource_shape
from kube32_sim.features.snapshot.importer.validation import ValidatedObject
from kube32_sim.kubelet.node.objects import build_node_labels
from kube32_sim.kubelet.node_types import detect_node_type
from kube32_sim.storage.objects import StoredObject

SERVER_MANAGERS = frozenset(
    (
        "kube32-sim",
        "kube-apiserver",
        "kube-controller-manager",
        "kubelet",
        "clusterrole-aggregation-controller",
        "api-priority-and-fairness-config-producer-v1",
        "api-priority-and-fairness-config-consumer-v1",
    )
)
"""The field managers under which the server creates and maintains its built-in objects."""
_VOLATILE_RESOURCES = (ENDPOINTS, ENDPOINT_SLICES, LEASES)  # The server keeps rewriting the built-in ones.
_NODE_SCHEMA = "io.k8s.api.core.v1.Node"
_CONDITION_TAINT_PREFIX = "node.kubernetes.io/"  # Controllers add and remove these taints.


def list_undone_edits(new: ValidatedObject, existing: StoredObject) -> list[str]:
    """Return the path of each field that a user has changed in `existing`, and that differs in `new`."""
    if existing.group_resource in _VOLATILE_RESOURCES:
        return []
    current, loaded = existing.get_object(), orjson.loads(new.raw)
    paths: list[str] = []
    shape = get_resource_shape(new.resource_type)
    if user_fields := _collect_user_fields(current, shape):
        differences = compute_union(*compare_values(shape, current, loaded))
        paths += map(format_path, iter_paths(compute_intersection(user_fields, differences)))
    if existing.group_resource == NODES:
        paths += _list_undone_node_edits(current, loaded)
    if existing.group_resource == STORAGE_CLASSES:
        key = DEFAULT_STORAGE_CLASS_KEYS[0]
        if key not in get_annotations(current) and key in get_annotations(loaded):
            paths.append(f".metadata.annotations.{key}")
    return list(dict.fromkeys(paths))


def _collect_user_fields(obj: JsonObject, shape: Shape) -> FieldSet:
    if not obj["metadata"].get("managedFields"):
        # Updates are not tracked for an object that was created empty, as a default ServiceAccount is, or was loaded
        # from kubectl's output. Any of its content may therefore be a user's.
        metadata = {key: obj["metadata"][key] for key in ("labels", "annotations") if key in obj["metadata"]}
        content = {key: value for key, value in obj.items() if key not in ("apiVersion", "kind", "status")}
        return to_field_set(shape, content | {"metadata": metadata})
    fields: FieldSet = {}
    for manager, owned in decode_managed_fields(obj["metadata"].get("managedFields")).items():
        if manager.name not in SERVER_MANAGERS:
            fields = compute_union(fields, owned.fields)
    return fields


def _list_undone_node_edits(current: JsonObject, loaded: JsonObject) -> list[str]:
    manifest = _read_manifest(current)
    node_type = detect_node_type(current)
    original_labels = set(get_labels(manifest))
    if node_type is not None:
        original_labels.update(build_node_labels(get_name(current), node_type))
    removed_labels = original_labels - get_labels(current).keys()
    paths = [f".metadata.labels.{key}" for key in get_labels(loaded) if key in removed_labels]

    # The taints are one field, which passes to the node controller whenever that adds a taint of its own.
    edited_taints = _collect_taints(current) ^ _collect_taints(manifest)
    if edited_taints & (_collect_taints(current) ^ _collect_taints(loaded)):
        paths.append(".spec.taints")
    was_uncordoned = get_nested(manifest, "spec.unschedulable") and not get_nested(current, "spec.unschedulable")
    if was_uncordoned and get_nested(loaded, "spec.unschedulable"):
        paths.append(".spec.unschedulable")

    # `kube32-sim faults` writes under the same manager name as the server.
    fault = get_annotations(current).get(FAULT)
    is_original = fault == get_annotations(manifest).get(FAULT) or fault == get_annotations(current).get(TAKEN_OVER)
    if not is_original and fault != get_annotations(loaded).get(FAULT):
        paths.append(f".metadata.annotations.{FAULT}")
    return paths


def _collect_taints(node: JsonObject) -> set[tuple[str, str, str]]:
    taints = get_nested(node, "spec.taints") or ()
    found = {(taint.get("key", ""), taint.get("value") or "", taint.get("effect", "")) for taint in taints}
    return {taint for taint in found if not taint[0].startswith(_CONDITION_TAINT_PREFIX)}


def _read_manifest(node: JsonObject) -> JsonObject:
    """Return a Node's entry in `--nodes FILE`, or else an empty Node. A client may have written any text there."""
    manifest: JsonObject = {"metadata": {}}
    with suppress(KeyError, orjson.JSONDecodeError, DecodeError):
        manifest |= decode_value(orjson.loads(get_annotations(node)[LAST_APPLIED]), _NODE_SCHEMA, lenient=True)[0]
    return manifest
