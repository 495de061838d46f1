"""What the API server would make of a manifest's object, or why it would refuse it.

The server's own steps, for the kinds that a preview looks at: decoding, defaults, preparation, validation.  Its table
of all kinds (`apis.builtin`) stays out of this: loading it takes as long as all the rest.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from copy import deepcopy
from types import MappingProxyType
from typing import Any

from kube32_sim.apimachinery import quantity, schema
from kube32_sim.apimachinery.errors import collect_field_errors
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.serializer import field_validation
from kube32_sim.apimachinery.serializer.decode import DecodeError, decode_value
from kube32_sim.apimachinery.serializer.decode.leaves import InvalidScalarError, normalize_quantity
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
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.placements import PreviewError

UID = "00000000-0000-0000-0000-000000000000"
"""Of every object that owns pods and is only previewed: two previews of a manifest are alike."""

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
_SCHEDULING = "scheduling.k8s.io"


def _resource_type(group: str, kind: str, plural: str, *, namespaced: bool = True) -> ResourceType:
    key = f"io.k8s.api.{group.partition('.')[0] or 'core'}.v1.{kind}"
    strategy = _STRATEGIES[group, kind]
    group_resource = (group, plural)
    return ResourceType(
        group, "v1", kind, plural, kind.lower(), namespaced, key, group_resource=group_resource, strategy=strategy
    )


POD = _resource_type("", "Pod", "pods")
WORKLOADS = (
    POD,
    _resource_type("apps", "Deployment", "deployments"),
    _resource_type("apps", "ReplicaSet", "replicasets"),
    _resource_type("apps", "StatefulSet", "statefulsets"),
    _resource_type("apps", "DaemonSet", "daemonsets"),
    _resource_type("batch", "Job", "jobs"),
    _resource_type("", "ReplicationController", "replicationcontrollers"),
)
LIMIT_RANGE = _resource_type("", "LimitRange", "limitranges")
PRIORITY_CLASS = _resource_type(_SCHEDULING, "PriorityClass", "priorityclasses", namespaced=False)
NODE = _resource_type("", "Node", "nodes", namespaced=False)
CRON_JOB = _resource_type("batch", "CronJob", "cronjobs")
RESOURCE_TYPES: Mapping[tuple[str, str, str], ResourceType] = MappingProxyType(
    {
        (resource_type.group, resource_type.version, resource_type.kind): resource_type
        for resource_type in (*WORKLOADS, NODE, LIMIT_RANGE, PRIORITY_CLASS, CRON_JOB)
    }
)


def resource_type_for(manifest: Manifest) -> ResourceType | None:
    """The type of an object that matters to a preview; None for other kinds, built in or custom.

    Raises PreviewError for a kind that is not there though it looks as if it were meant to make pods.
    """
    kind = (manifest.group, manifest.version, manifest.kind)
    resource_type = RESOURCE_TYPES.get(kind)
    if resource_type is None and not schema.is_registered(*kind) and _looks_built_in(manifest):
        what = f'no matches for kind "{manifest.kind}" in version "{manifest.api_version}"'
        raise PreviewError(f"{manifest.title}: {what}{_suggest_kind(manifest)}")
    return resource_type


def _looks_built_in(manifest: Manifest) -> bool:
    """Custom resources have a dot in their group; of the other groups these matter, or else the kind does."""
    if manifest.group in ("", "apps", "batch", _SCHEDULING):
        return True
    return "." not in manifest.group and manifest.kind.lower() in (
        resource_type.singular for resource_type in RESOURCE_TYPES.values()
    )


def _suggest_kind(manifest: Manifest) -> str:
    from difflib import get_close_matches

    rows = {resource_type.singular: resource_type for resource_type in RESOURCE_TYPES.values()}
    close = get_close_matches(manifest.kind.lower(), rows, n=1, cutoff=0.8)
    if not close:
        return ""
    resource_type = rows[close[0]]
    return f"; there is {resource_type.kind} in {resource_type.api_version}"


def accept_manifest(manifest: Manifest, resource_type: ResourceType, cluster: ObjectReader) -> JsonObject:
    """The object as it would be stored, with a name, apiVersion and kind; shares nothing that may change.

    A Pod is validated but returned unprepared, because `admission.admit` prepares every pod.

    Raises PreviewError with a line for everything that is wrong.
    """
    obj = _decode(manifest, resource_type)
    metadata = obj.setdefault("metadata", {})
    stored_uid = metadata.get("uid")  # Set if the manifest was exported from a cluster.
    for name in (*_SERVER_FIELDS, *_DELETION_FIELDS):
        metadata.pop(name, None)
    if resource_type is not NODE:  # which is registered with what it has
        obj.pop("status", None)
    if resource_type.namespaced:
        metadata["namespace"] = manifest.namespace
    else:
        metadata.pop("namespace", None)
    if metadata.get("name"):
        metadata.pop("generateName", None)
    else:
        metadata["name"] = f"{metadata['generateName']}0"
    if resource_type is not POD:  # nobody refers to a pod
        metadata["uid"] = stored_uid or UID  # A stored Job's generated selector contains its UID.
    elif spec := obj.get("spec"):  # they were added to a running one
        spec.pop("ephemeralContainers", None)
        if stored_uid:
            unmerge_label_keys(obj)
    resource_type.strategy.default(obj)
    prepare_and_validate(deepcopy(obj) if resource_type is POD else obj, resource_type, cluster, manifest.title)
    return obj


def as_stored(manifest: Manifest, resource_type: ResourceType) -> tuple[JsonObject, list[str]]:
    """(the object as a server that has it would answer with, what it says that its kind has not).

    Raises PreviewError where it cannot be of its kind, or has a name that none can have.
    """
    obj, unknown = _typed(manifest, resource_type)
    metadata = obj["metadata"]
    if resource_type.namespaced:
        metadata["namespace"] = manifest.namespace
    named = {key: metadata[key] for key in ("name", "namespace") if key in metadata}
    failures = collect_field_errors(lambda: validate_metadata(named, resource_type))
    if failures:
        raise _preview_error(manifest.title, map(str, failures))
    resource_type.strategy.default(obj)
    return obj, [f"{manifest.title}: {field_validation.unknown_field(field)}" for field in unknown]


def prepare_and_validate(obj: JsonObject, resource_type: ResourceType, cluster: ObjectReader, title: str) -> JsonObject:
    """The object, prepared as a new one.  Raises PreviewError with the failures of its validation."""
    context = context_of(obj, resource_type, cluster)
    resource_type.strategy.prepare_create(obj, context)
    failures = collect_field_errors(
        lambda: validate_metadata(obj["metadata"], resource_type) + resource_type.strategy.validate(obj, context)
    )
    if failures:
        raise _preview_error(title, dict.fromkeys(map(str, failures)))
    return obj


def context_of(obj: JsonObject, resource_type: ResourceType, cluster: ObjectReader) -> WriteContext:
    metadata = obj["metadata"]
    return WriteContext(resource_type, metadata.get("namespace", ""), metadata["name"], now="", cluster=cluster)


def _preview_error(title: str, texts: Iterable[str]) -> PreviewError:
    return PreviewError("\n".join(f"{title}: {text}" for text in texts))


# decoding


def _decode(manifest: Manifest, resource_type: ResourceType) -> JsonObject:
    """The object with the fields that its kind has, typed; an unknown one is refused, as kubectl has it by default."""
    obj, unknown = _typed(manifest, resource_type)
    if unknown:
        raise _preview_error(manifest.title, dict.fromkeys(map(field_validation.unknown_field, unknown)))
    return obj


def _typed(manifest: Manifest, resource_type: ResourceType) -> tuple[JsonObject, Sequence[str]]:
    """(the object, paths of the fields that its kind has not)."""
    try:
        return decode_value(manifest.obj, resource_type.schema)
    except DecodeError as error:
        raise _preview_error(manifest.title, _describe_decode_error(str(error), manifest.obj)) from None


def _describe_decode_error(error: str, obj: JsonObject) -> dict[str, None]:
    """Go's error, or in its place where the quantities are that it does not tell the place of."""
    found = dict.fromkeys(_invalid_quantities(obj))
    return found if found and error in _QUANTITY_ERRORS else {error: None}


def _invalid_quantities(obj: JsonObject) -> Iterator[str]:
    """Quantities of a pod's resources that are none, with their paths."""
    path: tuple[str, ...] = ("spec",) if obj["kind"] == "Pod" else ("spec", "template", "spec")
    spec: Any = obj
    for name in path:
        spec = _get(spec, name)
    for kind in ("containers", "initContainers"):
        containers = _get(spec, kind)
        for index, container in enumerate(containers if isinstance(containers, list) else ()):
            where = f"{'.'.join(path)}.{kind}[{index}].resources"
            yield from _invalid_amounts(_get(container, "resources"), where)
    yield from _invalid_amounts({"overhead": _get(spec, "overhead")}, ".".join(path))
    yield from _invalid_amounts(_get(spec, "resources"), f"{'.'.join(path)}.resources")


def _invalid_amounts(resources: Any, path: str) -> Iterator[str]:
    for kind in ("requests", "limits", "overhead"):
        amounts = _get(resources, kind)
        for name, amount in amounts.items() if isinstance(amounts, dict) else ():
            try:
                if amount is not None:
                    normalize_quantity(amount)
            except InvalidScalarError as error:
                yield f"{path}.{kind}.{name}: {error}"


def _get(value: Any, name: str) -> Any:
    return value.get(name) if isinstance(value, dict) else None
