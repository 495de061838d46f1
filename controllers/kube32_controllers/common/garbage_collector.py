"""Delete objects whose owners no longer exist, following kube-controller-manager's garbage collector.

Follows `pkg/controller/garbagecollector` of Kubernetes 1.36.

The collector handles every resource type, so it reads the store directly. Its keys are object UIDs.

    background   dependents are deleted after their owner
    foreground   dependents are deleted first, and the owner waits for those with blockOwnerDeletion
    orphan       dependents lose their owner reference, and then the owner is deleted

A cycle of owners that wait for each other is broken by clearing blockOwnerDeletion on one of them.
"""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from itertools import islice

from kube32_controllers.common.util.pod_control import BURST
from kube32_controllers.common.util.source import AllResourcesController, AllResourcesSource, to_resource
from kube32_sim.apimachinery.meta import FOREGROUND, ORPHAN
from kube32_sim.apimachinery.resources import ResourceTable, ResourceType
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.causes import Cause, ObjectRef
from kube32_sim.client.runtime.controller import (
    Action,
    Delete,
    Emit,
    Lister,
    Patch,
    ReconcileResult,
    build_object_reference,
)
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event, StoredObject

COMPONENT = "garbage-collector-controller"
BATCH_DELAY = 1.0  # seconds until the next batch of an owner's dependents
PRUNE_THRESHOLD = 500  # minimum size of the absent owner cache, as in kube-controller-manager


@dataclass(slots=True)
class ClassifiedOwners:
    """An object's owner references, grouped by the state of the owner."""

    solid: list[JsonObject] = field(default_factory=list)  # exists, or its kind is not served
    dangling: list[JsonObject] = field(default_factory=list)
    waiting: list[JsonObject] = field(default_factory=list)  # in foreground deletion
    invalid_namespace: list[JsonObject] = field(default_factory=list)  # not in the object's namespace


def get_finalizers(obj: JsonObject) -> list[str]:
    names: list[str] = obj["metadata"].get("finalizers", [])
    return names


def is_deleting_dependents(stored: StoredObject) -> bool:
    return stored.deleting and FOREGROUND in get_finalizers(stored.get_object())


class GarbageCollector(AllResourcesController):
    """Performs cascading deletion by following owner references."""

    def __init__(
        self,
        store: Store,
        table: ResourceTable,
        computed: Iterable[tuple[str, str]] = (),
        *,
        follows_owner: Callable[[GroupResource, JsonObject], bool] | None = None,
    ) -> None:
        """Create the collector.

        Args:
            computed: The read-only group-resources, whose objects are never collected.
            follows_owner: Takes a dependent's resource and one of its owner references. If it returns False, that
                reference is ignored.
        """
        self._follows_owner = follows_owner
        self._computed = frozenset(computed)
        self._store = store
        self._table = table
        self._absent_owners: dict[str, tuple[str, str]] = {}
        """The (group, name) of deleted owners by UID. Needed to collect dependents once the owner's CRD is deleted."""
        self._prune_threshold = PRUNE_THRESHOLD
        self.source = AllResourcesSource(store, self.map_event_to_keys, self.iter_initial_keys())

    def iter_initial_keys(self) -> Iterator[str]:
        """Yield the UIDs of existing objects that need to be checked at startup."""
        for group_resource in self._store.list_group_resources():
            for stored in self._store.list(group_resource):
                yield from self._iter_affected_keys(stored)

    def map_event_to_keys(self, event: Event) -> Iterator[str]:
        """Yield the UIDs to reconcile after a store event. This runs on every write and must be cheap."""
        stored = event.stored
        previous = event.previous
        if event.type == "DELETED":
            dependents = [dependent.uid for dependent in self._store.list_by_owner(stored.uid)]
            if dependents:
                self._record_absent_owner(stored)
            yield from dependents
            yield from self._iter_terminating_owners(stored.owners)
            return
        yield from self._iter_affected_keys(stored)
        if stored.owners and (previous is None or previous.owners != stored.owners) and self._misnames_owner(stored):
            yield stored.uid
        # An owner in foreground deletion may have been waiting for a reference that this write removed or unblocked.
        if previous is not None and previous.owners:
            deleting = list(self._iter_terminating_owners(previous.owners))
            if deleting and _get_owner_references(previous) != _get_owner_references(stored):
                yield from deleting

    def _record_absent_owner(self, owner: StoredObject) -> None:
        """Remember a deleted owner. If the cache is full, first prune the owners that have no dependents."""
        if len(self._absent_owners) >= self._prune_threshold:
            self._absent_owners = {
                uid: entry for uid, entry in self._absent_owners.items() if self._store.list_by_owner(uid)
            }
            # Doubling keeps the cost of pruning constant per deletion.
            self._prune_threshold = max(PRUNE_THRESHOLD, 2 * len(self._absent_owners))
        self._absent_owners[owner.uid] = owner.group_resource[0], owner.name

    def _iter_affected_keys(self, stored: StoredObject) -> Iterator[str]:
        if stored.group_resource in self._computed:
            return
        if stored.deleting or not all(self._is_solid_owner(uid, stored.namespace) for uid in stored.owners):
            yield stored.uid

    def _misnames_owner(self, stored: StoredObject) -> bool:
        """Return whether a reference has an existing owner's UID but not its kind or name, without decoding."""
        for uid in stored.owners:
            owner = self._store.get_by_uid(uid)
            if owner is not None and (owner_type := self._find_resource_type(owner)) is not None:
                fields = f'"kind":"{owner_type.kind}"', f'"name":"{owner.name}"'
                if any(text.encode() not in stored.raw for text in fields):
                    return True
        return False

    def _is_solid_owner(self, uid: str, namespace: str) -> bool:
        owner = self._store.get_by_uid(uid)
        return owner is not None and not owner.deleting and owner.namespace in ("", namespace)

    def _iter_terminating_owners(self, uids: Iterable[str]) -> Iterator[str]:
        for uid in uids:
            owner = self._store.get_by_uid(uid)
            if owner is not None and owner.deleting:
                yield uid

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        stored = self._store.get_by_uid(key)
        resource_type = self._find_resource_type(stored) if stored is not None else None
        if stored is None or resource_type is None:
            return ReconcileResult()
        if not stored.deleting:
            return ReconcileResult(tuple(self._attempt_to_delete(stored, resource_type)))
        pending_finalizers = get_finalizers(stored.get_object())
        if ORPHAN in pending_finalizers:
            return _limit_batch(self._plan_orphaning(stored, resource_type), now)
        if FOREGROUND in pending_finalizers:
            return _limit_batch(self._plan_foreground_deletion(stored, resource_type), now)
        return ReconcileResult()

    def _find_resource_type(self, stored: StoredObject) -> ResourceType | None:
        if stored.group_resource in self._computed:
            return None
        try:
            return self._table.get_by_group_resource(stored.group_resource)
        except KeyError:
            return None  # its CustomResourceDefinition was just deleted

    def _plan_orphaning(self, stored: StoredObject, resource_type: ResourceType) -> Iterator[Action]:
        """Yield patches that remove the object from its dependents' owner references.

        If there is no dependent left to patch, yield a patch that removes its orphan finalizer instead.
        """
        patches = [
            _build_remove_owners_patch(dependent, dependent_type, {stored.uid})
            for dependent in self._store.list_by_owner(stored.uid)
            if (dependent_type := self._find_resource_type(dependent)) is not None
        ]
        yield from patches or [_build_remove_finalizer_patch(stored, resource_type, ORPHAN)]

    def _plan_foreground_deletion(self, stored: StoredObject, resource_type: ResourceType) -> Iterator[Action]:
        blocking = False
        for dependent in self._store.list_by_owner(stored.uid):
            dependent_type = self._find_resource_type(dependent)
            if dependent_type is None:
                continue
            blocking = blocking or _blocks_owner_deletion(dependent, stored.uid)
            if not dependent.deleting:
                yield from self._attempt_to_delete(dependent, dependent_type)
        if not blocking:
            yield _build_remove_finalizer_patch(stored, resource_type, FOREGROUND)
        elif stored.owners and self._has_cycle(stored):
            yield _build_unblock_owners_patch(stored, resource_type)

    def _has_cycle(self, stored: StoredObject) -> bool:
        """Return whether the object's foreground deletion transitively waits for itself."""
        seen: set[str] = set()
        stack = [stored]
        while stack:
            owner = stack.pop()
            for dependent in self._store.list_by_owner(owner.uid):
                if (
                    dependent.uid in seen
                    or not self._store.list_by_owner(dependent.uid)  # Only an owner can be part of a cycle.
                    or not is_deleting_dependents(dependent)
                    or not _blocks_owner_deletion(dependent, owner.uid)
                ):
                    continue
                if dependent.uid == stored.uid:
                    return True
                seen.add(dependent.uid)
                stack.append(dependent)
        return False

    def _attempt_to_delete(self, stored: StoredObject, resource_type: ResourceType) -> Iterator[Action]:
        owners = ClassifiedOwners()
        for reference in _get_owner_references(stored):
            if self._follows_owner is None or self._follows_owner(stored.group_resource, reference):
                self._classify_reference(stored, resource_type, reference, owners)
        for owner in owners.invalid_namespace:
            yield _build_invalid_namespace_event(stored, resource_type, owner)
        if owners.solid:  # One remaining owner keeps the object.
            stale_uids = {owner["uid"] for owner in owners.dangling + owners.waiting}
            if stale_uids:
                yield _build_remove_owners_patch(stored, resource_type, stale_uids)
        elif owners.dangling or owners.waiting:
            yield self._build_deletion(stored, resource_type, owners)

    def _build_deletion(self, stored: StoredObject, resource_type: ResourceType, owners: ClassifiedOwners) -> Delete:
        foreground = bool(owners.waiting)
        pending_finalizers = get_finalizers(stored.get_object())
        policy = "Background"
        if foreground and any(True for _ in self._store.list_by_owner(stored.uid)):
            policy = "Foreground"  # The waiting owner must also wait for this object's own dependents.
        elif ORPHAN in pending_finalizers:
            policy = "Orphan"
        elif FOREGROUND in pending_finalizers:
            policy = "Foreground"
        cause = _build_deletion_cause(stored, (owners.waiting or owners.dangling)[0], foreground=foreground)
        return Delete(
            to_resource(resource_type), stored.namespace, stored.name, stored.uid, propagation=policy, cause=cause
        )

    def _classify_reference(
        self, stored: StoredObject, resource_type: ResourceType, owner: JsonObject, classified: ClassifiedOwners
    ) -> None:
        """Classify an owner reference by the state of the owner, and append it to `classified`.

        A stored object counts as the owner only if its UID, kind and name match the reference. A namespaced owner must
        also be in the namespace of the dependent, `stored`.
        """
        group, _, version = owner["apiVersion"].rpartition("/")
        kind = self._table.get_by_kind(group, version, owner["kind"])
        if kind is None or not kind.is_stored:
            was_deleted = self._absent_owners.get(owner["uid"]) == (group, owner["name"])
            if was_deleted:
                classified.dangling.append(owner)
            else:  # The owner cannot be looked up, so assume that it exists.
                classified.solid.append(owner)
            return
        actual = self._store.get_by_uid(owner["uid"])
        if kind.namespaced and not resource_type.namespaced:
            # Such a reference can never be resolved. Upstream reports it and never collects the object.
            classified.invalid_namespace.append(owner)
            classified.solid.append(owner)
            return
        if actual is not None and actual.namespace not in ("", stored.namespace):
            classified.invalid_namespace.append(owner)
            classified.dangling.append(owner)
        elif actual is None or actual.group_resource != kind.group_resource or actual.name != owner["name"]:
            classified.dangling.append(owner)
        elif is_deleting_dependents(actual):
            classified.waiting.append(owner)
        else:
            classified.solid.append(owner)


def _build_deletion_cause(stored: StoredObject, owner: JsonObject, *, foreground: bool) -> Cause:
    subject = f"its owner, {owner['kind']} {owner['name']},"
    message = f"{subject} is being deleted in the foreground" if foreground else f"{subject} was deleted"
    reference = ObjectRef(owner["kind"], stored.namespace, owner["name"], owner["uid"])
    return Cause(COMPONENT, "OwnerGone", message, reference)


def _limit_batch(actions: Iterator[Action], now: float) -> ReconcileResult:
    """Return a result with the first `BURST` actions, which requeues the key if there may be more."""
    batch = tuple(islice(actions, BURST))
    return ReconcileResult(batch, now + BATCH_DELAY if len(batch) == BURST else None)


def _get_owner_references(stored: StoredObject) -> list[JsonObject]:
    references: list[JsonObject] = stored.get_object()["metadata"].get("ownerReferences", [])
    return references


def _blocks_owner_deletion(dependent: StoredObject, uid: str) -> bool:
    if b'"blockOwnerDeletion":true' not in dependent.raw:  # This test avoids decoding most objects.
        return False
    return any(owner["uid"] == uid and owner.get("blockOwnerDeletion") for owner in _get_owner_references(dependent))


def _build_unblock_owners_patch(stored: StoredObject, resource_type: ResourceType) -> Patch:
    owners = [{**owner, "blockOwnerDeletion": False} for owner in _get_owner_references(stored)]
    return _build_metadata_patch(stored, resource_type, {"ownerReferences": owners})


def _build_metadata_patch(stored: StoredObject, resource_type: ResourceType, changes: JsonObject) -> Patch:
    """Build a metadata patch with preconditions on the UID and resourceVersion."""
    metadata = {"uid": stored.uid, "resourceVersion": str(stored.revision), **changes}
    return Patch(to_resource(resource_type), stored.namespace, stored.name, {"metadata": metadata})


def _build_remove_owners_patch(stored: StoredObject, resource_type: ResourceType, uids: set[str]) -> Patch:
    remaining = [owner for owner in _get_owner_references(stored) if owner["uid"] not in uids]
    return _build_metadata_patch(stored, resource_type, {"ownerReferences": remaining or None})


def _build_remove_finalizer_patch(stored: StoredObject, resource_type: ResourceType, finalizer: str) -> Patch:
    remaining = [name for name in get_finalizers(stored.get_object()) if name != finalizer]
    return _build_metadata_patch(stored, resource_type, {"finalizers": remaining or None})


def _build_invalid_namespace_event(stored: StoredObject, resource_type: ResourceType, owner: JsonObject) -> Emit:
    reference = build_object_reference(resource_type.api_version, resource_type.kind, stored.get_object())
    identity = f"{owner['apiVersion']}/{owner['kind']}, namespace: {stored.namespace}, name: {owner['name']}"
    message = f'ownerRef [{identity}, uid: {owner["uid"]}] does not exist in namespace "{stored.namespace}"'
    return Emit(reference, "Warning", "OwnerRefInvalidNamespace", message, COMPONENT)
