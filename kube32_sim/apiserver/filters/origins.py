"""Protect against DNS rebinding and cross-site requests by checking Host, Origin and Sec-Fetch-Site.

Any page open in a local browser can send requests to this server, but the page cannot forge these headers. Host is
checked only if the server listens on loopback or requires no credentials. Otherwise any Host is accepted, as in
upstream, because a malicious page has no token with which to authenticate.
"""

from collections.abc import Collection
from urllib.parse import urlsplit

from aiohttp import hdrs, web

from kube32_sim.apimachinery.errors import ApiError, bad_request
from kube32_sim.apimachinery.util.hosts import DEFAULT_HOSTNAMES, is_loopback, normalize_host, parse_address, parse_host
from kube32_sim.apiserver.endpoints import websockets
from kube32_sim.options import ServeOptions

MAX_CACHED_HOSTS = 1000  # Host header values remembered as valid
_TRUSTED_FETCH_SITES = frozenset(("same-origin", "none"))  # requests not initiated by another site
PREFLIGHT_HEADER = "Access-Control-Request-Method"  # marks a CORS preflight, which fails even with --allowed-host
_BROWSER_OR_PROXY_HEADERS = ("Sec-Fetch-Site", hdrs.X_FORWARDED_FOR, hdrs.FORWARDED, hdrs.VIA)
_MAX_ECHO_LENGTH = 253


class OriginFilter:
    """Filter that rejects cross-site browser requests and unexpected Host headers.

    `host` is the server's listen address. `allowed` lists additional names to accept in the Host and Origin headers.
    `any_host` disables the Host check. `service_names` also accepts the names of the `kubernetes` Service.
    """

    def __init__(
        self, host: str, allowed: Collection[str] = (), *, any_host: bool = False, service_names: bool = False
    ) -> None:
        self.any_host = any_host
        self._allowed = frozenset(map(normalize_host, allowed))
        self._names = self._allowed | {normalize_host(host), "localhost", *(DEFAULT_HOSTNAMES if service_names else ())}
        self._any_address = not is_loopback(host)
        self._accepted_hosts: set[str | None] = {None}  # only HTTP/1.0 omits Host, and browsers do not use it

    def check(self, request: web.BaseRequest) -> None:
        """Raise a 403 ApiError for a disallowed host or origin, or a 400 for an invalid request target."""
        headers = request.headers
        host = headers.get(hdrs.HOST)
        if request.raw_path[:1] != "/" and request.raw_path != "*":
            host = _parse_authority(request.raw_path)
        if host not in self._accepted_hosts and not self.any_host:
            self._check_host(host or "")
        if (hdrs.ORIGIN in headers or "Sec-Fetch-Site" in headers) and not _is_non_browser_websocket(request):
            for origin in headers.getall(hdrs.ORIGIN, [""]):  # if there are several, all must be allowed
                self._check_origin(request, host or "", origin)

    def _check_host(self, host: str) -> None:
        name = parse_host(host)
        if not name or not (name in self._names or self._is_own_address(name)):
            hint = f"start the server with --allowed-host {name}" if name else "use the server's address"
            raise _build_forbidden_error(f"host {_quote_header_value(host)} is not allowed: {hint}")
        if len(self._accepted_hosts) < MAX_CACHED_HOSTS:
            self._accepted_hosts.add(host)

    def _is_own_address(self, name: str) -> bool:
        """Return whether `name` is an IP address on which this server could be listening.

        IP addresses are safe to accept because DNS rebinding requires a hostname.
        """
        address = parse_address(name)
        return address is not None and (address.is_loopback or self._any_address)

    def _check_origin(self, request: web.BaseRequest, host: str, origin: str) -> None:
        headers = request.headers
        site = headers.get("Sec-Fetch-Site")
        if site in _TRUSTED_FETCH_SITES or (origin and self._is_allowed_origin(origin, host)):
            return
        if not origin and _is_navigation(request):
            return
        source = f" (origin {_quote_header_value(origin)})" if origin else ""
        name = "" if site or PREFLIGHT_HEADER in headers else _parse_origin_host(origin)
        if name in self._names or self._is_own_address(name):
            name = ""  # another local program's page, so do not suggest --allowed-host
        hint = f"; if that is a reverse proxy, start the server with --allowed-host {name}" if name else ""
        raise _build_forbidden_error(f"cross-origin requests are not allowed{source}{hint}")

    def _is_allowed_origin(self, origin: str, host: str) -> bool:
        scheme, slashes, authority = origin.lower().partition("://")
        if scheme not in ("http", "https") or not slashes:
            return False
        return authority == host.lower() or parse_host(authority) in self._allowed


def build_origin_filter(options: ServeOptions) -> OriginFilter:
    """Build the origin filter from the server's options."""
    any_host = options.requires_authentication and not is_loopback(options.host)
    # Whoever answers DNS on the local network can serve a page from a name such as `kubernetes`, and that page's GET
    # looks like any other client's. In-cluster clients need TLS, and so never use a server without authentication.
    return OriginFilter(
        options.host, options.allowed_hosts, any_host=any_host, service_names=options.requires_authentication
    )


def _parse_authority(target: str) -> str:
    """Return the host and port of an absolute-form request target, which override the Host header."""
    try:
        parts = urlsplit(target)
    except ValueError:
        parts = urlsplit("")
    if parts.scheme not in ("http", "https"):
        raise bad_request(f"the request target {_quote_header_value(target)} is neither a path nor a URL")
    return parts.netloc.rpartition("@")[2]


def is_from_browser(request: web.BaseRequest) -> bool:
    """Return whether a request has a header that browsers add. An old one submits a form with only a Referer."""
    return any(name in request.headers for name in (hdrs.ORIGIN, "Sec-Fetch-Site", hdrs.REFERER))


def _is_non_browser_websocket(request: web.BaseRequest) -> bool:
    """Return whether the request is a WebSocket handshake that cannot come from a web page.

    Some WebSocket libraries always send an arbitrary Origin. A page cannot put a bearer token in the Authorization
    header of a handshake, but a proxy such as `kubectl proxy` can add one to a page's request. Other credentials prove
    nothing: browsers attach cookies, Basic credentials and client certificates, and pages choose the subprotocols.
    """
    headers = request.headers
    return (
        websockets.is_upgrade(request)
        and headers.get(hdrs.AUTHORIZATION, "").lower().startswith("bearer ")
        and not any(name in headers for name in _BROWSER_OR_PROXY_HEADERS)
    )


def _is_navigation(request: web.BaseRequest) -> bool:
    """Return whether the request is a top-level navigation, whose response the linking page cannot read."""
    headers = request.headers
    top_level = headers.get("Sec-Fetch-Mode") == "navigate" and headers.get("Sec-Fetch-Dest") == "document"
    return top_level and request.method in ("GET", "HEAD")


def _parse_origin_host(origin: str) -> str:
    return parse_host(origin.partition("://")[2])


def _quote_header_value(text: str) -> str:
    """Truncate and quote client-supplied text for an error message."""
    plain = text[:_MAX_ECHO_LENGTH].encode("ascii", "replace").decode()
    return f'"{plain}"'


def _build_forbidden_error(message: str) -> ApiError:
    return ApiError(403, "Forbidden", message, {})
