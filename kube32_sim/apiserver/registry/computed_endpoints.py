"""Endpoints and EndpointSlices: computed from Services and Pods, current at every read.

They are kept in the store like other objects, so that lists, watches and resourceVersions need nothing special, but
only brought up to date when somebody looks: before a read, and at the end of a turn of the event loop while there are
watchers of the type.  Services are found by the labels of the pod that changed, and what each pod contributes to each
is kept once somebody has looked, so a change costs the Services and the one pod it concerns.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress

from kube32_sim.apimachinery.selectors import selector_from_set
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.clock import Clock
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apis.discovery.endpoint_slices import MANAGED_BY, MANAGER, SERVICE_LABEL, build_slices
from kube32_sim.apis.discovery.endpoints import PodEndpoint, build_endpoints, pod_endpoints, selects_pods
from kube32_sim.storage.interface import KeyExistsError, KeyNotFoundError, Store, StoreUnavailableError
from kube32_sim.storage.objects import Event, StoredObject
from kube32_sim.storage.watch import WatchBroadcaster

log = logging.getLogger(__name__)

SERVICES, PODS = ("", "services"), ("", "pods")
ENDPOINTS, SLICES = ("", "endpoints"), ("discovery.k8s.io", "endpointslices")
COMPUTED_RESOURCES = (ENDPOINTS, SLICES)
KUBERNETES_SERVICE_KEY = "default/kubernetes"
"""The Service of the API server itself, whose endpoints nobody computes."""

RETRY_INTERVAL = 1.0
"""Seconds after which watchers are told of what could not be stored."""
LabelIndexKey = tuple[str, str, str]
"""(namespace, label, value): where Services that select this label are found."""


class ServiceState:
    """A Service that selects pods.  entries: by the pods' keys; None until somebody looks."""

    def __init__(self, stored: StoredObject) -> None:
        self.key = stored.key
        self.namespace = stored.namespace
        self.service = stored.object()
        selector: Mapping[str, str] = self.service["spec"]["selector"]
        self.matches = selector_from_set(selector).matches
        self.index_key: LabelIndexKey = (stored.namespace, *min(selector.items()))
        self.entries: dict[str, tuple[PodEndpoint, ...]] | None = None

    def entries_for_pod(self, pod: StoredObject) -> tuple[PodEndpoint, ...]:
        return pod_endpoints(self.service, pod.object()) if self.matches(pod.labels) else ()

    def load_entries(self, pods: Iterable[StoredObject]) -> list[PodEndpoint]:
        """All entries; the namespace's pods are looked at the first time only."""
        if self.entries is None:
            found = ((pod.key, self.entries_for_pod(pod)) for pod in pods)
            self.entries = {key: entries for key, entries in found if entries}
        return [entry for entries in self.entries.values() for entry in entries]

    def handle_pod_event(self, event: Event) -> bool:
        """Take in a pod's change; answers whether it matters."""
        if self.entries is None:
            return True
        key = event.stored.key
        new = () if event.type == "DELETED" else self.entries_for_pod(event.stored)
        if new == self.entries.get(key, ()):
            return False
        self.entries.pop(key, None)
        if new:
            self.entries[key] = new
        return True


class ComputedEndpoints:
    group_resources = frozenset(COMPUTED_RESOURCES)

    def __init__(self, store: Store, hubs: Iterable[WatchBroadcaster], clock: Clock, ids: IdGenerator) -> None:
        """hubs: where watchers are."""
        self._store = store
        self._broadcasters = tuple(hubs)
        self._locks = {group_resource: asyncio.Lock() for group_resource in COMPUTED_RESOURCES}
        self._clock = clock
        self._ids = ids
        self._services: dict[str, ServiceState] = {}
        self._label_index: dict[LabelIndexKey, dict[str, ServiceState]] = {}
        self._slices: dict[str, set[str]] = {}
        self._made_for: dict[str, str] = {}
        """uids of the Services that the stored Endpoints are of."""
        self._dirty: dict[GroupResource, dict[str, None]] = {
            group_resource: {} for group_resource in COMPUTED_RESOURCES
        }
        self._scheduled = self._writing = False
        self._mark_stored_dirty()
        for stored in store.list(SERVICES):
            self._track_service(stored)
        store.subscribe(self._service_changed, [SERVICES])
        store.subscribe(self._pod_changed, [PODS])
        if store.deferred:
            store.subscribe(self._endpoints_changed, COMPUTED_RESOURCES)

    def _mark_stored_dirty(self) -> None:
        """What an earlier run has computed is to be looked at: what it is of may have gone."""
        for stored in self._store.list(SLICES):
            key = f"{stored.namespace}/{stored.labels.get(SERVICE_LABEL, '')}"
            if stored.labels.get(MANAGED_BY) == MANAGER:
                self._slices.setdefault(key, set()).add(stored.key)
                self._dirty[SLICES][key] = None
        for stored in self._store.list(ENDPOINTS):
            if stored.key != KUBERNETES_SERVICE_KEY and self._store.get(SERVICES, stored.key) is None:
                self._dirty[ENDPOINTS][stored.key] = None

    # what changes

    def _track_service(self, stored: StoredObject) -> None:
        if selects_pods(stored.object()):
            selecting = self._services[stored.key] = ServiceState(stored)
            self._label_index.setdefault(selecting.index_key, {})[stored.key] = selecting
            self._mark_dirty(stored.key)

    def _service_changed(self, event: Event) -> None:
        key = event.stored.key
        before = self._services.pop(key, None)
        if before is not None:
            at = self._label_index[before.index_key]
            del at[key]
            if not at:
                del self._label_index[before.index_key]
            self._mark_dirty(key)
        if event.type != "DELETED":
            self._track_service(event.stored)

    def _pod_changed(self, event: Event) -> None:
        states = [event.stored] if event.previous is None else [event.stored, event.previous]
        concerned: dict[str, ServiceState] = {}
        for state in states:
            for pair in state.labels.items():
                concerned.update(self._label_index.get((state.namespace, *pair), ()))
        for key, selecting in concerned.items():
            if any(selecting.matches(state.labels) for state in states) and selecting.handle_pod_event(event):
                self._mark_dirty(key)

    def _endpoints_changed(self, event: Event) -> None:
        """Where that is not our doing, something that we wrote could not be kept: it is computed anew."""
        stored = event.stored
        if self._writing or stored.key == KUBERNETES_SERVICE_KEY:
            return
        if stored.group_resource == ENDPOINTS:
            self._mark_dirty(stored.key, [ENDPOINTS])
        elif stored.labels.get(MANAGED_BY) == MANAGER:
            key = f"{stored.namespace}/{stored.labels.get(SERVICE_LABEL, '')}"
            self._slices.setdefault(key, set()).add(stored.key)
            self._mark_dirty(key, [SLICES])

    def _mark_dirty(self, key: str, storages: Iterable[GroupResource] = COMPUTED_RESOURCES) -> None:
        for group_resource in storages:
            self._dirty[group_resource][key] = None
        self._schedule_sync()

    def _schedule_sync(self) -> None:
        """If there are watchers."""
        if not self._scheduled and any(map(self._watched, COMPUTED_RESOURCES)):
            self._scheduled = True
            self._clock.spawn(self._sync_watched(), "computed endpoints")

    def _watched(self, group_resource: GroupResource) -> bool:
        return any(broadcaster.has_watchers(group_resource) for broadcaster in self._broadcasters)

    async def _sync_watched(self) -> None:
        self._scheduled = False
        for group_resource in filter(self._watched, COMPUTED_RESOURCES):
            try:
                await self.refresh(group_resource)
            except StoreUnavailableError as error:
                log.warning("watchers of %s are not told of changes yet: %s", group_resource[1], error)
                self._clock.call_at(self._clock.now() + RETRY_INTERVAL, self._schedule_sync)

    # what follows

    async def ensure_fresh(self, group_resource: GroupResource) -> str:
        """See `interfaces.ComputedResources`: while nothing can be written, what is stored is read."""
        if group_resource in self.group_resources:
            try:
                await self.refresh(group_resource)
            except StoreUnavailableError as error:
                return f"{group_resource[1]} may be out of date: {error.message}"
        return ""

    async def refresh(self, group_resource: GroupResource) -> None:
        """Make what is stored of a type follow from the present Services and Pods; raises Unavailable."""
        turns = self._locks[group_resource]
        if not self._dirty[group_resource] and not turns.locked():
            return
        async with turns:  # who comes while another is at it waits for him
            while self._dirty[group_resource]:
                key = next(iter(self._dirty[group_resource]))
                del self._dirty[group_resource][key]
                try:
                    await (self._refresh_endpoints(key) if group_resource == ENDPOINTS else self._refresh_slices(key))
                except BaseException:
                    self._dirty[group_resource][key] = None
                    raise

    def _entries(self, selecting: ServiceState) -> list[PodEndpoint]:
        return selecting.load_entries(self._store.list(PODS, selecting.namespace) if selecting.entries is None else ())

    async def _refresh_endpoints(self, key: str) -> None:
        selecting = self._services.get(key)
        if selecting is None:
            self._made_for.pop(key, None)
            await self._drop(ENDPOINTS, key)
            return
        uid = selecting.service["metadata"]["uid"]
        if self._made_for.get(key, uid) != uid:  # another Service of that name, whose Endpoints are others too
            await self._drop(ENDPOINTS, key)
        self._made_for[key] = uid
        await self._put(selecting, ENDPOINTS, key, build_endpoints(selecting.service, self._entries(selecting)))

    async def _refresh_slices(self, key: str) -> None:
        selecting = self._services.get(key)
        there = sorted(self._slices.get(key, ()))
        before = [stored.object() for one in there if (stored := self._store.get(SLICES, one)) is not None]
        made = build_slices(selecting.service, self._entries(selecting), before) if selecting is not None else []
        wanted = {f"{obj['metadata']['namespace']}/{obj['metadata']['name']}": obj for obj in made}
        for stale in (one for one in there if one not in wanted):
            await self._drop(SLICES, stale)
        self._slices[key] = set(wanted)
        if not wanted:
            del self._slices[key]
        if selecting is not None:
            for slice_key, obj in wanted.items():
                await self._put(selecting, SLICES, slice_key, obj)

    @contextmanager
    def _mark_own_writes(self) -> Iterator[None]:
        """What is written meanwhile is; where writes may be undone they are done at once."""
        self._writing = True
        try:
            yield
        finally:
            self._writing = False

    async def _drop(self, group_resource: GroupResource, key: str) -> None:
        if self._store.get(group_resource, key) is not None:
            with suppress(KeyNotFoundError), self._mark_own_writes():
                await self._store.delete(group_resource, key, lambda _: None)

    async def _put(self, selecting: ServiceState, group_resource: GroupResource, key: str, obj: JsonObject) -> None:
        metadata = obj["metadata"]
        # They have been there since the Service was, whenever somebody first looked.
        metadata["creationTimestamp"] = selecting.service["metadata"]["creationTimestamp"]
        stored = self._store.get(group_resource, key)
        if stored is None:
            metadata["uid"] = self._ids.uid()
            with suppress(KeyExistsError), self._mark_own_writes():  # another process has computed the same
                await self._store.create(group_resource, key, obj)
            return
        old = stored.object()
        kept = ("uid", "generation", "resourceVersion")
        metadata.update({name: old["metadata"][name] for name in kept if name in old["metadata"]})
        if obj == old:
            return
        if "generation" in metadata and {**obj, "metadata": None} != {**old, "metadata": None}:
            metadata["generation"] += 1
        with suppress(KeyNotFoundError), self._mark_own_writes():
            await self._store.update(
                group_resource, key, lambda current: obj if current.revision == stored.revision else None
            )
