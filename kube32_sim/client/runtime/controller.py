"""Define the controller interface and the actions that controllers return.

`reconcile` makes no API calls. It returns actions, which the runner applies in order, so a test can simply compare them
with the expected ones. An action's `cause` is ignored in comparisons.
"""

from abc import abstractmethod
from collections.abc import Callable, Hashable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from kube32_sim.apimachinery.meta import get_namespace_and_name
from kube32_sim.apimachinery.selectors import EVERYTHING, LabelSelector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause
from kube32_sim.client import Resource
from kube32_sim.client.runtime.groups import Classifier, Groups, Scope
from kube32_sim.client.runtime.lister import StoreLister
from kube32_sim.storage.objects import Event, StoredObject

MAX_OBJECTS = 200_000
"""Controllers create no more objects of a resource once the cluster has this many. Kubernetes supports 150,000 pods."""


@dataclass(frozen=True, slots=True)
class Create:
    """An action that creates an object. AlreadyExists triggers another reconciliation instead of an error.

    Attributes:
        success_event: Event to record on success. `{name}` in its message is replaced with the object's name.
        failure_event: Event or events to record on failure. `{error}` is replaced with the error message.
        subresource: A subresource to create, such as `binding`, on the object `name`.
        rejection: If set, the action sends no request and fails with this message.
    """

    resource: Resource
    namespace: str
    obj: JsonObject
    success_event: Emit | None = None
    failure_event: Emit | tuple[Emit, ...] | None = None
    subresource: str = ""
    name: str = ""
    rejection: str = ""
    cause: Cause | None = field(default=None, compare=False)


@dataclass(frozen=True, slots=True)
class Delete:
    """An action that deletes an object if it still has the given UID.

    NotFound is ignored, and a UID mismatch triggers another reconciliation instead of an error.

    With `continue_on_error`, later actions are applied even if the deletion is rejected. The placeholders `{name}` and
    `{error}` are replaced in the message of `failure_event`, but not in that of `success_event`.
    """

    resource: Resource
    namespace: str
    name: str
    uid: str
    grace_period_seconds: int | None = None
    propagation: str = "Background"
    continue_on_error: bool = False
    success_event: Emit | None = None
    failure_event: Emit | None = None
    cause: Cause | None = field(default=None, compare=False)


@dataclass(frozen=True, slots=True)
class Update:
    """An action that replaces an object, provided that its resourceVersion is still current.

    If it has a `failure_event`, a rejection records that event, as for `Create`, and later actions are still applied.
    """

    resource: Resource
    namespace: str
    obj: JsonObject
    subresource: str = ""
    cause: Cause | None = field(default=None, compare=False)
    success_event: Emit | None = None
    failure_event: Emit | None = None


@dataclass(frozen=True, slots=True)
class Patch:
    """An action that merge-patches an object or a subresource. An empty patch is skipped.

    If `failure_patch` is set and an earlier action was rejected, `failure_patch` is sent instead of `patch`. The
    placeholder `{error}` in its string values is replaced with the message of the first error.
    """

    resource: Resource
    namespace: str
    name: str
    patch: JsonObject
    subresource: str = ""
    failure_patch: JsonObject | None = None
    cause: Cause | None = field(default=None, compare=False)


_REFERENCE_FIELDS = ("namespace", "name", "uid", "resourceVersion")


def build_object_reference(api_version: str, kind: str, obj: JsonObject, field_path: str = "") -> JsonObject:
    """Build an event's ObjectReference. `field_path` selects a part of the object, such as a container."""
    metadata = obj["metadata"]
    reference = {
        "apiVersion": api_version,
        "kind": kind,
        **{key: metadata[key] for key in _REFERENCE_FIELDS if key in metadata},
    }
    return reference | {"fieldPath": field_path} if field_path else reference


@dataclass(frozen=True, slots=True)
class Emit:
    """An action that records an event. Repeats increment the count of the existing event.

    Attributes:
        involved_object: The ObjectReference of the involved object.
        type: Normal or Warning.
        component: The event's source, such as `deployment-controller`.
        action: Set for a component that uses events.k8s.io upstream. The event then has only that API's fields.
        is_quota_denial: Whether the event reports a request that exceeded a ResourceQuota. It is not stored.
    """

    involved_object: JsonObject
    type: str
    reason: str
    message: str
    component: str
    action: str = field(default="", compare=False)
    is_quota_denial: bool = field(default=False, compare=False)


Action = Create | Delete | Update | Patch | Emit

Trigger = Callable[[Callable[[], None]], Callable[[], None]]
"""Subscribes a callback to something that happens outside the watched objects, and returns a function to cancel it."""


@dataclass(frozen=True, slots=True)
class ReconcileResult:
    """The actions for one key, and optionally when to reconcile it again.

    Attributes:
        requeue_at: A Unix time. Every requeue limits how much time a virtual clock can skip, so do not use it to poll.
        requeue_on: A trigger, which stays active until the key's next reconciliation.
        is_futile: Until an object changes, each requeue would only repeat these Events and the same delay.
            A virtual clock can skip such requeues.
    """

    actions: tuple[Action, ...] = ()
    requeue_at: float | None = None
    requeue_on: Trigger | None = field(default=None, compare=False)
    is_futile: bool = field(default=False, compare=False)


class Lister(Protocol):
    """Indexed read access to the cluster's current objects.

    The returned objects omit apiVersion and kind, and must not be modified.
    """

    def get(self, resource: Resource, namespace: str, name: str) -> JsonObject | None: ...

    def get_by_key(self, resource: Resource, key: str) -> JsonObject | None:
        """Return the object whose key is `namespace/name`, or `name` if it is cluster-scoped."""

    def exists(self, resource: Resource, namespace: str, name: str) -> bool:
        """Return whether an object exists, without decoding it."""

    def list(self, resource: Resource, namespace: str = "") -> Sequence[JsonObject]: ...

    def select(
        self, resource: Resource, namespace: str, selector: LabelSelector = EVERYTHING
    ) -> Sequence[StoredObject]:
        """Return the objects whose labels match a selector, without decoding any object."""

    def list_owned(self, resource: Resource, uid: str) -> Sequence[JsonObject]:
        """Return the objects of a resource that have an ownerReference with this UID."""

    def select_owned(self, resource: Resource, uid: str) -> Sequence[StoredObject]:
        """Return the same objects as `list_owned`, without decoding them."""

    def decode(self, objects: Iterable[StoredObject]) -> Sequence[JsonObject]:
        """Decode objects, unless `Controller.select_prefetched` has had that done."""

    def group[K: Hashable](self, scope: Scope, classify: Classifier[K]) -> Groups[K]:
        """Return the current objects of a scope by class, for use until the next write.

        Only the objects that have changed since the last call with equal arguments are classified.
        """

    def list_changed(self, scope: Scope) -> Sequence[StoredObject]:
        """Return at least those objects of a scope that are new or have changed since the last such call."""

    def list_by_field(self, resource: Resource, field: str, value: str) -> Sequence[JsonObject]:
        """Look up objects in a field index, such as pods by `spec.nodeName`."""


class SweepError(Exception):
    """A sweep has finished, but had to skip a key because of an unexpected exception."""

    def __init__(self, key: str, error: Exception) -> None:
        super().__init__(key, error)
        self.key = key
        self.error = error


class Controller(Protocol):
    """A control loop. Subclass it to inherit the defaults of the optional hooks.

    Keys are the `namespace/name` of the reconciled object, or `name` if it is cluster-scoped.

    Attributes:
        watches: Resources whose changes trigger reconciliation.
        heartbeats: Watched resources whose heartbeats are passed to `handle_heartbeat`.
        source: Delivers the objects and events instead of the store, for a controller that watches every type.
        is_housekeeping: No other controller reacts to this one's writes, so a virtual clock may put off its passes
            until the end of idle time. Such a controller needs an interval.
    """

    watches: tuple[Resource, ...]
    heartbeats: tuple[Resource, ...] = ()
    source: StoreLister | None = None
    is_housekeeping: bool = False

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        """Return the keys to reconcile after a watched object is added, changed or deleted.

        The default is the object's own key, which suits a controller that watches only the resource that it reconciles.
        """
        namespace, name = get_namespace_and_name(obj)
        return (f"{namespace}/{name}" if namespace else name,)

    @abstractmethod
    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        """Return the actions that reconcile one key, without applying them."""

    def select_prefetched(self, key: str, lister: Lister) -> Sequence[StoredObject]:
        """Return the objects that `reconcile` will decode for `key`. The runner decodes them first, in batches."""
        return ()

    def prepare(self, key: str, lister: Lister) -> Iterable[object]:
        """Fill the caches that `reconcile` will read for `key`, yielding once for each object that was decoded.

        The runner lets other tasks run between batches of objects, and may call this method again to catch up with
        their writes. `reconcile` must still handle objects that are missing from the caches.
        """
        return ()

    def handle_heartbeat(self, event: Event) -> bool:
        """Handle a heartbeat and return whether it requires reconciliation."""
        return False


class SweepingController(Controller):
    """A controller that tracks its own pending keys. Changes to watched resources only trigger a pass."""

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        return ()

    @abstractmethod
    def sweep(self, lister: Lister, now: float) -> Iterator[str | None]:
        """Lazily yield the keys to reconcile in this pass, or None to let other tasks run."""
