"""Whether a body is about the object that the path names, and about the state it is in; names for new ones."""

from __future__ import annotations

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.meta import parse_revision
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.storage.interface import Store

MAX_NAME_ATTEMPTS = 8
"""How often a colliding generated name is made up again (as upstream)."""


def generate_name(base: str, ids: IdGenerator) -> str:
    """`base` cut to 58 characters, and five random ones."""
    return base[: 63 - 5] + ids.suffix(5)


def generate_unique_name(request: WriteRequest, obj: JsonObject, ids: IdGenerator, store: Store) -> str:
    """A generated name that nothing has; the last one tried where chance is against us (then it is a 409)."""
    prefix, name = obj["metadata"]["generateName"], ids.called(request.resource_type.group_resource, obj)
    if name and store.get(request.resource_type.group_resource, request._replace(name=name).key) is None:
        return name
    for _ in range(MAX_NAME_ATTEMPTS):
        name = generate_name(prefix, ids)
        if store.get(request.resource_type.group_resource, request._replace(name=name).key) is None:
            break
    return name


def check_name(metadata: JsonObject, asked: str) -> None:
    """A PUT, what a patch makes, and an apply of something new say what they are about."""
    name = metadata.get("name", "")
    if not name:
        raise errors.bad_request(
            f"the name of the object ({asked} based on URL) was undeterminable: name must be provided"
        )
    if name != asked:
        raise errors.bad_request(f"the name of the object ({name}) does not match the name on the URL ({asked})")


def ensure_namespace_matches(request: WriteRequest, metadata: JsonObject) -> None:
    """The namespace of an object is that of the path."""
    given = metadata.get("namespace", "")
    if not request.resource_type.namespaced:
        metadata.pop("namespace", None)
    elif given and given != request.namespace:
        raise errors.bad_request(
            "the namespace of the provided object does not match the namespace sent on the request"
        )
    else:
        metadata["namespace"] = request.namespace


_STORAGE_PREFIXES = {
    ("", "endpoints"): "services/endpoints",
    ("", "nodes"): "minions",
    ("", "replicationcontrollers"): "controllers",
    ("", "services"): "services/specs",
    ("apiextensions.k8s.io", "customresourcedefinitions"): "apiextensions.k8s.io/customresourcedefinitions",
    ("apiregistration.k8s.io", "apiservices"): "apiregistration.k8s.io/apiservices",
    ("networking.k8s.io", "ingresses"): "ingress",
}
"""Where a real server keeps the types that do not lie under their own plural: messages tell it."""


def precondition_failed(request: WriteRequest, what: str, wanted: str, found: str) -> errors.ApiError:
    """409: the write was meant for another object, or for another state of it.  what: UID or ResourceVersion."""
    resource_type = request.resource_type
    group, plural = resource_type.group_resource
    prefix = (
        f"{group}/{plural}"
        if resource_type.names_in_list
        else _STORAGE_PREFIXES.get(resource_type.group_resource, plural)
    )
    reason = (
        f"StorageError: invalid object, Code: 4, Key: /registry/{prefix}/{request.key}, ResourceVersion: 0, "
        f"AdditionalErrorMsg: Precondition failed: {what} in precondition: {wanted}, {what} in object meta: {found}"
    )
    return errors.conflict(resource_type.group, resource_type.plural, request.name, reason)


def check_unversioned(request: WriteRequest, metadata: JsonObject) -> None:
    """Reject a new object whose resourceVersion is a nonzero uint64, and discard any other value.

    Upstream checks this in the storage layer, so validation errors come first and a dry run echoes the value.
    """
    if not request.dry_run and parse_revision(metadata.pop("resourceVersion", "")):
        raise errors.bad_request("resourceVersion should not be set on objects to be created")


def prepare_upsert(request: WriteRequest, obj: JsonObject) -> JsonObject:
    """Return the object that a PUT or an apply creates. Unlike POST, these ignore a numeric resourceVersion."""
    version = obj["metadata"].get("resourceVersion", "")
    if parse_revision(version) is None:  # Upstream returns a 500.
        error = errors.invalid_value("metadata.resourceVersion", version, "must be empty or an unsigned integer")
        raise errors.invalid(request.resource_type.group, request.resource_type.kind, request.name, [error])
    if not request.dry_run:
        obj["metadata"].pop("resourceVersion", None)
    return obj


def check_update_preconditions(request: WriteRequest, metadata: JsonObject, old: JsonObject, patch: bool) -> None:
    """409 where the object asked for has another uid or revision; 422 where it has to say which."""
    resource_type, version = request.resource_type, metadata.get("resourceVersion", "")
    uid = metadata.get("uid")
    if uid and uid != old.get("uid") and not patch:
        raise precondition_failed(request, "UID", uid, old.get("uid", ""))
    if (revision := parse_revision(version)) != 0:
        if str(revision) != old["resourceVersion"]:
            raise errors.conflict(resource_type.group, resource_type.plural, request.name, errors.OPTIMISTIC_LOCK_MSG)
    elif not resource_type.strategy.unconditional_update:
        failure = errors.invalid_value("metadata.resourceVersion", 0, "must be specified for an update")
        raise errors.invalid(resource_type.group, resource_type.plural, request.name, [failure])


def already_exists_error(request: WriteRequest, obj: JsonObject, store: Store) -> errors.ApiError:
    """409: there is an object of that name, even where it was made up (and made up anew several times)."""
    resource_type = request.resource_type
    exists = errors.generate_name_conflict if obj["metadata"].get("generateName") else errors.already_exists
    error = exists(resource_type.group, resource_type.plural, request.name)
    existing = store.get(resource_type.group_resource, request.key)
    if existing is not None and existing.deleting:
        error.message = f"object is being deleted: {error.message}"
    return error
