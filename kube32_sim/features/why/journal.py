"""Which writes of the last while mattered to pods, who made them and why: what explanations are made of.

Kept in memory, in the order in which they were made, the newest `MAX_ENTRIES` of them: another process, or the same
after a restart, begins with nothing.  A write costs a look at its type, and one of those that matter a small record.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.causes import CURRENT_CAUSE, CURRENT_PLACEMENT, Cause, Placement
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.storage.interface import Change
from kube32_sim.storage.objects import StoredObject

MAX_ENTRIES = 20_000
"""Writes that are remembered: 5 to 15 MB when full, most where each has another pod and a cause of its own."""
PODS = ("", "pods")
NODE_NAME = "spec.nodeName"

CREATED, CHANGED, DELETED, REMOVED = "created", "changed", "deleted", "removed"
"""What was done.  Deleted: its deletion was asked for, it is still there.  Removed: it has gone, asked for before or
not."""


class FieldChange(NamedTuple):
    """What of an object became another.  field: its path, or what part it is.  Both values as they are read."""

    field: str
    before: str
    after: str


class JournalEntry(NamedTuple):
    """One write.

    at: seconds since 1970.  revision: the resourceVersion that it made.  first: whether it is what began the deletion.
    via: the subresource that was asked for it, such as binding or eviction.  node: of a pod, after the write; before:
    the node that it had.  owners: the uids of its ownerReferences.  cause: None where no loop did it.
    """

    at: float
    revision: int
    action: str
    group_resource: GroupResource
    namespace: str
    name: str
    uid: str
    user: str
    manager: str
    via: str
    cause: Cause | None
    owners: tuple[str, ...] = ()
    node: str = ""
    before: str = ""
    first: bool = False
    placement: Placement | None = None
    details: tuple[FieldChange, ...] = ()


class Journal:
    """began: when it did (seconds since 1970)."""

    def __init__(
        self, clock: Clock, most: int = MAX_ENTRIES, was_undone: Callable[[int], bool] = lambda revision: False
    ) -> None:
        """was_undone: the store's."""
        self._clock = clock
        self._was_rolled_back = was_undone
        self._entries: deque[JournalEntry] = deque(maxlen=most)
        self.started_at = clock.now()

    def __len__(self) -> int:
        return len(self._entries)

    def __iter__(self) -> Iterator[JournalEntry]:
        """The oldest first, without what the store has taken back."""
        return (one for one in self._entries if not self._was_rolled_back(one.revision))

    @property
    def since(self) -> float:
        """From when on everything is in it (seconds since 1970)."""
        full = len(self._entries) == self._entries.maxlen
        return self._entries[0].at if full else self.started_at

    def fork(self, clock: Clock) -> Journal:
        """One that knows as much, and goes on by itself."""
        made = Journal(clock, self._entries.maxlen or MAX_ENTRIES)
        made._entries.extend(self)
        made.started_at = self.started_at
        return made

    def clear(self) -> None:
        """Begin anew."""
        self._entries.clear()
        self.started_at = self._clock.now()

    def after_create(self, request: WriteRequest, stored: StoredObject) -> None:
        """Take note of a new object, of any type."""
        if stored.group_resource not in TRACKED_RESOURCES:
            return
        node, placement = "", None
        if stored.group_resource == PODS:
            node = stored.value(NODE_NAME)
            placed = CURRENT_PLACEMENT.get()
            if placed is not None and placed[0] == stored.uid:
                placement = placed[1]
        at, cause, owners = self._clock.now(), CURRENT_CAUSE.get(), stored.owners
        what = stored.group_resource, stored.namespace, stored.name, stored.uid
        who = request.user.name, request.manager, request.subresource
        self._entries.append(
            JournalEntry(at, stored.revision, CREATED, *what, *who, cause, owners, node, "", False, placement)
        )

    def changed(self, request: WriteRequest, change: Change, *, removed: bool) -> None:
        """Take note of an update, a deletion, or a write to a subresource, if it did anything that matters.

        removed: the object has gone with it.
        """
        stored, previous = change.stored, change.previous
        if stored.group_resource not in TRACKED_RESOURCES or not change.changed:
            return
        was_deleting = previous is not None and previous.deleting
        first = not was_deleting and (stored.deleting or removed)
        if removed or first:
            node = stored.value(NODE_NAME) if stored.group_resource == PODS else ""
            self._append(request, REMOVED if removed else DELETED, stored, node=node, first=first)
            return
        cause = CURRENT_CAUSE.get()
        if previous is None or (request.subresource == "status" and cause is None):
            return
        if stored.group_resource == PODS:
            self._pod_changed(request, stored, previous, cause)
            return
        details = (
            TRACKED_RESOURCES[stored.group_resource](previous.object(), stored.object())
            if request.subresource != "status"
            else ()
        )
        if details or cause is not None:
            self._append(request, CHANGED, stored, details=details)

    def _pod_changed(
        self, request: WriteRequest, stored: StoredObject, previous: StoredObject, cause: Cause | None
    ) -> None:
        node, before = stored.value(NODE_NAME), previous.value(NODE_NAME)
        details: tuple[FieldChange, ...] = ()
        if node == before and cause is None:
            if request.subresource in ("binding", "eviction"):
                return
            details = _diff_spec(previous.object(), stored.object())
            if not details:
                return
        self._append(request, CHANGED, stored, node=node, before=before, details=details)

    def _append(self, request: WriteRequest, did: str, stored: StoredObject, **more: Any) -> None:
        """more: fields of `JournalEntry` that are not always told."""
        at, cause, owners = self._clock.now(), CURRENT_CAUSE.get(), stored.owners
        what = stored.group_resource, stored.namespace, stored.name, stored.uid
        who = request.user.name, request.manager, request.subresource
        self._entries.append(JournalEntry(at, stored.revision, did, *what, *who, cause, owners, **more))


# what of an object matters


def _diff_spec(old: JsonObject, new: JsonObject) -> tuple[FieldChange, ...]:
    before, after = old.get("spec") or {}, new.get("spec") or {}
    return () if before == after else tuple(_diff_fields("spec", before, after))


def _diff_node(old: JsonObject, new: JsonObject) -> tuple[FieldChange, ...]:
    found = []
    faults = [(one["metadata"].get("annotations") or {}).get(FAULT, "") for one in (old, new)]
    if faults[0] != faults[1]:
        found.append(FieldChange(FAULT, *faults))
    specs = [one.get("spec") or {} for one in (old, new)]
    cordoned = [bool(spec.get("unschedulable")) for spec in specs]
    if cordoned[0] != cordoned[1]:
        found.append(FieldChange("spec.unschedulable", _format_value(cordoned[0]), _format_value(cordoned[1])))
    taints = [", ".join(map(_format_taint, spec.get("taints") or ())) for spec in specs]
    if taints[0] != taints[1]:
        found.append(FieldChange("spec.taints", *taints))
    return tuple(found)


def _format_taint(taint: Mapping[str, Any]) -> str:
    value = f"={taint['value']}" if taint.get("value") else ""
    return f"{taint.get('key', '')}{value}:{taint.get('effect', '')}"


def _no_diff(old: JsonObject, new: JsonObject) -> tuple[FieldChange, ...]:
    return ()


TRACKED_RESOURCES = {
    PODS: _diff_spec,
    ("", "nodes"): _diff_node,
    ("", "namespaces"): _no_diff,
    ("apps", "deployments"): _diff_spec,
    ("apps", "daemonsets"): _diff_spec,
    ("apps", "replicasets"): _diff_spec,
    ("apps", "statefulsets"): _diff_spec,
    ("batch", "jobs"): _diff_spec,
}
"""The types that are noted, each with what tells how two states differ in what matters."""

MAX_FIELD_CHANGES = 6
MAX_VALUE_LENGTH = 60


def _diff_fields(path: str, old: Any, new: Any) -> Iterator[FieldChange]:
    """The leaves in which two JSON values differ, in their order, the first few of them."""
    left = MAX_FIELD_CHANGES
    for detail in _diff_leaves(path, old, new):
        yield detail
        left -= 1
        if not left:
            return


def _diff_leaves(path: str, old: Any, new: Any) -> Iterator[FieldChange]:
    if old == new:
        return
    if isinstance(old, dict) and isinstance(new, dict):
        keys = [*old, *(key for key in new if key not in old)]
        keys.sort(key=lambda key: isinstance(new.get(key, old.get(key)), dict | list))  # such as replicas, before all
        for key in keys:
            yield from _diff_leaves(f"{path}.{key}", old.get(key), new.get(key))
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new) and _have_same_names(old, new):
        for before, after in zip(old, new, strict=True):
            yield from _diff_leaves(f"{path}[{before['name']}]", before, after)
    else:
        yield FieldChange(path, _format_value(old), _format_value(new))


def _have_same_names(old: list[Any], new: list[Any]) -> bool:
    names = [[one.get("name") if isinstance(one, dict) else None for one in items] for items in (old, new)]
    return names[0] == names[1] and None not in names[0]


def _format_value(value: Any) -> str:
    """As people read it, and not for long."""
    if value is None or isinstance(value, str):
        text = value or ""
    elif isinstance(value, bool):
        text = "true" if value else "false"
    elif isinstance(value, dict | list):
        text = "other values" if value else "none"
    else:
        text = str(value)
    return text if len(text) <= MAX_VALUE_LENGTH else f"{text[: MAX_VALUE_LENGTH - 1]}…"
