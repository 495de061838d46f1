"""Choose the proxy for a server as kubectl does. Follows `http/httpproxy` of golang.org/x/net.

aiohttp's `trust_env` would not do: it knows no CIDR ranges, sends loopback traffic to the proxy, and reads `~/.netrc`.
"""

import re
from collections.abc import Mapping
from contextlib import suppress
from ipaddress import ip_network
from urllib.parse import urlsplit

from kube32_sim.apimachinery.util.hosts import is_loopback, parse_address

_DEFAULT_PORTS = {"http": 80, "https": 443}
_HOST_AND_PORT = re.compile(r"(\[.*\]|[^:]*):([^:]*)")


def find_proxy(server: str, environ: Mapping[str, str]) -> str | None:
    """Return the URL of the proxy for a server's URL, or None to connect directly.

    Raises:
        ValueError: The proxy cannot be used. The message leaves out its URL, which may hold a password.
    """
    url = urlsplit(server)
    variable = f"{url.scheme.upper()}_PROXY"
    proxy = _read_variable(environ, variable)
    if not proxy or not url.hostname or url.scheme not in _DEFAULT_PORTS or is_loopback(url.hostname):
        return None
    port = str(url.port or _DEFAULT_PORTS[url.scheme])
    exemptions = _read_variable(environ, "NO_PROXY").lower().split(",")
    if any(_matches(entry.strip(), url.hostname, port) for entry in exemptions):
        return None
    if "://" not in proxy:
        proxy = f"http://{proxy}"
    if not _is_http_url(proxy):
        raise ValueError(f"${variable} is not an http:// or https:// URL; correct it, or add the server to $NO_PROXY")
    return proxy


def _read_variable(environ: Mapping[str, str], name: str) -> str:
    return environ.get(name) or environ.get(name.lower(), "")


def _is_http_url(text: str) -> bool:
    try:
        url = urlsplit(text)
        return url.scheme in _DEFAULT_PORTS and bool(url.hostname) and url.port != 0
    except ValueError:
        return False


def _matches(entry: str, host: str, port: str) -> bool:
    """Return whether an entry of NO_PROXY covers a server. Names are not resolved."""
    if entry == "*":
        return True
    address = parse_address(host)
    if "/" in entry:
        with suppress(ValueError):
            return address is not None and address in ip_network(entry, strict=False)
        return False
    if parts := _HOST_AND_PORT.fullmatch(entry):
        if parts[2] not in ("", port):
            return False
        entry = parts[1].strip("[]")
    if address is not None:
        return address == parse_address(entry)
    if entry.startswith((".", "*.")):  # These forms cover only the subdomains.
        return host.endswith(entry.removeprefix("*"))
    return bool(entry) and (host == entry or host.endswith(f".{entry}"))
