"""Implement `Client` over HTTP, for kubelets and commands that run in a separate process.

The connection pool is unlimited, because every watch holds a connection.

Users often have a production cluster in their kubeconfig, so the client writes only to kube32-sim. That
excludes real kube32 boards, and kube32's own host simulator, which reports the same version as they do.
"""

import asyncio
import base64
import io
import logging
import os
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import cached_property, partial
from typing import Any, Self
from urllib.parse import quote
from weakref import WeakSet

import aiohttp
import orjson
from aiohttp.connector import Connection
from aiohttp.http_exceptions import HttpProcessingError
from multidict import CIMultiDict

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.inputs.pem import load_certificates, load_key_pair
from kube32_sim.apimachinery.inputs.text import InputError
from kube32_sim.apimachinery.serializer.jsontext import try_loads_object
from kube32_sim.apimachinery.serializer.negotiation import JSON
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.hosts import describe_socket_error
from kube32_sim.apimachinery.util.retry_after import send_with_retries
from kube32_sim.apimachinery.util.warning_headers import parse_warning_headers
from kube32_sim.apis.sim import GROUP
from kube32_sim.apis.sim import VERSION as SIM_API_VERSION
from kube32_sim.client import PATCHES, ListResult, Resource, UnreachableError, WatchEvent
from kube32_sim.client.exec_credentials import Credential, ExecPluginError
from kube32_sim.client.kubeconfig import Access, KubeconfigError
from kube32_sim.client.proxies import find_proxy
from kube32_sim.version import SIM_VERSION_SUFFIX, VERSION

log = logging.getLogger(__name__)

LARGE_BODY_BYTES = 1 << 20
_SIM_API_PREFIX = f"/apis/{GROUP}/{SIM_API_VERSION}/"
STREAM_TIMEOUT = aiohttp.ClientTimeout(total=None, connect=10)


class ForeignServerError(UnreachableError):
    """A write was not sent, because the server is not kube32-sim."""


class _CheckingConnector(aiohttp.TCPConnector):
    """Connector that awaits `check_server` before the first write on each connection.

    One check at the start would not do, because another server can take over the address at any time. It cannot take
    over an open connection.
    """

    def __init__(self, check_server: Callable[[], Awaitable[None]], tls: ssl.SSLContext | bool) -> None:
        super().__init__(limit=0, ssl=tls)
        self._check_server = check_server
        self._checked: WeakSet[object] = WeakSet()

    async def connect(self, req: aiohttp.ClientRequest, traces: Any, timeout: Any) -> Connection:
        connection = await super().connect(req, traces, timeout)
        if req.method != "GET" and connection.protocol not in self._checked:
            connection.release()  # Let the check use it, because a board accepts only a few connections.
            await self._check_server()
            connection = await super().connect(req, traces, timeout)
            self._checked.add(connection.protocol)
        return connection


class HttpClient:
    """An API client over HTTP.

    Create it inside a running event loop, and use it as an async context manager or call `close`. Requests raise
    ApiError for an error response, and UnreachableError if there is no valid response. Writes also raise
    ForeignServerError. Credentials are sent only over TLS or to a loopback address, and so no proxy can read them.

    Args:
        timeout: Seconds to wait for each response, or None for no limit.
        retry_reads: Repeat a GET as client-go does. Turn it off if the caller has its own backoff.
        log_reachability: Log when the server becomes unreachable and when it recovers.
        program: The name in the User-Agent header, which becomes the field manager.
        warn: Receives the text of each Warning header.
        allow_real_cluster: Write to any server.
        on_foreign_server: Receives each ForeignServerError before it is raised, for an owner whose tasks would retry.
    """

    def __init__(
        self,
        access: Access,
        *,
        timeout: float | None = 60,
        retry_reads: bool = True,
        log_reachability: bool = False,
        program: str = "kube32-sim",
        warn: Callable[[str], None] = lambda text: None,
        allow_real_cluster: bool = False,
        on_foreign_server: Callable[[ForeignServerError], None] = lambda error: None,
    ) -> None:
        if not access.is_confidential:
            access = access.withhold_credentials()
        self._warn = warn
        self._allow_real_cluster = allow_real_cluster
        self._on_foreign_server = on_foreign_server
        self._base = access.server.rstrip("/")
        self._access = access
        self._plugin_tls: dict[bytes, ssl.SSLContext] = {}
        self._timeout = timeout
        self._retry_reads = retry_reads
        self._watches: set[aiohttp.ClientResponse] = set()
        self._log_reachability = log_reachability
        self._outage_errors: set[type[Exception]] = set()  # the kinds that were logged since the last response
        # A strict simulator reports a board's version to clients that it does not recognize as ours, and we would
        # then refuse to write to it. A proxy may replace the User-Agent, so a second header identifies this client too.
        headers = {"User-Agent": f"{program}/{VERSION} (kube32-sim)", "Sim-Kube32-Client": program, "Accept": JSON}
        # These are not among the session's headers, because aiohttp would also send those to a proxy, in plain text.
        self._auth_headers = CIMultiDict(access.impersonation)
        if access.token:
            self._auth_headers["Authorization"] = f"Bearer {access.token}"
        elif access.username:
            credentials = base64.b64encode(f"{access.username}:{access.password}".encode()).decode()
            self._auth_headers["Authorization"] = f"Basic {credentials}"
        self._server_name = access.server_name or None
        tls = _create_ssl_context(access) if self._base.startswith("https:") else True
        self._session = aiohttp.ClientSession(
            headers=headers,
            timeout=aiohttp.ClientTimeout(total=timeout, connect=10),
            connector=_CheckingConnector(self._check_server, tls),
            auto_decompress=True,
        )

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        await self._session.close()

    @property
    def url(self) -> str:
        return self._base

    @cached_property
    def _proxy(self) -> str | None:
        return find_proxy(self._base, os.environ)

    def close_watches(self) -> None:
        """Close all open watches, as if their connections had broken."""
        for response in list(self._watches):
            response.close()

    async def get(self, resource: Resource, namespace: str, name: str) -> JsonObject:
        return await self.request("GET", build_path(resource, namespace, name))

    async def list(
        self,
        resource: Resource,
        namespace: str = "",
        *,
        label_selector: str = "",
        field_selector: str = "",
        at: str = "",
    ) -> ListResult:
        query = _build_selector_query(label_selector, field_selector)
        if at:
            query |= {"resourceVersion": at, "resourceVersionMatch": "Exact"}
        path = build_path(resource, namespace)
        result = await self.request("GET", path, query)
        items = result.get("items") or []
        metadata = result.get("metadata")
        version = metadata.get("resourceVersion") if isinstance(metadata, dict) else None
        if not isinstance(version, str) or not isinstance(items, list) or not all(map(_is_api_object, items)):
            raise UnreachableError(f"GET {self._base}{path}: the response is not a list of {resource.plural}")
        return ListResult(items, version)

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
        """Stream watch events until the server ends the watch. A broken connection raises UnreachableError."""
        query = _build_selector_query(label_selector, field_selector)
        query |= {"watch": "true", "allowWatchBookmarks": "true"}
        if resource_version:
            query["resourceVersion"] = resource_version
        path = build_path(resource, namespace)
        response = await self._open_stream(path, query)
        self._watches.add(response)
        try:
            if response.status != 200:
                raise self._build_error(response, await _read_body(response))
            yield _read_events(response)
        finally:
            self._watches.discard(response)
            response.close()

    async def _open_stream(self, path: str, query: Mapping[str, str]) -> aiohttp.ClientResponse:
        """Open a streaming response, applying the timeout only to its headers."""
        try:
            async with asyncio.timeout(self._timeout):
                return await self._send("GET", path, query, timeout=STREAM_TIMEOUT)
        except TimeoutError as error:
            self._log_unreachable(error)
            raise UnreachableError(f"GET {self._base}{path}: {_describe_error(error)}") from error

    async def create(
        self, resource: Resource, namespace: str, obj: JsonObject, *, subresource: str = "", name: str = ""
    ) -> JsonObject:
        path = build_path(resource, namespace, name if subresource else "", subresource)
        return await self.request("POST", path, body=obj)

    async def update(self, resource: Resource, namespace: str, obj: JsonObject, *, subresource: str = "") -> JsonObject:
        path = build_path(resource, namespace, obj["metadata"]["name"], subresource)
        return await self.request("PUT", path, body=obj)

    async def patch(
        self,
        resource: Resource,
        namespace: str,
        name: str,
        patch: JsonObject,
        *,
        subresource: str = "",
        kind: str = "merge",
    ) -> JsonObject:
        path = build_path(resource, namespace, name, subresource)
        return await self.request("PATCH", path, body=patch, media=PATCHES[kind])

    async def delete(
        self, resource: Resource, namespace: str, name: str, *, options: Mapping[str, Any] | None = None
    ) -> JsonObject:
        body = {"apiVersion": "v1", "kind": "DeleteOptions", **options} if options else None
        return await self.request("DELETE", build_path(resource, namespace, name), body=body)

    async def request(
        self,
        method: str,
        path: str,
        query: Mapping[str, str] | None = None,
        *,
        body: Any = None,
        media: str | None = None,
    ) -> JsonObject:
        """Send a request to any API path and return the JSON object in the response.

        `media` is the Content-Type of the body and defaults to `application/json`.
        """
        response = await self._send(method, path, query, body=body, media=media or JSON)
        obj = try_loads_object(await self._read_content(response))
        if obj is None:
            raise UnreachableError(f"{method} {self._base}{path}: the response is not a JSON object")
        # A server other than kube32-sim may return arbitrary JSON here.
        if path.startswith(_SIM_API_PREFIX) and not isinstance(obj.get("kind"), str):
            raise UnreachableError(f"{method} {self._base}{path}: the response is not from kube32-sim")
        return obj

    async def download(self, path: str) -> bytes:
        """Return the body of a response that is not JSON, such as a Wasm module."""
        return await self._read_content(await self._send("GET", path))

    async def _read_content(self, response: aiohttp.ClientResponse) -> bytes:
        try:
            content = await _read_body(response)
        finally:
            response.release()
        for text in parse_warning_headers(response.headers.getall("Warning", ())):
            self._warn(text)
        if response.status >= 300:
            raise self._build_error(response, content)
        return content

    def _build_error(self, response: aiohttp.ClientResponse, content: bytes) -> ApiError:
        error = _parse_error(response, content)
        if error.code not in (401, 403) or not self._access.has_withheld_credentials:
            return error
        note = f"your credentials were not sent, because {self._base} is not encrypted; use the server's https:// URL"
        return ApiError(error.code, error.reason, f"{error.message} ({note})", error.details, error.headers)

    async def _send(
        self,
        method: str,
        path: str,
        query: Mapping[str, str] | None = None,
        *,
        body: JsonObject | None = None,
        media: str = JSON,
        timeout: aiohttp.ClientTimeout | None = None,
    ) -> aiohttp.ClientResponse:
        send = partial(self._send_authenticated, method, path, query, body, media, timeout or self._session.timeout)
        try:
            if method == "GET" and self._retry_reads:
                response = await send_with_retries(send, is_read=True, max_wait=self._timeout)
            else:
                response = await send()
        except (aiohttp.ClientError, TimeoutError, OSError, ValueError, ExecPluginError) as error:
            self._log_unreachable(error)
            raise UnreachableError(f"{method} {self._base}{path}: {_describe_error(error)}") from error
        if self._outage_errors:
            self._outage_errors.clear()
            log.info("%s is reachable again", self._base)
        return response

    async def _send_authenticated(
        self,
        method: str,
        path: str,
        query: Mapping[str, str] | None,
        body: JsonObject | None,
        media: str,
        timeout: aiohttp.ClientTimeout,
    ) -> aiohttp.ClientResponse:
        """Send a request, and send it once more if the server rejects an exec plugin's cached credential."""
        plugin = self._access.exec_plugin
        credential = None
        for may_retry in (True, False):
            headers = self._auth_headers.copy()
            if body is not None:
                headers["Content-Type"] = media
            if plugin is not None:
                async with asyncio.timeout(self._timeout):
                    credential = await plugin.get_credential()
                if credential.token:
                    headers["Authorization"] = f"Bearer {credential.token}"
            response = await self._session.request(
                method,
                self._base + path,
                params=query,
                data=None if body is None else _to_payload(body),
                headers=headers,
                timeout=timeout,
                allow_redirects=False,
                proxy=self._proxy,
                ssl=self._select_tls(credential),
                server_hostname=self._server_name,
            )
            if not (response.status == 401 and may_retry and plugin and credential):
                break
            response.release()
            plugin.invalidate(credential)
        return response

    async def _check_server(self) -> None:
        """Raise ForeignServerError unless the server may be written to, or another error if it does not say."""
        if self._allow_real_cluster:
            return
        try:
            version = (await self.request("GET", "/version")).get("gitVersion")
        except ApiError as error:
            if error.code != 404:
                raise
            version = None
        if not str(version).endswith(SIM_VERSION_SUFFIX):
            evidence = f"its version is {version!r:.60}" if version else "it reports no version"
            refusal = ForeignServerError(
                f"refusing to write to {self._base}, which is not kube32-sim ({evidence}); "
                "select a simulator with --kubeconfig or --server"
            )
            self._on_foreign_server(refusal)
            raise refusal

    def _select_tls(self, credential: Credential | None) -> ssl.SSLContext | bool:
        """Return the TLS context for a plugin's client certificate, or True to use the session's default.

        aiohttp pools connections by context, so connections made with an earlier certificate are not reused.
        """
        if credential is None or not credential.certificate:
            return True
        if credential.certificate not in self._plugin_tls:
            access = replace(self._access, client_certificate=credential.certificate, client_key=credential.key)
            self._plugin_tls = {credential.certificate: _create_ssl_context(access)}
        return self._plugin_tls[credential.certificate]

    def _log_unreachable(self, error: Exception) -> None:
        """Log each kind of error once in an outage, because a server that was down may return with another fault."""
        if not self._log_reachability or type(error) in self._outage_errors:
            return
        self._outage_errors.add(type(error))
        if isinstance(error, aiohttp.ClientConnectorCertificateError):
            log.warning(
                "the certificate of %s is not trusted: %s; a simulator without --store gets a new certificate at each "
                "start, so restart this command with the server's current kubeconfig",
                self._base,
                getattr(error.certificate_error, "verify_message", error.certificate_error),
            )
        else:
            log.warning("%s is unreachable: %s; retrying", self._base, _describe_error(error))


def _to_payload(body: JsonObject) -> bytes | io.BytesIO:
    """Encode a request body, as a stream if it is large enough to block the event loop."""
    data = orjson.dumps(body)
    return data if len(data) < LARGE_BODY_BYTES else io.BytesIO(data)


def _describe_error(error: Exception) -> str:
    """Describe a connection error without aiohttp's internal details."""
    if isinstance(error, aiohttp.ClientHttpProxyError):
        return f"the proxy responded with {error.status} {error.message}"
    if isinstance(error, aiohttp.ClientProxyConnectionError):
        return f"cannot connect to the proxy at {error.host}:{error.port}: {describe_socket_error(error.os_error)}"
    if isinstance(error, aiohttp.ClientConnectorError) and not isinstance(error, aiohttp.ClientSSLError):
        return describe_socket_error(error.os_error) or str(error)
    if isinstance(error, aiohttp.ServerDisconnectedError):
        return "the server closed the connection"
    if isinstance(error, aiohttp.ClientPayloadError | HttpProcessingError):
        return "the response is incomplete or damaged"
    return str(error) or "request timed out"


def build_path(resource: Resource, namespace: str = "", name: str = "", subresource: str = "") -> str:
    """Build a URL path such as `/apis/apps/v1/namespaces/default/deployments/web/scale`, omitting empty parts."""
    parts = ["apis", resource.group, resource.version] if resource.group else ["api", resource.version]
    if namespace:
        parts += ["namespaces", namespace]
    parts.append(resource.plural)
    parts += [part for part in (name, subresource) if part]
    return "/" + "/".join(quote(part, safe="") for part in parts)


def _build_selector_query(label_selector: str, field_selector: str) -> dict[str, str]:
    selectors = {"labelSelector": label_selector, "fieldSelector": field_selector}
    return {key: value for key, value in selectors.items() if value}


async def _read_body(response: aiohttp.ClientResponse) -> bytes:
    try:
        return await response.read()
    except (aiohttp.ClientError, HttpProcessingError, TimeoutError, OSError) as error:
        raise UnreachableError(f"{response.method} {response.url}: {_describe_error(error)}") from error


async def _read_events(response: aiohttp.ClientResponse) -> AsyncIterator[WatchEvent]:
    """Parse newline-delimited watch events, regardless of chunk boundaries."""
    rest = b""
    try:
        async for chunk in response.content.iter_any():
            lines = (rest + chunk).split(b"\n") if rest else chunk.split(b"\n")
            rest = lines.pop()
            for line in lines:
                if line.strip():
                    yield _parse_event(response, line)
    except (aiohttp.ClientError, TimeoutError, OSError) as error:
        raise UnreachableError(f"watch of {response.url} was interrupted: {error}") from error
    if rest.strip():
        yield _parse_event(response, rest)


def _parse_event(response: aiohttp.ClientResponse, line: bytes) -> WatchEvent:
    event = try_loads_object(line)
    if event is None or not isinstance(event.get("object"), dict):
        raise UnreachableError(f"watch of {response.url} sent a malformed event")
    return WatchEvent(str(event.get("type")), event["object"])


def _is_api_object(value: object) -> bool:
    """Return whether a value looks like an API object, that is, has a `metadata.name`."""
    metadata = value.get("metadata") if isinstance(value, dict) else None
    return isinstance(metadata, dict) and isinstance(metadata.get("name"), str)


def _parse_error(response: aiohttp.ClientResponse, content: bytes) -> ApiError:
    """Convert an error response to an ApiError, even if its body is not a Status, as with a proxy's error page."""
    headers = [("Retry-After", response.headers["Retry-After"])] if "Retry-After" in response.headers else []
    status = try_loads_object(content)
    if status is None or status.get("kind") != "Status":
        text = content[:200].decode(errors="replace").strip() or response.reason or ""
        return ApiError(response.status, "", f"the server responded with {response.status}: {text}", None, headers)
    code = status.get("code")
    return ApiError(
        code if isinstance(code, int) and code >= 300 else response.status,
        str(status.get("reason") or ""),
        str(status.get("message") or ""),
        status.get("details"),
        headers,
    )


def _create_ssl_context(access: Access) -> ssl.SSLContext:
    try:
        return _load_tls_settings(access)
    except InputError as error:
        raise KubeconfigError(f"cannot use the kubeconfig's certificates: {error}") from None


def _load_tls_settings(access: Access) -> ssl.SSLContext:
    authorities = load_certificates(access.ca).decode() if access.ca is not None else None
    context = ssl.create_default_context(cadata=authorities)
    # Strict checks, the default since Python 3.13, reject cluster CAs that kubectl accepts.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    # As in Go, the CA may be an intermediate or the server's own certificate.
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    if access.insecure:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    if access.client_certificate is not None and access.client_key is not None:
        load_key_pair(context, access.client_certificate, access.client_key)
    return context
