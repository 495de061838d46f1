"""Handle resource requests: parse the options and body, call the registry and format the response."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from functools import cached_property

import orjson
from aiohttp import HttpVersion11, hdrs, web
from multidict import CIMultiDict

from kube32_sim.apimachinery import errors, options, paths
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.redaction import REDACTED, redact_error_values
from kube32_sim.apimachinery.remote_command import RemoteCommands
from kube32_sim.apimachinery.resources import ResourceType, Subresource
from kube32_sim.apimachinery.serializer import negotiation
from kube32_sim.apimachinery.serializer.field_validation import STRICT
from kube32_sim.apimachinery.serializer.negotiation import NegotiatedFormat
from kube32_sim.apimachinery.tables import parse_include_policy
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.caches import MAX_ENTRIES, MAX_KEY_LENGTH
from kube32_sim.apimachinery.util.offload import LARGE_INPUT_BYTES, run_step
from kube32_sim.apis import conversion
from kube32_sim.apis.printers import get_columns
from kube32_sim.apiserver.admission.plugins.lifecycle import check_namespace
from kube32_sim.apiserver.endpoints import board_requests, bodies, inline_modules, reviews, websockets
from kube32_sim.apiserver.endpoints.apply_configuration import ApplyConfiguration
from kube32_sim.apiserver.endpoints.formats import (
    JsonFormat,
    MetadataFormat,
    ResponseFormat,
    TableFormat,
    VersioningCodec,
)
from kube32_sim.apiserver.endpoints.kube32 import Kube32Handler
from kube32_sim.apiserver.endpoints.list_stream import send_list
from kube32_sim.apiserver.endpoints.log_stream import serve_log
from kube32_sim.apiserver.endpoints.node_storage import NodeStorageHandler
from kube32_sim.apiserver.endpoints.patch import Patcher, select_patch_type
from kube32_sim.apiserver.endpoints.remote_command import RemoteCommandHandler
from kube32_sim.apiserver.endpoints.request_context import HandlerFunc, RequestContext, read_body
from kube32_sim.apiserver.endpoints.responses import JSON_HEADERS, EncodedResponse, build_response, encode_response
from kube32_sim.apiserver.endpoints.watch import StreamTracker, WatchOptions, WatchStream
from kube32_sim.apiserver.registry import connections, subresources
from kube32_sim.apiserver.registry.deletion import build_success_status
from kube32_sim.apiserver.registry.interfaces import WriteRequest, WriteResult
from kube32_sim.apiserver.registry.lists import build_selection, convert_page, convert_stored, list_page
from kube32_sim.apiserver.registry.registry import Registry
from kube32_sim.apiserver.registry.tokens import BearerTokenAuthenticator
from kube32_sim.storage.interface import CompactedError, StoreUnavailableError
from kube32_sim.storage.watch import Selection, WatchBroadcaster

READ_VERBS = frozenset(("get", "list", "watch"))

_ListCriteria = tuple[options.ListOptions, Selection]


def _check_patch_type(context: RequestContext) -> None:
    """Raise a 415 ApiError if a custom resource does not support the request's type of patch."""
    select_patch_type(context.request.headers.get(hdrs.CONTENT_TYPE, ""), context.resource_type)


class ResourceHandler:
    """HTTP handler for all verbs of resources and subresources. `tokens` is used for TokenReviews."""

    def __init__(
        self,
        registry: Registry,
        broadcaster: WatchBroadcaster,
        streams: StreamTracker,
        commands: RemoteCommands,
        tokens: BearerTokenAuthenticator | None = None,
    ) -> None:
        self._registry = registry
        self._tokens = tokens or BearerTokenAuthenticator(
            None, registry.clock.now, registry.lookup, registry.signing_key
        )
        self._broadcaster = broadcaster
        self._codec = VersioningCodec(registry.table)
        self._strict_codec = VersioningCodec(
            registry.table, omits_managed_fields=True, unless_applied=registry.rules.manages_from_first_apply
        )
        self.streams = streams
        self._commands = commands
        self._remote_command_handler = RemoteCommandHandler(registry, broadcaster, streams, commands)
        self._node_storage_handler = NodeStorageHandler(registry)
        self._list_criteria: dict[tuple[ResourceType, str], _ListCriteria] = registry.table.create_cache(MAX_ENTRIES)
        self._verbs: dict[str, Callable[[RequestContext], Awaitable[web.StreamResponse]]] = {
            "get": self._get,
            "list": self._list,
            "watch": self._watch,
            "create": self._create,
            "update": self._update,
            "patch": self._patch,
            "delete": self._delete,
            "deletecollection": self._delete_collection,
        }

    def select_handler(self, endpoint: paths.Endpoint, target: paths.RequestTarget) -> HandlerFunc:
        """Return the handler for all requests to an endpoint."""
        resource_type = target.resource_type
        verb = endpoint.verb
        if paths.is_board_upload(resource_type, endpoint):
            return lambda context, accept: board_requests.handle_upload(self._registry, context)
        if resource_type.unlisted or endpoint.subresource in ("activate", "data"):
            return lambda context, accept: self._kube32_handler(context)
        if target.subresource is not None:
            return self._handle_subresource
        handle_verb = self._verbs[verb]
        is_watch = verb == "watch"
        is_list = verb == "list"
        is_custom_patch = resource_type.custom is not None and verb == "patch"
        is_computed_write = verb not in READ_VERBS and resource_type.group_resource in self._registry.computed_resources

        def handle(context: RequestContext, accept: str) -> Awaitable[web.StreamResponse]:
            # These errors take precedence over an unacceptable response format or an invalid body.
            if is_custom_patch:
                _check_patch_type(context)
            if is_computed_write:
                self._registry.reject_if_computed(resource_type, verb)
            context.accepted = negotiation.negotiate(accept, resource_type, watch=is_watch, collection=is_list)
            return handle_verb(context)

        return handle

    @cached_property
    def _kube32_handler(self) -> Callable[[RequestContext], Awaitable[web.Response]]:
        return Kube32Handler(self._registry)

    async def wait_for_durable_response(self, context: RequestContext, response: web.StreamResponse) -> bool:
        """Wait until all state that a response exposes is durable, and return whether the response can be sent.

        If that state was rolled back, return False for a read, which must be retried, and raise StoreUnavailableError
        for a write. If the response has already been streamed, return True immediately.
        """
        if response.prepared:
            return True
        revision = context.observed_revision or self._registry.store.revision
        if context.info.verb in READ_VERBS:
            return await self._wait_until_durable(revision)
        await self._registry.store.wait_until_durable(revision)
        return True

    async def wait_for_durable_error(self, context: RequestContext, error: ApiError) -> bool:
        """Wait until the store state that caused a read to fail is durable.

        Return False if that state was rolled back and the read must be retried. For writes and StoreUnavailableError,
        return True immediately.
        """
        if context.info.verb not in READ_VERBS or isinstance(error, StoreUnavailableError):
            return True
        return await self._wait_until_durable(self._registry.store.revision)

    async def _wait_until_durable(self, revision: int) -> bool:
        """Wait until a revision is durable. Return False if it was rolled back."""
        try:
            await self._registry.store.wait_until_durable(revision)
        except StoreUnavailableError:
            return False
        return True

    def _select_codec(self, context: RequestContext) -> VersioningCodec:
        return context.codec or (self._strict_codec if context.strict else self._codec)

    def _select_format(self, context: RequestContext, *, is_list: bool) -> ResponseFormat:
        accepted = context.accepted
        codec = self._select_codec(context)
        if accepted.form == "object":
            return JsonFormat(codec)
        if accepted.form == "table":
            include = parse_include_policy((context.query.get("includeObject") or ("",))[0])
            upper_case = context.strict and context.resource_type.group != "kube32.io"  # unknown for kube32's own kinds
            return TableFormat(codec, self._registry.clock, include, accepted.version, upper_case=upper_case)
        negotiation.check_transform(accepted, context.resource_type, is_list=is_list)
        return MetadataFormat(codec, accepted.version)

    def _respond(
        self, accepted: NegotiatedFormat, body: bytes, status: int = 200, warnings: Sequence[str] = ()
    ) -> web.Response:
        return build_response(body, status, accepted.content_type, warnings)

    def _respond_with_result(self, context: RequestContext, result: WriteResult) -> web.Response:
        response_format = self._select_format(context, is_list=False)
        status = 201 if result.created else 200
        if result.stored is not None:
            body = response_format.encode_object(context.resource_type, result.stored)
        else:
            body = response_format.encode_unstored(context.resource_type, result.get_object())
        return build_response(body, status, context.accepted.content_type, context.warnings)

    def _respond_with_object(
        self, context: RequestContext, obj: JsonObject, status: int = 200, warnings: Sequence[str] = ()
    ) -> web.Response:
        """Respond with an object of any kind. A Status is never converted to a Table or to metadata."""
        if context.accepted.form == "object" or obj["kind"] == "Status":
            return self._respond(context.accepted, orjson.dumps(obj), status, warnings)
        group, _, version = obj["apiVersion"].rpartition("/")
        resource_type = replace(
            bodies.build_body_type(group, version, obj["kind"]), columns=get_columns(group, obj["kind"])
        )
        body = self._select_format(context, is_list=False).encode_unstored(resource_type, obj)
        return self._respond(context.accepted, body, status, warnings)

    async def _get(self, context: RequestContext) -> web.StreamResponse:
        await self._registry.wait_for_revision(options.parse_get_options(context.query))
        context.stale_reason = await self._registry.ensure_fresh(context.resource_type) or context.stale_reason
        stored = self._registry.get(context.to_write_request())
        response_format = self._select_format(context, is_list=False)
        context.observed_revision = stored.revision
        if context.resource_type.converter is not None:
            stored = await convert_stored(context.resource_type, stored)
        if inline_modules.is_board_reading_pods(context):
            stored = inline_modules.restore_module(self._registry, context, stored)
        body = response_format.encode_object(context.resource_type, stored)
        if context.accepted is negotiation.DEFAULT_FORMAT:
            return web.Response(body=body, headers=CIMultiDict(JSON_HEADERS))
        return self._respond(context.accepted, body)

    def _parse_list_criteria(self, context: RequestContext) -> _ListCriteria:
        """Return what a list or deletecollection selects. Results are cached, because boards poll the same URL."""
        resource_type = context.resource_type
        url = context.request.rel_url.raw_path_qs
        criteria = self._list_criteria.get((resource_type, url))
        if criteria is None:
            opts = options.parse_list_options(context.query, resource_type)
            criteria = opts, build_selection(resource_type, context.info.namespace, opts.labels, opts.fields)
            if len(url) <= MAX_KEY_LENGTH:
                self._list_criteria[resource_type, url] = criteria
        return criteria

    async def _list(self, context: RequestContext) -> web.StreamResponse:
        opts, selection = self._parse_list_criteria(context)
        response_format = self._select_format(context, is_list=True)
        version = opts.resource_version
        await self._registry.wait_for_revision(version)
        exact = opts.match == "Exact" or (version and opts.limit and not opts.match)
        context.stale_reason = await self._registry.ensure_fresh(context.resource_type) or context.stale_reason
        if not context.resource_type.is_stored:
            page = await self._registry.virtual.list_page(context.resource_type, selection, opts.continue_)
            return self._respond(context.accepted, response_format.encode_list(context.resource_type, page))
        page = list_page(
            self._registry.store,
            context.resource_type,
            selection,
            revision=version if exact else max(version or 0, self._registry.store.listable_revision),
            limit=0 if version == 0 and not opts.continue_ else opts.limit,
            continue_token=opts.continue_,
            check_revision=self._registry.check_listable,
        )
        context.observed_revision = page.revision
        if not await self._wait_until_durable(page.revision):  # wait now: a streamed response cannot be retried
            return await self._list(context)
        if context.resource_type.converter is not None:
            page = await convert_page(context.resource_type, selection, page)
        if inline_modules.is_board_reading_pods(context):
            page = inline_modules.restore_modules(self._registry, context, page)
        if board_requests.is_list_chunked(context, page):
            response = self._respond(context.accepted, response_format.encode_list(context.resource_type, page))
            await encode_response(context.request, response)
            return board_requests.ChunkedResponse(response)
        headers = context.build_stream_headers()
        return await send_list(context.request, headers, context.accepted, response_format, context.resource_type, page)

    async def _watch(self, context: RequestContext) -> web.StreamResponse:
        resource_type = context.resource_type
        name = context.info.name
        opts = options.parse_list_options(context.query, resource_type, watch=True, name=name)
        response_format = self._select_format(context, is_list=False)
        version = opts.resource_version
        initial = opts.send_initial_events
        resumes_earlier_cluster = version and not initial and self._registry.store.is_foreign(version)
        if not resumes_earlier_cluster:  # That gets a 410 below, even if its revision is ahead of ours.
            await self._registry.wait_for_revision(version)
        context.stale_reason = await self._registry.ensure_fresh(resource_type) or context.stale_reason
        if initial is not None:
            since, send_initial = (None, True) if initial else (version or None, False)
        else:
            since = version or None
            send_initial = True
        self.streams.admit()
        timeout = opts.timeout_seconds or self.streams.choose_default_timeout()
        bookmarks = opts.allow_bookmarks and not self._registry.is_watched_in_etcd(resource_type.group_resource)
        watch_options = WatchOptions(since, send_initial, bool(initial and opts.allow_bookmarks), bookmarks, timeout)
        selection = build_selection(resource_type, context.info.namespace, opts.labels, opts.fields)
        protobuf = context.accepted.encoding == "protobuf"
        upgrade = websockets.is_requested(context)
        stream_factory = context.stream or WatchStream
        stream = stream_factory(
            context.request,
            self._registry,
            self._broadcaster,
            resource_type,
            selection,
            response_format,
            watch_options,
            protobuf,
            upgrade,
        )
        stream.user = context.user
        context.watch = stream
        context.register_stream(stream)
        response: web.StreamResponse
        if upgrade:
            # A watch has no subprotocols. As in upstream, the one that the client offers is confirmed anyway.
            protocol = next(iter(websockets.list_protocols(context.request)), "")
            response = websockets.OutputWebSocket(context, protocol)
        else:
            context.stream_headers["Content-Type"] = negotiation.get_watch_content_type(context.accepted)
            response = web.StreamResponse(headers=context.build_stream_headers())
            if context.request.version >= HttpVersion11:
                response.enable_chunked_encoding()
        try:
            await stream.run(response, self.streams)
        except CompactedError as error:
            if not upgrade:
                return EncodedResponse(body=stream.encode_expired_event(error), headers=context.stream_headers)
            await response.prepare(context.request)
            await response.write(stream.encode_expired_event(error))
        return response

    def _get_body_encoding(self, request: web.BaseRequest, *, protobuf: bool = True) -> str:
        if self._registry.rules.assumes_json and board_requests.is_body_unlabeled(request):
            return "json"
        return negotiation.get_body_encoding(request.headers.get(hdrs.CONTENT_TYPE, ""), protobuf=protobuf)

    async def _decode_body(
        self, context: RequestContext, validation: str, resource_type: ResourceType | None = None
    ) -> tuple[JsonObject, list[str]]:
        data = await read_body(context.request)
        kind = self._get_body_encoding(context.request, protobuf=not context.resource_type.unstructured)
        if not context.resource_type.is_stored and "update" in context.resource_type.verbs:
            validation = STRICT  # nothing is stored, so an ignored field would go unnoticed
        context.input_size = len(data)
        obj, warnings = await run_step(
            bodies.decode_body, data, kind, resource_type or context.resource_type, validation, size=len(data)
        )
        context.warnings.extend(warnings)
        return obj, warnings

    async def _create(self, context: RequestContext) -> web.StreamResponse:
        opts = options.parse_create_options(context.query)
        obj, _ = await self._decode_body(context, opts.field_validation)
        if not context.resource_type.is_stored:
            return await self._create_virtual(context, context.to_write_request(opts), obj)
        request = context.to_write_request(opts, name=obj.get("metadata", {}).get("name", ""))
        if context.resource_type.lenient:
            result = await board_requests.create(self._registry, request, obj)
        else:
            result = await self._registry.create(request, conversion.to_storage_version(context.resource_type, obj))
        return self._respond_with_result(context, result)

    async def _create_virtual(self, context: RequestContext, request: WriteRequest, obj: JsonObject) -> web.Response:
        if "get" in context.resource_type.verbs:
            return self._respond_with_result(context, await self._registry.virtual.create(request, obj))
        review = await reviews.handle_review(self._registry, request, obj, context.user, self._tokens)
        return self._respond_with_object(context, review, 201, context.warnings)

    async def _update(self, context: RequestContext) -> web.StreamResponse:
        opts = options.parse_update_options(context.query)
        obj, warnings = await self._decode_body(context, opts.field_validation)
        request = context.to_write_request(opts)
        if not context.resource_type.is_stored:
            updated = await self._registry.virtual.update(request, obj)
            return self._respond_with_object(context, updated, 200, list(dict.fromkeys([*warnings, *context.warnings])))
        if context.resource_type.lenient:
            result = await board_requests.update(self._registry, request, obj)
        else:
            result = await self._registry.update(request, conversion.to_storage_version(context.resource_type, obj))
        return self._respond_with_result(context, result)

    async def _patch(self, context: RequestContext) -> web.StreamResponse:
        patcher, opts = await self._read_patch(context, context.resource_type)
        if not context.resource_type.is_stored:
            return await self._patch_virtual(context, patcher, opts)
        if isinstance(patcher, ApplyConfiguration):
            result = await self._registry.apply(context.to_write_request(opts), patcher, force=opts.force)
            return self._respond_with_result(context, result)
        request = context.to_write_request(opts)
        if patcher.may_expose_secrets:
            request = request._replace(warn=lambda warnings: context.warnings.extend(REDACTED for _ in warnings))
        if context.resource_type.lenient:
            request = board_requests.route_node_status_patch(self._registry, request, patcher.data)

        def apply_patch(current: JsonObject) -> JsonObject:
            versioned = self._select_codec(context).to_versioned(context.resource_type, current)
            obj, patch_warnings = patcher.apply(versioned, opts.field_validation, request.subresource)
            context.warnings.extend(patch_warnings)
            return conversion.to_storage_version(context.resource_type, obj)

        try:
            result = await self._registry.patch(request, apply_patch)
        except ApiError as error:
            raise (redact_error_values(error) if patcher.may_expose_secrets else error) from None
        return self._respond_with_result(context, result)

    async def _patch_virtual(
        self, context: RequestContext, patcher: Patcher | ApplyConfiguration, opts: options.WriteOptions
    ) -> web.StreamResponse:
        if isinstance(patcher, ApplyConfiguration):
            raise errors.unsupported_media_type(
                f"server-side apply of {context.resource_type.plural} is not supported: use PUT"
            )
        request = context.to_write_request(opts)
        obj, warnings = await run_step(
            patcher.apply, self._registry.get(request).get_object(), STRICT, size=request.size
        )
        updated = await self._registry.virtual.update(request, obj)
        return self._respond_with_object(context, updated, 200, list(dict.fromkeys([*warnings, *context.warnings])))

    async def _read_patch(
        self, context: RequestContext, resource_type: ResourceType
    ) -> tuple[Patcher | ApplyConfiguration, options.WriteOptions]:
        data = await read_body(context.request)
        media_type = board_requests.get_patch_content_type(context, data, self._registry.rules)
        patcher = Patcher(data, media_type, resource_type)
        # A few copy operations can produce a large object.
        context.input_size = LARGE_INPUT_BYTES if patcher.kind == "json" and b'"copy"' in data else len(data)
        if patcher.kind != "apply":
            return patcher, options.parse_patch_options(context.query)
        opts = options.parse_patch_options(context.query, apply=True)
        return await run_step(ApplyConfiguration, data, resource_type, opts.field_validation, size=len(data)), opts

    async def _read_delete_options(self, context: RequestContext) -> options.DeleteOptions:
        data = await read_body(context.request)
        if not data:
            return options.parse_delete_options(context.query)
        kind = self._get_body_encoding(context.request)
        return options.parse_delete_options(
            context.query, await run_step(bodies.decode_untyped, data, kind, size=len(data))
        )

    async def _delete(self, context: RequestContext) -> web.StreamResponse:
        opts = await self._read_delete_options(context)
        backend = self._registry if context.resource_type.is_stored else self._registry.virtual
        result = await backend.delete(context.to_write_request(), opts)
        if not result.removed or context.resource_type.strategy.returns_deleted_object:
            response = self._respond_with_result(context, result)
            if not result.removed and opts.orphan_dependents is False:
                response.set_status(202)
            return response
        return self._respond_with_object(
            context,
            build_success_status(context.resource_type, context.info.name, result.get_object()),
            200,
            context.warnings,
        )

    async def _delete_collection(self, context: RequestContext) -> web.StreamResponse:
        resource_type = context.resource_type
        list_options, selection = self._parse_list_criteria(context)
        opts = await self._read_delete_options(context)
        response_format = self._select_format(context, is_list=True)
        await self._registry.store.wait_until_writable()  # A load may have started while the body was read.
        page = list_page(
            self._registry.store,
            resource_type,
            selection,
            limit=list_options.limit,
            continue_token=list_options.continue_,
            check_revision=self._registry.check_listable,
        )
        if resource_type.converter is not None:
            page = await convert_page(resource_type, selection, page)
        await self._registry.delete_collection(context.to_write_request(), page.items, opts)
        page = replace(page, revision=self._registry.store.revision)
        return self._respond(context.accepted, response_format.encode_list(resource_type, page), 200, context.warnings)

    async def _handle_subresource(self, context: RequestContext, accept: str) -> web.StreamResponse:
        name = context.info.subresource
        verb = context.info.verb
        if context.resource_type.custom is not None and verb == "patch":
            _check_patch_type(context)  # The scale subresource would otherwise accept a strategic merge patch.
        if name == "log":
            negotiation.check_log_accept(accept)
            return await serve_log(context, self._registry, self._broadcaster, self.streams)
        if name in ("exec", "attach", "portforward", "proxy"):
            await connections.admit(self._registry, context.to_write_request(), context.query)
            if name in ("exec", "attach"):
                return await self._remote_command_handler(context)
            if name == "portforward":
                from kube32_sim.apiserver.endpoints.port_forward import serve_port_forward

                return await serve_port_forward(
                    context, self._registry, self._broadcaster, self.streams, self._commands
                )
            if self._node_storage_handler.serves(context):
                return await self._node_storage_handler(context)
            raise await connections.build_proxy_error(self._registry, context.to_write_request())
        context.accepted = negotiation.negotiate(accept, context.resource_type, table=name in ("status", "scale"))
        if name == "scale":
            return await self._handle_scale(context)
        if verb == "create" and context.subresource is not None:
            return await self._post_subresource(context, context.subresource)
        return await self._verbs[verb](context)

    async def _post_subresource(self, context: RequestContext, sub: Subresource) -> web.StreamResponse:
        opts = options.parse_create_options(context.query)
        resource_type = bodies.get_subresource_body_type(context.resource_type, sub, await read_body(context.request))
        body, _ = await self._decode_body(context, opts.field_validation, resource_type)
        request = context.to_write_request(opts)
        if not context.resource_type.lenient and "NamespaceLifecycle" in self._registry.admission_config.plugins:
            check_namespace("create", {"metadata": {"name": request.name}}, self._registry.build_write_context(request))
        obj = await subresources.create(self._registry, request, body)
        return self._respond_with_object(context, obj, 201, context.warnings)

    async def _handle_scale(self, context: RequestContext) -> web.StreamResponse:
        sub = context.subresource
        if sub is None:
            raise errors.path_not_found()
        expected = bodies.build_body_type(sub.group, sub.version, sub.kind)
        if context.info.verb == "get":
            await self._registry.wait_for_revision(options.parse_get_options(context.query))
            obj = await subresources.get_scale(self._registry, context.to_write_request())
        elif context.info.verb == "update":
            opts = options.parse_update_options(context.query)
            body, _ = await self._decode_body(context, opts.field_validation, expected)
            obj = await subresources.update(self._registry, context.to_write_request(opts), body)
        else:
            patcher, opts = await self._read_patch(context, expected)
            obj = await subresources.patch_scale(self._registry, context.to_write_request(opts), patcher, opts)
        return self._respond_with_object(context, obj, 200, context.warnings)
