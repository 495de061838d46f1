"""Define the registry's request and result types and its extension points."""

from collections.abc import Callable, Container, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple, Protocol

from kube32_sim.apimachinery.options import DEFAULT_WRITE_OPTIONS, WriteOptions
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.users import ADMIN, User
from kube32_sim.storage.interface import StoreWriteResult
from kube32_sim.storage.objects import StoredObject


class HttpRequest(Protocol):
    """The parts of an HTTP request that say who sent it, by which address, and for which node."""

    @property
    def remote(self) -> str | None: ...

    @property
    def headers(self) -> Mapping[str, str]: ...

    @property
    def query(self) -> Mapping[str, str]: ...


class WriteRules(NamedTuple):
    """The rules for writes in which kube32 and Kubernetes differ.

    Attributes:
        assumes_json: A JSON body is accepted under the media types that HTTP tools send if they are given none.
        board_grace_period: The seconds that replace `terminationGracePeriodSeconds` for a pod on a board, if any.
        cascade_by_default: A deletion without a propagation policy deletes the dependents of every kind.
        force_status_writes: A status report creates a revision even if it changes nothing.
        keeps_zero_scale: A Scale has `spec.replicas` even if that is 0.
        limits_own_events: The simulator's own Events also displace the oldest ones, as those of a client do.
        moves_evicted_pods: An eviction migrates a Wasm pod if it can, instead of deleting it.
        requeues_victims: A pod that the scheduler has marked as preempted is queued again instead of being removed.
        drops_misplaced_status: A board's patch of a pod itself succeeds, although its status has no effect.
        ignores_repeated_deletions: A second graceful deletion of a pod has no effect, although pods are lenient.
        replaces_node_leases: A create of a node's Lease that exists replaces it, instead of causing a conflict.
        ignores_stale_versions: For a strict request, the last write wins.
        without_applied_nulls: The resources for which a null in a server-side apply means that the field is left out.
        without_finalizers: The resources whose deletion ignores finalizers.
        without_propagation: The resources that are deleted in the background, whatever policy the request has.
        manages_from_first_apply: For a strict request, no field of an object has a manager until it is first applied.
    """

    assumes_json: bool = False
    board_grace_period: int | None = None
    cascade_by_default: bool = True
    force_status_writes: bool = False
    keeps_zero_scale: bool = False
    limits_own_events: bool = False
    moves_evicted_pods: bool = False
    requeues_victims: bool = False
    drops_misplaced_status: bool = False
    ignores_repeated_deletions: bool = False
    replaces_node_leases: bool = True
    ignores_stale_versions: bool = False
    without_applied_nulls: Container[GroupResource] = ()
    without_finalizers: Container[GroupResource] = ()
    without_propagation: Container[GroupResource] = ()
    manages_from_first_apply: bool = False


class WriteRequest(NamedTuple):
    """The target, user and options of a write. Reads also use it to identify their target."""

    resource_type: ResourceType
    namespace: str = ""
    name: str = ""
    subresource: str = ""
    dry_run: bool = False
    user: User = ADMIN
    manager: str = "kube32-sim"  # field manager to record in managedFields
    options: WriteOptions = DEFAULT_WRITE_OPTIONS  # as sent by the client, for admission
    with_status: bool = False  # an update of the main resource also stores the status
    strict: bool = False  # `--strict` applies: a board's rules for versions, fields and capacity are enforced
    size: int = 0  # bytes of input that the write processes; the steps of a large write are offloaded
    warn: Callable[[Sequence[str]], None] = lambda warnings: None  # receives all warnings, even if the write fails
    time: str = ""  # when a deferred write was due, in RFC 3339; managedFields records it instead of the current time
    http_request: HttpRequest | None = None  # None if the caller is in this process

    @property
    def key(self) -> str:
        return f"{self.namespace}/{self.name}" if self.resource_type.namespaced else self.name


@dataclass(slots=True)
class WriteResult:
    """The outcome of a write.

    Attributes:
        stored: The stored object, or its last state if a DELETE removed it. None if the result is in `obj`.
        obj: The result if it does not come from the store: after a dry run, a webhook conversion, a write to a virtual
            resource, or an update that removed the object.
    """

    stored: StoredObject | None
    obj: JsonObject | None = None
    created: bool = False
    removed: bool = False

    def get_object(self) -> JsonObject:
        """Return the object without apiVersion and kind. It is shared, so callers must not modify it."""
        if self.stored is not None:
            return self.stored.get_object()
        return self.obj or {}

    def with_content(self, converted: JsonObject) -> WriteResult:
        """Return a copy of this result whose object is `converted`, the same object in another API version.

        Metadata other than labels and annotations is taken from the original object.
        """
        metadata = merge_converted_metadata(self.get_object()["metadata"], converted["metadata"])
        return replace(self, stored=None, obj={**converted, "metadata": metadata})


def merge_converted_metadata(original: JsonObject, converted: JsonObject) -> JsonObject:
    """Return the original metadata with the converted labels and annotations, which a webhook may change."""
    metadata = dict(original)
    for name in ("labels", "annotations"):
        metadata[name] = converted.get(name)
        if not metadata[name]:
            del metadata[name]
    return metadata


class ComputedResources(Protocol):
    """Read-only resources that are derived from others, as kube32's Endpoints are."""

    group_resources: frozenset[GroupResource]

    async def ensure_fresh(self, group_resource: GroupResource) -> str:
        """Bring a resource up to date before a read. Return a warning if it is still stale, otherwise "".

        A watch must be registered before its task next yields, because only a watched resource is sure to stay fresh.
        """

    def check_replayable(self, group_resource: GroupResource, revision: int) -> None:
        """Raise CompactedError if the stored events may lack a change that was made after `revision`."""


class WriteObserver(Protocol):
    """Observer that is notified synchronously of registry writes, before they are durable.

    Unlike a store subscriber, an observer sees the request that caused the write.
    """

    def after_create(self, request: WriteRequest, stored: StoredObject) -> None:
        """Handle the creation of an object."""

    def after_change(self, request: WriteRequest, change: StoreWriteResult, *, removed: bool) -> None:
        """Handle an update or deletion. `removed` is true if the object is no longer stored."""
