"""A load as a whole: checked against what there is, then stored in one go.

Between the first and the last write nothing else runs, where the store does not wait to write: loops see all of it, or
nothing; and so does the disk.  CustomResourceDefinitions go before, for their types have to be served; a store that is
shared with other processes sees the writes one by one.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

import orjson

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.errors import ApiError, FieldError
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apis.apiextensions.naming import CRD_RESOURCE
from kube32_sim.apiserver.registry.admission_runner import MAX_ATTEMPTS
from kube32_sim.apiserver.registry.interfaces import RegistryHooks, WriteRequest
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.registry.service_addresses import get_cluster_ips
from kube32_sim.features.snapshot.importer.conflicts import ConflictResolution, OnConflict, resolve_conflict
from kube32_sim.features.snapshot.importer.conversion import (
    NODES,
    WorkloadConverter,
    adopt_node,
    index_external_board_pods,
)
from kube32_sim.features.snapshot.importer.validation import ValidatedObject
from kube32_sim.storage.gc_pause import pause_gc
from kube32_sim.storage.interface import KeyExistsError, KeyNotFoundError, TransactionConflictError
from kube32_sim.storage.objects import StoredObject

# In which order objects are stored: what others need comes before them. Where nobody has a turn meanwhile that matters
# little. Where loops see the writes one by one, an object whose owner is not there yet would be garbage.

NAMESPACES: GroupResource = ("", "namespaces")
_IMPORT_FIRST: Sequence[GroupResource] = (
    NAMESPACES,
    ("networking.k8s.io", "servicecidrs"),
    ("networking.k8s.io", "ipaddresses"),
    NODES,
)
_IMPORT_LAST: Sequence[GroupResource] = (("", "pods"), ("", "events"))
_DEFAULT_RANK = len(_IMPORT_FIRST)


def import_rank(resource_type: ResourceType) -> int:
    """Of a type: the least is stored first."""
    if resource_type.group_resource == CRD_RESOURCE:
        return -1
    if resource_type.group_resource in _IMPORT_FIRST:
        return _IMPORT_FIRST.index(resource_type.group_resource)
    return (
        1 + _DEFAULT_RANK + _IMPORT_LAST.index(resource_type.group_resource)
        if resource_type.group_resource in _IMPORT_LAST
        else _DEFAULT_RANK
    )


def dependency_batches(objects: Sequence[ValidatedObject]) -> list[list[ValidatedObject]]:
    """Those that may be stored at the same time: each after its owners, and after what is of a lesser rank.

    Of owners that own each other in a circle one has to come first.
    """
    by_uid = {validated.uid: validated for validated in objects if validated.uid}
    levels: dict[str, int] = {}

    def level(validated: ValidatedObject) -> int:
        owners = (levels[uid] for uid in validated.owners if uid in levels)
        return max(import_rank(validated.resource_type), 1 + max(owners, default=-1))

    for uid in by_uid:
        path = {uid: None} if uid not in levels else {}
        while path:  # up to the last owner, and back
            current = by_uid[next(reversed(path))]
            above = (one for one in current.owners if one in by_uid and one not in levels and one not in path)
            if (higher := next(above, None)) is not None:
                path[higher] = None
            else:
                levels[current.uid] = level(current)
                path.popitem()
    found: dict[int, list[ValidatedObject]] = {}
    for validated in objects:
        found.setdefault(levels[validated.uid] if validated.uid else level(validated), []).append(validated)
    return [found[each] for each in sorted(found)]


SERVICES: GroupResource = ("", "services")
_REWRITTEN_RESOURCES = frozenset((SERVICES, NODES))
BATCH_SIZE = 64
"""Writes under way, where each waits."""
CONFLICT_HINT = "--on-conflict skip leaves what is there, --on-conflict replace takes the snapshot's instead"

MAX_REPORTED = 20
"""Problems of a load, and names in a note, that are told."""


@dataclass(frozen=True, slots=True)
class ImportOptions:
    """See the fields of `SnapshotSpec`.  simulated_nodes: the nodes that boards run already."""

    policy: OnConflict = OnConflict.FAIL
    complete: bool = False
    foreign: bool = True
    leave_nodes: bool = False
    dry_run: bool = False
    simulated_nodes: Collection[str] = ()


@dataclass(slots=True)
class ImportResult:
    loaded: int = 0
    replaced: int = 0
    stopped_nodes: list[str] = field(default_factory=list)
    """Nodes that are not Ready."""
    nodes: list[str] = field(default_factory=list)
    """Those to be run."""
    notes: list[str] = field(default_factory=list)


class ImportTransaction:
    """Stores one load.  objects: in the order of the snapshot; taken by `run`."""

    def __init__(
        self,
        registry: Registry,
        hooks: RegistryHooks,
        objects: list[ValidatedObject],
        translator: WorkloadConverter,
        options: ImportOptions,
    ):
        self._registry = registry
        self._store = registry.store
        self._hooks = hooks
        self._objects = objects
        self._board_pods = index_external_board_pods(objects)
        self._translator = translator if options.foreign else None
        self._options = options
        self._now = registry.clock.timestamp()
        self._uids: dict[str, str] = {}
        """What the snapshot calls an object that has another uid here -> its uid here."""
        self._here: set[str] = set()
        """uids of the objects of the snapshot."""
        self._to_replace: dict[tuple[GroupResource, str], str] = {}
        """What is replaced by an object with another uid: its key, and its uid."""
        self._dangling: Counter[str] = Counter()
        self._skipped: Counter[str] = Counter()
        """Kinds of what others wrote meanwhile, and is left as it is."""
        self._outcome = ImportResult()

    async def run(self) -> ImportResult:
        """Raises ApiError; `recovery_hint` says then what is to be done."""
        self._objects.sort(key=lambda validated: import_rank(validated.resource_type))
        wanted = self._resolve_conflicts(self._objects)
        self._objects = []
        made = self._missing_namespaces(wanted)
        self._check_addresses(wanted)
        if not self._options.dry_run:
            definitions = [validated for validated in wanted if validated.resource_type.group_resource == CRD_RESOURCE]
            for validated in definitions:
                await self._persist(validated, partial(self._import_crd, validated))
            wanted = [validated for validated in wanted if validated.resource_type.group_resource != CRD_RESOURCE]
            if definitions:  # others had their turns meanwhile
                self._to_replace.clear()
                wanted = self._resolve_conflicts(self._filter_served(wanted))
            with pause_gc(), self._store.atomic():
                await self._put_all(made, wanted)
        elif wanted:
            self._outcome.loaded = len(wanted) + len(made)
        self._add_summary_notes()
        return self._outcome

    def recovery_hint(self) -> str:
        """After an error, of `run` or whatever else ended it: how much was stored nevertheless; "" for nothing."""
        loaded = self._outcome.loaded
        return f"; {loaded} objects were loaded; to load the rest, load it again: {CONFLICT_HINT}" if loaded else ""

    # looking

    def _resolve_conflicts(self, objects: Sequence[ValidatedObject]) -> list[ValidatedObject]:
        """Those to store; raises ApiError 409 where others are in the way."""
        options, kept, clashes = self._options, list[ValidatedObject](), list[FieldError]()
        skipped: Counter[str] = Counter()
        served = frozenset(self._registry.table.group_resources())
        for validated in objects:
            existing = (
                self._store.get(validated.resource_type.group_resource, validated.key)
                if validated.resource_type.group_resource in served
                else None
            )
            what = (
                resolve_conflict(validated, existing, options.policy, options.simulated_nodes)
                if existing is not None
                else None
            )
            if existing is None or what is ConflictResolution.REPLACE:
                kept.append(validated)
                if (
                    existing is not None
                    and existing.uid != validated.uid
                    and validated.resource_type.group_resource != CRD_RESOURCE
                ):
                    self._to_replace[validated.resource_type.group_resource, validated.key] = existing.uid
            elif what is ConflictResolution.FAIL:
                clashes.append(
                    FieldError(
                        "FieldValueDuplicate", f"spec.lines[{validated.line}]", _already_exists_message(validated)
                    )
                )
            else:
                self._map_uid(validated, existing.uid)
                if what is ConflictResolution.SKIP:
                    skipped[validated.resource_type.kind] += 1
        if clashes and self._outcome.loaded:
            raise ApiError(409, "Conflict", f"{clashes[0].message} meanwhile")
        if clashes:
            raise build_import_error(clashes, 409, f"objects are there already; nothing was loaded ({CONFLICT_HINT})")
        self._outcome.notes += [f"{kind}: {n} left out, being there already" for kind, n in skipped.items()]
        for validated in kept:
            self._register_uid(validated)
        return kept

    def _check_addresses(self, objects: Sequence[ValidatedObject]) -> None:
        """Two Services cannot have the same address; raises ApiError 409."""
        services = [validated for validated in objects if validated.resource_type.group_resource == SERVICES]
        if not services:
            return
        ours, clashes = {validated.key for validated in services}, list[FieldError]()
        there = (stored for stored in self._store.list(SERVICES) if stored.key not in ours)
        holders = {address: stored.key for stored in there for address in get_cluster_ips(stored.object())}
        for validated in services:
            for address in sorted(get_cluster_ips({"spec": {}, **orjson.loads(validated.raw)})):
                if holders.setdefault(address, validated.key) != validated.key:
                    told = f"{validated.title}: the Service {holders[address]} has the address {address}"
                    where = f"spec.lines[{validated.line}].spec.clusterIPs"
                    clashes.append(FieldError("FieldValueDuplicate", where, told))
        if clashes:
            raise build_import_error(clashes, 409, "addresses belong to others; nothing was loaded")

    def _filter_served(self, objects: Sequence[ValidatedObject]) -> list[ValidatedObject]:
        """A definition whose names others have is not served, and nor are its objects."""
        served = frozenset(self._registry.table.group_resources())
        lost = Counter(
            validated.resource_type.kind
            for validated in objects
            if validated.resource_type.group_resource not in served
        )
        self._outcome.notes += [f"{kind}: {n} left out: their type has names of another" for kind, n in lost.items()]
        return (
            [validated for validated in objects if validated.resource_type.group_resource in served]
            if lost
            else list(objects)
        )

    def _register_uid(self, validated: ValidatedObject) -> None:
        """Note the uid that an object has in the snapshot; where that is somebody else's here, it gets another."""
        uid = validated.uid
        if not uid:
            return
        self._here.add(uid)
        other = self._store.by_uid(uid)
        place = (validated.resource_type.group_resource, validated.key)
        if (
            other is not None
            and (other.group_resource, other.key) != place
            and (other.group_resource, other.key) not in self._to_replace
        ):
            self._uids.setdefault(uid, self._registry.ids.uid())

    def _missing_namespaces(self, objects: Sequence[ValidatedObject]) -> list[str]:
        made = {validated.key for validated in objects if validated.resource_type.group_resource == NAMESPACES}
        used = {validated.key.partition("/")[0] for validated in objects if validated.resource_type.namespaced}
        missing = [name for name in sorted(used - made) if self._store.get(NAMESPACES, name) is None]
        if missing:
            self._outcome.notes.append(f"namespaces made, which the snapshot does not hold: {format_names(missing)}")
        return missing

    # storing

    async def _import_crd(self, validated: ValidatedObject) -> None:
        """A definition, so that its type is served; one that is there with another spec takes this one's."""
        obj = self._resolve_metadata(validated)
        store, group_resource = self._store, CRD_RESOURCE
        existing = store.get(group_resource, validated.key)
        if existing is None:
            stored = (await store.create(group_resource, validated.key, obj)).stored
        else:
            self._map_uid(validated, existing.uid)
            obj["metadata"]["uid"] = existing.uid
            stored = (await store.update(group_resource, validated.key, lambda current: obj)).stored
            self._outcome.replaced += 1
        self._outcome.loaded += 1
        await self._hooks.after_write(validated.resource_type, stored)

    async def _put_all(self, namespaces: Sequence[str], objects: list[ValidatedObject]) -> None:
        """Takes the objects out of the list: what is stored needs no room twice."""
        for group_resource, key in self._to_replace:
            with suppress(KeyNotFoundError):
                await self._store.delete(group_resource, key, lambda current: None)
        for name in namespaces:
            with suppress(KeyExistsError):
                await self._store.create(NAMESPACES, name, _new_namespace(name, self._registry.ids.uid(), self._now))
                self._outcome.loaded += 1
        if not self._store.optimistic:
            objects.reverse()
            while objects:
                await self._put_local(objects.pop())
            return
        for wave in dependency_batches(objects):
            for start in range(0, len(wave), BATCH_SIZE):
                part = map(self._put_shared, wave[start : start + BATCH_SIZE])
                for failure in await asyncio.gather(*part, return_exceptions=True):
                    if failure is not None:
                        raise failure

    async def _put_local(self, validated: ValidatedObject) -> None:
        """Where no others write."""
        group_resource, encoded = validated.resource_type.group_resource, validated.encoded
        if (
            encoded is None
            or not self._is_unchanged(validated)
            or self._store.get(group_resource, validated.key) is not None
        ):
            await self._put(validated, self._prepared(validated))
            return
        await self._store.create_encoded(group_resource, validated.key, encoded)
        self._outcome.loaded += 1
        self._outcome.replaced += (group_resource, validated.key) in self._to_replace

    def _is_unchanged(self, validated: ValidatedObject) -> bool:
        """Whether it is stored as it was judged: nothing of it follows from others, and it needs no addresses."""
        resource_type, uids, owners = validated.resource_type, self._uids, validated.owners
        if not validated.uid or validated.uid in uids or resource_type.group_resource in _REWRITTEN_RESOURCES:
            return False
        if self._translator is not None and self._translator.changes(resource_type, owned=bool(owners)):
            return False
        return all(uid not in uids and (self._options.complete or uid in self._here) for uid in owners)

    async def _put_shared(self, validated: ValidatedObject) -> None:
        """As `_put`, where others may be quicker."""
        pristine = orjson.dumps(self._prepared(validated))
        await self._persist(validated, lambda: self._put(validated, orjson.loads(pristine)))

    async def _persist(self, validated: ValidatedObject, write: Callable[[], Awaitable[None]]) -> None:
        """Write, and decide anew wherever others were quicker."""
        for _ in range(MAX_ATTEMPTS):
            if await self._try_write(validated, write):
                return
        raise _concurrent_write_error(validated)

    async def _try_write(self, validated: ValidatedObject, write: Callable[[], Awaitable[None]]) -> bool:
        existing = self._store.get(validated.resource_type.group_resource, validated.key)
        what = (
            resolve_conflict(validated, existing, self._options.policy, self._options.simulated_nodes)
            if existing is not None
            else None
        )
        if what is ConflictResolution.FAIL:
            raise _concurrent_write_error(validated)
        if existing is not None and what is not ConflictResolution.REPLACE:
            self._map_uid(validated, existing.uid)
            self._skipped[validated.resource_type.kind] += 1
            return True
        try:
            await write()
        except (KeyExistsError, KeyNotFoundError, TransactionConflictError):
            return False
        return True

    def _map_uid(self, validated: ValidatedObject, uid: str) -> None:
        """What the snapshot says of an object is said of the one that is there."""
        if validated.uid:
            self._uids[validated.uid] = uid

    def _prepared(self, validated: ValidatedObject) -> JsonObject:
        obj = self._resolve_metadata(validated)
        if validated.resource_type.group_resource == NODES and not self._options.leave_nodes:
            self._adopt_node(obj)
        return obj

    async def _put(self, validated: ValidatedObject, obj: JsonObject) -> None:
        """Raises KeyExistsError, KeyNotFoundError and TransactionConflictError where others write too."""
        group_resource, uid = validated.resource_type.group_resource, obj["metadata"]["uid"]
        existing = self._store.get(group_resource, validated.key)
        if existing is not None and existing.uid == uid:
            await self._store.update(group_resource, validated.key, _replace_if_uid(uid, obj))
        else:
            if existing is not None:
                await self._store.delete(group_resource, validated.key, _require_uid(existing.uid))
            await self._create(validated, obj)
        self._outcome.loaded += 1
        self._outcome.replaced += existing is not None or (group_resource, validated.key) in self._to_replace

    async def _create(self, validated: ValidatedObject, obj: JsonObject) -> None:
        """A Service with addresses that no other has; whoever decides on room or quotas has to know of any object."""
        resource_type, store = validated.resource_type, self._store
        subjects = self._hooks.guard_keys(resource_type, validated.key.partition("/")[0]) if store.optimistic else ()
        if resource_type.group_resource != SERVICES:
            async with store.invalidate_guards(*subjects):
                await store.create(resource_type.group_resource, validated.key, obj)
            return
        async with store.guard(*subjects):
            try:
                await self._reserve(validated, obj)
                await store.create(resource_type.group_resource, validated.key, obj)
            except TransactionConflictError:
                self._hooks.release(resource_type, obj)
                raise

    async def _reserve(self, validated: ValidatedObject, service: JsonObject) -> None:
        """The addresses of a Service are its own; one that was never stored has none yet."""
        spec = service.setdefault("spec", {})
        if not spec.get("clusterIP") and spec.get("type") != "ExternalName":
            namespace, _, name = validated.key.partition("/")
            context = self._registry.context(WriteRequest(validated.resource_type, namespace, name))
            self._hooks.before_create(validated.resource_type, service, context)
        await self._hooks.reserve(validated.resource_type, service, None, self._now)

    def _resolve_metadata(self, validated: ValidatedObject) -> JsonObject:
        """The object as it is stored: with a uid, and owners that are there."""
        obj: JsonObject = orjson.loads(validated.raw)
        if self._translator is not None:
            self._translator.translate(validated.resource_type, obj)
        metadata = obj["metadata"]
        metadata["uid"] = self._uids.get(validated.uid, validated.uid) or self._registry.ids.uid()
        owners = metadata.get("ownerReferences")
        if owners:
            left = [self._owner(owner) for owner in owners if self._owner_exists(owner)]
            self._dangling[validated.resource_type.kind] += len(owners) - len(left)
            if left:
                metadata["ownerReferences"] = left
            else:
                del metadata["ownerReferences"]
        return obj

    def _owner(self, owner: JsonObject) -> JsonObject:
        uid = self._uids.get(owner["uid"])
        return owner if uid is None else {**owner, "uid": uid}

    def _owner_exists(self, owner: JsonObject) -> bool:
        """Nobody is to be collected as garbage because only a part of a cluster was saved."""
        if self._options.complete or owner["uid"] in self._here or owner["uid"] in self._uids:
            return True
        group, _, version = owner["apiVersion"].rpartition("/")
        served = self._registry.table.by_kind(group, version, owner["kind"]) is not None
        return not served or self._store.by_uid(owner["uid"]) is not None

    def _adopt_node(self, node: JsonObject) -> None:
        name = node["metadata"]["name"]
        if adopt_node(node, self._options.simulated_nodes, map(orjson.loads, self._board_pods.get(name, ()))):
            self._outcome.stopped_nodes.append(name)
        if name not in self._options.simulated_nodes:
            self._outcome.nodes.append(name)

    def _add_summary_notes(self) -> None:
        notes = self._outcome.notes
        notes += [f"{kind}: {n} left out: others wrote them meanwhile" for kind, n in self._skipped.items()]
        for kind, number in self._dangling.items():
            if number:
                notes.append(f"{kind}: {number} references to owners that are not there were left out")
        if self._translator is not None and self._translator.moved:
            notes.append(f"{self._translator.moved} pods of ReplicaSets belong to their Deployments now")
        if self._outcome.stopped_nodes:
            notes.append(
                f"nodes that were not Ready are switched off (sim.kube32.io/fault): "
                f"{format_names(self._outcome.stopped_nodes)}"
            )


def _concurrent_write_error(validated: ValidatedObject) -> ApiError:
    reason = f"{validated.title} was written by others meanwhile"
    return errors.conflict(validated.resource_type.group, validated.resource_type.plural, validated.key, reason)


def _already_exists_message(validated: ValidatedObject) -> str:
    return f"{validated.title} is there already"


def build_import_error(failures: Sequence[FieldError], code: int, what: str) -> ApiError:
    causes = [{"reason": one.reason, "message": one.message, "field": one.field} for one in failures[:MAX_REPORTED]]
    more = f" (and {len(failures) - MAX_REPORTED} more)" if len(failures) > MAX_REPORTED else ""
    told = "; ".join(one.message for one in failures[:3]) + (" ..." if len(failures) > 3 else "")
    reason = "Conflict" if code == 409 else "Invalid"
    details = {"group": "sim.kube32.io", "kind": "snapshots", "causes": causes}
    return ApiError(code, reason, f"{what}: {told}{more}", details)


def format_names(names: Sequence[str]) -> str:
    shown = ", ".join(names[:MAX_REPORTED])
    return f"{shown} and {len(names) - MAX_REPORTED} more" if len(names) > MAX_REPORTED else shown


def _new_namespace(name: str, uid: str, now: str) -> JsonObject:
    """One as the simulator makes it.  now: RFC 3339."""
    metadata = {"name": name, "uid": uid, "creationTimestamp": now, "labels": {"kubernetes.io/metadata.name": name}}
    return {"metadata": metadata, "spec": {"finalizers": ["kubernetes"]}, "status": {"phase": "Active"}}


def _require_uid(uid: str) -> Callable[[StoredObject], None]:
    """A check that it is that object; raises KeyExistsError for any other."""

    def check(current: StoredObject) -> None:
        if current.uid != uid:
            raise KeyExistsError(current.key)

    return check


def _replace_if_uid(uid: str, obj: JsonObject) -> Callable[[StoredObject], JsonObject]:
    """A change that takes the place of that object, and of no other."""

    def change(current: StoredObject) -> JsonObject:
        _require_uid(uid)(current)
        return obj

    return change
