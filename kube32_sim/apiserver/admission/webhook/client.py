"""Resolve a webhook's address, verify its certificate and call it over HTTPS. Timeouts use real time.

Nothing listens in simulated pods, so a Service is reachable only if it has a `--webhook-route`, local programs, type
ExternalName or manually written Endpoints. In all cases, the certificate must be valid for `NAME.NAMESPACE.svc`.
"""

import asyncio
import base64
import posixpath
import socket
import ssl
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, nullcontext
from functools import lru_cache, partial
from typing import NamedTuple
from urllib.parse import urljoin, urlsplit

import aiohttp
import orjson
from aiohttp.abc import AbstractResolver, ResolveResult

from kube32_sim.apimachinery.group_resources import ENDPOINTS, PODS, SERVICES
from kube32_sim.apimachinery.inputs.pem import trust_certificates
from kube32_sim.apimachinery.inputs.text import InputError
from kube32_sim.apimachinery.strategy import ObjectReader
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.dialers import Dialer, open_session
from kube32_sim.apimachinery.util.floats import convert_whole_floats
from kube32_sim.apimachinery.util.hosts import describe_socket_error, parse_address
from kube32_sim.apimachinery.util.retry_after import send_with_retries
from kube32_sim.apimachinery.validation.names import validate_dns1123_label
from kube32_sim.apis.core.pod.state import is_finished, is_ready, is_terminating
from kube32_sim.apis.discovery.endpoints import resolve_target_port
from kube32_sim.apiserver.admission.webhook.review import MAX_RESPONSE_BYTES, WebhookError
from kube32_sim.options import WebhookRoutes
from kube32_sim.storage.interface import Store
from kube32_sim.version import VERSION

HTTPS_PORT = 443
MAX_REDIRECTS = 10  # as in Go's HTTP client
_SERVICE_SUFFIX = ".svc"


class WebhookUnreachableError(WebhookError):
    """A webhook could not be called. The message uses Go's wording if there is an equivalent."""


class WebhookTarget(NamedTuple):
    """A webhook's URL, without the query, and the TLS context that verifies its certificate."""

    url: str
    context: ssl.SSLContext


def resolve_target(client_config: JsonObject) -> WebhookTarget:
    """Return the URL and TLS context for a webhook's clientConfig.

    Raises:
        WebhookUnreachableError: The caBundle is invalid, or no Service can have the given name and namespace.
    """
    context = _create_ssl_context(client_config.get("caBundle") or "")
    service = client_config.get("service")
    if service is None:
        url = urlsplit(client_config.get("url", ""))
        return WebhookTarget(f"{url.scheme}://{url.netloc}{_clean_path(url.path)}", context)
    # Validation accepts any name, and one such as `example.com/` would make the URL lead to another host.
    if validate_dns1123_label(service["name"]) or validate_dns1123_label(service["namespace"]):
        raise WebhookUnreachableError(f'service "{service["name"]}" not found')
    host = f"{service['name']}.{service['namespace']}{_SERVICE_SUFFIX}:{service.get('port', HTTPS_PORT)}"
    return WebhookTarget(f"https://{host}{_clean_path(service.get('path') or '')}", context)


def _clean_path(path: str) -> str:
    """Remove repeated and trailing slashes and dot segments, as client-go's `path.Join` does.

    envtest relies on this: it registers every webhook as `https://host:port//path`.
    """
    return posixpath.normpath(f"/{path.lstrip('/')}")  # POSIX would keep two leading slashes


@lru_cache(maxsize=200)
def _create_ssl_context(bundle: str) -> ssl.SSLContext:
    """Create a TLS context that trusts a base64-encoded PEM bundle, or the system CAs if it is empty.

    As in Go, only subject alternative names are checked.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.hostname_checks_common_name = False
    if not bundle:
        context.load_default_certs()
        return context
    try:
        trust_certificates(context, base64.b64decode(bundle))
    except InputError, ssl.SSLError, ValueError:
        reason = "unable to load root certificates: unable to parse bytes as PEM block"
        raise WebhookUnreachableError(f"could not get REST client: {reason}") from None
    return context


class ServiceResolver(AbstractResolver):
    """DNS resolver that looks up `NAME.NAMESPACE.svc` in the cluster and other names in real DNS."""

    def __init__(self, cluster: ObjectReader, routes: WebhookRoutes | None = None) -> None:
        self._routes = routes or {}
        self._cluster = cluster
        self._fallback = aiohttp.ThreadedResolver()

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET
    ) -> list[ResolveResult]:
        """Resolve a host. Raise WebhookUnreachableError for an unreachable Service, or OSError if DNS fails."""
        name, _, namespace = host.removesuffix(_SERVICE_SUFFIX).partition(".")
        if not host.endswith(_SERVICE_SUFFIX) or not namespace or "." in namespace:
            return await self._fallback.resolve(host, port, family)
        target_host, target_port = self._resolve_service(namespace, name, port)
        if address := parse_address(target_host):
            # A lookup rejects even a loopback address if no other interface has an address of the same family.
            family = socket.AF_INET if address.version == 4 else socket.AF_INET6
            return [ResolveResult(hostname=host, host=str(address), port=target_port, family=family, proto=0, flags=0)]
        addresses = await self._fallback.resolve(target_host, target_port, family)
        return [{**entry, "hostname": host} for entry in addresses]

    def _resolve_service(self, namespace: str, name: str, port: int) -> tuple[str, int]:
        if route := _find_route(self._routes, namespace, name, port):
            return route
        service = self._cluster.get(SERVICES, namespace, name)
        if service is None:
            raise WebhookUnreachableError(f'service "{name}" not found')
        spec = service["spec"]
        if spec.get("type") == "ExternalName":
            return spec.get("externalName", ""), port
        if all(entry.get("port") != port for entry in spec.get("ports") or ()):
            raise WebhookUnreachableError(f'no service port {port} found for service "{name}"')
        if not spec.get("selector"):
            address = _find_endpoint(self._cluster.get(ENDPOINTS, namespace, name) or {}, service, port)
            if address is not None:
                return address
        raise WebhookUnreachableError(
            f'no endpoints available for service "{name}": simulated pods do not accept connections; '
            f"{_format_route_hint(namespace, name)}"
        )

    async def close(self) -> None:
        await self._fallback.close()


def _find_route(routes: WebhookRoutes, namespace: str, name: str, port: int) -> tuple[str, int] | None:
    return routes.get((namespace, name, port)) or routes.get((namespace, name, 0))


def _format_route_hint(namespace: str, name: str) -> str:
    return f"to call a local server, use --webhook-route {namespace}/{name}=HOST:PORT"


def _find_endpoint(endpoints: JsonObject, service: JsonObject, port: int) -> tuple[str, int] | None:
    """Return the first endpoint IP and port that back a Service port, if any."""
    ports = service["spec"].get("ports") or ()
    port_name = next((entry.get("name", "") for entry in ports if entry.get("port") == port), None)
    for subset in endpoints.get("subsets") or ():
        for entry in subset.get("ports") or ():
            if entry.get("name", "") == port_name and subset.get("addresses"):
                return subset["addresses"][0]["ip"], entry["port"]
    return None


_UNTRUSTED_CODES = frozenset((2, 18, 19, 20, 21))  # OpenSSL verify codes for an unknown authority
_EXPIRED_CODES = frozenset((9, 10))
_HOST_MISMATCH_CODES = frozenset((62, 64))


def format_connection_error(error: BaseException, url: str) -> str:
    """Format a connection error the way Go's HTTP client does."""
    host = urlsplit(url)
    address = f"{host.hostname}:{host.port or HTTPS_PORT}"
    if isinstance(error, WebhookUnreachableError):
        return str(error)
    if isinstance(error, TimeoutError):
        return "context deadline exceeded"
    if isinstance(error, aiohttp.ClientConnectorCertificateError):
        return _format_certificate_error(error.certificate_error, host.hostname or "")
    if isinstance(error, aiohttp.ClientConnectorDNSError):
        cause = error.os_error
        return (
            str(cause)
            if isinstance(cause, WebhookUnreachableError)
            else f"dial tcp: lookup {host.hostname}: no such host"
        )
    if isinstance(error, aiohttp.ClientSSLError):
        return _format_tls_error(error.os_error)
    if isinstance(error, aiohttp.ClientConnectorError):
        cause = error.os_error
        detail = describe_socket_error(cause).lower() or str(cause)
        return f"dial tcp {address}: connect: {detail}"
    return "EOF" if isinstance(error, aiohttp.ServerDisconnectedError) else str(error) or type(error).__name__


def _format_certificate_error(error: Exception, host: str) -> str:
    code = getattr(error, "verify_code", 0)
    if code in _HOST_MISMATCH_CODES:
        detail = f"certificate is valid for other names, not {host}"
    elif code in _EXPIRED_CODES:
        detail = "certificate has expired or is not yet valid"
    elif code in _UNTRUSTED_CODES:
        detail = "certificate signed by unknown authority"
    else:
        detail = getattr(error, "verify_message", "") or str(error)
    return f"tls: failed to verify certificate: x509: {detail}"


def _format_tls_error(error: OSError) -> str:
    if getattr(error, "reason", "") == "WRONG_VERSION_NUMBER":
        return "http: server gave HTTP response to HTTPS client"
    return f"remote error: {getattr(error, 'reason', None) or error}"


HEADERS = {
    "User-Agent": f"kube-apiserver-admission (kube32-sim/{VERSION})",
    "Content-Type": "application/json",
    "Accept": "application/json, */*",
}


class WebhookClient:
    """HTTPS client for webhooks. It reuses connections, other than those to local programs, until `close` is called.

    Attributes:
        find_dialer: Returns a function that connects to a pod's ports, or None if the pod is only simulated.
    """

    def __init__(self, cluster: ObjectReader, store: Store, routes: WebhookRoutes | None = None) -> None:
        self.find_dialer: Callable[[JsonObject], Dialer | None] = lambda pod: None
        self._routes = routes or {}
        self._cluster = cluster
        self._store = store
        self._session: aiohttp.ClientSession | None = None

    def explain_simulated_backend(self, client_config: JsonObject) -> str:
        """Explain that a webhook cannot be called because its Service is backed by simulated pods.

        Return an empty string unless the Service selects a ready simulated pod, and no local program.
        """
        pods = [pod for pod, _ in self._list_backends(client_config)]
        if not any(map(_is_serving, pods)) or any(map(self.find_dialer, pods)):
            return ""
        reference = client_config["service"]
        return f"its Service has only simulated pods; {_format_route_hint(reference['namespace'], reference['name'])}"

    def _list_backends(self, client_config: JsonObject) -> list[tuple[JsonObject, int | None]]:
        """Return the unfinished pods that a webhook's Service selects, with their target ports, unless it is routed."""
        reference = client_config.get("service")
        if reference is None:
            return []
        namespace = reference["namespace"]
        name = reference["name"]
        port = reference.get("port", HTTPS_PORT)
        spec = (self._cluster.get(SERVICES, namespace, name) or {}).get("spec", {})
        service_port = next((entry for entry in spec.get("ports") or () if entry.get("port") == port), None)
        if (
            _find_route(self._routes, namespace, name, port)
            or not spec.get("selector")
            or spec.get("type") == "ExternalName"
            or service_port is None
        ):
            return []
        selector = spec["selector"].items()
        pods = (pod.get_object() for pod in self._store.list(PODS, namespace) if selector <= pod.labels.items())
        return [(pod, resolve_target_port(service_port, pod)) for pod in pods if not is_finished(pod)]

    def _open_session(
        self, client_config: JsonObject, context: ssl.SSLContext
    ) -> AbstractAsyncContextManager[aiohttp.ClientSession]:
        """Return a session that leads to the first ready local program behind a webhook, or else the shared one."""
        local = [
            (pod, port, dial) for pod, port in self._list_backends(client_config) if (dial := self.find_dialer(pod))
        ]
        if not local:
            return nullcontext(self._get_session())
        endpoints = [partial(dial, port) for pod, port, dial in local if port is not None and _is_serving(pod)]
        if not endpoints:
            raise WebhookUnreachableError(f'no endpoints available for service "{client_config["service"]["name"]}"')
        return open_session(lambda service_port: endpoints[0](), context)

    async def call(self, client_config: JsonObject, body: JsonObject, timeout: int) -> tuple[int, bytes]:
        """POST `body` to a webhook and return the HTTP status and response body.

        Raise WebhookUnreachableError if the call fails or takes more than `timeout` seconds, including its retries.
        """
        target = resolve_target(client_config)
        url = f"{target.url}?timeout={timeout}s"
        data = orjson.dumps(convert_whole_floats(body))  # Go cannot decode `2.0` into an integer.
        try:
            async with (
                self._open_session(client_config, target.context) as session,
                asyncio.timeout(timeout),
                await send_with_retries(partial(_post, session, url, data, target.context), is_read=False) as response,
            ):
                return response.status, await _read_limited_body(response)
        except (aiohttp.ClientError, TimeoutError, OSError, ValueError, WebhookUnreachableError) as error:
            raise WebhookUnreachableError(
                f'Post "{url}": {format_connection_error(error, url)}', context="failed to call webhook"
            ) from None

    def _get_session(self) -> aiohttp.ClientSession:
        if self._session is None:
            connector = aiohttp.TCPConnector(
                limit=0, resolver=ServiceResolver(self._cluster, self._routes), use_dns_cache=False
            )
            self._session = aiohttp.ClientSession(connector=connector, cookie_jar=aiohttp.DummyCookieJar())
        return self._session

    async def close(self) -> None:
        if self._session is not None:
            await self._session.close()
            self._session = None


async def _post(session: aiohttp.ClientSession, url: str, data: bytes, tls: ssl.SSLContext) -> aiohttp.ClientResponse:
    """POST a review, and follow the redirects that repeat it, as a web framework sends them to add a trailing slash.

    Unlike upstream, stay within the origin, so that a reply cannot send the review, which may hold a Secret, elsewhere.
    """
    origin = _get_origin(url)
    for _ in range(MAX_REDIRECTS):
        response = await session.post(url, headers=HEADERS, data=data, ssl=tls, allow_redirects=False)
        location = response.headers.get("Location")
        if response.status not in (307, 308) or not location:
            return response
        response.release()
        url = urljoin(url, location)
        if _get_origin(url) != origin:
            raise WebhookUnreachableError("refusing a redirect to another scheme, host or port")
    raise WebhookUnreachableError(f"stopped after {MAX_REDIRECTS} redirects")


def _get_origin(url: str) -> tuple[str, str | None, int]:
    parts = urlsplit(url)
    return parts.scheme, parts.hostname, parts.port or HTTPS_PORT


def _is_serving(pod: JsonObject) -> bool:
    return is_ready(pod) and not is_terminating(pod)


async def _read_limited_body(response: aiohttp.ClientResponse) -> bytes:
    parts = []
    size = 0
    async for chunk in response.content.iter_any():
        parts.append(chunk)
        size += len(chunk)
        if size > MAX_RESPONSE_BYTES:
            response.close()
            raise WebhookUnreachableError(f"the webhook response is larger than {MAX_RESPONSE_BYTES} bytes")
    return b"".join(parts)
