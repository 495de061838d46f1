"""Keep the API requests of external clients in memory, so that tests can assert on them and failures can cite them.

The log includes reads, and requests that were rejected before they reached the registry.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any

from aiohttp import hdrs, web
from aiohttp.abc import AbstractStreamWriter

from kube32_sim.apimachinery import paths
from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.paths import RequestInfo
from kube32_sim.apimachinery.remote_command import STREAM_SUBRESOURCES
from kube32_sim.apimachinery.resources import ResourceTable
from kube32_sim.apimachinery.serializer import field_validation, jsontext, negotiation, yamltext
from kube32_sim.apimachinery.util.warning_headers import parse_warning_headers
from kube32_sim.apimachinery.warning_log import build_warning_key, get_sending_node
from kube32_sim.apiserver.endpoints import bodies
from kube32_sim.apiserver.endpoints.request_context import BufferedRequest, sanitize_text
from kube32_sim.apiserver.endpoints.responses import BLANK_DATE
from kube32_sim.features.history.name_log import NameLog

MAX_REQUESTS = 100_000
MAX_BODY_BYTES = 64 << 20  # in total
BODY_WAIT_SECONDS = 0.25  # how long a request waits for its body before it is handled anyway
LATE_BODY_SECONDS = 10.0  # how long the rest of a body may take after the response


@dataclass(slots=True, kw_only=True)
class ClientRequest:
    """A request for an API resource that a client sent over HTTP.

    Attributes:
        verb: `get`, `list`, `watch`, `create`, `update`, `patch`, `delete` or `deletecollection`.
        resource: The plural name, such as `pods`.
        name: The object's name. For a create, this is the name in the body, or "" if the server generates it.
        uri: The path and the query.
        body: The request body as a JSON value, whatever its encoding was. None if it is empty or malformed, or if the
            client did not send all of it.
        code: The HTTP status code. None while the request is open, as a watch is, or if it got no response.
        message: Why the request was rejected, or "".
        warnings: The text of the response's Warning headers.
        time: Unix time on the cluster's clock at which the request arrived.
    """

    verb: str
    group: str
    resource: str
    subresource: str
    namespace: str
    name: str
    uri: str = field(repr=False)
    user_agent: str = field(repr=False)
    time: float = field(repr=False)
    body: Any = field(default=None, repr=False)
    code: int | None = None
    message: str = field(default="", repr=False)
    warnings: tuple[str, ...] = field(default=(), repr=False)

    def __str__(self) -> str:
        target = "/".join(filter(None, (self.resource, self.name, self.subresource)))
        return f"{self.verb} {target} in {self.namespace}" if self.namespace else f"{self.verb} {target}"


@dataclass(slots=True)
class _Entry:
    number: int
    request: ClientRequest
    size: int = 0
    is_body_late: bool = False  # The request was handled before all of its body had arrived, and still lacks it.


class RequestLog:
    """A bounded log of the requests for API resources, oldest first. Discovery and health checks are left out.

    Attributes:
        count: The number of requests that have arrived.
        dropped: The (verb, group, resource) of the requests that were discarded to stay within the limits.
        latest_activity: The last request that started or ended, apart from streams that stay open and Lease renewals.
        activity_count: Increases whenever `latest_activity` is set.
        in_progress: The number of such requests that have not been answered yet.
        logs_read: The namespace and name of each pod whose log the `logs` method has read, which needs no request.
    """

    def __init__(self, table: ResourceTable, clock: Clock, names: NameLog) -> None:
        self.count = 0
        self.dropped: set[tuple[str, str, str]] = set()
        self.latest_activity: ClientRequest | None = None
        self.activity_count = 0
        self.in_progress = 0
        self.logs_read: set[tuple[str, str]] = set()
        self._table = table
        self._clock = clock
        self._names = names
        self._entries: deque[_Entry] = deque()
        self._by_name: dict[str, dict[int, _Entry]] = {}  # and then by number
        self._unnamed: dict[int, _Entry] = {}  # the creates whose body has not been recorded, by number
        self._body_bytes = 0
        self._warnings: dict[str, str] = {}  # the first warning with each key
        self._open_requests: dict[AbstractStreamWriter, _Entry] = {}

    def list_requests(self, after: int = 0) -> list[ClientRequest]:
        """Return the requests that arrived after `count` had the value `after`."""
        return [entry.request for entry in self._entries if entry.number > after]

    def list_by_name(self, name: str) -> list[ClientRequest]:
        """Return the requests for the objects of any type that have this name."""
        return [entry.request for _, entry in sorted(self._by_name.get(name, {}).items())]

    def list_arriving(self) -> list[ClientRequest]:
        """Return the requests whose body is late, but may still arrive."""
        return [entry.request for entry in self._open_requests.values() if entry.is_body_late]

    def list_unnamed(self) -> list[ClientRequest]:
        """Return the creates whose name is unknown, because their body has not arrived."""
        return [entry.request for entry in self._unnamed.values() if entry.is_body_late]

    def clear(self) -> None:
        self._entries.clear()
        self._by_name.clear()
        self._unnamed.clear()
        self._body_bytes = 0
        self.dropped.clear()

    def add_warning(self, subject: str, text: str, *, node: str | None = None) -> None:
        """Keep a warning, unless there is one with the same text, or with another `node` in it."""
        if len(self._warnings) < MAX_REQUESTS:
            self._warnings.setdefault(build_warning_key(text, node), f"{subject}: {text}")

    def pop_warnings(self) -> list[str]:
        """Return and forget the distinct warnings that clients have received, each with its first request."""
        warnings = list(self._warnings.values())
        self._warnings.clear()
        return warnings

    async def handle(
        self, handler: Callable[[web.BaseRequest], Awaitable[web.StreamResponse]], request: BufferedRequest
    ) -> web.StreamResponse:
        """Pass a request to `handler`, and log it with its outcome.

        Many clients send a body apart from its headers, and the server may refuse a request or reset its connection
        without reading it. So the body is received first. If it takes too long, the request is handled anyway, and the
        rest is received after the response.
        """
        try:
            query = paths.parse_query(request.rel_url.raw_query_string)
            info = paths.parse(request.method, request.rel_url.raw_path, query)
        except ApiError:
            return await handler(request)
        if info.kind != "resource":
            return await handler(request)

        entry = self._append(request, info)
        is_stream = info.verb == "watch" or info.subresource in STREAM_SUBRESOURCES
        # Leader election and external kubelets renew Leases forever, whether or not they have work to do.
        is_activity = info.plural != "leases"
        is_awaited = is_activity and not is_stream
        if is_activity:
            self._note_activity(entry.request)
        self.in_progress += is_awaited
        with self._keep_open(entry, request):
            try:
                # Such a client sends its body only when the handler asks for it.
                is_expecting = request.headers.get(hdrs.EXPECT, "").lower() == "100-continue"
                await self._receive_body(entry, request, info, 0 if is_expecting else BODY_WAIT_SECONDS)
                response = await handler(request)
            finally:
                self.in_progress -= is_awaited
                if is_awaited:
                    self._note_activity(entry.request)
                self._record_body(entry, request, info)
            self._record_response(entry.request, response)
            if entry.is_body_late:  # aiohttp would discard the rest of the body.
                await _send_response(request, response)
                await self._receive_body(entry, request, info, LATE_BODY_SECONDS)
        return response

    @contextmanager
    def _keep_open(self, entry: _Entry, request: BufferedRequest) -> Iterator[None]:
        self._open_requests[request.writer] = entry
        try:
            yield
        finally:
            del self._open_requests[request.writer]

    def note_sent_warnings(self, writer: AbstractStreamWriter, header_values: Iterable[str]) -> None:
        """Record the warnings of a stream when it begins, because it may outlast the test that has opened it."""
        if (entry := self._open_requests.get(writer)) is not None:
            self._record_warnings(entry.request, header_values)

    def _note_activity(self, request: ClientRequest) -> None:
        self.latest_activity = request
        self.activity_count += 1

    def _append(self, request: web.BaseRequest, info: RequestInfo) -> _Entry:
        self.count += 1
        self._names.add((info.group, info.plural), info.namespace, info.name)
        client_request = ClientRequest(
            verb=info.verb,
            group=info.group,
            resource=info.plural,
            subresource=info.subresource,
            namespace=info.namespace,
            name=info.name,
            uri=request.rel_url.raw_path_qs,
            user_agent=sanitize_text(request.headers.get(hdrs.USER_AGENT, "")),
            time=self._clock.now(),
        )
        entry = _Entry(self.count, client_request)
        self._entries.append(entry)
        self._index(entry)
        if info.verb == "create" and not info.name:
            self._unnamed[entry.number] = entry
        while len(self._entries) > MAX_REQUESTS or self._body_bytes > MAX_BODY_BYTES:
            oldest = self._entries.popleft()
            self._unindex(oldest)
            self._body_bytes -= oldest.size
            self.dropped.add((oldest.request.verb, oldest.request.group, oldest.request.resource))
        return entry

    def _index(self, entry: _Entry) -> None:
        if entry.request.name:
            self._by_name.setdefault(entry.request.name, {})[entry.number] = entry

    def _unindex(self, entry: _Entry) -> None:
        self._unnamed.pop(entry.number, None)
        if name := entry.request.name:
            del self._by_name[name][entry.number]
            if not self._by_name[name]:
                del self._by_name[name]

    async def _receive_body(self, entry: _Entry, request: BufferedRequest, info: RequestInfo, seconds: float) -> None:
        """Wait up to `seconds` for the rest of a request's body, and record the body if it is then complete."""
        if request.can_read_body:
            with suppress(TimeoutError, ValueError, web.RequestPayloadError):  # The handler reports a malformed body.
                async with asyncio.timeout(seconds):
                    await request.receive(MAX_BODY_BYTES)
        self._record_body(entry, request, info)

    def _record_body(self, entry: _Entry, request: BufferedRequest, info: RequestInfo) -> None:
        """Record a complete body and the name in it, unless that has been done, or note that the body is late."""
        entry.is_body_late = request.can_read_body
        if entry.is_body_late or entry.size or not request.received:
            return
        entry.size = len(request.received)
        content_type = request.headers.get(hdrs.CONTENT_TYPE, "")
        body = _decode_request_body(bytes(request.received), content_type, info, self._table)
        entry.request.body = body
        if not info.name and isinstance(body, dict) and isinstance(body.get("metadata"), dict):
            entry.request.name = str(body["metadata"].get("name") or "")
            self._names.add((info.group, info.plural), info.namespace, entry.request.name)
        if self._entries and entry.number >= self._entries[0].number:  # The log may have been cleared meanwhile.
            self._body_bytes += entry.size
            self._unnamed.pop(entry.number, None)
            self._index(entry)

    def _record_response(self, request: ClientRequest, response: web.StreamResponse) -> None:
        request.code = response.status
        if response.status >= 400:
            request.message = _read_error_message(response)
        if not request.warnings:  # Those of a stream were recorded when it began, perhaps in an earlier test.
            self._record_warnings(request, response.headers.getall(hdrs.WARNING, ()))

    def _record_warnings(self, request: ClientRequest, header_values: Iterable[str]) -> None:
        request.warnings = parse_warning_headers(header_values)
        for text in request.warnings:
            self.add_warning(str(request), text, node=get_sending_node(request.resource, request.name))


async def _send_response(request: web.BaseRequest, response: web.StreamResponse) -> None:
    if not response.prepared:
        response.headers.setdefault(*BLANK_DATE)
        await response.prepare(request)
    await response.write_eof()


def _decode_request_body(data: bytes, content_type: str, info: RequestInfo, table: ResourceTable) -> Any:
    """Return a request body as a JSON value, or None if it is malformed."""
    try:
        if info.verb == "patch":
            return _decode_patch(data)
        encoding = "json"  # The server refuses a body with an unknown Content-Type, but a test can still ask for it.
        with suppress(ApiError):
            encoding = negotiation.get_body_encoding(sanitize_text(content_type))
        if encoding == "protobuf" and info.verb in ("create", "update"):
            resource_type = paths.resolve(table, info).resource_type
            if (subresource := resource_type.get_subresource(info.subresource)) is not None:
                resource_type = bodies.get_subresource_body_type(resource_type, subresource, data)
            obj, _ = bodies.decode_body(data, encoding, resource_type, field_validation.IGNORE)
            return {"apiVersion": resource_type.api_version, "kind": resource_type.kind, **obj}
        return bodies.decode_untyped(data, encoding)
    except ApiError, ValueError:  # The server rejects the malformed body too.
        return None


def _decode_patch(data: bytes) -> Any:
    """Decode a JSON or YAML patch into a JSON-serializable value. Raises JsonError or YamlError."""
    try:
        value = jsontext.loads(data)
    except jsontext.JsonError:
        value = yamltext.loads(data)[0]
    jsontext.encode_within_limits(value)
    return value


def _read_error_message(response: web.StreamResponse) -> str:
    """Return the message of a Status response, or else the HTTP reason phrase."""
    if isinstance(response, web.Response) and isinstance(response.body, bytes):
        try:
            status = bodies.decode_untyped(response.body, negotiation.get_body_encoding(response.content_type))
        except ApiError, ValueError:
            status = None
        if isinstance(status, dict) and status.get("message"):
            return str(status["message"])
    return response.reason
