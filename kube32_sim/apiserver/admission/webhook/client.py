"""Resolve a webhook's address, verify its certificate and call it over HTTPS_PORT. Timeouts use real time."""

from __future__ import annotations

import base64
import binascii
import os
import socket
import ssl
from functools import lru_cache
from typing import NamedTuple
from urllib.parse import urlsplit

import aiohttp
import orjson
from aiohttp.abc import AbstractResolver, ResolveResult

from kube32_sim.apimachinery.strategy import ObjectReader
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.webhook.review import MAX_RESPONSE_BYTES
from kube32_sim.version import VERSION

# Where a webhook is reached and whom it has to be: URLs, Services, certificates; and failures as Go tells them.
# Services of a simulated cluster lead nowhere, but a Service of type ExternalName leads to a real host (as upstream),
# and so does one whose Endpoints somebody has written; the certificate is the Service's all the same
# (`NAME.NAMESPACE.svc`).

HTTPS_PORT = 443
_SERVICES, _ENDPOINTS = ("", "services"), ("", "endpoints")
_SERVICE_SUFFIX = ".svc"


class WebhookUnreachableError(Exception):
    """A webhook that cannot be called; the text says why, in Go's words where Go has any."""


class WebhookTarget(NamedTuple):
    """url: without the query.  context: whom to trust."""

    url: str
    context: ssl.SSLContext


def resolve_target(client: JsonObject) -> WebhookTarget:
    """Where a clientConfig leads; raises Unreachable where its certificates cannot be used."""
    context = _create_ssl_context(client.get("caBundle") or "")
    service = client.get("service")
    if service is None:
        return WebhookTarget(client.get("url", ""), context)
    host = f"{service['name']}.{service['namespace']}{_SERVICE_SUFFIX}:{service.get('port', HTTPS_PORT)}"
    path = service.get("path") or ""
    return WebhookTarget(f"https://{host}{path if path.startswith('/') else f'/{path}'}", context)


@lru_cache(maxsize=200)
def _create_ssl_context(bundle: str) -> ssl.SSLContext:
    """bundle: certificates in PEM, in base64; "" for those of the system.

    As strict as Go: what is in the bundle is trusted by itself, and only what the certificate says of alternative names
    counts.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.hostname_checks_common_name = False
    context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    if not bundle:
        context.load_default_certs()
        return context
    try:
        context.load_verify_locations(cadata=base64.b64decode(bundle).decode("ascii"))
    except (binascii.Error, UnicodeDecodeError, ssl.SSLError, ValueError):
        reason = "unable to load root certificates: unable to parse bytes as PEM block"
        raise WebhookUnreachableError(f"could not get REST client: {reason}") from None
    return context


class ServiceResolver(AbstractResolver):
    """Names of Services lead to where these do; all others are looked up."""

    def __init__(self, cluster: ObjectReader) -> None:
        self._cluster = cluster
        self._fallback = aiohttp.ThreadedResolver()

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET
    ) -> list[ResolveResult]:
        """Raises WebhookUnreachableError for a Service that leads nowhere, and OSError."""
        name, _, namespace = host.removesuffix(_SERVICE_SUFFIX).partition(".")
        if not host.endswith(_SERVICE_SUFFIX) or not namespace or "." in namespace:
            return await self._fallback.resolve(host, port, family)
        real, real_port = self._resolve_service(namespace, name, port)
        found = await self._fallback.resolve(real, real_port, family)
        return [{**each, "hostname": host} for each in found]

    def _resolve_service(self, namespace: str, name: str, port: int) -> tuple[str, int]:
        service = self._cluster.get(_SERVICES, namespace, name)
        if service is None:
            raise WebhookUnreachableError(f'service "{name}" not found')
        spec = service["spec"]
        if spec.get("type") == "ExternalName":
            return spec.get("externalName", ""), port
        if all(each.get("port") != port for each in spec.get("ports") or ()):
            raise WebhookUnreachableError(f'no service port {port} found for service "{name}"')
        if not spec.get("selector"):
            address = _find_endpoint(self._cluster.get(_ENDPOINTS, namespace, name) or {}, service, port)
            if address is not None:
                return address
        raise WebhookUnreachableError(
            f'no endpoints available for service "{name}": pods are simulated, nothing listens in them; let the '
            "Service be of type ExternalName, or give the webhook a url"
        )

    async def close(self) -> None:
        await self._fallback.close()


def _find_endpoint(endpoints: JsonObject, service: JsonObject, port: int) -> tuple[str, int] | None:
    """Where the endpoints say that a port of the Service leads."""
    ports = service["spec"].get("ports") or ()
    asked = next((each.get("name", "") for each in ports if each.get("port") == port), None)
    for subset in endpoints.get("subsets") or ():
        for each in subset.get("ports") or ():
            if each.get("name", "") == asked and subset.get("addresses"):
                return subset["addresses"][0]["ip"], each["port"]
    return None


# failures

_UNTRUSTED_CODES = frozenset((2, 18, 19, 20, 21))
"""OpenSSL's codes for certificates of nobody that is trusted."""
_EXPIRED_CODES = frozenset((9, 10))
_HOST_MISMATCH_CODES = frozenset((62, 64))


def format_connection_error(error: BaseException, url: str) -> str:
    """What went wrong on the way to a URL, as Go says it."""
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
        told = os.strerror(cause.errno).lower() if cause.errno and cause.errno > 0 else str(cause)
        return f"dial tcp {address}: connect: {told}"
    return "EOF" if isinstance(error, aiohttp.ServerDisconnectedError) else str(error) or type(error).__name__


def _format_certificate_error(error: Exception, host: str) -> str:
    code = getattr(error, "verify_code", 0)
    if code in _HOST_MISMATCH_CODES:
        told = f"certificate is valid for other names, not {host}"
    elif code in _EXPIRED_CODES:
        told = "certificate has expired or is not yet valid"
    elif code in _UNTRUSTED_CODES:
        told = "certificate signed by unknown authority"
    else:
        told = getattr(error, "verify_message", "") or str(error)
    return f"tls: failed to verify certificate: x509: {told}"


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
    """Keeps connections open between calls.  Close it with `close`."""

    def __init__(self, cluster: ObjectReader) -> None:
        self._cluster = cluster
        self._session: aiohttp.ClientSession | None = None

    async def call(self, client: JsonObject, body: JsonObject, seconds: int) -> tuple[int, bytes]:
        """HTTP status and body of the answer.  client: a clientConfig.  Raises WebhookUnreachableError."""
        where = resolve_target(client)
        url = f"{where.url}?timeout={seconds}s"
        try:
            async with self._open().post(
                url,
                data=orjson.dumps(body),
                ssl=where.context,
                timeout=aiohttp.ClientTimeout(total=seconds),
                allow_redirects=False,
            ) as response:
                return response.status, await _read(response)
        except (aiohttp.ClientError, TimeoutError, OSError, ValueError, WebhookUnreachableError) as error:
            raise WebhookUnreachableError(
                f'failed to call webhook: Post "{url}": {format_connection_error(error, url)}'
            ) from None

    def _open(self) -> aiohttp.ClientSession:
        if self._session is None:
            connector = aiohttp.TCPConnector(limit=0, resolver=ServiceResolver(self._cluster), use_dns_cache=False)
            self._session = aiohttp.ClientSession(
                headers=HEADERS, connector=connector, cookie_jar=aiohttp.DummyCookieJar()
            )
        return self._session

    async def close(self) -> None:
        if self._session is not None:
            await self._session.close()
            self._session = None


async def _read(response: aiohttp.ClientResponse) -> bytes:
    parts, size = [], 0
    async for chunk in response.content.iter_any():
        parts.append(chunk)
        size += len(chunk)
        if size > MAX_RESPONSE_BYTES:
            response.close()
            raise WebhookUnreachableError(f"the answer has more than {MAX_RESPONSE_BYTES} bytes")
    return b"".join(parts)
