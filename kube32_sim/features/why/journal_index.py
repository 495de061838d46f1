"""The journal, by object: which earlier write was the cause of another.  Pure."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Sequence
from typing import NamedTuple

from kube32_sim.apimachinery.types import GroupResource
from kube32_sim.apimachinery.util.causes import Cause, ObjectRef
from kube32_sim.apis.sim.annotations import FAULT
from kube32_sim.features.why.journal import CHANGED, CREATED, DELETED, PODS, REMOVED, JournalEntry

NODES = ("", "nodes")
KUBELET = "kubelet"
"""The field manager of boards."""
RESOURCE_BY_KIND: dict[str, GroupResource] = {
    "Pod": PODS,
    "Node": NODES,
    "Namespace": ("", "namespaces"),
    "Deployment": ("apps", "deployments"),
    "DaemonSet": ("apps", "daemonsets"),
    "ReplicaSet": ("apps", "replicasets"),
    "StatefulSet": ("apps", "statefulsets"),
    "Job": ("batch", "jobs"),
}
KIND_BY_RESOURCE = {storage: kind for kind, storage in RESOURCE_BY_KIND.items()}
_NO_REPLACEMENT_REASONS = frozenset(
    ("ScaledDown", "TooMany", "Cleared", "NotWanted", "JobEnded", "Suspended", "OwnerGone", "NamespaceDeleted")
)
"""Reasons of deletions after which nobody makes another pod."""
REPLICAS, TEMPLATE = "spec.replicas", "spec.template"


class IndexedEntry(NamedTuple):
    """A write, and where in the journal it stands."""

    position: int
    entry: JournalEntry


EntryPredicate = Callable[[JournalEntry], bool]


class JournalIndex:
    """What a journal says, indexed; made for one explanation, or for many at the same moment."""

    def __init__(self, journal: Iterable[JournalEntry]) -> None:
        self._by_uid: dict[str, list[IndexedEntry]] = {}
        self._by_name: dict[tuple[GroupResource, str, str], list[IndexedEntry]] = {}
        self._owned: dict[str, list[IndexedEntry]] = {}
        self._pairs: dict[str, dict[int, IndexedEntry]] = {}
        for place, entry in enumerate(journal):
            placed = IndexedEntry(place, entry)
            self._by_uid.setdefault(entry.uid, []).append(placed)
            self._by_name.setdefault((entry.group_resource, entry.namespace, entry.name), []).append(placed)
            if entry.group_resource == PODS and (entry.action == CREATED or entry.first):
                for uid in entry.owners:
                    self._owned.setdefault(uid, []).append(placed)

    def by_uid(self, uid: str) -> Sequence[IndexedEntry]:
        return self._by_uid.get(uid, ())

    def by_pod_name(self, namespace: str, name: str) -> Sequence[IndexedEntry]:
        """Of all pods that have had this name."""
        return self._by_name.get((PODS, namespace, name), ())

    def names(self, namespace: str) -> set[str]:
        """Of pods."""
        return {name for group_resource, space, name in self._by_name if group_resource == PODS and space == namespace}

    # causes

    def causes(self, of: IndexedEntry) -> list[IndexedEntry]:
        """The earlier writes that were the direct causes of one."""
        entry = of.entry
        if entry.action == REMOVED and not entry.first:
            return self._as_list(
                self._last(self.by_uid(entry.uid), of.position, lambda one: one.action == DELETED and one.first)
            )
        if entry.group_resource == PODS and entry.action == CHANGED and entry.node and not entry.before:
            return self._as_list(self._last(self.by_uid(entry.uid), of.position, lambda one: True))
        if entry.first and entry.manager == KUBELET:  # its board was off
            board = self._by_name.get((NODES, "", entry.node), ())
            return self._as_list(self._last(board, of.position, _changes_fault))
        if entry.group_resource == NODES and entry.cause is not None:
            return self._as_list(self._find_node_failure(of, entry.cause))
        if entry.cause is None or entry.cause.about is None:
            return []
        if entry.group_resource == PODS and entry.action == CREATED:
            return self._creation_causes(of, entry.cause, entry.cause.about)
        return self._as_list(self._find_trigger(entry.cause, entry.cause.about, of.position))

    @staticmethod
    def _as_list(found: IndexedEntry | None) -> list[IndexedEntry]:
        return [] if found is None else [found]

    @staticmethod
    def _last(notes: Sequence[IndexedEntry], before: int, matching: EntryPredicate) -> IndexedEntry | None:
        return next((one for one in reversed(notes) if one.position < before and matching(one.entry)), None)

    def _by_ref(self, about: ObjectRef) -> Sequence[IndexedEntry]:
        if about.uid:
            return self.by_uid(about.uid)
        return self._by_name.get((RESOURCE_BY_KIND.get(about.kind, PODS), about.namespace, about.name), ())

    def _find_trigger(self, cause: Cause, about: ObjectRef, before: int) -> IndexedEntry | None:
        """What happened to the object on account of which a loop acted."""
        notes, wanted = self._by_ref(about), _PREDICATE_BY_REASON.get(cause.reason, _is_create_or_update)
        return self._last(notes, before, wanted)

    def _creation_causes(self, of: IndexedEntry, cause: Cause, about: ObjectRef) -> list[IndexedEntry]:
        """A pod takes the place of another, or its owner wants more, or there is a new node for it."""
        owner = self._find_trigger(cause, about, of.position)
        predecessor = self.predecessor(of)
        if predecessor is not None:
            return sorted({predecessor, owner} if owner and cause.reason == "RolledOut" else {predecessor})
        found = [owner, *(self._last(self._by_ref(also), of.position, _is_create) for also in cause.also)]
        return sorted(one for one in found if one is not None)[-1:]

    def predecessor(self, of: IndexedEntry) -> IndexedEntry | None:
        """The end of the pod whose place a new one takes: the first to go that had no successor yet."""
        cause = of.entry.cause
        if cause is None or cause.about is None:
            return None
        owner = cause.about.uid
        if owner not in self._pairs:
            self._pairs[owner] = self._pair_replacements(owner)
        return self._pairs[owner].get(of.position)

    def _pair_replacements(self, owner: str) -> dict[int, IndexedEntry]:
        """Of the new pods of an owner, by their places, those that went before them."""
        pairs: dict[int, IndexedEntry] = {}
        left: deque[IndexedEntry] = deque()
        resized = [one.position for one in self.by_uid(owner) if _is_scale(one.entry)]
        for one in self._owned.get(owner, ()):
            if one.entry.action != CREATED:
                if _reason(one.entry) not in _NO_REPLACEMENT_REASONS:
                    left.append(one)
                continue
            found = _pop_predecessor(left, one, resized)
            if found is not None:
                pairs[one.position] = found
        return pairs

    def _find_node_failure(self, of: IndexedEntry, cause: Cause) -> IndexedEntry | None:
        notes = self.by_uid(of.entry.uid)
        if cause.reason == "Tainted":
            return self._last(notes, of.position, lambda one: _reason(one) == "LeaseExpired")
        if cause.reason != "LeaseExpired":
            return None
        fault = self._last(notes, of.position, _changes_fault)
        return (
            fault if fault is not None and any(one.after for one in fault.entry.details if one.field == FAULT) else None
        )


def _pop_predecessor(left: deque[IndexedEntry], new: IndexedEntry, resized: Sequence[int]) -> IndexedEntry | None:
    """Take from those that have gone the one whose place a new pod takes."""
    cause = new.entry.cause
    if cause is None or cause.reason == "ScaledUp":
        return None
    nodes = {also.name for also in cause.also if also.kind == "Node"}
    while True:
        one = next((one for one in left if not nodes or one.entry.node in nodes), None)
        if one is None:
            return None
        left.remove(one)
        if not any(one.position < place < new.position for place in resized):
            return one


def _reason(entry: JournalEntry) -> str:
    return entry.cause.reason if entry.cause is not None else ""


def _changes_fault(entry: JournalEntry) -> bool:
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
    return entry.action in (DELETED, REMOVED) and entry.first


def _is_node_failure(entry: JournalEntry) -> bool:
    return _reason(entry) in ("Tainted", "LeaseExpired")


_PREDICATE_BY_REASON: dict[str, EntryPredicate] = {
    "ScaledUp": _is_create_or_scale,
    "ScaledDown": _is_create_or_scale,
    "RolledOut": _is_create_or_rollout,
    "OldTemplate": _is_create_or_rollout,
    "OwnerGone": _starts_deletion,
    "NamespaceDeleted": _starts_deletion,
    "NodeGone": _starts_deletion,
    "Evicted": _is_node_failure,
    "NodeUnreachable": _is_node_failure,
}
"""By the reason of a cause what is looked for in the history of the object that it is about."""
