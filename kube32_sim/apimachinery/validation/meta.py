"""Validation of metadata, the same for every kind: names, labels, annotations, owners, finalizers.

Upstream's generic validation (apimachinery `api/validation/objectmeta.go`) together with the checks of the core API on
finalizer names.  managedFields are not looked at here: whoever writes them keeps them right.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from typing import TYPE_CHECKING

from kube32_sim.apimachinery.errors import (
    NON_NEGATIVE_MSG,
    FieldError,
    forbidden_field,
    go_value,
    invalid_value,
    required,
    too_long,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.names import (
    byte_length,
    validate_dns1123_label,
    validate_label_value,
    validate_qualified_name,
)

if TYPE_CHECKING:
    from kube32_sim.apimachinery.resources import ResourceType
    from kube32_sim.apimachinery.strategy import ResourceInfo


MAX_ANNOTATIONS_SIZE = 256 * 1024
"""Bytes of all annotation keys and values together."""

_MAX_CACHED_LENGTH = 150
"""Labels that are shorter are the same ones again and again, and remembered; their bound is that of the memory."""
_STANDARD_FINALIZERS = frozenset(("kubernetes", "orphan", "foregroundDeletion"))
_ANY_FINALIZER_GROUPS = (
    "admissionregistration.k8s.io",
    "apiextensions.k8s.io",
    "apiregistration.k8s.io",
    "coordination.k8s.io",
    "node.k8s.io",
    "policy",
)
_OWNER_KEYS = ("apiVersion", "kind", "name", "uid", "controller", "blockOwnerDeletion")
_BANNED_OWNERS = frozenset((("v1", "Event"),))
_IMMUTABLE_FIELDS = ("name", "namespace", "uid", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds")
_CHECKED_FIELDS = (*_IMMUTABLE_FIELDS, "labels", "annotations", "ownerReferences", "finalizers")
"""What an update of metadata is checked for: where none of it changed there is nothing to find."""


_REVALIDATED_KINDS = frozenset(
    (
        ("", "ConfigMap"),
        ("", "Secret"),
        ("", "Service"),
        ("", "Pod"),
        ("", "ServiceAccount"),
        ("", "ResourceQuota"),
        ("", "PodTemplate"),
        ("", "ReplicationController"),
        ("apps", "ControllerRevision"),
        ("apps", "DaemonSet"),
        ("apps", "ReplicaSet"),
        ("batch", "Job"),
        ("rbac.authorization.k8s.io", "Role"),
        ("rbac.authorization.k8s.io", "ClusterRole"),
        ("rbac.authorization.k8s.io", "RoleBinding"),
        ("rbac.authorization.k8s.io", "ClusterRoleBinding"),
        ("certificates.k8s.io", "CertificateSigningRequest"),
        ("apiregistration.k8s.io", "APIService"),
        ("node.k8s.io", "RuntimeClass"),
    )
)
"""Kinds whose update validates their metadata as a new object's once more: causes are repeated then."""

_WITHOUT_UPDATE_CHECK = {
    "": {"events": 0, "limitranges": 1, "persistentvolumes": 2},
    "admissionregistration.k8s.io": {
        "mutatingadmissionpolicies": 1,
        "mutatingadmissionpolicybindings": 1,
        "mutatingwebhookconfigurations": 1,
        "validatingadmissionpolicies": 1,
        "validatingadmissionpolicies/status": 0,
        "validatingadmissionpolicybindings": 1,
        "validatingwebhookconfigurations": 1,
    },
    "batch": {"cronjobs/status": 0},
    "discovery.k8s.io": {"endpointslices": 1},
    "flowcontrol.apiserver.k8s.io": {"flowschemas": 1, "prioritylevelconfigurations": 1},
    "policy": {"poddisruptionbudgets": 0, "poddisruptionbudgets/status": 0},
    "storage.k8s.io": {"csinodes": 2, "volumeattachments": 2, "volumeattachments/status": 0},
}
"""Resources whose own validation does not compare old and new metadata, and how often it checks the new metadata."""

IMMUTABLE_MSG = "field is immutable"


def validate_metadata(metadata: JsonObject, resource_type: ResourceType, path: str = "metadata") -> list[FieldError]:
    """Failures of a new object's metadata, in upstream's order."""
    found = validate_object_metadata(metadata, resource_type.namespaced, resource_type.strategy.validate_name, path)
    if finalizers := metadata.get("finalizers"):
        found += validate_finalizer_names(finalizers, resource_type, f"{path}.finalizers")
    return found


def validate_object_metadata(
    metadata: JsonObject, namespaced: bool, validate_name: Callable[..., list[str]], path: str
) -> list[FieldError]:
    """Failures that every metadata can have, also that of an object within another."""
    found = _validate_identity(metadata, namespaced, validate_name, path)
    found += _validate_rest(metadata, path)
    if finalizers := metadata.get("finalizers"):
        found += validate_finalizers(finalizers, f"{path}.finalizers")
    return found


def validate_template_metadata(metadata: JsonObject, path: str) -> list[FieldError]:
    """Failures of a template's labels and annotations (upstream leaves `metadata` out of their paths)."""
    found: list[FieldError] = []
    if labels := metadata.get("labels"):
        found += validate_labels(labels, f"{path}.labels")
    if annotations := metadata.get("annotations"):
        found += validate_annotations(annotations, f"{path}.annotations")
    return found


def _validate_identity(
    metadata: JsonObject, namespaced: bool, validate_name: Callable[..., list[str]], path: str
) -> list[FieldError]:
    found: list[FieldError] = []
    prefix = metadata.get("generateName")
    if prefix:
        found += [
            invalid_value(f"{path}.generateName", prefix, reason) for reason in validate_name(prefix, prefix=True)
        ]
    name = metadata.get("name")
    if name:
        if wrong := validate_name(name, prefix=False):
            found += [invalid_value(f"{path}.name", name, reason) for reason in wrong]
    else:
        found.append(required(f"{path}.name", "name or generateName is required"))
    namespace = metadata.get("namespace")
    if not namespaced:
        if namespace:
            found.append(forbidden_field(f"{path}.namespace", "not allowed on this type"))
    elif not namespace:
        found.append(required(f"{path}.namespace"))
    elif wrong := validate_dns1123_label(namespace):
        found += [invalid_value(f"{path}.namespace", namespace, reason) for reason in wrong]
    return found


def _validate_rest(metadata: JsonObject, path: str) -> list[FieldError]:
    """Failures of what may also change later: generation, labels, annotations, owners."""
    found: list[FieldError] = []
    generation = metadata.get("generation", 0)
    if generation < 0:
        found.append(invalid_value(f"{path}.generation", generation, NON_NEGATIVE_MSG))
    return found + _validate_maps_and_owners(metadata, path)


def _validate_maps_and_owners(metadata: JsonObject, path: str) -> list[FieldError]:
    found: list[FieldError] = []
    if labels := metadata.get("labels"):
        found += validate_labels(labels, f"{path}.labels")
    if annotations := metadata.get("annotations"):
        found += validate_annotations(annotations, f"{path}.annotations")
    if owners := metadata.get("ownerReferences"):
        found += validate_owner_references(owners, f"{path}.ownerReferences")
    return found


def validate_labels(labels: Mapping[str, str], path: str) -> list[FieldError]:
    """Failures of label keys and values; each names the whole map, as upstream's do."""
    for key, value in labels.items():
        if len(key) + len(value) > _MAX_CACHED_LENGTH or not _is_valid_label(key, value):
            return _label_errors(labels, path)
    return []


def _label_errors(labels: Mapping[str, str], path: str) -> list[FieldError]:
    found: list[FieldError] = []
    for key in sorted(labels):
        found += [invalid_value(path, key, reason) for reason in validate_qualified_name(key)]
        value = labels[key]
        found += [invalid_value(path, value, reason) for reason in validate_label_value(value)]
    return found


@lru_cache(4096)
def _is_valid_label(key: str, value: str) -> bool:
    return not validate_qualified_name(key) and not validate_label_value(value)


def validate_annotations(annotations: Mapping[str, str], path: str) -> list[FieldError]:
    found: list[FieldError] = []
    size = 0
    for key in sorted(annotations):
        found += [invalid_value(path, key, reason) for reason in validate_qualified_name(key.lower())]
        size += len(key) + len(annotations[key])
    if size > MAX_ANNOTATIONS_SIZE // 4:  # bytes are at most four times the characters
        size = sum(byte_length(text) for item in annotations.items() for text in item)
        if size > MAX_ANNOTATIONS_SIZE:
            found.append(too_long(path, MAX_ANNOTATIONS_SIZE))
    return found


def validate_owner_references(owners: Sequence[JsonObject], path: str) -> list[FieldError]:
    found: list[FieldError] = []
    controller = ""
    for owner in owners:
        found += _validate_owner(owner, path)
        if owner.get("controller"):
            current = f"{owner.get('kind', '')}/{owner.get('name', '')}"
            if controller:
                shown = [_format_owner(each) for each in owners]
                reason = (
                    "Only one reference can have Controller set to true. "
                    f'Found "true" in references for {controller} and {current}'
                )
                found.append(invalid_value(path, shown, reason))
            else:
                controller = current
    return found


def _validate_owner(owner: JsonObject, path: str) -> list[FieldError]:
    api_version = owner.get("apiVersion", "")
    found = []
    if not api_version or api_version.count("/") > 1 or api_version.endswith("/"):
        found.append(invalid_value(f"{path}.apiVersion", api_version, "version must not be empty"))
    for key in ("kind", "name", "uid"):
        if not owner.get(key):
            found.append(invalid_value(f"{path}.{key}", "", "must not be empty"))
    if (api_version, owner.get("kind")) in _BANNED_OWNERS:
        group, _, version = api_version.rpartition("/")
        reason = f"{group}/{version}, Kind={owner['kind']} is disallowed from being an owner"
        found.append(invalid_value(path, _format_owner(owner), reason))
    return found


def _format_owner(owner: JsonObject) -> JsonObject:
    """An owner reference with its fields in the order of Go's struct, the four required ones always there."""
    return {
        key: owner.get(key, "") for key in _OWNER_KEYS if key in owner or key in ("apiVersion", "kind", "name", "uid")
    }


def validate_finalizers(finalizers: Sequence[str], path: str) -> list[FieldError]:
    found: list[FieldError] = []
    for finalizer in finalizers:
        found += [invalid_value(path, finalizer, reason) for reason in validate_qualified_name(finalizer)]
    if "orphan" in finalizers and "foregroundDeletion" in finalizers:
        reason = "finalizer orphan and foregroundDeletion cannot be both set"
        found.append(invalid_value(path, list(finalizers), reason))
    return found


def validate_finalizer_names(finalizers: Sequence[str], row: ResourceInfo, path: str) -> list[FieldError]:
    """Require standard or domain-qualified finalizers, for the resource types where upstream does."""
    if row.custom is not None or row.group in _ANY_FINALIZER_GROUPS or (row.group, row.kind) == ("", "Event"):
        return []
    reason = "name is neither a standard finalizer name nor is it fully qualified"
    return [
        invalid_value(f"{path}[{index}]", finalizer, reason)
        for index, finalizer in enumerate(finalizers)
        if "/" not in finalizer and finalizer not in _STANDARD_FINALIZERS
    ]


def finalizer_warnings(new: JsonObject, old: JsonObject) -> list[str]:
    """Warn about finalizers added to the metadata that are neither standard nor domain-qualified."""
    added = set(new.get("finalizers") or ()).difference(old.get("finalizers") or (), _STANDARD_FINALIZERS)
    return [
        f"metadata.finalizers: {go_value(name)}: prefer a domain-qualified finalizer name "
        f"{'including a path (/) ' if '.' in name else ''}to avoid accidental conflicts with other finalizer writers"
        for name in sorted(added)
        if "/" not in name
    ]


def validate_metadata_update(
    new: JsonObject,
    old: JsonObject,
    resource_type: ResourceType | None = None,
    subresource: str = "",
    path: str = "metadata",
) -> list[FieldError]:
    """Failures of changed metadata (which has what the server set, as it was).

    Upstream checks an update several times over: once as a new object's metadata and once as a change for every kind,
    once more in the kind's own validation, and some kinds then validate the whole object.  Every pass adds its causes,
    so the answer repeats them alike; without `resource_type` it is a single pass.
    """
    if all(new.get(key) == old.get(key) for key in _CHECKED_FIELDS) and new.get("generation", 0) >= old.get(
        "generation", 0
    ):
        return []
    changed = _validate_changed(new, old, path)
    if resource_type is None:
        return changed
    finalizers = new.get("finalizers") or ()
    fresh = _validate_rest(new, path) + validate_finalizers(finalizers, f"{path}.finalizers")
    names = validate_finalizer_names(finalizers, resource_type, f"{path}.finalizers")
    if not (changed or fresh or names):
        return []
    target = f"{resource_type.plural}/{subresource}" if subresource else resource_type.plural
    if (passes := _WITHOUT_UPDATE_CHECK.get(resource_type.group, {}).get(target)) is not None:
        return [*fresh, *changed, *(fresh + names) * passes]
    found = [*fresh, *changed, *changed, *names]
    return (
        [*found, *fresh, *names]
        if (resource_type.group, resource_type.kind) in _REVALIDATED_KINDS and not subresource
        else found
    )


def _validate_changed(new: JsonObject, old: JsonObject, path: str) -> list[FieldError]:
    found: list[FieldError] = []
    if "deletionTimestamp" in old:
        found += _validate_no_new_finalizers(new, old, path)
    if new.get("generation", 0) < old.get("generation", 0):
        found.append(invalid_value(f"{path}.generation", new.get("generation", 0), "must not be decremented"))
    for key in _IMMUTABLE_FIELDS:
        if new.get(key) != old.get(key):
            found.append(invalid_value(f"{path}.{key}", new.get(key), IMMUTABLE_MSG))
    return found + _validate_maps_and_owners(new, path)


def _validate_no_new_finalizers(new: JsonObject, old: JsonObject, path: str) -> list[FieldError]:
    extra = sorted(set(new.get("finalizers") or ()) - set(old.get("finalizers") or ()))
    if not extra:
        return []
    shown = "[]string{" + ", ".join(go_value(each) for each in extra) + "}"
    reason = f"no new finalizers can be added if the object is being deleted, found new finalizers {shown}"
    return [forbidden_field(f"{path}.finalizers", reason)]
