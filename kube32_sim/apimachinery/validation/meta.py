"""Validate object metadata: names, labels, annotations, owner references and finalizers.

Follows apimachinery's `pkg/api/validation/objectmeta.go` and the core API's rules for finalizer names. managedFields
are not validated here.
"""

from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from typing import TYPE_CHECKING

from kube32_sim.apimachinery import leniency
from kube32_sim.apimachinery.errors import (
    NON_NEGATIVE_MSG,
    FieldError,
    bad_request,
    forbidden_field,
    format_go_value,
    invalid_value,
    required,
    too_long,
)
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.names import (
    count_utf8_bytes,
    validate_dns1123_label,
    validate_label_value,
    validate_path_segment,
    validate_qualified_name,
)

if TYPE_CHECKING:
    from kube32_sim.apimachinery.resources import ResourceType
    from kube32_sim.apimachinery.strategy import ResourceInfo


MAX_ANNOTATIONS_SIZE = 256 * 1024  # total bytes of all keys and values

_MAX_CACHED_LENGTH = 150  # longer labels are not cached, so that memory use is bounded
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
_CHECKED_FIELDS = (*_IMMUTABLE_FIELDS, "generateName", "labels", "annotations", "ownerReferences", "finalizers")
"""Metadata update validation is skipped if none of these fields changed and the generation did not decrease."""


_RESOURCES_BY_PASSES = {
    (): """events cronjobs/status flowschemas/status poddisruptionbudgets poddisruptionbudgets/status
        prioritylevelconfigurations/status validatingadmissionpolicies/status""",
    ("create",): """csinodes endpointslices flowschemas limitranges mutatingadmissionpolicies
        mutatingadmissionpolicybindings mutatingwebhookconfigurations prioritylevelconfigurations
        validatingadmissionpolicies validatingadmissionpolicybindings validatingwebhookconfigurations
        volumeattachments volumeattachments/status""",
    ("create", "create"): "persistentvolumes",
    ("create", "update"): """certificatesigningrequests certificatesigningrequests/approval
        certificatesigningrequests/status clusterrolebindings clusterroles csistoragecapacities deviceclasses
        ipaddresses jobs namespaces nodes resourceclaims resourceclaimtemplates rolebindings roles runtimeclasses
        storageclasses""",
    ("update", "create"): """apiservices configmaps controllerrevisions endpoints ingressclasses ingresses
        persistentvolumeclaims pods pods/ephemeralcontainers pods/resize secrets serviceaccounts
        volumeattributesclasses""",
}
_UPDATE_PASSES = {name: passes for passes, names in _RESOURCES_BY_PASSES.items() for name in names.split()}
"""Maps a resource to the metadata checks ("create" or "update") that upstream runs again when it validates an update.

Each repetition duplicates the errors. Unlisted resources repeat only the update checks.
"""

IMMUTABLE_MSG = "field is immutable"


def validate_metadata(metadata: JsonObject, resource_type: ResourceType, path: str = "metadata") -> list[FieldError]:
    """Return the field errors of a new object's metadata, in upstream's order."""
    errors = validate_object_metadata(metadata, resource_type.namespaced, resource_type.strategy.validate_name, path)
    if finalizers := metadata.get("finalizers"):
        errors += validate_finalizer_names(finalizers, resource_type, f"{path}.finalizers")
    return errors


def validate_object_metadata(
    metadata: JsonObject, namespaced: bool, validate_name: Callable[..., list[str]], path: str
) -> list[FieldError]:
    """Return the field errors for the metadata rules that apply to every object, including embedded resources."""
    errors = _validate_name_and_namespace(metadata, namespaced, validate_name, path)
    errors += _validate_mutable_fields(metadata, path)
    if finalizers := metadata.get("finalizers"):
        errors += validate_finalizers(finalizers, f"{path}.finalizers")
    return errors


def validate_template_metadata(metadata: JsonObject, path: str) -> list[FieldError]:
    """Validate the labels and annotations in `metadata`, reporting errors at `PATH.labels` and `PATH.annotations`."""
    errors: list[FieldError] = []
    if labels := metadata.get("labels"):
        errors += validate_labels(labels, f"{path}.labels")
    if annotations := metadata.get("annotations"):
        errors += validate_annotations(annotations, f"{path}.annotations")
    return errors


def _validate_name_and_namespace(
    metadata: JsonObject, namespaced: bool, validate_name: Callable[..., list[str]], path: str
) -> list[FieldError]:
    errors = validate_generate_name(metadata, validate_name, path)
    name = metadata.get("name")
    if name:
        if reasons := validate_name(name, prefix=False):
            errors += [invalid_value(f"{path}.name", name, reason) for reason in reasons]
    else:
        errors.append(required(f"{path}.name", "name or generateName is required"))
    namespace = metadata.get("namespace")
    if not namespaced:
        if namespace:
            errors.append(forbidden_field(f"{path}.namespace", "not allowed on this type"))
    elif not namespace:
        errors.append(required(f"{path}.namespace"))
    elif reasons := validate_dns1123_label(namespace):
        errors += [invalid_value(f"{path}.namespace", namespace, reason) for reason in reasons]
    return errors


def _validate_mutable_fields(metadata: JsonObject, path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    generation = metadata.get("generation", 0)
    if generation < 0:
        errors.append(invalid_value(f"{path}.generation", generation, NON_NEGATIVE_MSG))
    return errors + _validate_labels_annotations_and_owners(metadata, path)


def _validate_labels_annotations_and_owners(metadata: JsonObject, path: str) -> list[FieldError]:
    errors = validate_template_metadata(metadata, path)
    if owners := metadata.get("ownerReferences"):
        errors += validate_owner_references(owners, f"{path}.ownerReferences")
    return errors


def validate_labels(labels: Mapping[str, str], path: str) -> list[FieldError]:
    """Validate label keys and values. As in upstream, errors refer to the path of the whole map."""
    for key, value in labels.items():
        if len(key) + len(value) > _MAX_CACHED_LENGTH or not _is_valid_label(key, value):
            return _collect_label_errors(labels, path)
    return []


def _collect_label_errors(labels: Mapping[str, str], path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    for key in sorted(labels):
        errors += [invalid_value(path, key, reason) for reason in validate_qualified_name(key)]
        value = labels[key]
        errors += [invalid_value(path, value, reason) for reason in validate_label_value(value)]
    return errors


@lru_cache(4096)
def _is_valid_label(key: str, value: str) -> bool:
    return not validate_qualified_name(key) and not validate_label_value(value)


def validate_annotations(annotations: Mapping[str, str], path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    size = 0
    for key in sorted(annotations):
        errors += [invalid_value(path, key, reason) for reason in validate_qualified_name(key.lower())]
        size += len(key) + len(annotations[key])
    if size > MAX_ANNOTATIONS_SIZE // 4:  # a character takes at most four bytes
        size = sum(
            count_utf8_bytes(text)
            for item in leniency.select_size_limited_annotations(annotations).items()
            for text in item
        )
        if size > MAX_ANNOTATIONS_SIZE:
            errors.append(too_long(path, MAX_ANNOTATIONS_SIZE))
    return errors


def validate_owner_references(owners: Sequence[JsonObject], path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    controller = ""
    for owner in owners:
        errors += _validate_owner(owner, path)
        if owner.get("controller"):
            current = f"{owner.get('kind', '')}/{owner.get('name', '')}"
            if controller:
                formatted = [_normalize_owner_reference(item) for item in owners]
                reason = (
                    "Only one reference can have Controller set to true. "
                    f'Found "true" in references for {controller} and {current}'
                )
                errors.append(invalid_value(path, formatted, reason))
            else:
                controller = current
    return errors


def _validate_owner(owner: JsonObject, path: str) -> list[FieldError]:
    api_version = owner.get("apiVersion", "")
    errors = []
    if not api_version or api_version.count("/") > 1 or api_version.endswith("/"):
        errors.append(invalid_value(f"{path}.apiVersion", api_version, "version must not be empty"))
    for key in ("kind", "name", "uid"):
        if not owner.get(key):
            errors.append(invalid_value(f"{path}.{key}", "", "must not be empty"))
    if (api_version, owner.get("kind")) in _BANNED_OWNERS:
        group, _, version = api_version.rpartition("/")
        reason = f"{group}/{version}, Kind={owner['kind']} is disallowed from being an owner"
        errors.append(invalid_value(path, _normalize_owner_reference(owner), reason))
    return errors


def _normalize_owner_reference(owner: JsonObject) -> JsonObject:
    """Return a copy of an owner reference with its fields in Go's order and missing required fields set to ""."""
    return {
        key: owner.get(key, "") for key in _OWNER_KEYS if key in owner or key in ("apiVersion", "kind", "name", "uid")
    }


def validate_finalizers(finalizers: Sequence[str], path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    for finalizer in finalizers:
        errors += [invalid_value(path, finalizer, reason) for reason in validate_qualified_name(finalizer)]
    if "orphan" in finalizers and "foregroundDeletion" in finalizers:
        reason = "finalizer orphan and foregroundDeletion cannot be both set"
        errors.append(invalid_value(path, list(finalizers), reason))
    return errors


def validate_finalizer_names(finalizers: Sequence[str], resource_type: ResourceInfo, path: str) -> list[FieldError]:
    """Return an error for each finalizer that is neither a standard name nor domain-qualified.

    As in upstream, custom resources, core Events and the groups in `_ANY_FINALIZER_GROUPS` are exempt.
    """
    if (
        resource_type.custom is not None
        or resource_type.group in _ANY_FINALIZER_GROUPS
        or (resource_type.group, resource_type.kind) == ("", "Event")
    ):
        return []
    reason = "name is neither a standard finalizer name nor is it fully qualified"
    return [
        invalid_value(f"{path}[{index}]", finalizer, reason)
        for index, finalizer in enumerate(finalizers)
        if "/" not in finalizer and finalizer not in _STANDARD_FINALIZERS
    ]


def collect_finalizer_warnings(new: JsonObject, old: JsonObject) -> list[str]:
    """Return a warning for each added finalizer that is not a standard name and has no `/`.

    `new` and `old` are the object's metadata after and before the write.
    """
    added = set(new.get("finalizers") or ()).difference(old.get("finalizers") or (), _STANDARD_FINALIZERS)
    return [
        f"metadata.finalizers: {format_go_value(name)}: prefer a domain-qualified finalizer name "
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
    """Validate a metadata update after the server-set fields have been restored.

    Upstream validates metadata in several passes, and each pass reports its own errors. This function reproduces those
    duplicates. Without `resource_type`, it runs a single pass.
    """
    unchanged = list(map(new.get, _CHECKED_FIELDS)) == list(map(old.get, _CHECKED_FIELDS))
    if unchanged and new.get("generation", 0) >= old.get("generation", 0):
        return []
    update_errors = _validate_metadata_changes(new, old, path)
    if resource_type is None:
        return update_errors
    finalizers = new.get("finalizers") or ()
    create_errors = _validate_mutable_fields(new, path) + validate_finalizers(finalizers, f"{path}.finalizers")
    names = validate_finalizer_names(finalizers, resource_type, f"{path}.finalizers")
    target = f"{resource_type.plural}/{subresource}" if subresource else resource_type.plural
    uses_table = resource_type.custom is None and resource_type.group != "events.k8s.io"
    errors = validate_generate_name(new, validate_path_segment, path) + create_errors + update_errors
    for validation in _UPDATE_PASSES.get(target, ("update",)) if uses_table else ("update",):
        if validation == "create":
            errors += validate_generate_name(new, resource_type.strategy.validate_name, path) + create_errors + names
        else:
            errors += update_errors + names
    return errors


def validate_generate_name(
    metadata: JsonObject, validate_name: Callable[..., list[str]], path: str
) -> list[FieldError]:
    if not (prefix := metadata.get("generateName")):
        return []
    return [invalid_value(f"{path}.generateName", prefix, reason) for reason in validate_name(prefix, prefix=True)]


def drop_duplicate_owners(metadata: JsonObject) -> list[str]:
    """Remove duplicate owner references from `metadata` in place. Return a list with a warning if there were any."""
    owners = metadata.get("ownerReferences") or ()
    if len(owners) < 2:
        return []
    unique: dict[tuple[object, ...], JsonObject] = {}
    duplicates = []
    for owner in owners:
        key = tuple(map(owner.get, _OWNER_KEYS))
        if key in unique:
            duplicates.append(owner.get("uid", ""))
        unique.setdefault(key, owner)
    if not duplicates:
        return []
    metadata["ownerReferences"] = list(unique.values())
    return [
        ".metadata.ownerReferences contains duplicate entries; API server dedups owner references in 1.20+, and may "
        "reject such requests as early as 1.24; please fix your requests; duplicate UID(s) observed: "
        + ", ".join(duplicates)
    ]


def _validate_metadata_changes(new: JsonObject, old: JsonObject, path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    if "deletionTimestamp" in old:
        errors += _validate_no_new_finalizers(new, old, path)
    if new.get("generation", 0) < old.get("generation", 0):
        errors.append(invalid_value(f"{path}.generation", new.get("generation", 0), "must not be decremented"))
    for key in _IMMUTABLE_FIELDS:
        if new.get(key) != old.get(key):
            errors.append(invalid_value(f"{path}.{key}", new.get(key), IMMUTABLE_MSG))
    return errors + _validate_labels_annotations_and_owners(new, path)


def _validate_no_new_finalizers(new: JsonObject, old: JsonObject, path: str) -> list[FieldError]:
    extra = sorted(set(new.get("finalizers") or ()) - set(old.get("finalizers") or ()))
    if not extra:
        return []
    formatted = "[]string{" + ", ".join(format_go_value(item) for item in extra) + "}"
    reason = f"no new finalizers can be added if the object is being deleted, found new finalizers {formatted}"
    return [forbidden_field(f"{path}.finalizers", reason)]


def check_name(metadata: JsonObject, url_name: str) -> None:
    """Raise a 400 if the object's name is missing or differs from the name in the URL."""
    name = metadata.get("name", "")
    if not name:
        raise bad_request(f"the name of the object ({url_name} based on URL) was undeterminable: name must be provided")
    if name != url_name:
        raise bad_request(f"the name of the object ({name}) does not match the name on the URL ({url_name})")
