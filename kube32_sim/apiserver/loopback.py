"""An in-process `client.Client` for controllers and kubelets that calls the registry without HTTP.

Input is decoded like a request body. Errors and watch termination behave as they do over HTTP.
"""

from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager, nullcontext
from dataclasses import replace
from functools import partial
from typing import Any

import orjson

from kube32_sim.apimachinery import errors, group_resources
from kube32_sim.apimachinery.clock.base import get_tracking_clock
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.apimachinery.field_selectors import compile_field_selector
from kube32_sim.apimachinery.options import parse_delete_options, parse_resource_version
from kube32_sim.apimachinery.resources import ResourceType
from kube32_sim.apimachinery.selectors import parse_label_selector
from kube32_sim.apimachinery.serializer import decode, field_validation
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.users import ADMIN, User
from kube32_sim.apis import conversion
from kube32_sim.apis.apiextensions.decoding import decode_custom_resource
from kube32_sim.apiserver.admission.request import UPDATE
from kube32_sim.apiserver.endpoints import bodies
from kube32_sim.apiserver.endpoints.patch import Patcher
from kube32_sim.apiserver.endpoints.reviews import handle_review
from kube32_sim.apiserver.registry import subresources
from kube32_sim.apiserver.registry.deletion import build_success_status
from kube32_sim.apiserver.registry.dynamic_admission import DynamicAdmission
from kube32_sim.apiserver.registry.interfaces import WriteRequest, WriteResult
from kube32_sim.apiserver.registry.lists import WatchConverter, build_selection, convert_page, convert_stored, list_page
from kube32_sim.apiserver.registry.own_events import OwnEventWriter
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.registry.tokens import BearerTokenAuthenticator
from kube32_sim.client import EVENTS, PATCHES, EventClient, HeartbeatClient, ListResult, Resource, WatchEvent
from kube32_sim.storage.interface import CompactedError, HeartbeatWriter
from kube32_sim.storage.objects import Heartbeat, StoredObject
from kube32_sim.storage.skipped_writes import SkippedWrites
from kube32_sim.storage.watch import PassthroughEncoder, Selection, WatchBroadcaster


class AdmissionAwareHeartbeatWriter:
    """A `HeartbeatWriter` that declines writes matched by a webhook or policy, so that they go through admission."""

    __slots__ = ("_dynamic", "_resource_type", "_writer", "revision")

    def __init__(self, writer: HeartbeatWriter, resource_type: ResourceType, dynamic: DynamicAdmission) -> None:
        self._writer = writer
        self._resource_type = resource_type
        self._dynamic = dynamic
        self.revision = writer.revision

    def _needs_admission(self) -> bool:
        if not self._dynamic.is_active:
            return False
        subresource = "status" if self._resource_type.get_subresource("status") is not None else ""
        return self._dynamic.handles(self._resource_type, subresource, UPDATE)

    def can_beat(self) -> bool:
        return not self._needs_admission() and self._writer.can_beat()

    def beat(self, timestamp: str) -> bool:
        if self._needs_admission():
            return False
        written = self._writer.beat(timestamp)
        self.revision = self._writer.revision
        return written


WarningHandler = Callable[[ResourceType, str, Iterable[str]], None]
"""Receives the type and the name, if known, of a written object, and the API's warnings about it."""


def _parse_selection(resource_type: ResourceType, namespace: str, labels: str, fields: str) -> Selection:
    return build_selection(
        resource_type, namespace, parse_label_selector(labels), compile_field_selector(fields, resource_type)
    )


class LocalClient(EventClient, HeartbeatClient):
    """In-process API client. Writes go through admission as `user`, but authorization is skipped.

    Results are private copies. With `shared_results`, they share their contents with the store instead, like the
    objects in an informer's cache, and must not be modified.
    """

    def __init__(
        self,
        registry: Registry,
        broadcaster: WatchBroadcaster,
        user: User = ADMIN,
        field_manager: str = "kube32-sim",
        *,
        strict: bool = False,
        shared_results: bool = False,
        warn: WarningHandler | None = None,
    ) -> None:
        self._warn = warn
        self._registry = registry
        self._broadcaster = broadcaster
        self._user = user
        self._strict = strict
        self._shared_results = shared_results
        self._field_manager = field_manager
        self._event_writer = OwnEventWriter(registry)
        self._dry_run = False

    def with_identity(
        self,
        field_manager: str,
        user: User | None = None,
        *,
        strict: bool = False,
        shared_results: bool = False,
        warn: WarningHandler | None = None,
    ) -> LocalClient:
        """Return a client with a different field manager and, if `user` is given, a different user.

        `strict` (see `WriteRequest`), `shared_results` and `warn` are not inherited from this client.
        """
        client = LocalClient(
            self._registry,
            self._broadcaster,
            user or self._user,
            field_manager,
            strict=strict,
            shared_results=shared_results,
            warn=warn,
        )
        # Every kubelet has its own client and writes few Events, so the writer's cache only helps if they share it.
        client._event_writer = self._event_writer
        return client

    def with_dry_run(self) -> LocalClient:
        """Return a client whose writes are admitted and validated, but not stored."""
        client = self.with_identity(self._field_manager)
        client._dry_run = True
        return client

    def _resolve_type(self, resource: Resource, verb: str = "") -> ResourceType:
        """Look up a resource type. Raise 404 if it is unknown, or 405 if it is virtual and lacks `verb`."""
        resource_type = self._registry.table.get_by_path(resource.group, resource.version, resource.plural)
        if resource_type is None:
            raise errors.path_not_found()
        if verb and not resource_type.is_stored and verb not in resource_type.verbs:
            raise errors.method_not_allowed()
        return resource_type

    def _build_request(
        self, resource_type: ResourceType, namespace: str, name: str, subresource: str = ""
    ) -> WriteRequest:
        scope = namespace if resource_type.namespaced else ""
        request = WriteRequest(
            resource_type,
            scope,
            name,
            subresource,
            dry_run=self._dry_run,
            user=self._user,
            manager=self._field_manager,
            strict=self._strict,
        )
        self._flush_heartbeats(resource_type, scope, name)
        return request if self._warn is None else request._replace(warn=partial(self._warn, resource_type, name))

    def _flush_heartbeats(self, resource_type: ResourceType, namespace: str = "", name: str = "") -> None:
        """Write the deferred heartbeats that a request could see, or that must precede it."""
        deferred = self._registry.clock.deferred_writes
        if not deferred:
            return
        resource = resource_type.group_resource
        if resource in (group_resources.NODES, group_resources.LEASES):
            deferred.flush(name)
        elif resource == group_resources.PODS:
            # The scheduler takes a board's heartbeat as a report on all earlier changes to its pods.
            pod = self._registry.store.get(resource, f"{namespace}/{name}")
            if pod is not None and (node := pod.get_field_value("spec.nodeName")):
                deferred.flush(node)
        elif not resource_type.is_stored or resource_type.group == "admissionregistration.k8s.io":
            deferred.flush()  # A snapshot shows every heartbeat, and a new policy could reject them.

    async def _prepare_read(self, resource_type: ResourceType) -> None:
        clock = self._registry.clock
        # A task that the clock tracks would wait for itself. No controller or kubelet reads the counts of Events.
        if (
            clock.deferred_writes
            and resource_type.group_resource == group_resources.EVENTS
            and get_tracking_clock() is not clock
        ):
            await clock.wait_until_idle()
        await self._registry.ensure_fresh(resource_type)

    @staticmethod
    def _to_version(resource_type: ResourceType, obj: JsonObject) -> JsonObject:
        """Convert a stored object to the requested version, with apiVersion and kind."""
        converted = conversion.from_storage_version(resource_type, obj)
        return {"kind": resource_type.kind, "apiVersion": resource_type.api_version, **converted}

    def _convert_stored_object(self, resource_type: ResourceType, stored: StoredObject) -> JsonObject:
        return self._to_version(resource_type, stored.get_object() if self._shared_results else stored.copy())

    def _convert_write_result(self, resource_type: ResourceType, result: WriteResult) -> JsonObject:
        if result.stored is not None:
            return self._convert_stored_object(resource_type, result.stored)
        return self._to_version(resource_type, orjson.loads(orjson.dumps(result.get_object())))

    @staticmethod
    def _decode(resource_type: ResourceType, obj: JsonObject) -> JsonObject:
        """Decode a versioned object and convert it to the storage version."""
        content = {key: value for key, value in obj.items() if key not in ("apiVersion", "kind")}
        if not resource_type.schema:
            return conversion.to_storage_version(
                resource_type, decode_custom_resource(content, resource_type.kind, resource_type)[0]
            )
        # As over HTTP, virtual resources are decoded strictly because an ignored field would go unnoticed.
        if not resource_type.is_stored and "update" in resource_type.verbs:
            return bodies.decode_body(orjson.dumps(content), "json", resource_type, field_validation.STRICT)[0]
        decoded, _ = decode.decode(
            content, resource_type.schema, resource_type.kind, resource_type.api_version, lenient=resource_type.lenient
        )
        resource_type.strategy.after_decode(decoded, content)
        return conversion.to_storage_version(resource_type, decoded)

    async def get(self, resource: Resource, namespace: str, name: str) -> JsonObject:
        resource_type = self._resolve_type(resource, "get")
        await self._prepare_read(resource_type)
        stored = self._registry.get(self._build_request(resource_type, namespace, name))
        if resource_type.converter is not None:
            stored = await convert_stored(resource_type, stored)
        return self._convert_stored_object(resource_type, stored)

    async def list(
        self,
        resource: Resource,
        namespace: str = "",
        *,
        label_selector: str = "",
        field_selector: str = "",
        at: str = "",
    ) -> ListResult:
        resource_type = self._resolve_type(resource, "list")
        await self._prepare_read(resource_type)
        selection = _parse_selection(resource_type, namespace, label_selector, field_selector)
        self._flush_heartbeats(resource_type)
        if not resource_type.is_stored:
            page = await self._registry.virtual.list_page(resource_type, selection)
        else:
            revision = parse_resource_version(at)
            await self._registry.wait_for_revision(revision)
            # Wait for a snapshot load. The state before it would lack pods that a kubelet's watch has already seen.
            await self._registry.store.wait_until_writable()
            page = list_page(self._registry.store, resource_type, selection, revision=revision)
        if resource_type.converter is not None:
            page = await convert_page(resource_type, selection, page)
        return ListResult(
            [self._convert_stored_object(resource_type, stored) for stored in page.items], str(page.revision)
        )

    @asynccontextmanager
    async def watch(
        self,
        resource: Resource,
        namespace: str = "",
        *,
        resource_version: str = "",
        label_selector: str = "",
        field_selector: str = "",
        heartbeats: bool = True,
    ) -> AsyncIterator[AsyncIterator[WatchEvent]]:
        resource_type = self._resolve_type(resource, "watch")
        selection = _parse_selection(resource_type, namespace, label_selector, field_selector)
        since = parse_resource_version(resource_version)
        await self._registry.wait_for_revision(since)
        await self._registry.ensure_fresh(resource_type)
        queue: deque[tuple[str, StoredObject] | None] = deque()
        signal = self._registry.clock.new_signal()

        def deliver(frames: Sequence[tuple[str, StoredObject] | None]) -> None:
            queue.extend(frames)
            signal.set()

        watcher = self._broadcaster.add_watcher(
            resource_type.group_resource,
            selection,
            PassthroughEncoder(),
            deliver,
            lambda: deliver([None]),
            heartbeats=heartbeats,
        )
        error_event: WatchEvent | None = None
        converter = None
        try:
            queue.extend(self._list_initial_events(resource_type, selection, since))
            if resource_type.converter is not None:
                converter = WatchConverter(self._registry.store, resource_type, selection, since)
        except CompactedError as error:
            error_event = WatchEvent(
                "ERROR", errors.resource_version_too_old(error.requested, error.oldest).to_status()
            )
        watcher.go_live()

        async def iter_events() -> AsyncIterator[WatchEvent]:
            if error_event is not None:
                yield error_event
                return
            while True:
                while queue:
                    entry = queue.popleft()
                    if entry is None:
                        return
                    if converter is not None:
                        try:
                            entry = await converter.convert(*entry)
                        except errors.ApiError as error:
                            yield WatchEvent("ERROR", error.to_status())
                            return
                    if entry is not None:
                        kind, stored = entry
                        yield WatchEvent(kind, self._convert_stored_object(resource_type, stored), stored.get_object)
                await signal.wait()

        sees_routine_writes = heartbeats and resource_type.group_resource in group_resources.WRITTEN_ROUTINELY
        try:
            with self._registry.clock.deferred_writes.forbid() if sees_routine_writes else nullcontext():
                yield iter_events()
        finally:
            watcher.stop()

    def _list_initial_events(
        self, resource_type: ResourceType, selection: Selection, since: int | None
    ) -> Sequence[tuple[str, StoredObject]]:
        store = self._registry.store
        if not since:
            return [("ADDED", stored) for stored in list_page(store, resource_type, selection).items]
        transitions = (
            selection.translate_event(event)
            for event in self._registry.list_events_since(resource_type.group_resource, since)
        )
        return [step for step in transitions if step is not None]

    async def create(
        self, resource: Resource, namespace: str, obj: JsonObject, *, subresource: str = "", name: str = ""
    ) -> JsonObject:
        resource_type = self._resolve_type(resource, "" if subresource else "create")
        request = self._build_request(resource_type, namespace, name, subresource)
        if subresource:
            return await subresources.create(self._registry, request, obj)
        decoded = self._decode(resource_type, obj)
        if not resource_type.is_stored and "get" in resource_type.verbs:
            return self._convert_write_result(resource_type, await self._registry.virtual.create(request, decoded))
        if not resource_type.is_stored:
            registry = self._registry
            tokens = BearerTokenAuthenticator(None, registry.clock.now, registry.lookup, registry.signing_key)
            response = await handle_review(registry, request, decoded, self._user, tokens)
            copy: JsonObject = orjson.loads(orjson.dumps(response))
            return copy
        return self._convert_write_result(resource_type, await self._registry.create(request, decoded))

    async def create_event(self, event: JsonObject) -> None:
        resource_type = self._resolve_type(EVENTS)
        request = self._build_request(resource_type, event["metadata"]["namespace"], event["metadata"]["name"])
        del event["apiVersion"], event["kind"]
        await self._event_writer.create(request, event)

    async def repeat_event(self, namespace: str, name: str, fields: JsonObject, time: float) -> None:
        request = self._build_request(self._resolve_type(EVENTS), namespace, name)._replace(time=format_rfc3339(time))
        await self._event_writer.repeat(request, fields)

    async def update(self, resource: Resource, namespace: str, obj: JsonObject, *, subresource: str = "") -> JsonObject:
        resource_type = self._resolve_type(resource, "update")
        request = self._build_request(resource_type, namespace, obj["metadata"]["name"], subresource)
        if not resource_type.is_stored and not subresource:
            return await self._update_virtual(request, self._decode(resource_type, obj))
        if subresource in ("", "status"):
            return self._convert_write_result(
                resource_type, await self._registry.update(request, self._decode(resource_type, obj))
            )
        # The registry modifies its input, parts of which may be shared with the store.
        return await subresources.update(self._registry, request, orjson.loads(orjson.dumps(obj)))

    async def _update_virtual(self, request: WriteRequest, obj: JsonObject) -> JsonObject:
        response: JsonObject = orjson.loads(orjson.dumps(await self._registry.virtual.update(request, obj)))
        return response

    def note_skipped_writes(self, writes: SkippedWrites) -> None:
        self._registry.store.note_skipped_writes(writes)

    def heartbeat_writer(
        self, resource: Resource, namespace: str, name: str, version: str, heartbeat: Heartbeat
    ) -> HeartbeatWriter | None:
        registry = self._registry
        resource_type = self._resolve_type(resource)
        request = self._build_request(resource_type, namespace, name)
        stored = registry.store.get(resource_type.group_resource, request.key)
        entries = stored.get_object()["metadata"].get("managedFields") if stored is not None else None
        if heartbeat.occurrences and entries and entries[-1]["manager"] != self._field_manager:
            return None  # another manager wrote last, so managedFields must be reordered
        writer = registry.store.create_heartbeat_writer(
            resource_type.group_resource, request.key, int(version), heartbeat
        )
        return (
            None if writer is None else AdmissionAwareHeartbeatWriter(writer, resource_type, registry.dynamic_admission)
        )

    async def patch(
        self,
        resource: Resource,
        namespace: str,
        name: str,
        patch: JsonObject,
        *,
        subresource: str = "",
        kind: str = "merge",
        validation: str = field_validation.IGNORE,
    ) -> JsonObject:
        resource_type = self._resolve_type(resource, "patch")
        request = self._build_request(resource_type, namespace, name, subresource)
        if not resource_type.is_stored and not subresource:
            virtual_patcher = Patcher(orjson.dumps(patch), PATCHES[kind], resource_type)
            current = self._registry.get(request).get_object()
            return await self._update_virtual(request, virtual_patcher.apply(current, field_validation.STRICT)[0])
        sub = resource_type.get_subresource(subresource)
        scale = bodies.build_body_type(sub.group, sub.version, sub.kind) if sub and sub.kind == "Scale" else None
        patcher = Patcher(orjson.dumps(patch), PATCHES[kind], scale or resource_type)

        def apply_patch(current: JsonObject) -> JsonObject:
            return patcher.apply(current, validation, subresource)[0]

        if scale is not None:
            return await subresources.put_scale(self._registry, request, apply_patch)
        result = await self._registry.patch(
            request,
            lambda current: conversion.to_storage_version(
                resource_type, apply_patch(conversion.from_storage_version(resource_type, current))
            ),
        )
        return self._convert_write_result(resource_type, result)

    async def delete(
        self, resource: Resource, namespace: str, name: str, *, options: Mapping[str, Any] | None = None
    ) -> JsonObject:
        resource_type = self._resolve_type(resource)
        delete_options = parse_delete_options({}, dict(options) if options is not None else None)
        if self._dry_run:
            delete_options = replace(delete_options, dry_run=True)
        backend = self._registry if resource_type.is_stored else self._registry.virtual
        result = await backend.delete(self._build_request(resource_type, namespace, name), delete_options)
        if result.removed and not resource_type.strategy.returns_deleted_object:
            return build_success_status(resource_type, name, result.get_object())
        return self._convert_write_result(resource_type, result)
