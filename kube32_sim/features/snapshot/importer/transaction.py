"""Check a staged snapshot against the existing objects, then store it.

CustomResourceDefinitions are stored first so that their types are served. The memory and SQLite stores write the
remaining objects in one `bulk_write`. With etcd, other replicas see the writes one by one.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import ApiError, FieldError
from kube32_sim.apimachinery.group_resources import (
    CRDS,
    EVENTS,
    IP_ADDRESSES,
    NAMESPACES,
    NODES,
    PODS,
    SECRETS,
    SERVICE_CIDRS,
    SERVICES,
)
from kube32_sim.apimachinery.output.terminal import format_names, pluralize
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.tasks import yield_to_loop
from kube32_sim.apis.core.service_account_tokens import reissue_stored_token
from kube32_sim.apiserver.registry.registry import MAX_ATTEMPTS, Registry
from kube32_sim.apiserver.registry.service_addresses import get_cluster_ips
from kube32_sim.features.snapshot import CONFLICT_HINT
from kube32_sim.features.snapshot.importer.conflicts import (
    ConflictPolicy,
    ConflictResolution,
    describe_conflict,
    resolve_conflict,
)
from kube32_sim.features.snapshot.importer.conversion import WorkloadConverter, adopt_node, index_external_board_pods
from kube32_sim.features.snapshot.importer.validation import ValidatedObject
from kube32_sim.storage.gc_pause import pause_gc
from kube32_sim.storage.interface import (
    KeyExistsError,
    KeyNotFoundError,
    StoreUnavailableError,
    TransactionConflictError,
)
from kube32_sim.storage.objects import StoredObject

# Dependencies are stored first. Otherwise, another replica could garbage-collect an object before its owner exists.

_IMPORT_FIRST: Sequence[GroupResource] = (
    NAMESPACES,
    SERVICE_CIDRS,
    IP_ADDRESSES,
    NODES,
)
_IMPORT_LAST: Sequence[GroupResource] = (PODS, EVENTS)
_DEFAULT_RANK = len(_IMPORT_FIRST)


def get_import_rank(resource_type: ResourceType) -> int:
    """Return the position of a resource type in the import order, lowest first."""
    if resource_type.group_resource == CRDS:
        return -1
    if resource_type.group_resource in _IMPORT_FIRST:
        return _IMPORT_FIRST.index(resource_type.group_resource)
    if resource_type.group_resource in _IMPORT_LAST:
        return 1 + _DEFAULT_RANK + _IMPORT_LAST.index(resource_type.group_resource)
    return _DEFAULT_RANK


def batch_by_dependency(objects: Sequence[ValidatedObject]) -> list[list[ValidatedObject]]:
    """Group objects into batches that can each be stored concurrently.

    An object comes after its owners and no earlier than its `get_import_rank`. Ownership cycles are broken arbitrarily.
    """
    by_uid = {validated.uid: validated for validated in objects if validated.uid}
    levels: dict[str, int] = {}

    def compute_dependency_level(validated: ValidatedObject) -> int:
        owners = (levels[uid] for uid in validated.owners if uid in levels)
        return max(get_import_rank(validated.resource_type), 1 + max(owners, default=-1))

    for uid in by_uid:
        path = {uid: None} if uid not in levels else {}
        while path:  # Depth-first search through the owners.
            current = by_uid[next(reversed(path))]
            unvisited = (
                owner for owner in current.owners if owner in by_uid and owner not in levels and owner not in path
            )
            if (owner_uid := next(unvisited, None)) is not None:
                path[owner_uid] = None
            else:
                levels[current.uid] = compute_dependency_level(current)
                path.popitem()
    batches: dict[int, list[ValidatedObject]] = {}
    for validated in objects:
        batches.setdefault(levels[validated.uid] if validated.uid else compute_dependency_level(validated), []).append(
            validated
        )
    return [batches[depth] for depth in sorted(batches)]


_REWRITTEN_RESOURCES = frozenset((SERVICES, NODES, SECRETS))
BATCH_SIZE = 64  # concurrent writes to etcd, or writes to another store between yields to the event loop

MAX_REPORTED = 20  # errors per import, and names per note


@dataclass(frozen=True, slots=True)
class ImportOptions:
    """The options of one import.

    Attributes:
        complete: The snapshot has all of its cluster's objects, so dangling owner references are kept.
        foreign: The snapshot comes from a real cluster, or is an export, so its pods go through `WorkloadConverter`.
        simulated_nodes: Names of the nodes that already have a kubelet.
        replaceable_nodes: Names of the nodes that the server has created by itself, which do not count as conflicts.
    """

    policy: ConflictPolicy = ConflictPolicy.FAIL
    complete: bool = False
    foreign: bool = True
    leave_nodes: bool = False
    dry_run: bool = False
    simulated_nodes: Collection[str] = ()
    replaceable_nodes: Collection[str] = ()


@dataclass(slots=True)
class ImportResult:
    """Object counts and notes to report after an import."""

    loaded: int = 0
    replaced: int = 0
    stopped_nodes: list[str] = field(default_factory=list)  # imported nodes that are not Ready
    nodes: list[str] = field(default_factory=list)  # imported nodes that need a kubelet
    notes: list[str] = field(default_factory=list)


class ImportTransaction:
    """A single import of validated objects. `run` sorts the `objects` list in place.

    `before_first_write` is called once the objects have passed all checks. It is not called for a dry run, or if there
    is nothing to store.
    """

    def __init__(
        self,
        registry: Registry,
        objects: list[ValidatedObject],
        converter: WorkloadConverter,
        options: ImportOptions,
        before_first_write: Callable[[], None],
    ):
        self._registry = registry
        self._store = registry.store
        self._objects = objects
        self._board_pods = index_external_board_pods(objects)
        self._converter = converter if options.foreign else None
        self._options = options
        self._before_first_write = before_first_write
        self._has_begun = False
        self._uids: dict[str, str] = {}  # UID in the snapshot -> UID in this cluster
        self._snapshot_uids: set[str] = set()
        self._to_replace: dict[tuple[GroupResource, str], str] = {}
        """The current UID, by resource and key, of each existing object whose replacement has a different UID."""
        self._dangling: Counter[str] = Counter()
        self._skipped: Counter[str] = Counter()  # concurrently written objects, by kind
        self._result = ImportResult()

    async def run(self) -> ImportResult:
        """Import the objects. After an ApiError, `format_recovery_hint` describes how to continue."""
        self._objects.sort(key=lambda validated: get_import_rank(validated.resource_type))
        objects = self._objects
        self._objects = []
        if not self._options.dry_run and objects and objects[0].resource_type.group_resource == CRDS:
            objects = await self._import_crds(objects)
        loaded_crds = self._result.loaded
        try:
            with pause_gc():
                async with self._store.bulk_write():
                    objects = await self._check(objects)
                    namespaces = self._find_missing_namespaces(objects)
                    if not self._options.dry_run:
                        await self._put_all(namespaces, objects)
                    elif objects:
                        self._result.loaded = len(objects) + len(namespaces)
        except StoreUnavailableError:
            if self._store.defers_durability:  # The bulk write was rolled back.
                self._result.loaded = loaded_crds
            raise
        self._add_summary_notes()
        return self._result

    async def _check(self, objects: Sequence[ValidatedObject]) -> list[ValidatedObject]:
        """Return the objects to store. Raises ApiError 409 if they conflict with the existing objects."""
        self._to_replace.clear()
        accepted = self._resolve_conflicts(objects)
        self._check_cluster_ips(accepted)
        if accepted and not self._options.dry_run and not self._has_begun:
            self._has_begun = True
            self._before_first_write()
        for validated in accepted:
            self._register_uid(validated)
        await yield_to_loop()
        return accepted

    async def _import_crds(self, objects: Sequence[ValidatedObject]) -> list[ValidatedObject]:
        """Check all objects and store the CRDs. Return the other objects, which must be checked again."""
        await self._store.wait_until_writable()
        others = []
        for validated in await self._check(objects):
            if validated.resource_type.group_resource == CRDS:
                await self._store.wait_until_writable()
                await self._persist(validated, partial(self._import_crd, validated))
            else:
                others.append(validated)
        return self._filter_served(others)

    def format_recovery_hint(self) -> str:
        """Return an error message suffix that explains a partial import, or "" if nothing was stored."""
        loaded = self._result.loaded
        return f"; {loaded} objects were loaded; to load the rest, retry and {CONFLICT_HINT}" if loaded else ""

    def _resolve_conflicts(self, objects: Sequence[ValidatedObject]) -> list[ValidatedObject]:
        """Return the objects to store. Raises ApiError 409 for conflicts that the policy does not resolve."""
        options = self._options
        accepted = list[ValidatedObject]()
        conflicts = list[FieldError]()
        skipped: Counter[str] = Counter()
        served = frozenset(self._registry.table.list_group_resources())
        for validated in objects:
            group_resource = validated.resource_type.group_resource
            existing = self._store.get(group_resource, validated.key) if group_resource in served else None
            if existing is None:
                accepted.append(validated)
                continue
            resolution = resolve_conflict(validated, existing, options.policy, options.replaceable_nodes)
            if resolution is ConflictResolution.REPLACE:
                accepted.append(validated)
                if existing.uid != validated.uid and group_resource != CRDS:
                    self._to_replace[group_resource, validated.key] = existing.uid
            elif resolution is ConflictResolution.FAIL:
                message = describe_conflict(validated, existing, options.replaceable_nodes)
                conflicts.append(FieldError("FieldValueDuplicate", f"spec.lines[{validated.line}]", message))
            else:
                self._map_uid(validated, existing.uid)
                if resolution is ConflictResolution.SKIP:
                    skipped[validated.resource_type.kind] += 1
        if conflicts and self._result.loaded:
            raise ApiError(409, "Conflict", f"{conflicts[0].message} (created during the import)")
        if conflicts:
            raise _build_conflict_error(conflicts, f"objects already exist; nothing was loaded ({CONFLICT_HINT})")
        self._result.notes += [f"{kind}: skipped {pluralize(n, 'existing object')}" for kind, n in skipped.items()]
        return accepted

    def _check_cluster_ips(self, objects: Sequence[ValidatedObject]) -> None:
        """Raise ApiError 409 if two Services would have the same cluster IP."""
        services = [validated for validated in objects if validated.resource_type.group_resource == SERVICES]
        if not services:
            return
        imported = {validated.key for validated in services}
        conflicts = list[FieldError]()
        existing = (stored for stored in self._store.list(SERVICES) if stored.key not in imported)
        holders = {address: stored.key for stored in existing for address in get_cluster_ips(stored.get_object())}
        for validated in services:
            for address in sorted(get_cluster_ips({"spec": {}, **orjson.loads(validated.raw)})):
                if holders.setdefault(address, validated.key) != validated.key:
                    message = f"{validated.display_name}: Service {holders[address]} already has cluster IP {address}"
                    path = f"spec.lines[{validated.line}].spec.clusterIPs"
                    conflicts.append(FieldError("FieldValueDuplicate", path, message))
        if conflicts:
            suffix = "" if self._result.loaded else "; nothing was loaded"
            raise _build_conflict_error(conflicts, f"cluster IPs are already allocated{suffix}")

    def _filter_served(self, objects: Sequence[ValidatedObject]) -> list[ValidatedObject]:
        """Drop custom resources whose CRD is not served because of a naming conflict."""
        served = frozenset(self._registry.table.list_group_resources())
        unserved = Counter(obj.resource_type.kind for obj in objects if obj.resource_type.group_resource not in served)
        self._result.notes += [
            f"{kind}: skipped {pluralize(n, 'object')} because the CRD has a naming conflict"
            for kind, n in unserved.items()
        ]
        return [obj for obj in objects if obj.resource_type.group_resource in served]

    def _register_uid(self, validated: ValidatedObject) -> None:
        """Record an imported object's UID, and map it to a new UID if it collides with another stored object's."""
        uid = validated.uid
        if not uid:
            return
        self._snapshot_uids.add(uid)
        other = self._store.get_by_uid(uid)
        identity = (validated.resource_type.group_resource, validated.key)
        if other is None or (other.group_resource, other.key) == identity:
            return
        # A replaced object frees its UID, but only after the CRDs have been stored.
        is_crd = validated.resource_type.group_resource == CRDS
        if is_crd or (other.group_resource, other.key) not in self._to_replace:
            self._uids.setdefault(uid, self._registry.ids.generate_uid())

    def _find_missing_namespaces(self, objects: Sequence[ValidatedObject]) -> list[str]:
        included = {validated.key for validated in objects if validated.resource_type.group_resource == NAMESPACES}
        used = {validated.key.partition("/")[0] for validated in objects if validated.resource_type.namespaced}
        missing = [name for name in sorted(used - included) if self._store.get(NAMESPACES, name) is None]
        if missing:
            listed = format_names(missing, MAX_REPORTED)
            self._result.notes.append(f"created namespaces that are missing from the snapshot: {listed}")
        return missing

    async def _import_crd(self, validated: ValidatedObject) -> None:
        """Create or update a CustomResourceDefinition and start serving its type."""
        obj = self._resolve_metadata(validated)
        existing = self._store.get(CRDS, validated.key)
        if existing is None:
            stored = (await self._store.create(CRDS, validated.key, obj)).stored
        else:
            self._map_uid(validated, existing.uid)
            obj["metadata"]["uid"] = existing.uid
            stored = (await self._store.update(CRDS, validated.key, lambda current: obj)).stored
            self._result.replaced += 1
        self._result.loaded += 1
        await self._registry.run_post_write_hook(stored)

    async def _put_all(self, namespaces: Sequence[str], objects: list[ValidatedObject]) -> None:
        """Delete the objects that are being replaced, then store the missing namespaces and the objects.

        With the memory and SQLite stores, `objects` is emptied in the process to limit peak memory use.
        """
        for group_resource, key in self._to_replace:
            with suppress(KeyNotFoundError):
                await self._store.delete(group_resource, key, lambda current: None)
        now = self._registry.clock.now_rfc3339()
        for name in namespaces:
            with suppress(KeyExistsError):
                await self._store.create(
                    NAMESPACES, name, _build_namespace(name, self._registry.ids.generate_uid(), now)
                )
                self._result.loaded += 1
        if not self._store.is_optimistic:
            objects.reverse()
            while objects:
                await self._put_local(objects.pop())
                if len(objects) % BATCH_SIZE == 0:
                    await yield_to_loop()
            return
        for batch in batch_by_dependency(objects):
            for start in range(0, len(batch), BATCH_SIZE):
                writes = map(self._put_shared, batch[start : start + BATCH_SIZE])
                for error in await asyncio.gather(*writes, return_exceptions=True):
                    if error is not None:
                        raise error

    async def _put_local(self, validated: ValidatedObject) -> None:
        """Store an object when there are no concurrent writers, reusing its encoding if possible."""
        group_resource = validated.resource_type.group_resource
        encoded = validated.encoded
        if (
            encoded is None
            or not self._can_store_unchanged(validated)
            or self._store.get(group_resource, validated.key) is not None
        ):
            await self._put(validated, self._prepare(validated))
            return
        await self._store.create_encoded(group_resource, validated.key, encoded)
        self._result.loaded += 1
        self._result.replaced += (group_resource, validated.key) in self._to_replace

    def _can_store_unchanged(self, validated: ValidatedObject) -> bool:
        """Return whether the object can be stored as validated, without conversion or reference changes."""
        resource_type = validated.resource_type
        uids = self._uids
        owners = validated.owners
        if not validated.uid or validated.uid in uids or resource_type.group_resource in _REWRITTEN_RESOURCES:
            return False
        if self._converter is not None and self._converter.may_change(resource_type, owned=bool(owners)):
            return False
        return all(uid not in uids and (self._options.complete or uid in self._snapshot_uids) for uid in owners)

    async def _put_shared(self, validated: ValidatedObject) -> None:
        """Store an object in a store that other replicas also write to."""
        pristine = orjson.dumps(self._prepare(validated))
        await self._persist(validated, lambda: self._put(validated, orjson.loads(pristine)))

    async def _persist(self, validated: ValidatedObject, write: Callable[[], Awaitable[None]]) -> None:
        """Store an object by calling `write`, and retry if another client writes the object concurrently.

        The conflict policy is applied before each attempt, so the object may be skipped. Raises ApiError 409 if the
        policy rejects the conflict or all attempts fail.
        """
        for _ in range(MAX_ATTEMPTS):
            if await self._try_write(validated, write):
                return
        raise _build_concurrent_write_error(validated)

    async def _try_write(self, validated: ValidatedObject, write: Callable[[], Awaitable[None]]) -> bool:
        existing = self._store.get(validated.resource_type.group_resource, validated.key)
        if existing is not None:
            resolution = resolve_conflict(validated, existing, self._options.policy, self._options.replaceable_nodes)
            if resolution is ConflictResolution.FAIL:
                raise _build_concurrent_write_error(validated)
            if resolution is not ConflictResolution.REPLACE:
                self._map_uid(validated, existing.uid)
                self._skipped[validated.resource_type.kind] += 1
                return True
        try:
            await write()
        except KeyExistsError, KeyNotFoundError, TransactionConflictError:
            return False
        return True

    def _map_uid(self, validated: ValidatedObject, uid: str) -> None:
        """Make owner references that name the imported object point to the existing object with `uid` instead."""
        if validated.uid:
            self._uids[validated.uid] = uid

    def _prepare(self, validated: ValidatedObject) -> JsonObject:
        obj = self._resolve_metadata(validated)
        if validated.resource_type.group_resource == NODES and not self._options.leave_nodes:
            self._adopt_node(obj)
        if validated.resource_type.group_resource == SECRETS:
            reissue_stored_token(obj, self._registry.signing_key)
        return obj

    async def _put(self, validated: ValidatedObject, obj: JsonObject) -> None:
        """Create or replace an object. A concurrent write raises one of the errors that `_try_write` handles."""
        group_resource = validated.resource_type.group_resource
        uid = obj["metadata"]["uid"]
        existing = self._store.get(group_resource, validated.key)
        if existing is not None and existing.uid == uid:
            await self._store.update(group_resource, validated.key, _build_replace_updater(uid, obj))
        else:
            if existing is not None:
                await self._store.delete(group_resource, validated.key, _build_uid_precondition(existing.uid))
            await self._create(validated, obj)
        self._result.loaded += 1
        self._result.replaced += existing is not None or (group_resource, validated.key) in self._to_replace

    async def _create(self, validated: ValidatedObject, obj: JsonObject) -> None:
        """Create an object in the store, reserving its cluster IPs first if it is a Service.

        With etcd, the write also invalidates concurrent scheduling and quota decisions that it could affect.
        """
        store = self._store
        group_resource = validated.resource_type.group_resource
        guard_keys = self._registry.get_guard_keys(validated.resource_type, validated.key.partition("/")[0])
        allocation = self._registry.service_allocation
        if group_resource != SERVICES or allocation is None:
            async with store.invalidate_guards(*guard_keys):
                await store.create(group_resource, validated.key, obj)
            return
        async with store.guard(*guard_keys):
            spec = obj.setdefault("spec", {})
            if not spec.get("clusterIP") and spec.get("type") != "ExternalName":
                allocation.allocate(obj, None)
            try:
                await allocation.addresses.reserve(obj, None, self._registry.clock.now_rfc3339())
                await store.create(group_resource, validated.key, obj)
            except TransactionConflictError:
                allocation.addresses.release(get_cluster_ips(obj))
                raise

    def _resolve_metadata(self, validated: ValidatedObject) -> JsonObject:
        """Decode and convert an object, assign its UID and drop dangling owner references."""
        obj: JsonObject = orjson.loads(validated.raw)
        if self._converter is not None:
            self._converter.convert(validated.resource_type, obj)
        metadata = obj["metadata"]
        metadata["uid"] = self._uids.get(validated.uid, validated.uid) or self._registry.ids.generate_uid()
        owners = metadata.get("ownerReferences")
        if owners:
            remaining = [self._remap_owner(owner) for owner in owners if self._owner_exists(owner)]
            self._dangling[validated.resource_type.kind] += len(owners) - len(remaining)
            if remaining:
                metadata["ownerReferences"] = remaining
            else:
                del metadata["ownerReferences"]
        return obj

    def _remap_owner(self, owner: JsonObject) -> JsonObject:
        uid = self._uids.get(owner["uid"])
        return owner if uid is None else {**owner, "uid": uid}

    def _owner_exists(self, owner: JsonObject) -> bool:
        """Return whether an owner exists or is assumed to exist, so that the reference to it is kept.

        Owners are assumed to exist if the snapshot is complete or their kind is unknown. Other dangling references are
        dropped so that a partial snapshot does not trigger garbage collection, even once their version is served.
        """
        if self._options.complete or owner["uid"] in self._snapshot_uids or owner["uid"] in self._uids:
            return True
        table = self._registry.table
        group = owner["apiVersion"].rpartition("/")[0]
        stored_types = (table.get_by_group_resource(name) for name in table.list_group_resources() if name[0] == group)
        is_known = any(resource_type.kind == owner["kind"] for resource_type in stored_types)
        return not is_known or self._store.get_by_uid(owner["uid"]) is not None

    def _adopt_node(self, node: JsonObject) -> None:
        name = node["metadata"]["name"]
        if adopt_node(node, self._options.simulated_nodes, map(orjson.loads, self._board_pods.get(name, ()))):
            self._result.stopped_nodes.append(name)
        if name not in self._options.simulated_nodes:
            self._result.nodes.append(name)

    def _add_summary_notes(self) -> None:
        notes = self._result.notes
        notes += [
            f"{kind}: skipped {pluralize(n, 'object')} written by another client during the import"
            for kind, n in self._skipped.items()
        ]
        for kind, number in self._dangling.items():
            if number:
                notes.append(f"{kind}: dropped {pluralize(number, 'dangling owner reference')}")
        if self._converter is not None and self._converter.reparented_pods:
            notes.append(f"{self._converter.reparented_pods} ReplicaSet pods are now owned by their Deployments")
        if self._result.stopped_nodes:
            notes.append(
                f"nodes that were not Ready are annotated with sim.kube32.io/fault=stopped: "
                f"{format_names(self._result.stopped_nodes, MAX_REPORTED)}"
            )


def _build_concurrent_write_error(validated: ValidatedObject) -> ApiError:
    reason = f"{validated.display_name} was written by another client during the import"
    return errors.conflict(validated.resource_type.group, validated.resource_type.plural, validated.key, reason)


def _build_conflict_error(field_errors: Sequence[FieldError], summary: str) -> ApiError:
    """Build a 409 that lists the field errors as causes."""
    causes = [
        {"reason": error.reason, "message": error.message, "field": error.field}
        for error in field_errors[:MAX_REPORTED]
    ]
    more = f" (and {len(field_errors) - MAX_REPORTED} more)" if len(field_errors) > MAX_REPORTED else ""
    examples = "; ".join(error.message for error in field_errors[:3]) + (" ..." if len(field_errors) > 3 else "")
    details = {"group": "sim.kube32.io", "kind": "snapshots", "causes": causes}
    return ApiError(409, "Conflict", f"{summary}: {examples}{more}", details)


def _build_namespace(name: str, uid: str, now: str) -> JsonObject:
    """Build an active Namespace created at the RFC 3339 time `now`."""
    metadata = {"name": name, "uid": uid, "creationTimestamp": now, "labels": {"kubernetes.io/metadata.name": name}}
    return {"metadata": metadata, "spec": {"finalizers": ["kubernetes"]}, "status": {"phase": "Active"}}


def _build_uid_precondition(uid: str) -> Callable[[StoredObject], None]:
    """Return a precondition that raises KeyExistsError unless the stored object has `uid`."""

    def check(current: StoredObject) -> None:
        if current.uid != uid:
            raise KeyExistsError(current.key)

    return check


def _build_replace_updater(uid: str, obj: JsonObject) -> Callable[[StoredObject], JsonObject]:
    """Return an updater that replaces the stored object only if it has `uid`."""

    def update(current: StoredObject) -> JsonObject:
        _build_uid_precondition(uid)(current)
        return obj

    return update
