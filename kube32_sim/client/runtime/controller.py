"""What a loop may do, as data.

A loop decides (`plan`, pure) and says what should happen as a list of actions; the runner applies them through a
`Client`, in order.  A test of a loop is therefore `assert plan(given).actions == (...)`.  Why something is to be done
(`cause`) does not make it another action.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause
from kube32_sim.client import Resource
from kube32_sim.client.runtime.lister import Event


@dataclass(frozen=True, slots=True)
class Create:
    """Create an object.  An AlreadyExists answer is not an error: another pass will see the object.

    A refusal ends the creation of further objects of the type, but nothing else that is planned (see `apply`).

    succeeded, refused: events that tell how it went; `{name}` in the message stands for the name the object got,
    `{error}` for the message of the refusal.
    subresource, name: to create a subresource (`binding`) of the object of that name.
    """

    resource: Resource
    namespace: str
    obj: JsonObject
    succeeded: Emit | None = None
    refused: Emit | None = None
    subresource: str = ""
    name: str = ""
    cause: Cause | None = field(default=None, compare=False)


@dataclass(frozen=True, slots=True)
class Delete:
    """Delete one object, only if it still has this uid.  Gone already is not an error.

    continue_on_error: what follows is done though this is refused.
    """

    resource: Resource
    namespace: str
    name: str
    uid: str
    grace_period_seconds: int | None = None
    propagation: str = "Background"
    continue_on_error: bool = False
    cause: Cause | None = field(default=None, compare=False)


@dataclass(frozen=True, slots=True)
class Update:
    """PUT a changed object (it carries the resourceVersion that was observed; a conflict means: look again)."""

    resource: Resource
    namespace: str
    obj: JsonObject
    subresource: str = ""
    cause: Cause | None = field(default=None, compare=False)


@dataclass(frozen=True, slots=True)
class Patch:
    """Merge patch of one object or its subresource.

    failure_patch: the patch to make instead where a Create or Delete before it was refused; `{error}` in its texts
    stands for the message of the refusal.  An empty patch is not made.
    """

    resource: Resource
    namespace: str
    name: str
    patch: JsonObject
    subresource: str = ""
    failure_patch: JsonObject | None = None
    cause: Cause | None = field(default=None, compare=False)


_REFERENCE_FIELDS = ("namespace", "name", "uid", "resourceVersion")


def object_reference(api_version: str, kind: str, obj: JsonObject, field_path: str = "") -> JsonObject:
    """The ObjectReference by which events name an object; field_path: of a part of it, such as a container."""
    metadata = obj["metadata"]
    named = {
        "apiVersion": api_version,
        "kind": kind,
        **{key: metadata[key] for key in _REFERENCE_FIELDS if key in metadata},
    }
    return named | {"fieldPath": field_path} if field_path else named


@dataclass(frozen=True, slots=True)
class Emit:
    """Record an event about an object.  Repeats raise the count of the one that is there.

    about: ObjectReference fields (apiVersion, kind, namespace, name, uid, resourceVersion, fieldPath).
    type: Normal or Warning.  component: source.component, such as `deployment-controller`.
    """

    about: JsonObject
    type: str
    reason: str
    message: str
    component: str


Action = Create | Delete | Update | Patch | Emit


@dataclass(frozen=True, slots=True)
class ReconcileResult:
    """What to do for one key, and when to look at it again though nothing changes (seconds since 1970)."""

    actions: tuple[Action, ...] = ()
    requeue_at: float | None = None


class Lister(Protocol):
    """What loops see: the current objects, through indexes.  Shared and without apiVersion/kind: never change them."""

    def get(self, resource: Resource, namespace: str, name: str) -> JsonObject | None: ...

    def list(self, resource: Resource, namespace: str = "") -> Sequence[JsonObject]: ...

    def owned(self, resource: Resource, uid: str) -> Sequence[JsonObject]:
        """Objects of a type that name this uid among their ownerReferences."""

    def by_field(self, resource: Resource, field: str, value: str) -> Sequence[JsonObject]:
        """Through a field index, such as pods by `spec.nodeName`."""


class Controller(Protocol):
    """A control loop. Subclass it to inherit the defaults of the optional hooks.

    Keys are the `namespace/name` of the reconciled object, or `name` if it is cluster-scoped.

    Attributes:
        name: Name of the loop in `--controllers`.
        watches: Resources whose changes trigger the loop.
        heartbeats: Watched resources whose heartbeats are passed to `handle_heartbeat`.
    """

    name: str
    watches: tuple[Resource, ...]
    heartbeats: tuple[Resource, ...] = ()

    @abstractmethod
    def keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        """Return the keys to reconcile after a watched object is added, changed or deleted."""

    @abstractmethod
    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        """Return the actions that reconcile one key, without applying them."""

    def owned_by(self, key: str, lister: Lister) -> tuple[Resource, str] | None:
        """Return the arguments that `plan` will pass to `Lister.owned`, so that the runner can prefetch in batches."""
        return None

    def handle_heartbeat(self, event: Event) -> bool:
        """Handle a heartbeat and return whether it requires reconciliation."""
        return False

    def postpone_until(self, key: str, now: float) -> float | None:
        """Return a later time for a due key if a cheap check shows that it can wait, and None otherwise."""
        return None


class SweepingController(Controller):
    """A loop that tracks its own pending keys. Changes to watched resources only trigger a pass."""

    def keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        return ()

    @abstractmethod
    def sweep(self, lister: Lister, now: float) -> Iterator[str | None]:
        """Lazily yield the keys to reconcile in this pass, or None to let other tasks run."""
