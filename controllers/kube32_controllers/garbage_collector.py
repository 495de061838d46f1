"""The garbage collector: objects go when all their owners have gone, and owners wait or let go as they were asked to.

It knows every stored type, so it reads the store itself: owners by uid, dependents by owner.  A key is the uid of an
object to look at; `keys_for_event` says which objects an event of the store concerns, `plan` decides about one of them.
The rules are those of kube-controller-manager's garbage collector:

    background   dependents of an object that is gone are deleted
    foreground   finalizer `foregroundDeletion`: dependents are deleted first; those that block hold the owner back
    orphan       finalizer `orphan`: the dependents lose their reference to the owner, then it goes

Owners that wait for each other in a circle would never go: the references of one of them are made to block no more.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from itertools import islice
from typing import Any, Protocol

from kube32_controllers.util.pod_control import BURST
from kube32_controllers.util.source import AllResourcesSource, resource_of
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, ObjectRef
from kube32_sim.client import Resource
from kube32_sim.client.runtime.controller import (
    Action,
    Delete,
    Emit,
    Lister,
    Patch,
    ReconcileResult,
    SweepingController,
    object_reference,
)
from kube32_sim.client.runtime.lister import Store
from kube32_sim.storage.interface import ObjectRevision

COMPONENT = "garbage-collector-controller"
FOREGROUND, ORPHAN = "foregroundDeletion", "orphan"
BATCH_DELAY = 1.0
"""Seconds until an owner of more dependents than one plan deals with is looked at again."""
PRUNE_THRESHOLD = 500
"""Owners that have gone are remembered at least so many at a time, as many as by kube-controller-manager."""


class ObjectGraph(Store, Protocol):
    """What the collector reads of a store."""

    def by_uid(self, uid: str) -> Any | None: ...

    def group_resources(self) -> Iterable[tuple[str, str]]: ...


@dataclass(slots=True)
class ClassifiedOwners:
    """The ownerReferences of one object, by what has become of the owner."""

    solid: list[JsonObject] = field(default_factory=list)
    """The owner is there, or nobody can tell (a kind that is not served)."""
    dangling: list[JsonObject] = field(default_factory=list)
    waiting: list[JsonObject] = field(default_factory=list)
    """The owner is being deleted and waits for its dependents."""
    invalid_namespace: list[JsonObject] = field(default_factory=list)
    """A namespaced owner that is not in the object's namespace."""


def finalizers(obj: JsonObject) -> list[str]:
    found: list[str] = obj["metadata"].get("finalizers", [])
    return found


def is_deleting_dependents(stored: ObjectRevision) -> bool:
    return stored.deleting and FOREGROUND in finalizers(stored.object())


class GarbageCollector(SweepingController):
    """Run this loop with `source` as its view and without an interval."""

    name = "garbage-collector"
    watches: tuple[Resource, ...] = ()

    def __init__(self, store: ObjectGraph, table: ResourceTable, computed: Iterable[tuple[str, str]] = ()) -> None:
        """computed: types whose objects come and go by themselves and cannot be written."""
        self._computed = frozenset(computed)
        self._store = store
        self._table = table
        self._gone: dict[str, tuple[str, str]] = {}
        """Group and name, by uid, of owners that went before their dependents: once their kind goes, who else knows?"""
        self._prune_threshold = PRUNE_THRESHOLD
        self.source = AllResourcesSource(store, self.keys_for_event, self.initial_keys())

    def sweep(self, lister: Lister, now: float) -> Iterator[str | None]:
        return self.source.take()

    # which objects to look at

    def initial_keys(self) -> Iterator[str]:
        """Everything stored that may need looking at, for the start on a store with content."""
        for group_resource in self._store.group_resources():
            for stored in self._store.list(group_resource):
                yield from self._affected_keys(stored)

    def keys_for_event(self, event: Any) -> Iterator[str]:
        """uids to look at after an event (`type`, `stored`, `previous`) of the store; cheap where nothing is amiss."""
        stored, previous = event.stored, event.previous
        if event.type == "DELETED":
            dependents = [dependent.uid for dependent in self._store.by_owner(stored.uid)]
            if dependents:
                self._record_absent_owner(stored)
            yield from dependents
            yield from self._deleting_owners(stored.owners)
            return
        yield from self._affected_keys(stored)
        if previous is not None and previous.owners:
            leaving = list(self._deleting_owners(previous.owners))
            if leaving and _owner_references(previous) != _owner_references(stored):
                yield from leaving

    def _record_absent_owner(self, owner: ObjectRevision) -> None:
        """It has gone.  Those whose last dependent has gone too are forgotten when there are many."""
        if len(self._gone) >= self._prune_threshold:
            self._gone = {uid: known for uid, known in self._gone.items() if self._store.by_owner(uid)}
            self._prune_threshold = max(PRUNE_THRESHOLD, 2 * len(self._gone))
        self._gone[owner.uid] = owner.group_resource[0], owner.name

    def _affected_keys(self, stored: ObjectRevision) -> Iterator[str]:
        if stored.group_resource in self._computed:
            return
        if stored.deleting or not all(self._is_solid_owner(uid, stored.namespace) for uid in stored.owners):
            yield stored.uid

    def _is_solid_owner(self, uid: str, namespace: str) -> bool:
        owner = self._store.by_uid(uid)
        return owner is not None and not owner.deleting and owner.namespace in ("", namespace)

    def _deleting_owners(self, uids: Iterable[str]) -> Iterator[str]:
        for uid in uids:
            owner = self._store.by_uid(uid)
            if owner is not None and owner.deleting:
                yield uid

    # what to do about one

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        """Decide about the object with this uid."""
        stored = self._store.by_uid(key)
        resource_type = self._resource_type(stored) if stored is not None else None
        if stored is None or resource_type is None:
            return ReconcileResult()
        if not stored.deleting:
            return ReconcileResult(tuple(self._attempt_to_delete(stored, resource_type)))
        held = finalizers(stored.object())
        if ORPHAN in held:
            return _limit_batch(self._orphan_dependents(stored, resource_type), now)
        if FOREGROUND in held:
            return _limit_batch(self._delete_dependents(stored, resource_type), now)
        return ReconcileResult()

    def _resource_type(self, stored: ObjectRevision) -> ResourceType | None:
        if stored.group_resource in self._computed:
            return None
        try:
            return self._table.by_group_resource(stored.group_resource)
        except KeyError:
            return None  # its CustomResourceDefinition has just gone

    def _orphan_dependents(self, stored: ObjectRevision, resource_type: ResourceType) -> Iterator[Action]:
        """First every dependent lets go; a later pass, when none is left, lets the owner go."""
        dependents = list(self._store.by_owner(stored.uid))
        for dependent in dependents:
            dependent_row = self._resource_type(dependent)
            if dependent_row is not None:
                yield _remove_owners_patch(dependent, dependent_row, {stored.uid})
        if not dependents:
            yield _remove_finalizer_patch(stored, resource_type, ORPHAN)

    def _delete_dependents(self, stored: ObjectRevision, resource_type: ResourceType) -> Iterator[Action]:
        blocking = False
        for dependent in self._store.by_owner(stored.uid):
            dependent_row = self._resource_type(dependent)
            if dependent_row is None:
                continue
            blocking = blocking or _blocks_owner_deletion(dependent, stored.uid)
            if not dependent.deleting:
                yield from self._attempt_to_delete(dependent, dependent_row)
        if not blocking:
            yield _remove_finalizer_patch(stored, resource_type, FOREGROUND)
        elif stored.owners and self._has_cycle(stored):
            yield _unblock_owners_patch(stored, resource_type)

    def _has_cycle(self, stored: ObjectRevision) -> bool:
        """Whether what an object waits for waits for it in turn, itself included."""
        seen: set[str] = set()
        found = [stored]
        while found:
            owner = found.pop()
            for dependent in self._store.by_owner(owner.uid):
                if (
                    dependent.uid in seen
                    or not is_deleting_dependents(dependent)
                    or not _blocks_owner_deletion(dependent, owner.uid)
                ):
                    continue
                if dependent.uid == stored.uid:
                    return True
                seen.add(dependent.uid)
                found.append(dependent)
        return False

    def _attempt_to_delete(self, stored: ObjectRevision, resource_type: ResourceType) -> Iterator[Action]:
        owners = self._classify_references(stored, resource_type)
        yield from (_invalid_namespace_event(stored, resource_type, owner) for owner in owners.invalid_namespace)
        if owners.solid:
            gone = {owner["uid"] for owner in owners.dangling + owners.waiting}
            if gone:
                yield _remove_owners_patch(stored, resource_type, gone)
        elif owners.dangling or owners.waiting:
            yield self._delete(stored, resource_type, owners)

    def _delete(self, stored: ObjectRevision, resource_type: ResourceType, owners: ClassifiedOwners) -> Delete:
        awaited = bool(owners.waiting)
        held = finalizers(stored.object())
        policy = "Background"
        if awaited and any(True for _ in self._store.by_owner(stored.uid)):
            policy = "Foreground"
        elif ORPHAN in held:
            policy = "Orphan"
        elif FOREGROUND in held:
            policy = "Foreground"
        cause = _delete_cause(stored, (owners.waiting or owners.dangling)[0], awaited=awaited)
        return Delete(
            resource_of(resource_type), stored.namespace, stored.name, stored.uid, propagation=policy, cause=cause
        )

    def _classify_references(self, stored: ObjectRevision, resource_type: ResourceType) -> ClassifiedOwners:
        owners = ClassifiedOwners()
        for owner in _owner_references(stored):
            self._classify_reference(stored, resource_type, owner, owners)
        return owners

    def _classify_reference(
        self, stored: ObjectRevision, resource_type: ResourceType, owner: JsonObject, into: ClassifiedOwners
    ) -> None:
        """Put one reference where it belongs; it has to fit in kind, name and namespace as well as uid."""
        group, _, version = owner["apiVersion"].rpartition("/")
        kind = self._table.by_kind(group, version, owner["kind"])
        if kind is None or not kind.stored:
            seen_to_go = self._gone.get(owner["uid"]) == (group, owner["name"])
            (into.dangling if seen_to_go else into.solid).append(owner)
            return
        found = self._store.by_uid(owner["uid"])
        if kind.namespaced and not resource_type.namespaced:
            into.invalid_namespace.append(owner)
            into.solid.append(owner)
            return
        if found is None or found.group_resource != kind.group_resource or found.name != owner["name"]:
            into.dangling.append(owner)
        elif kind.namespaced and found.namespace != stored.namespace:
            into.invalid_namespace.append(owner)
            into.dangling.append(owner)
        elif is_deleting_dependents(found):
            into.waiting.append(owner)
        else:
            into.solid.append(owner)


def _delete_cause(stored: ObjectRevision, owner: JsonObject, *, awaited: bool) -> Cause:
    what = f"{owner['kind']} {owner['name']}, which owns it,"
    message = f"{what} is being deleted and waits for it" if awaited else f"{what} has gone"
    about = ObjectRef(owner["kind"], stored.namespace, owner["name"], owner["uid"])
    return Cause(COMPONENT, "OwnerGone", message, about)


def _limit_batch(actions: Iterator[Action], now: float) -> ReconcileResult:
    """As many actions as one plan may have; what is left over is the next one's."""
    some = tuple(islice(actions, BURST))
    return ReconcileResult(some, now + BATCH_DELAY if len(some) == BURST else None)


def _owner_references(stored: ObjectRevision) -> list[JsonObject]:
    found: list[JsonObject] = stored.object()["metadata"].get("ownerReferences", [])
    return found


def _blocks_owner_deletion(dependent: ObjectRevision, uid: str) -> bool:
    return any(owner["uid"] == uid and owner.get("blockOwnerDeletion") for owner in _owner_references(dependent))


def _unblock_owners_patch(stored: ObjectRevision, resource_type: ResourceType) -> Patch:
    owners = [{**owner, "blockOwnerDeletion": False} for owner in _owner_references(stored)]
    return _metadata_patch(stored, resource_type, {"ownerReferences": owners})


def _metadata_patch(stored: ObjectRevision, resource_type: ResourceType, changes: JsonObject) -> Patch:
    """A patch that only applies to the revision that was looked at."""
    metadata = {"uid": stored.uid, "resourceVersion": str(stored.revision), **changes}
    return Patch(resource_of(resource_type), stored.namespace, stored.name, {"metadata": metadata})


def _remove_owners_patch(stored: ObjectRevision, resource_type: ResourceType, uids: set[str]) -> Patch:
    left = [owner for owner in _owner_references(stored) if owner["uid"] not in uids]
    return _metadata_patch(stored, resource_type, {"ownerReferences": left or None})


def _remove_finalizer_patch(stored: ObjectRevision, resource_type: ResourceType, finalizer: str) -> Patch:
    left = [held for held in finalizers(stored.object()) if held != finalizer]
    return _metadata_patch(stored, resource_type, {"finalizers": left or None})


def _invalid_namespace_event(stored: ObjectRevision, resource_type: ResourceType, owner: JsonObject) -> Emit:
    about = object_reference(resource_type.api_version, resource_type.kind, stored.object())
    where = f"{owner['apiVersion']}/{owner['kind']}, namespace: {stored.namespace}, name: {owner['name']}"
    message = f'ownerRef [{where}, uid: {owner["uid"]}] does not exist in namespace "{stored.namespace}"'
    return Emit(about, "Warning", "OwnerRefInvalidNamespace", message, COMPONENT)
