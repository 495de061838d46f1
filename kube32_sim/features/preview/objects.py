"""Decode, default and validate manifests as the API server would.

Only the kinds that affect a preview are covered, because importing `apis.builtin` would double the load time.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from copy import deepcopy
from types import MappingProxyType
from typing import Any

from kube32_sim.apimachinery import quantity, schema
from kube32_sim.apimachinery.errors import collect_field_errors
from kube32_sim.apimachinery.leniency import run_validation
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.serializer import field_validation
from kube32_sim.apimachinery.serializer.decode import DecodeError, decode_value
from kube32_sim.apimachinery.serializer.decode.scalars import InvalidScalarError, normalize_quantity
from kube32_sim.apimachinery.strategy import ObjectReader, Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.meta import validate_metadata
from kube32_sim.apis import scheduling
from kube32_sim.apis.apps import strategy as workloads
from kube32_sim.apis.batch import strategy as batch
from kube32_sim.apis.core import config_strategy
from kube32_sim.apis.core import strategy as core
from kube32_sim.apis.core.pod import strategy as pods
from kube32_sim.apis.core.pod.prepare import unmerge_label_keys
from kube32_sim.apis.kube32_strategies import KUBE32_STRATEGIES
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.kinds import OTHER_KINDS
from kube32_sim.features.preview.placements import PreviewError

PLACEHOLDER_UID = "00000000-0000-0000-0000-000000000000"  # fixed, so that previews are reproducible

_STRATEGIES: Mapping[tuple[str, str], Strategy] = {
    **pods.STRATEGIES,
    **workloads.STRATEGIES,
    **batch.STRATEGIES,
    **config_strategy.STRATEGIES,
    **core.STRATEGIES,
    **scheduling.STRATEGIES,
}
_SERVER_FIELDS = ("resourceVersion", "uid", "creationTimestamp", "generation", "managedFields", "selfLink")
_DELETION_FIELDS = ("deletionTimestamp", "deletionGracePeriodSeconds")
_QUANTITY_ERRORS = (quantity.INVALID_FORMAT_MSG, quantity.INVALID_SUFFIX_MSG, quantity.INVALID_NUMBER_MSG)
_CLUSTER_SCOPED = ("Namespace", "PersistentVolume", "RuntimeClass", "StorageClass")
_SCHEDULING_GROUP = "scheduling.k8s.io"


def _build_resource_type(group: str, kind: str, plural: str, *, namespaced: bool = True) -> ResourceType:
    key = f"io.k8s.api.{group.partition('.')[0] or 'core'}.v1.{kind}"
    strategy = _STRATEGIES.get((group, kind)) or Strategy()
    group_resource = (group, plural)
    return ResourceType(
        group, "v1", kind, plural, kind.lower(), namespaced, key, group_resource=group_resource, strategy=strategy
    )


POD = _build_resource_type("", "Pod", "pods")
WORKLOADS = (
    POD,
    _build_resource_type("apps", "Deployment", "deployments"),
    _build_resource_type("apps", "ReplicaSet", "replicasets"),
    _build_resource_type("apps", "StatefulSet", "statefulsets"),
    _build_resource_type("apps", "DaemonSet", "daemonsets"),
    _build_resource_type("batch", "Job", "jobs"),
    _build_resource_type("", "ReplicationController", "replicationcontrollers"),
)
LIMIT_RANGE = _build_resource_type("", "LimitRange", "limitranges")
PRIORITY_CLASS = _build_resource_type(_SCHEDULING_GROUP, "PriorityClass", "priorityclasses", namespaced=False)
NODE = _build_resource_type("", "Node", "nodes", namespaced=False)
CRON_JOB = _build_resource_type("batch", "CronJob", "cronjobs")
RELATED_TYPES = tuple(
    _build_resource_type(group, kind, plural, namespaced=kind not in _CLUSTER_SCOPED)
    for kind, (group, plural) in OTHER_KINDS.items()
    if all(workload.kind != kind for workload in WORKLOADS)
)
"""Types that are decoded but not validated."""
RESOURCE_TYPES: Mapping[tuple[str, str, str], ResourceType] = MappingProxyType(
    {
        (resource_type.group, resource_type.version, resource_type.kind): resource_type
        for resource_type in (*WORKLOADS, NODE, LIMIT_RANGE, PRIORITY_CLASS, CRON_JOB, *RELATED_TYPES)
    }
)


def find_resource_type(manifest: Manifest) -> ResourceType | None:
    """Return a manifest's resource type, or None if the kind does not affect a preview.

    Raises:
        PreviewError: The kind or version looks like a misspelled built-in one.
    """
    kind = (manifest.group, manifest.version, manifest.kind)
    resource_type = RESOURCE_TYPES.get(kind)
    if resource_type is None and not schema.is_registered(*kind) and _looks_built_in(manifest):
        message = f'no matches for kind "{manifest.kind}" in version "{manifest.api_version}"'
        raise PreviewError(f"{manifest.display_name}: {message}{_suggest_kind(manifest)}")
    return resource_type


def _looks_built_in(manifest: Manifest) -> bool:
    """Return whether the group or kind suggests a built-in type. Custom resource groups contain a dot."""
    if manifest.group in ("", "apps", "batch", _SCHEDULING_GROUP):
        return True
    return "." not in manifest.group and manifest.kind.lower() in (
        resource_type.singular for resource_type in RESOURCE_TYPES.values()
    )


def _suggest_kind(manifest: Manifest) -> str:
    from difflib import get_close_matches

    by_singular = {resource_type.singular: resource_type for resource_type in RESOURCE_TYPES.values()}
    matches = get_close_matches(manifest.kind.lower(), by_singular, n=1, cutoff=0.8)
    if not matches:
        return ""
    resource_type = by_singular[matches[0]]
    return f"; did you mean {resource_type.kind} in {resource_type.api_version}?"


def prepare_manifest(
    manifest: Manifest,
    resource_type: ResourceType,
    cluster: ObjectReader,
    warnings: list[str],
    *,
    upstream: bool,
    lenient: bool,
) -> JsonObject:
    """Return a copy of a manifest's object as the server would store it on creation.

    A Pod is validated but returned unprepared, because `admission.admit` prepares every pod. Raises PreviewError with
    one line per problem. See `expand_manifests` for `upstream` and `lenient`.
    """
    obj, unknown = _decode(manifest, resource_type, warnings, lenient=not upstream)
    if unknown:  # kubectl rejects unknown fields by default.
        raise _build_preview_error(
            manifest.display_name, dict.fromkeys(map(field_validation.format_unknown_field, unknown))
        )
    metadata = obj.setdefault("metadata", {})
    stored_uid = metadata.get("uid")  # Set if the manifest was exported from a cluster.
    for name in (*_SERVER_FIELDS, *_DELETION_FIELDS):
        metadata.pop(name, None)
    if resource_type is not NODE:  # a Node is created with its status
        obj.pop("status", None)
    if resource_type.namespaced:
        metadata["namespace"] = manifest.namespace
    else:
        metadata.pop("namespace", None)
    if metadata.get("name"):
        metadata.pop("generateName", None)
    else:
        metadata["name"] = f"{metadata['generateName']}0"
    if resource_type is not POD:  # only owners need a UID
        metadata["uid"] = stored_uid or PLACEHOLDER_UID  # A stored Job's generated selector contains its UID.
    elif spec := obj.get("spec"):  # undo changes that were made after the pod's creation
        spec.pop("ephemeralContainers", None)
        if stored_uid:
            unmerge_label_keys(obj)
    (select_pod_strategy(lenient) if resource_type is POD else resource_type.strategy).set_defaults(obj)
    prepare_and_validate(
        deepcopy(obj) if resource_type is POD else obj, resource_type, cluster, manifest.display_name, lenient=lenient
    )
    return obj


def select_pod_strategy(lenient: bool) -> Strategy:
    """Return the Pod strategy: kube32's if `lenient` is set, and the upstream strategy otherwise."""
    return KUBE32_STRATEGIES[POD.group_resource] if lenient else POD.strategy


def decode_existing(manifest: Manifest, resource_type: ResourceType) -> tuple[JsonObject, list[str]]:
    """Decode and default an existing object, and return it with warnings about unknown fields.

    Raises:
        PreviewError: The object cannot be decoded or has an invalid name.
    """
    warnings: list[str] = []
    obj, unknown = _decode(manifest, resource_type, warnings, lenient=True)
    metadata = obj["metadata"]
    if resource_type.namespaced:
        metadata["namespace"] = manifest.namespace
    else:
        metadata.pop("namespace", None)
    identity = {key: metadata[key] for key in ("name", "namespace") if key in metadata}
    field_errors = collect_field_errors(lambda: validate_metadata(identity, resource_type))
    if field_errors:
        raise _build_preview_error(manifest.display_name, map(str, field_errors))
    # A stored pod already has the requests that its server copied from limits.
    (select_pod_strategy(lenient=True) if resource_type is POD else resource_type.strategy).set_defaults(obj)
    return obj, warnings + [
        f"{manifest.display_name}: {field_validation.format_unknown_field(field)}" for field in unknown
    ]


def prepare_and_validate(
    obj: JsonObject, resource_type: ResourceType, cluster: ObjectReader, title: str, *, lenient: bool = True
) -> JsonObject:
    """Prepare an object for creation in place and validate it. Raise PreviewError with the field errors."""
    context = build_write_context(obj, resource_type, cluster)
    resource_type.strategy.prepare_create(obj, context)
    field_errors = run_validation(
        lambda: validate_metadata(obj["metadata"], resource_type) + resource_type.strategy.validate(obj, context),
        lenient,
    )
    if field_errors:
        raise _build_preview_error(title, dict.fromkeys(map(str, field_errors)))
    return obj


def build_write_context(obj: JsonObject, resource_type: ResourceType, cluster: ObjectReader) -> WriteContext:
    metadata = obj["metadata"]
    return WriteContext(resource_type, metadata.get("namespace", ""), metadata["name"], now="", cluster=cluster)


def _build_preview_error(title: str, messages: Iterable[str]) -> PreviewError:
    return PreviewError("\n".join(f"{title}: {text}" for text in messages))


def _decode(
    manifest: Manifest, resource_type: ResourceType, warnings: list[str], *, lenient: bool
) -> tuple[JsonObject, Sequence[str]]:
    """Return the decoded object and the paths of its unknown fields, and add to `warnings`."""
    messages: list[str] = []
    try:
        result = decode_value(manifest.obj, resource_type.schema, lenient=lenient, warnings=messages)
    except DecodeError as error:
        raise _build_preview_error(manifest.display_name, _describe_decode_error(str(error), manifest.obj)) from None
    warnings += [f"{manifest.display_name}: {message}" for message in messages]
    return result


def _describe_decode_error(error: str, obj: JsonObject) -> dict[str, None]:
    """Return the messages for a decode error, adding the field paths that Go's quantity errors omit."""
    messages = dict.fromkeys(_find_invalid_quantities(obj))
    return messages if messages and error in _QUANTITY_ERRORS else {error: None}


def _find_invalid_quantities(obj: JsonObject) -> Iterator[str]:
    """Yield an error with the field path for each invalid resource quantity in a pod spec."""
    path: tuple[str, ...] = ("spec",) if obj["kind"] == "Pod" else ("spec", "template", "spec")
    spec: Any = obj
    for name in path:
        spec = _get_field(spec, name)
    for kind in ("containers", "initContainers"):
        containers = _get_field(spec, kind)
        for index, container in enumerate(containers if isinstance(containers, list) else ()):
            field = f"{'.'.join(path)}.{kind}[{index}].resources"
            yield from _find_invalid_amounts(_get_field(container, "resources"), field)
    yield from _find_invalid_amounts({"overhead": _get_field(spec, "overhead")}, ".".join(path))
    yield from _find_invalid_amounts(_get_field(spec, "resources"), f"{'.'.join(path)}.resources")


def _find_invalid_amounts(resources: Any, path: str) -> Iterator[str]:
    for kind in ("requests", "limits", "overhead"):
        amounts = _get_field(resources, kind)
        for name, amount in amounts.items() if isinstance(amounts, dict) else ():
            try:
                if amount is not None:
                    normalize_quantity(amount)
            except InvalidScalarError as error:
                yield f"{path}.{kind}.{name}: {error}"


def _get_field(value: Any, name: str) -> Any:
    return value.get(name) if isinstance(value, dict) else None
