"""Decode and default objects as the API server would.

The kinds that the scheduler and pod admission read have their own types here, because importing `apis.builtin` would
double the time that the preview of a single pod takes.
"""

from collections.abc import Iterator, Mapping, Sequence
from copy import deepcopy
from difflib import get_close_matches
from typing import Any

from kube32_sim.apimachinery import quantity
from kube32_sim.apimachinery.errors import collect_field_errors
from kube32_sim.apimachinery.meta import DELETION_FIELDS, get_nested, omit_fields
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.serializer import field_validation
from kube32_sim.apimachinery.serializer.decode import DecodeError, decode_value
from kube32_sim.apimachinery.serializer.decode.scalars import normalize_quantity
from kube32_sim.apimachinery.strategy import Strategy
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
from kube32_sim.apis.unknown_kinds import is_custom_group
from kube32_sim.client.input_problems import InputProblem
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.results import PreviewError
from kube32_sim.features.preview.source.kinds import CLUSTER_SCOPED_KINDS, SCHEDULING_KINDS
from kube32_sim.features.preview.warnings import Kind, Warnings
from kube32_sim.features.snapshot.foreign_workloads import default_revision_template

_STRATEGIES: Mapping[tuple[str, str], Strategy] = {
    **pods.STRATEGIES,
    **workloads.STRATEGIES,
    **batch.STRATEGIES,
    **config_strategy.STRATEGIES,
    **core.STRATEGIES,
    **scheduling.STRATEGIES,
}
_SERVER_FIELDS = ("resourceVersion", "uid", "creationTimestamp", "generation", "managedFields", "selfLink")


def _build_resource_type(kind: str, group: str, plural: str) -> ResourceType:
    namespaced = kind not in CLUSTER_SCOPED_KINDS
    key = f"io.k8s.api.{group.partition('.')[0] or 'core'}.v1.{kind}"
    strategy = _STRATEGIES.get((group, kind)) or Strategy()
    group_resource = (group, plural)
    return ResourceType(
        group, "v1", kind, plural, kind.lower(), namespaced, key, group_resource=group_resource, strategy=strategy
    )


POD = _build_resource_type("Pod", "", "pods")
NODE = _build_resource_type("Node", "", "nodes")
RESOURCE_TYPES: Mapping[str, ResourceType] = {
    "Pod": POD,
    "Node": NODE,
    **{kind: _build_resource_type(kind, *group_resource) for kind, group_resource in SCHEDULING_KINDS.items()},
}
"""The types that can be decoded without the resource table, by kind."""


def describe_unknown_kind(manifest: Manifest) -> str:
    """Return kubectl's message for a kind that is not served, with a suggestion if it resembles a common kind."""
    message = f'no matches for kind "{manifest.kind}" in version "{manifest.api_version}"'
    by_singular = {resource_type.singular: resource_type for resource_type in RESOURCE_TYPES.values()}
    matches = get_close_matches(manifest.kind.lower(), by_singular, n=1, cutoff=0.8)
    if not matches or is_custom_group(manifest.group):
        return message
    resource_type = by_singular[matches[0]]
    return f"{message}; did you mean {resource_type.kind} in {resource_type.api_version}?"


def strip_server_fields(manifest: Manifest) -> JsonObject:
    """Return a copy of a manifest's object without what a server adds, so that `kubectl get` output can be applied."""
    obj = deepcopy(manifest.obj)
    was_stored = "uid" in obj["metadata"]
    obj["metadata"] = omit_fields(obj["metadata"], (*_SERVER_FIELDS, *DELETION_FIELDS))
    if manifest.kind != "Node":  # A Node is created with its status.
        obj.pop("status", None)
    if manifest.kind == "Pod" and isinstance(obj.get("spec"), dict):
        obj["spec"].pop("ephemeralContainers", None)
        if was_stored:
            unmerge_label_keys(obj)
    return obj


def decode_strictly(
    manifest: Manifest, resource_type: ResourceType, warnings: Warnings, *, lenient: bool
) -> JsonObject:
    """Decode a manifest of a built-in type, and add to `warnings`.

    Raises:
        PreviewError: A value has the wrong type, or a field is unknown, which kubectl rejects by default.
    """
    obj, unknown = _decode(manifest, resource_type, warnings, lenient=lenient)
    if unknown:
        messages = dict.fromkeys(map(field_validation.format_unknown_field, unknown))
        raise PreviewError(*(InputProblem(manifest.display_name, message) for message in messages))
    return obj


def decode_existing(manifest: Manifest, resource_type: ResourceType, warnings: Warnings | None = None) -> JsonObject:
    """Decode and default an existing object, and add its unknown fields to `warnings`.

    Raises:
        PreviewError: The object cannot be decoded or has an invalid name.
    """
    warnings = warnings or Warnings()
    obj, unknown = _decode(manifest, resource_type, warnings, lenient=True)
    metadata = obj["metadata"]
    if resource_type.namespaced:
        metadata["namespace"] = manifest.namespace
    else:
        metadata.pop("namespace", None)
    identity = {key: metadata[key] for key in ("name", "namespace") if key in metadata}
    field_errors = collect_field_errors(lambda: validate_metadata(identity, resource_type))
    if field_errors:
        raise PreviewError(*(InputProblem(manifest.display_name, each.message, each.field) for each in field_errors))
    # Apply kube32's defaults, which do not copy a pod's limits to its requests. If the pod comes from a server that
    # does copy them, it already has those requests.
    (KUBE32_STRATEGIES[POD.group_resource] if resource_type is POD else resource_type.strategy).set_defaults(obj)
    if resource_type.kind == "ControllerRevision":
        default_revision_template(obj)
    for field in unknown:
        warnings.add(Kind.INVALID_FIELD, manifest.display_name, problem=field_validation.format_unknown_field(field))
    return obj


def _decode(
    manifest: Manifest, resource_type: ResourceType, warnings: Warnings, *, lenient: bool
) -> tuple[JsonObject, Sequence[str]]:
    """Return the decoded object and the paths of its unknown fields, and add to `warnings`."""
    messages: list[str] = []
    try:
        result = decode_value(manifest.obj, resource_type.schema, lenient=lenient, warnings=messages)
    except DecodeError as error:
        raise PreviewError(*_list_decode_problems(manifest, error)) from None
    for message in messages:
        warnings.add(Kind.INVALID_FIELD, manifest.display_name, problem=message)
    return result


def _list_decode_problems(manifest: Manifest, error: DecodeError) -> list[InputProblem]:
    """Return the problems behind a decode error, with the field paths that Go's quantity errors omit."""
    is_quantity = isinstance(error.__cause__, quantity.QuantityError)
    invalid = list(_find_invalid_quantities(manifest.obj)) if is_quantity else []
    return [InputProblem(manifest.display_name, message, path) for path, message in invalid or [("", str(error))]]


def _find_invalid_quantities(obj: JsonObject) -> Iterator[tuple[str, str]]:
    """Yield the field path and the error of each invalid resource quantity in a pod spec."""
    path = "spec" if obj["kind"] == "Pod" else "spec.template.spec"
    spec = get_nested(obj, path)
    for kind in ("containers", "initContainers"):
        containers = get_nested(spec, kind)
        for index, container in enumerate(containers if isinstance(containers, list) else ()):
            field = f"{path}.{kind}[{index}].resources"
            yield from _find_invalid_amounts(get_nested(container, "resources"), field)
    yield from _find_invalid_amounts({"overhead": get_nested(spec, "overhead")}, path)
    yield from _find_invalid_amounts(get_nested(spec, "resources"), f"{path}.resources")


def _find_invalid_amounts(resources: Any, path: str) -> Iterator[tuple[str, str]]:
    for kind in ("requests", "limits", "overhead"):
        amounts = get_nested(resources, kind)
        for name, amount in amounts.items() if isinstance(amounts, dict) else ():
            try:
                if amount is not None:
                    normalize_quantity(amount)
            except ValueError as error:
                yield f"{path}.{kind}.{name}", str(error)
