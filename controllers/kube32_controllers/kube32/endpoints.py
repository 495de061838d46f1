"""Compute Endpoints and EndpointSlices from Services and Pods, as kube32 does, instead of running a controller.

a Service or pod changes    its Services are marked as outdated (`_on_service_changed`, `_on_pod_changed`)
a client reads              the outdated objects are computed first (`ensure_fresh`)
after a read                they are computed right after each change (`_sync`), so that a watch can replay it
the read leaves the history that stops until the next read, unless a watch is open

The results are stored like any other object, so lists, watches and resourceVersions work as usual. Which pods are
listed, and whether as ready, is decided in `kube32_sim.apis.discovery.endpoints`.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.group_resources import ENDPOINT_SLICES, ENDPOINTS, NODES, PODS, SERVICES
from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.selector_index import SelectorIndex
from kube32_sim.apimachinery.selectors import compile_map_selector
from kube32_sim.apimachinery.types import GroupResource, JsonObject
from kube32_sim.apimachinery.util.ids import IdGenerator
from kube32_sim.apimachinery.util.tasks import yield_to_loop
from kube32_sim.apis.core.node_state import has_released_kubelet
from kube32_sim.apis.discovery.endpoint_slices import MANAGED_BY, MANAGER, SERVICE_LABEL, build_numbered_slices
from kube32_sim.apis.discovery.endpoints import (
    KUBERNETES_SERVICE_KEY,
    PodEndpoint,
    build_endpoints,
    resolve_active_pod_endpoints,
    selects_pods,
)
from kube32_sim.storage.interface import CompactedError, KeyExistsError, KeyNotFoundError, Store, StoreUnavailableError
from kube32_sim.storage.objects import Event, StoredObject
from kube32_sim.storage.watch import WatchBroadcaster

log = logging.getLogger(__name__)

COMPUTED_RESOURCES = (ENDPOINTS, ENDPOINT_SLICES)

YIELD_EVERY = 256  # pods decoded between yields to the event loop
RETRY_INTERVAL = 1.0  # seconds to wait after a store failure
ResolveFunc = Callable[[JsonObject, JsonObject], tuple[PodEndpoint, ...]]  # takes a Service and a pod


class ServiceState:
    """A Service with a selector, and its endpoints by pod key.

    `entries` is None until it is first needed. It then lacks the pods whose keys are in `unloaded`.
    """

    def __init__(self, stored: StoredObject, resolve: ResolveFunc) -> None:
        self._resolve = resolve
        self.key = stored.key
        self.namespace = stored.namespace
        self.service = stored.get_object()
        self.selector = compile_map_selector(self.service["spec"]["selector"])
        self.entries: dict[str, tuple[PodEndpoint, ...]] | None = None
        self.unloaded: list[str] = []

    def build_pod_entries(self, pod: StoredObject) -> tuple[PodEndpoint, ...]:
        return self._resolve(self.service, pod.get_object()) if self.selector.matches(pod.labels) else ()

    def load_entries(self, store: Store) -> bool:
        """Compute the entries of the next batch of pods, and return whether all entries are loaded."""
        if self.entries is None:
            self.entries = {}
            self.unloaded = [pod.key for pod in store.select(PODS, self.namespace, self.selector)]
        for key in self.unloaded[-YIELD_EVERY:]:
            if (pod := store.get(PODS, key)) is not None and (entries := self.build_pod_entries(pod)):
                self.entries[key] = entries
        del self.unloaded[-YIELD_EVERY:]
        return not self.unloaded

    def list_entries(self) -> list[PodEndpoint]:
        return [entry for entries in (self.entries or {}).values() for entry in entries]

    def handle_pod_event(self, event: Event) -> bool:
        """Update a pod's cached entries, and return whether the endpoints may have changed."""
        if self.entries is None:
            return True
        key = event.stored.key
        new = () if event.type == "DELETED" else self.build_pod_entries(event.stored)
        if new == self.entries.get(key, ()):
            return False
        self.entries.pop(key, None)
        if new:
            self.entries[key] = new
        return True


class ComputedEndpoints:
    """Derives the read-only Endpoints and EndpointSlices from Services and Pods.

    Services are indexed by a label of their selector and remember each pod's entries, so that a change to one pod does
    not read the others.

    The kubelet of a release of kube32 serves all its pods on one port, so they are listed with that. With
    `uses_pod_port`, so are the pods of every node that reports such a port. With `omits_portless_pods`, a pod that
    has none of a Service's named target ports is left out, instead of being listed without ports.
    """

    group_resources = frozenset(COMPUTED_RESOURCES)

    def __init__(
        self,
        store: Store,
        broadcasters: Iterable[WatchBroadcaster],
        clock: Clock,
        ids: IdGenerator,
        *,
        uses_pod_port: bool = False,
        omits_portless_pods: bool = False,
    ) -> None:
        self._omits_portless_pods = omits_portless_pods
        self._read_pod_port = _get_pod_port if uses_pod_port else _get_pod_port_of_release
        self._store = store
        self._broadcasters = tuple(broadcasters)
        for broadcaster in self._broadcasters:
            broadcaster.track_last_watch(COMPUTED_RESOURCES)
        self._locks = {group_resource: asyncio.Lock() for group_resource in COMPUTED_RESOURCES}
        self._clock = clock
        self._ids = ids
        self._services: dict[str, ServiceState] = {}
        self._selectors = SelectorIndex[str]()
        self._slices: dict[str, set[str]] = {}
        self._service_uids: dict[str, str] = {}  # the Service that each Endpoints object was built for
        self._dirty: dict[GroupResource, dict[str, None]] = {ENDPOINTS: {}, ENDPOINT_SLICES: {}}
        # These resources are kept up to date. Each has the last revision at which a client read it.
        self._last_reads: dict[GroupResource, int] = {}
        # Changes to the other resources leave no events. This holds the revision of the last such change.
        self._replayable_since = dict.fromkeys(COMPUTED_RESOURCES, 0)
        self._scheduled = False
        self._writing = False
        self._mark_stored_dirty()
        for stored in store.list(SERVICES):
            self._track_service(stored)
        store.subscribe(self._on_service_changed, [SERVICES])
        store.subscribe(self._on_pod_changed, [PODS])
        store.subscribe(self._on_node_changed, [NODES])
        if store.defers_durability:
            store.subscribe(self._on_endpoints_changed, COMPUTED_RESOURCES)

    def _mark_stored_dirty(self) -> None:
        """Mark the stored EndpointSlices that this class manages, and orphaned Endpoints, for recomputation.

        Their Services may have been deleted since a previous server run computed them.
        """
        for stored in self._store.list(ENDPOINT_SLICES):
            key = f"{stored.namespace}/{stored.labels.get(SERVICE_LABEL, '')}"
            if stored.labels.get(MANAGED_BY) == MANAGER:
                self._slices.setdefault(key, set()).add(stored.key)
                self._dirty[ENDPOINT_SLICES][key] = None
        for stored in self._store.list(ENDPOINTS):
            if stored.key != KUBERNETES_SERVICE_KEY and self._store.get(SERVICES, stored.key) is None:
                self._dirty[ENDPOINTS][stored.key] = None

    def _track_service(self, stored: StoredObject) -> None:
        if selects_pods(stored.get_object()):
            service_state = ServiceState(stored, self._resolve)
            self._services[stored.key] = service_state
            self._selectors.put(stored.key, stored.namespace, service_state.selector)
            self._mark_dirty(stored.key)

    def _on_service_changed(self, event: Event) -> None:
        key = event.stored.key
        prefix = key.rpartition("-")[0]
        if key in self._slices.get(prefix, ()):  # The Service `web-1` takes the name of a slice of `web`.
            self._mark_dirty(prefix, [ENDPOINT_SLICES])
        if self._services.pop(key, None) is not None:
            self._selectors.discard(key)
            self._mark_dirty(key)
        if event.type != "DELETED":
            self._track_service(event.stored)

    def _on_pod_changed(self, event: Event) -> None:
        pod, previous = event.stored, event.previous
        keys = self._selectors.match(pod.namespace, pod.labels)
        if previous is not None and previous.labels != pod.labels:
            keys += self._selectors.match(pod.namespace, previous.labels)
        for key in dict.fromkeys(keys):
            if self._services[key].handle_pod_event(event):
                self._mark_dirty(key)

    def _resolve(self, service: JsonObject, pod: JsonObject) -> tuple[PodEndpoint, ...]:
        """Return a pod's endpoints. They keep their target ports if its node has no pod port."""
        entries = resolve_active_pod_endpoints(service, pod)
        if self._omits_portless_pods and service["spec"].get("ports"):
            entries = tuple(entry for entry in entries if entry.ports)
        if port := self._find_pod_port(self._store.get(NODES, pod["spec"].get("nodeName", ""))):
            return tuple(_with_port(entry, port) for entry in entries)
        return entries

    def _find_pod_port(self, node: StoredObject | None) -> int | None:
        return None if node is None else node.summarize(self._read_pod_port)

    def _on_node_changed(self, event: Event) -> None:
        current = None if event.type == "DELETED" else event.stored
        if self._services and self._find_pod_port(event.previous) != self._find_pod_port(current):
            for key, service_state in self._services.items():
                service_state.entries = None
                self._mark_dirty(key)

    def _on_endpoints_changed(self, event: Event) -> None:
        """Mark Endpoints or an EndpointSlice for recomputation after the store rolls back a write to it.

        Any change that this class did not make is assumed to be a rollback.
        """
        stored = event.stored
        if self._writing or stored.key == KUBERNETES_SERVICE_KEY:
            return
        if stored.group_resource == ENDPOINTS:
            self._mark_dirty(stored.key, [ENDPOINTS])
        elif stored.labels.get(MANAGED_BY) == MANAGER:
            key = f"{stored.namespace}/{stored.labels.get(SERVICE_LABEL, '')}"
            self._slices.setdefault(key, set()).add(stored.key)
            self._mark_dirty(key, [ENDPOINT_SLICES])

    def _mark_dirty(self, key: str, group_resources: Iterable[GroupResource] = COMPUTED_RESOURCES) -> None:
        for group_resource in group_resources:
            self._dirty[group_resource][key] = None
            if group_resource not in self._last_reads:
                self._replayable_since[group_resource] = self._store.revision
        self._schedule_sync()

    def _schedule_sync(self) -> None:
        """Schedule a refresh of the resources that a client has read, and may therefore watch."""
        if not self._scheduled and self._last_reads:
            self._scheduled = True
            self._clock.spawn(self._sync(), "computed endpoints")

    async def _sync(self) -> None:
        self._scheduled = False
        for group_resource in COMPUTED_RESOURCES:
            self._forget_expired_read(group_resource)
            if group_resource not in self._last_reads:
                continue
            try:
                await self.refresh(group_resource)
            except StoreUnavailableError as error:
                log.warning("failed to update %s for watchers, will retry: %s", group_resource[1], error)
                self._clock.call_at(self._clock.now() + RETRY_INTERVAL, self._schedule_sync)

    def _forget_expired_read(self, group_resource: GroupResource) -> None:
        """Stop keeping a resource up to date once the history reaches neither its last read nor its last watch."""
        last_read = self._last_reads.get(group_resource)
        watched = (broadcaster.get_last_watched_revision(group_resource) for broadcaster in self._broadcasters)
        if last_read is not None and max(last_read, *watched) < self._store.get_oldest_revision():
            del self._last_reads[group_resource]
            self._replayable_since[group_resource] = self._store.revision

    async def ensure_fresh(self, group_resource: GroupResource) -> str:
        """Refresh a computed resource before a read or a watch, and keep it up to date while a watch may follow.

        Return a staleness warning if the store is unavailable, otherwise an empty string.
        """
        if group_resource in self.group_resources:
            try:
                await self.refresh(group_resource)
            except StoreUnavailableError as error:
                return f"{group_resource[1]} may be out of date: {error.message}"
            finally:
                self._last_reads[group_resource] = self._store.revision
        return ""

    def check_replayable(self, group_resource: GroupResource, revision: int) -> None:
        """Raise CompactedError if the stored events may lack a change that was made after `revision`."""
        oldest = self._replayable_since.get(group_resource, 0)
        if revision < oldest:
            raise CompactedError(revision, oldest)

    async def refresh(self, group_resource: GroupResource) -> None:
        """Recompute all outdated objects of a resource. Raise StoreUnavailableError if they cannot be stored."""
        lock = self._locks[group_resource]
        if not self._dirty[group_resource] and not lock.locked():
            return
        async with lock:  # Concurrent readers wait for the refresh in progress.
            while self._dirty[group_resource]:
                await self._store.wait_until_writable()
                key = next(iter(self._dirty[group_resource]))
                if key in self._services and not self._services[key].load_entries(self._store):
                    await yield_to_loop()
                    continue
                del self._dirty[group_resource][key]
                try:
                    await (self._refresh_endpoints(key) if group_resource == ENDPOINTS else self._refresh_slices(key))
                except BaseException:
                    self._dirty[group_resource][key] = None
                    raise

    async def _refresh_endpoints(self, key: str) -> None:
        service_state = self._services.get(key)
        if service_state is None:
            self._service_uids.pop(key, None)
            await self._delete_object(ENDPOINTS, key)
            return
        uid = service_state.service["metadata"]["uid"]
        if self._service_uids.get(key, uid) != uid:  # The Service was recreated, so recreate its Endpoints.
            await self._delete_object(ENDPOINTS, key)
        self._service_uids[key] = uid
        await self._store_object(
            service_state, ENDPOINTS, key, build_endpoints(service_state.service, service_state.list_entries())
        )

    async def _refresh_slices(self, key: str) -> None:
        service_state = self._services.get(key)
        existing = {
            old_key: stored.get_object()
            for old_key in sorted(self._slices.get(key, ()))
            if (stored := self._store.get(ENDPOINT_SLICES, old_key)) is not None
            and stored.labels.get(SERVICE_LABEL) == key.partition("/")[2]
        }
        slices = self._build_slices(service_state) if service_state else []
        desired = {f"{obj['metadata']['namespace']}/{obj['metadata']['name']}": obj for obj in slices}
        for stale in (old_key for old_key in existing if old_key not in desired):
            await self._delete_object(ENDPOINT_SLICES, stale)
        self._slices[key] = set(desired)
        if not desired:
            del self._slices[key]
        if service_state is not None:
            for slice_key, obj in desired.items():
                stored = self._store.get(ENDPOINT_SLICES, slice_key)
                if stored is not None and service_state.service["metadata"]["uid"] not in stored.owners:
                    await self._delete_object(ENDPOINT_SLICES, slice_key)
                await self._store_object(service_state, ENDPOINT_SLICES, slice_key, obj)

    def _build_slices(self, state: ServiceState) -> list[JsonObject]:
        entries = state.list_entries()
        return build_numbered_slices(state.service, entries, lambda name: f"{state.namespace}/{name}" in self._services)

    @contextmanager
    def _mark_own_writes(self) -> Iterator[None]:
        """Make `_on_endpoints_changed` ignore the writes that are made inside this context.

        A flag is sufficient because stores that support rollback apply writes synchronously.
        """
        self._writing = True
        try:
            yield
        finally:
            self._writing = False

    async def _delete_object(self, group_resource: GroupResource, key: str) -> None:
        if self._store.get(group_resource, key) is not None:
            with suppress(KeyNotFoundError), self._mark_own_writes():
                await self._store.delete(group_resource, key, lambda _: None)

    async def _store_object(
        self, service_state: ServiceState, group_resource: GroupResource, key: str, obj: JsonObject
    ) -> None:
        metadata = obj["metadata"]
        # Use the Service's timestamp so that the result does not depend on when it was first read.
        metadata["creationTimestamp"] = service_state.service["metadata"]["creationTimestamp"]
        stored = self._store.get(group_resource, key)
        if stored is None:
            metadata["uid"] = self._ids.generate_uid()
            with suppress(KeyExistsError), self._mark_own_writes():  # Another server may create it first.
                await self._store.create(group_resource, key, obj)
            return
        old = stored.get_object()
        preserved = ("uid", "generation", "resourceVersion")
        metadata.update({name: old["metadata"][name] for name in preserved if name in old["metadata"]})
        if obj == old:
            return
        if "generation" in metadata and {**obj, "metadata": None} != {**old, "metadata": None}:
            metadata["generation"] += 1
        with suppress(KeyNotFoundError), self._mark_own_writes():
            await self._store.update(
                group_resource, key, lambda current: obj if current.revision == stored.revision else None
            )


def _get_pod_port(node: JsonObject) -> int | None:
    port: int | None = get_nested(node, "status.daemonEndpoints.kubeletEndpoint.Port")
    return port


def _get_pod_port_of_release(node: JsonObject) -> int | None:
    return _get_pod_port(node) if has_released_kubelet(node) else None


def _with_port(entry: PodEndpoint, port: int) -> PodEndpoint:
    ports = tuple((name, port, protocol, app_protocol) for name, _, protocol, app_protocol in entry.ports)
    return replace(entry, ports=ports)
