"""Index the journal by object, and find the earlier writes that caused a write."""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from itertools import product
from typing import NamedTuple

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
from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.apimachinery.util.causes import Cause, ObjectRef
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.fault_kinds import LINUX_FAULT_KINDS
from kube32_sim.features.why.journal import CHANGED, CREATED, DELETED, REMOVED, JournalEntry

KUBELET = "kubelet"  # field manager of simulated kubelets
_TIMEOUT_REASONS = ("LeaseExpired", "LeaseMissing")
RESOURCE_BY_KIND: dict[str, GroupResource] = {
    "Pod": PODS,
    "Node": NODES,
    "Namespace": NAMESPACES,
    "Deployment": DEPLOYMENTS,
    "DaemonSet": DAEMONSETS,
    "ReplicaSet": REPLICA_SETS,
    "ReplicationController": REPLICATION_CONTROLLERS,
    "StatefulSet": STATEFUL_SETS,
    "Checkpoint": CHECKPOINTS,
    "Device": DEVICES,
    "FirmwareRollout": FIRMWARE_ROLLOUTS,
    "Service": SERVICES,
    "Job": JOBS,
    "CronJob": CRON_JOBS,
    "HorizontalPodAutoscaler": AUTOSCALERS,
}
KIND_BY_RESOURCE = {resource: kind for kind, resource in RESOURCE_BY_KIND.items()}
_NO_REPLACEMENT_REASONS = frozenset(
    ("ScaledDown", "TooMany", "Cleared", "NotWanted", "JobEnded", "Suspended", "OwnerGone", "NamespaceDeleted")
)
"""Deletion reasons after which no replacement pod is created."""
REPLICAS = "spec.replicas"
TEMPLATE = "spec.template"


class IndexedEntry(NamedTuple):
    """A journal entry and its position in the journal."""

    position: int
    entry: JournalEntry


EntryPredicate = Callable[[JournalEntry], bool]
_Deletions = defaultdict[tuple[str | None, str | None], dict[int, IndexedEntry]]
"""Pod deletions by node and pod name, then by position. None stands for any node or name."""


class JournalIndex:
    """A point-in-time index of journal entries by UID, name and owner."""

    def __init__(self, journal: Iterable[JournalEntry]) -> None:
        self._by_uid: dict[str, list[IndexedEntry]] = {}
        self._by_name: dict[tuple[GroupResource, str, str], list[IndexedEntry]] = {}
        self._owned: dict[str, list[IndexedEntry]] = {}
        self._pairs: dict[str, dict[int, IndexedEntry]] = {}
        for position, entry in enumerate(journal):
            indexed = IndexedEntry(position, entry)
            self._by_uid.setdefault(entry.uid, []).append(indexed)
            self._by_name.setdefault((entry.group_resource, entry.namespace, entry.name), []).append(indexed)
            if entry.group_resource == PODS and (entry.action == CREATED or entry.starts_deletion):
                for uid in entry.owners:
                    self._owned.setdefault(uid, []).append(indexed)

    def list_by_uid(self, uid: str) -> Sequence[IndexedEntry]:
        return self._by_uid.get(uid, ())

    def list_by_name(self, resource: GroupResource, namespace: str, name: str) -> Sequence[IndexedEntry]:
        """Return the entries of all objects of a resource that have had this name."""
        return self._by_name.get((resource, namespace, name), ())

    def collect_pod_names(self, namespace: str) -> set[str]:
        """Return the names of all recorded pods in a namespace."""
        return {name for group_resource, ns, name in self._by_name if group_resource == PODS and ns == namespace}

    def list_node_disruptions(self, uid: str) -> list[IndexedEntry]:
        """Return the writes that injected pressure or a shutdown into a pod's node, unless it had ended by the bind."""
        bind = next((item for item in self.list_by_uid(uid) if item.entry.node), None)
        if bind is None:
            return []
        changes = [item for item in self.list_by_name(NODES, "", bind.entry.node) if _is_fault_change(item.entry)]
        earlier = sum(item.position < bind.position for item in changes)
        return [item for item in changes[max(0, earlier - 1) :] if item.entry.details[0].after in LINUX_FAULT_KINDS]

    def find_causes(self, write: IndexedEntry) -> list[IndexedEntry]:
        """Return the earlier writes that directly caused `write`."""
        entry = write.entry
        if entry.action == REMOVED and not entry.starts_deletion:
            deletions = [item for item in self.list_by_uid(entry.uid) if item.entry.action == DELETED]
            return self._as_list(self._find_last(deletions, write.position, _starts_deletion))
        binds = entry.group_resource == PODS and entry.action == CHANGED and entry.node and not entry.previous_node
        if binds or _get_cause_reason(entry) == "FailedScheduling":
            return self._as_list(self._find_last(self.list_by_uid(entry.uid), write.position, lambda item: True))
        if entry.starts_deletion and entry.manager == KUBELET:  # The node was powered off.
            node_history = self._by_name.get((NODES, "", entry.node), ())
            return self._as_list(self._find_last(node_history, write.position, _is_fault_change))
        if entry.group_resource == NODES and entry.cause is not None:
            return self._as_list(self._find_node_failure(write, entry.cause))
        if entry.cause is None or entry.cause.trigger is None:
            return []
        if entry.group_resource == PODS and entry.action == CREATED:
            return self._find_creation_causes(write, entry.cause, entry.cause.trigger)
        return self._as_list(self._find_trigger(entry.cause, entry.cause.trigger, write.position))

    @staticmethod
    def _as_list(found: IndexedEntry | None) -> list[IndexedEntry]:
        return [] if found is None else [found]

    @staticmethod
    def _find_last(history: Sequence[IndexedEntry], before: int, predicate: EntryPredicate) -> IndexedEntry | None:
        end = bisect_left(history, before, key=lambda item: item.position)
        return next((history[index] for index in reversed(range(end)) if predicate(history[index].entry)), None)

    def _find_by_ref(self, reference: ObjectRef) -> Sequence[IndexedEntry]:
        if reference.uid:
            return self.list_by_uid(reference.uid)
        return self._by_name.get((RESOURCE_BY_KIND.get(reference.kind, PODS), reference.namespace, reference.name), ())

    def _find_trigger(self, cause: Cause, reference: ObjectRef, before: int) -> IndexedEntry | None:
        """Return the latest write to `reference` before position `before` that can explain `cause`, or None."""
        history = self._find_by_ref(reference)
        predicate = _PREDICATE_BY_REASON.get(cause.reason, _is_create_or_update)
        return self._find_last(history, before, predicate)

    def _find_creation_causes(self, write: IndexedEntry, cause: Cause, reference: ObjectRef) -> list[IndexedEntry]:
        """Return the causes of a pod's creation: a replaced pod, a change to its owner, or a new node."""
        owner = self._find_trigger(cause, reference, write.position)
        predecessor = self._find_predecessor(write, reference.uid)
        if predecessor is not None:
            return sorted({predecessor, owner} if owner and cause.reason == "RolledOut" else {predecessor})
        candidates = [
            owner,
            *(self._find_last(self._find_by_ref(ref), write.position, _is_create) for ref in cause.related),
        ]
        return sorted(item for item in candidates if item is not None)[-1:]

    def _find_predecessor(self, write: IndexedEntry, owner: str) -> IndexedEntry | None:
        """Return the deletion of the pod that the pod created by `write` replaces, or None if there is none."""
        if owner not in self._pairs:
            self._pairs[owner] = self._pair_replacements(owner)
        return self._pairs[owner].get(write.position)

    def _pair_replacements(self, owner: str) -> dict[int, IndexedEntry]:
        """Map the journal position of each pod created for `owner` to the deletion of the pod it replaces."""
        pairs: dict[int, IndexedEntry] = {}
        deletions: _Deletions = defaultdict(dict)
        scale_positions = [item.position for item in self.list_by_uid(owner) if _is_scale(item.entry)]
        for item in self._owned.get(owner, ()):
            if item.entry.action != CREATED:
                if _get_cause_reason(item.entry) not in _NO_REPLACEMENT_REASONS:
                    for key in _iter_deletion_keys(item.entry):
                        deletions[key][item.position] = item
                continue
            predecessor = _pop_predecessor(deletions, item, scale_positions)
            if predecessor is not None:
                pairs[item.position] = predecessor
        return pairs

    def _find_node_failure(self, write: IndexedEntry, cause: Cause) -> IndexedEntry | None:
        history = self.list_by_uid(write.entry.uid)
        if cause.reason == "Tainted":
            # If a node never became Ready again, its next outage has no LeaseExpired entry of its own.
            reasons = (*_TIMEOUT_REASONS, "LeaseRenewed")
            last = self._find_last(history, write.position, lambda item: _get_cause_reason(item) in reasons)
            return last if last is not None and _get_cause_reason(last.entry) in _TIMEOUT_REASONS else None
        if cause.reason not in _TIMEOUT_REASONS:
            return None
        fault = self._find_last(history, write.position, _is_fault_change)
        injected = fault is not None and any(item.after for item in fault.entry.details if item.field == FAULT)
        return fault if injected else None


def _iter_deletion_keys(entry: JournalEntry) -> Iterable[tuple[str | None, str | None]]:
    return product((entry.node, None), (entry.name, None))


def _pop_predecessor(deletions: _Deletions, new: IndexedEntry, scale_positions: Sequence[int]) -> IndexedEntry | None:
    """Remove and return the oldest deletion for which the created pod `new` can be the replacement, or return None.

    A matching deletion is discarded if the owner was scaled between that deletion and the creation of `new`.
    """
    cause = new.entry.cause
    if cause is None or cause.reason == "ScaledUp":
        return None
    nodes = {ref.name for ref in cause.related if ref.kind == "Node"}
    keeps_name = cause.trigger is not None and cause.trigger.kind == "StatefulSet"
    groups = [deletions[node, new.entry.name if keeps_name else None] for node in nodes or (None,)]
    while any(groups):
        item = min(next(iter(group.values())) for group in groups if group)
        for key in _iter_deletion_keys(item.entry):
            del deletions[key][item.position]
        if bisect_left(scale_positions, item.position) == bisect_left(scale_positions, new.position):
            return item
    return None


def _get_cause_reason(entry: JournalEntry) -> str:
    return entry.cause.reason if entry.cause is not None else ""


def _is_fault_change(entry: JournalEntry) -> bool:
    return any(detail.field == FAULT for detail in entry.details)


def _is_scale(entry: JournalEntry) -> bool:
    return any(detail.field == REPLICAS for detail in entry.details)


def _is_create(entry: JournalEntry) -> bool:
    return entry.action == CREATED


def _is_create_or_update(entry: JournalEntry) -> bool:
    return entry.action == CREATED or bool(entry.details)


def _is_create_or_scale(entry: JournalEntry) -> bool:
    return entry.action == CREATED or _is_scale(entry)


def _is_create_or_rollout(entry: JournalEntry) -> bool:
    return entry.action == CREATED or any(detail.field.startswith(TEMPLATE) for detail in entry.details)


def _starts_deletion(entry: JournalEntry) -> bool:
    return entry.action in (DELETED, REMOVED) and entry.starts_deletion


def _is_node_failure(entry: JournalEntry) -> bool:
    return _get_cause_reason(entry) in ("Tainted", *_TIMEOUT_REASONS)


_PREDICATE_BY_REASON: dict[str, EntryPredicate] = {
    "ScaledUp": _is_create_or_scale,
    "ScaledDown": _is_create_or_scale,
    "RolledOut": _is_create_or_rollout,
    "OldTemplate": _is_create_or_rollout,
    "OwnerGone": _starts_deletion,
    "NamespaceDeleted": _starts_deletion,
    "NodeGone": _starts_deletion,
    "Requeued": _starts_deletion,
    "Evicted": _is_node_failure,
    "NodeUnreachable": _is_node_failure,
}
"""Maps a cause's reason to a predicate that recognizes the triggering write."""
