"""Per-kind hooks for writes: defaulting, preparation, validation and warnings.

The registry calls them in this order:

    create   decode -> default -> mutating admission -> prepare_create -> validate -> validating admission -> store
    update   decode -> default -> admission -> prepare_update -> validate_update -> store

A strategy may modify the new object in place, but never the old one. It performs no I/O, and reads other objects
through `WriteContext.cluster`.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol

from kube32_sim.apimachinery.authorization import ALWAYS_ALLOW, Authorizer
from kube32_sim.apimachinery.equality import is_json_equal
from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.users import ADMIN, User
from kube32_sim.apimachinery.util.ids import ALPHABET
from kube32_sim.apimachinery.validation.names import validate_dns1123_subdomain


class ObjectReader(Protocol):
    """Read access to stored objects for admission and strategies. Results are shared; do not modify them."""

    def get(self, group_resource: GroupResource, namespace: str, name: str) -> JsonObject | None: ...

    def list(self, group_resource: GroupResource, namespace: str = "") -> Sequence[JsonObject]:
        """Return the objects of a resource in name order. An empty `namespace` means all namespaces."""

    def sample(self, group_resource: GroupResource, namespace: str, limit: int) -> tuple[Sequence[JsonObject], int]:
        """Return at most `limit` of the objects that `list` would return, and the total number of objects."""
        objects = self.list(group_resource, namespace)
        return objects[:limit], len(objects)

    def summarize[T](
        self, group_resource: GroupResource, namespace: str, function: Callable[[JsonObject], T]
    ) -> Sequence[T]:
        """Apply a function to each object that `list` would return. See `StoredObject.summarize`."""
        return [function(obj) for obj in self.list(group_resource, namespace)]


class ResourceInfo(Protocol):
    """The attributes of a `ResourceType` that strategies and admission plugins read."""

    @property
    def group(self) -> str: ...
    @property
    def kind(self) -> str: ...
    @property
    def plural(self) -> str: ...
    @property
    def group_resource(self) -> GroupResource: ...
    @property
    def namespaced(self) -> bool: ...
    @property
    def tracks_generation(self) -> bool: ...
    @property
    def custom(self) -> object | None: ...
    def get_subresource(self, name: str) -> object | None: ...


@dataclass(slots=True)
class WriteContext:
    """Request details for strategies and admission plugins. `now` is an RFC 3339 time in whole seconds."""

    resource_type: ResourceInfo
    namespace: str
    name: str
    now: str
    cluster: ObjectReader
    dry_run: bool = False
    user: User = ADMIN
    subresource: str = ""
    authorizer: Authorizer = ALWAYS_ALLOW
    warn: Callable[[Sequence[str]], None] = lambda warnings: None  # sends warnings even if the write fails


class Strategy:
    """The default create, update and delete behavior. Kinds subclass it to override individual hooks."""

    # A PUT to a missing object creates it (upstream: AllowCreateOnUpdate).
    allow_create_on_update = False
    # PUT without resourceVersion is accepted (upstream: AllowUnconditionalUpdate).
    allow_unconditional_update = True
    # The registry can create a revision for a status write that changes nothing, so that the scheduler sees the write.
    status_is_report = False
    # If false, a graceful DELETE sets `deletionTimestamp` to now, and a second one removes the object.
    waits_for_grace_period = True
    # DELETE returns the deleted object instead of a Status (upstream: ReturnDeletedObject).
    returns_deleted_object = False
    # DELETE without a propagationPolicy orphans dependents (upstream's legacy default for some kinds).
    orphans_by_default = False
    # A DELETE sets the garbage collector's finalizers according to its propagation policy.
    propagates_deletion = True
    # The first DELETE never removes the object, and sets `deletionTimestamp` without a grace period or new generation.
    deleted_in_two_steps = False
    # The warning for a DELETE that orphans dependents by default.
    orphan_warning = ""
    # Validation can be slow even for a small object, because it uses CEL or a client's patterns and subschemas.
    has_expensive_validation = False
    # If all validation errors are for this field, the 422 response omits `details`.
    message_only_field: str | None = None

    def get_name_alphabet(self, obj: JsonObject) -> str:
        """Return the characters for the suffix of a generated name, or "" if the name gets no suffix."""
        return ALPHABET

    def get_grace_period(self, obj: JsonObject, requested: int | None) -> int | None:
        """Return the grace period in seconds, or None if the kind does not support graceful deletion."""
        return None

    def check_applied(self, configuration: JsonObject) -> None:
        """Raise ApiError for a server-side apply, ahead of the schema's 400. The values can still have any type."""

    def after_decode(self, obj: JsonObject, written: JsonObject) -> None:
        """Modify `obj`, which has been decoded from `written`, and so has gained the zero values of Go's types."""

    def set_defaults(self, obj: JsonObject) -> None:
        """Fill in the defaults of the kind's schema version (idempotent; runs after every decode)."""

    def set_status_defaults(self, obj: JsonObject) -> None:
        """Fill in the defaults of the status. Runs instead of `set_defaults` if a status write kept the spec."""

    def check_served(self, context: WriteContext) -> None:
        """Check that the resource type is still served, just before a new object is stored.

        The default does nothing. Overrides raise `ApiError` to reject the write.
        """

    def prepare_create(self, obj: JsonObject, context: WriteContext) -> None:
        """Initialize the fields of a new object that clients cannot set.

        The status is reset if the type has a status subresource. The generation is set to 1 if the type tracks it.
        """
        if context.resource_type.get_subresource("status") is not None:
            self.reset_status(obj)
        if context.resource_type.tracks_generation:
            obj["metadata"]["generation"] = 1

    def reset_status(self, obj: JsonObject) -> None:
        """Set the initial status of a new object."""
        obj["status"] = {}

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        """Restore the fields that clients cannot change in an update.

        The old status is kept if the type has a status subresource. The old generation is kept too, and is incremented
        if the type tracks generations and the result of `get_generation_fields` has changed.
        """
        if context.resource_type.get_subresource("status") is not None:
            if "status" in old:
                obj["status"] = old["status"]
            else:
                obj.pop("status", None)
        metadata = obj["metadata"]
        if "generation" in old["metadata"]:
            metadata["generation"] = old["metadata"]["generation"]
            if context.resource_type.tracks_generation and self._is_new_generation(obj, old):
                metadata["generation"] += 1

    def _is_new_generation(self, obj: JsonObject, old: JsonObject) -> bool:
        return not is_json_equal(self.get_generation_fields(obj), self.get_generation_fields(old))

    def get_generation_fields(self, obj: JsonObject) -> JsonObject:
        """Return the fields whose changes increment the generation."""
        return {key: value for key, value in obj.items() if key not in ("metadata", "status", "apiVersion", "kind")}

    def prepare_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        """Discard changes outside of status and metadata from a write to the status subresource."""
        for key in [key for key in obj if key not in ("status", "metadata") and key not in old]:
            del obj[key]
        for key, value in old.items():
            if key not in ("status", "metadata"):
                obj[key] = value

    def get_deletion_finalizers(self, obj: JsonObject) -> tuple[str, ...]:
        """Return the finalizers that the first DELETE adds to the object."""
        return ()

    def mark_deleting(self, obj: JsonObject) -> None:
        """Apply kind-specific changes to an object that is being marked for deletion.

        The default does nothing. Only `obj` and its metadata are copies, so overrides must copy any other field before
        modifying it.
        """

    def can_delete(self, obj: JsonObject) -> bool:
        """Return whether a terminating object without finalizers can be removed from storage."""
        return True

    def validate_name(self, name: str, /, *, prefix: bool) -> list[str]:
        """Return errors for a name, or for a generateName if `prefix` is set. Defaults to DNS subdomain rules."""
        return validate_dns1123_subdomain(name, prefix=prefix)

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        """Return the field errors of a new object. Its metadata is validated separately."""
        return []

    def hides_metadata_errors(self, context: WriteContext) -> bool:
        """Return whether a new object's metadata errors are reported only if `validate` finds no errors."""
        return False

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        """Return the field errors of an update. Subclasses add checks for immutable fields."""
        return self.validate(obj, context)

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return []

    def canonicalize(self, obj: JsonObject) -> None:
        """Normalize a validated object in place before it is stored, to match what upstream would return for it."""

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        """Return messages for `Warning` headers. `old` is None on create."""
        return []
