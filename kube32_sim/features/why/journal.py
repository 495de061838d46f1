"""Record recent writes that affect pods, with their authors and causes.

The journal holds the newest `MAX_ENTRIES` writes in memory. It is neither persisted nor shared between replicas.
"""

from collections import deque
from collections.abc import Callable, Iterator, Mapping
from itertools import islice
from typing import Any, NamedTuple

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.group_resources import (
    AUTOSCALERS,
    CHECKPOINTS,
    CRON_JOBS,
    DAEMONSETS,
    DEPLOYMENTS,
    DEVICES,
    FIRMWARE_ROLLOUTS,
    JOBS,
    NAMESPACES,
    NODES,
    PODS,
    REPLICA_SETS,
    REPLICATION_CONTROLLERS,
    SERVICES,
    STATEFUL_SETS,
)
from kube32_sim.apimachinery.meta import get_annotations
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.causes import CURRENT_CAUSE, Cause, Placement, pop_placement
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.storage.interface import StoreWriteResult
from kube32_sim.storage.objects import StoredObject

MAX_ENTRIES = 20_000  # 5 to 15 MB when full
NODE_NAME = "spec.nodeName"

# Journal actions. DELETED means that graceful deletion started, and REMOVED that the object left the store.
CREATED = "created"
CHANGED = "changed"
DELETED = "deleted"
REMOVED = "removed"


class FieldChange(NamedTuple):
    """A changed field's path, with its old and new values formatted for display."""

    field: str
    before: str
    after: str


class JournalEntry(NamedTuple):
    """One recorded write.

    Attributes:
        at: Unix time in seconds.
        via: The requested subresource, such as binding or eviction.
        cause: The controller's reason for the write, or None if a client made it.
        owners: UIDs of the object's owners.
        node: A pod's node after the write.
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
    previous_node: str = ""
    starts_deletion: bool = False
    placement: Placement | None = None
    details: tuple[FieldChange, ...] = ()


class Journal:
    """A size-limited log of the writes that can explain a pod's placement or deletion."""

    def __init__(
        self,
        clock: Clock,
        max_entries: int = MAX_ENTRIES,
        was_rolled_back: Callable[[int], bool] = lambda revision: False,
    ) -> None:
        self._clock = clock
        self._was_rolled_back = was_rolled_back
        self._entries: deque[JournalEntry] = deque(maxlen=max_entries)
        self.started_at = clock.now()

    def __len__(self) -> int:
        return len(self._entries)

    def __iter__(self) -> Iterator[JournalEntry]:
        """Iterate from oldest to newest, skipping writes that the store rolled back."""
        return (entry for entry in self._entries if not self._was_rolled_back(entry.revision))

    @property
    def complete_since(self) -> float:
        """The Unix time from which the journal is complete."""
        full = len(self._entries) == self._entries.maxlen
        return self._entries[0].at if full else self.started_at

    def clear(self) -> None:
        """Discard all entries and restart recording from the current time."""
        self._entries.clear()
        self.started_at = self._clock.now()

    def after_create(self, request: WriteRequest, stored: StoredObject) -> None:
        """Record the creation of an object if its type is tracked."""
        if stored.group_resource not in TRACKED_RESOURCES:
            return
        node = ""
        placement = None
        if stored.group_resource == PODS:
            node = stored.get_field_value(NODE_NAME)
            placement = pop_placement(stored.uid)
        self._append(request, CREATED, stored, node=node, placement=placement)

    def after_change(self, request: WriteRequest, change: StoreWriteResult, *, removed: bool) -> None:
        """Record a relevant update, deletion or subresource write. `removed` means the object left the store."""
        stored = change.stored
        previous = change.previous
        if stored.group_resource not in TRACKED_RESOURCES or not change.changed:
            return
        was_deleting = previous is not None and previous.deleting
        starts_deletion = not was_deleting and (stored.deleting or removed)
        if removed or starts_deletion:
            node = stored.get_field_value(NODE_NAME) if stored.group_resource == PODS else ""
            self._append(request, REMOVED if removed else DELETED, stored, node=node, starts_deletion=starts_deletion)
            return
        cause = CURRENT_CAUSE.get()
        if previous is None or (request.subresource == "status" and cause is None):
            return
        if stored.group_resource == PODS:
            self._record_pod_update(request, stored, previous, cause)
            return
        diff = TRACKED_RESOURCES[stored.group_resource]
        details = diff(previous.get_object(), stored.get_object()) if request.subresource != "status" else ()
        if details or cause is not None:
            self._append(request, CHANGED, stored, details=details)

    def _record_pod_update(
        self, request: WriteRequest, stored: StoredObject, previous: StoredObject, cause: Cause | None
    ) -> None:
        node = stored.get_field_value(NODE_NAME)
        previous_node = previous.get_field_value(NODE_NAME)
        details: tuple[FieldChange, ...] = ()
        if node == previous_node and cause is None:
            if request.subresource in ("binding", "eviction"):
                return
            details = _diff_pod(previous.get_object(), stored.get_object())
            if not details:
                return
        self._append(request, CHANGED, stored, node=node, previous_node=previous_node, details=details)

    def _append(self, request: WriteRequest, action: str, stored: StoredObject, **fields: Any) -> None:
        at = self._clock.now()
        cause = CURRENT_CAUSE.get()
        owners = stored.owners
        identity = stored.group_resource, stored.namespace, stored.name, stored.uid
        requester = request.user.name, request.manager, request.subresource
        self._entries.append(JournalEntry(at, stored.revision, action, *identity, *requester, cause, owners, **fields))


def _diff_spec(old: JsonObject, new: JsonObject) -> tuple[FieldChange, ...]:
    before = old.get("spec") or {}
    after = new.get("spec") or {}
    return tuple(islice(_diff_leaves("spec", before, after), MAX_FIELD_CHANGES))


def _diff_fault(old: JsonObject, new: JsonObject) -> tuple[FieldChange, ...]:
    change = FieldChange(FAULT, get_annotations(old).get(FAULT, ""), get_annotations(new).get(FAULT, ""))
    return () if change.before == change.after else (change,)


def _diff_pod(old: JsonObject, new: JsonObject) -> tuple[FieldChange, ...]:
    return _diff_fault(old, new) + _diff_spec(old, new)


def _diff_node(old: JsonObject, new: JsonObject) -> tuple[FieldChange, ...]:
    changes = list(_diff_fault(old, new))
    specs = [node.get("spec") or {} for node in (old, new)]
    cordoned = [bool(spec.get("unschedulable")) for spec in specs]
    if cordoned[0] != cordoned[1]:
        changes.append(FieldChange("spec.unschedulable", _format_value(cordoned[0]), _format_value(cordoned[1])))
    taints = [", ".join(map(format_taint, spec.get("taints") or ())) for spec in specs]
    if taints[0] != taints[1]:
        changes.append(FieldChange("spec.taints", *taints))
    return tuple(changes)


def format_taint(taint: Mapping[str, Any]) -> str:
    value = f"={taint['value']}" if taint.get("value") else ""
    return f"{taint.get('key', '')}{value}:{taint.get('effect', '')}"


def _skip_diff(old: JsonObject, new: JsonObject) -> tuple[FieldChange, ...]:
    return ()


TRACKED_RESOURCES = {
    PODS: _diff_pod,
    NODES: _diff_node,
    NAMESPACES: _skip_diff,
    DEPLOYMENTS: _diff_spec,
    DAEMONSETS: _diff_spec,
    REPLICA_SETS: _diff_spec,
    REPLICATION_CONTROLLERS: _diff_spec,
    STATEFUL_SETS: _diff_spec,
    JOBS: _diff_spec,
    CRON_JOBS: _diff_spec,
    AUTOSCALERS: _diff_spec,
    CHECKPOINTS: _diff_spec,
    DEVICES: _diff_spec,
    FIRMWARE_ROLLOUTS: _diff_spec,
    SERVICES: _diff_spec,
}
"""Maps each tracked resource to a function that returns the relevant changes between two object versions."""

MAX_FIELD_CHANGES = 6
MAX_VALUE_LENGTH = 60


def _diff_leaves(path: str, old: Any, new: Any) -> Iterator[FieldChange]:
    if old == new:
        return
    if isinstance(old, dict) and isinstance(new, dict):
        keys = [*old, *(key for key in new if key not in old)]
        keys.sort(key=lambda key: isinstance(new.get(key, old.get(key)), dict | list))  # Report scalars first.
        for key in keys:
            yield from _diff_leaves(f"{path}.{key}", old.get(key), new.get(key))
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new) and _have_same_names(old, new):
        for before, after in zip(old, new, strict=True):
            yield from _diff_leaves(f"{path}[{before['name']}]", before, after)
    else:
        yield FieldChange(path, _format_value(old), _format_value(new))


def _have_same_names(old: list[Any], new: list[Any]) -> bool:
    names = [[item.get("name") if isinstance(item, dict) else None for item in items] for items in (old, new)]
    return names[0] == names[1] and None not in names[0]


def _format_value(value: Any) -> str:
    """Format a JSON value for display, truncated to `MAX_VALUE_LENGTH`."""
    if value is None or isinstance(value, str):
        text = value or ""
    elif isinstance(value, bool):
        text = "true" if value else "false"
    elif isinstance(value, dict | list):
        text = "other values" if value else "none"
    else:
        text = str(value)
    return text if len(text) <= MAX_VALUE_LENGTH else f"{text[: MAX_VALUE_LENGTH - 1]}…"
