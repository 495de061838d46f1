"""Generate object names, and check the name, namespace, UID and resourceVersion in request bodies."""

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.group_resources import (
    API_SERVICES,
    CRDS,
    ENDPOINTS,
    INGRESSES,
    NODES,
    REPLICATION_CONTROLLERS,
    SERVICES,
)
from kube32_sim.apimachinery.meta import parse_revision
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.ids import ALPHABET, IdGenerator
from kube32_sim.apimachinery.validation.meta import check_name
from kube32_sim.apiserver.registry.interfaces import WriteRequest, WriteRules
from kube32_sim.storage.interface import Store

MAX_NAME_ATTEMPTS = 8  # attempts to generate an unused name, as upstream


def generate_name(base: str, ids: IdGenerator, alphabet: str = ALPHABET) -> str:
    """Return the first 58 characters of `base`, followed by five random characters from `alphabet`.

    If `alphabet` is empty, no suffix is added.
    """
    return base[: 63 - 5] + (ids.generate_suffix(5, alphabet) if alphabet else "")


def generate_unique_name(request: WriteRequest, obj: JsonObject, ids: IdGenerator, store: Store) -> str:
    """Generate an unused name. If every attempt collides, return the last one so that the create fails with 409."""
    prefix = obj["metadata"]["generateName"]
    name = ids.name_override(request.resource_type.group_resource, obj)
    if name and store.get(request.resource_type.group_resource, request._replace(name=name).key) is None:
        return name
    for _ in range(MAX_NAME_ATTEMPTS):
        name = generate_name(prefix, ids, request.resource_type.strategy.get_name_alphabet(obj))
        if store.get(request.resource_type.group_resource, request._replace(name=name).key) is None:
            break
    return name


def ensure_namespace_matches(request: WriteRequest, metadata: JsonObject) -> None:
    """Set the object's namespace from the URL, raising a 400 if the body specifies a different one.

    For a cluster-scoped resource, remove the namespace from `metadata` instead.
    """
    namespace = metadata.get("namespace", "")
    if not request.resource_type.namespaced:
        metadata.pop("namespace", None)
    elif namespace and namespace != request.namespace:
        raise errors.bad_request(
            "the namespace of the provided object does not match the namespace sent on the request"
        )
    else:
        metadata["namespace"] = request.namespace


_STORAGE_PREFIXES = {
    ENDPOINTS: "services/endpoints",
    NODES: "minions",
    REPLICATION_CONTROLLERS: "controllers",
    SERVICES: "services/specs",
    CRDS: "apiextensions.k8s.io/customresourcedefinitions",
    API_SERVICES: "apiregistration.k8s.io/apiservices",
    INGRESSES: "ingress",
}
"""Upstream's etcd key prefixes that differ from the resource's plural. They appear in error messages."""


def build_precondition_error(request: WriteRequest, field: str, expected: str, actual: str) -> errors.ApiError:
    """Build the 409 for a failed precondition. `field` is "UID" or "ResourceVersion"."""
    resource_type = request.resource_type
    group, plural = resource_type.group_resource
    prefix = f"{group}/{plural}" if resource_type.unstructured else _STORAGE_PREFIXES.get((group, plural), plural)
    root = "" if request.dry_run else "/registry"  # A dry run fails before upstream adds the etcd prefix.
    reason = (
        f"StorageError: invalid object, Code: 4, Key: {root}/{prefix}/{request.key}, ResourceVersion: 0, "
        f"AdditionalErrorMsg: Precondition failed: {field} in precondition: {expected}, "
        f"{field} in object meta: {actual}"
    )
    return errors.conflict(resource_type.group, resource_type.plural, request.name, reason)


def ensure_no_resource_version(request: WriteRequest, metadata: JsonObject) -> None:
    """Remove a new object's resourceVersion, and raise a 400 if it was a nonzero uint64.

    Do nothing in a dry run, because upstream performs this check only when it stores the object.
    """
    if request.dry_run or "resourceVersion" not in metadata:
        return
    if parse_revision(metadata.pop("resourceVersion")):
        raise errors.bad_request("resourceVersion should not be set on objects to be created")


def prepare_upsert(request: WriteRequest, obj: JsonObject) -> JsonObject:
    """Prepare an object to be created by a PUT or server-side apply, and return it.

    A numeric resourceVersion is removed, except in a dry run. A non-numeric value raises a 422 ApiError.
    """
    version = obj["metadata"].get("resourceVersion", "")
    if parse_revision(version) is None:  # Upstream returns a 500.
        error = errors.invalid_value("metadata.resourceVersion", version, "must be empty or an unsigned integer")
        raise errors.invalid(request.resource_type.group, request.resource_type.kind, request.name, [error])
    if not request.dry_run:
        obj["metadata"].pop("resourceVersion", None)
    return obj


def check_update_preconditions(
    request: WriteRequest, metadata: JsonObject, old: JsonObject, *, patch: bool, rules: WriteRules
) -> None:
    """Check the UID and resourceVersion of an update against the stored metadata in `old`.

    The UID is not checked for patches, and a strict request never needs a resourceVersion.

    Raises:
        ApiError: 409 on a mismatch, or 422 if a required resourceVersion is missing.
    """
    resource_type = request.resource_type
    version = metadata.get("resourceVersion", "")
    uid = metadata.get("uid")
    if uid and uid != old.get("uid") and not patch:
        raise build_precondition_error(request, "UID", uid, old.get("uid", ""))
    if request.strict and (rules.ignores_stale_versions or not version):
        metadata["resourceVersion"] = old["resourceVersion"]
    elif (revision := parse_revision(version)) != 0:
        if str(revision) != old["resourceVersion"]:
            raise build_conflict_error(request)
    elif not resource_type.strategy.allow_unconditional_update and not is_board_lease(request):
        error = errors.invalid_value("metadata.resourceVersion", 0, "must be specified for an update")
        raise errors.invalid(resource_type.group, resource_type.plural, request.name, [error])


def is_board_lease(request: WriteRequest) -> bool:
    """Return whether a request targets a node Lease and kube32's lenient rules apply.

    kube32's kubelet writes its Lease without reading it first.
    """
    resource_type = request.resource_type
    return resource_type.lenient and resource_type.kind == "Lease" and request.namespace == "kube-node-lease"


def check_applied_identity(request: WriteRequest, metadata: JsonObject) -> None:
    """Check the name and UID of an object that a server-side apply is about to create."""
    check_name(metadata, request.name)
    if uid := metadata.get("uid"):
        reason = f"uid mismatch: the provided object specified uid {uid}, and no existing object was found"
        raise errors.conflict(request.resource_type.group, request.resource_type.plural, request.name, reason)


def build_not_found_error(request: WriteRequest) -> errors.ApiError:
    return errors.not_found(request.resource_type.group, request.resource_type.plural, request.name)


def build_conflict_error(request: WriteRequest) -> errors.ApiError:
    """Build the 409 ApiError for a write that is based on an outdated revision."""
    resource_type = request.resource_type
    return errors.conflict(resource_type.group, resource_type.plural, request.name, errors.OPTIMISTIC_LOCK_MSG)


def build_already_exists_error(request: WriteRequest, obj: JsonObject, store: Store) -> errors.ApiError:
    """Build the 409 ApiError for a new object whose explicit or generated name is already in use."""
    resource_type = request.resource_type
    build_error = errors.generate_name_conflict if obj["metadata"].get("generateName") else errors.already_exists
    error = build_error(resource_type.group, resource_type.plural, request.name)
    existing = store.get(resource_type.group_resource, request.key)
    if existing is not None and existing.deleting:
        error.message = f"object is being deleted: {error.message}"
    return error
