"""Parse and format hostnames and IP addresses, discover those of this machine, and describe socket errors."""

import errno
import ipaddress
import os
import re
import socket
import struct
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress

DEFAULT_HOSTNAMES = (
    "localhost",
    "kubernetes",
    "kubernetes.default",
    "kubernetes.default.svc",
    "kubernetes.default.svc.cluster.local",
)
"""Hostnames in every self-signed certificate: localhost and the names of the `kubernetes` Service."""

# On Windows, `os.strerror` returns "Unknown error" for the numbers of socket errors.
_SOCKET_ERRORS = {
    errno.EADDRINUSE: "Address already in use",
    errno.EADDRNOTAVAIL: "Cannot assign requested address",
    errno.ECONNRESET: "Connection reset by peer",
    errno.EHOSTUNREACH: "No route to host",
    errno.ENETUNREACH: "Network is unreachable",
    errno.ETIMEDOUT: "Connection timed out",
}
Address = ipaddress.IPv4Address | ipaddress.IPv6Address

_AUTHORITY = re.compile(r"(?:\[([^\[\]]*)\]|([^:\[\]@/]*))(?::\d*)?", re.ASCII)
_ENDS_IN_A_NUMBER = re.compile(r"(?:.*\.)?(?:\d+|0x[0-9a-f]*)", re.ASCII)
"""Names that browsers interpret as IPv4 addresses, such as `127.1` and `0x7f000001`."""
_NAME = re.compile(r"(?!-)[a-z0-9_-]{1,63}(?<!-)(?:\.(?!-)[a-z0-9_-]{1,63}(?<!-))*", re.ASCII)


def parse_host(authority: str) -> str:
    """Return the normalized host of a `host[:port]` authority, or "" if it is invalid."""
    match = _AUTHORITY.fullmatch(authority)
    if match is None:
        return ""
    inner = match[1]
    return normalize_host(inner if inner is not None else match[2])


def normalize_host(host: str) -> str:
    """Return the canonical form of a hostname or unbracketed IP address, or "" if it is invalid."""
    address = parse_address(host)
    if address is not None:
        return str(address)
    name = host.lower().removesuffix(".")
    return name if len(name) < 254 and _NAME.fullmatch(name) and not _ENDS_IN_A_NUMBER.fullmatch(name) else ""


def parse_address(host: str) -> Address | None:
    """Parse an IP address, converting IPv4-mapped IPv6 to IPv4. Return None if it is invalid."""
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return None
    return getattr(address, "ipv4_mapped", None) or address


def format_url_host(host: str) -> str:
    """Format a host for a URL, adding brackets around an IPv6 address."""
    return f"[{host}]" if ":" in host else host


def is_loopback(host: str) -> bool:
    """Return whether `host` is a loopback address or `localhost`. Other names are not resolved."""
    address = parse_address(host)
    return host == "localhost" if address is None else address.is_loopback


# Discover local addresses from the kernel, because DNS can be slow or wrong. These documentation addresses (RFC 5737,
# RFC 3849) select the default route.


_PROBE_TARGETS = ((socket.AF_INET, "192.0.2.1"), (socket.AF_INET6, "2001:db8::1"))
_SIOCGIFADDR = 0x8915  # Linux ioctl that returns an interface's IPv4 address
_IFNAMSIZ = 15


def is_wildcard_address(host: str) -> bool:
    """Return whether `host` is `0.0.0.0` or `::`, which listen on all interfaces."""
    address = parse_address(host)
    return address is not None and address.is_unspecified


def get_local_hostname() -> str:
    """Return this machine's hostname, or "" if it is invalid, `localhost` or an IP address."""
    name = normalize_host(socket.gethostname())
    return "" if name == "localhost" or parse_address(name) is not None else name


def list_local_addresses() -> list[str]:
    """Return this machine's addresses, default route first, excluding loopback and link-local ones."""
    candidates = dict.fromkeys(
        normalize_host(address) for address in (*_list_outbound_addresses(), *_list_interface_addresses())
    )
    return [
        text
        for text in candidates
        if (address := parse_address(text)) and not (address.is_loopback or address.is_link_local)
    ]


def list_remote_hosts(host: str) -> list[str]:
    """Return the URL hosts at which other machines reach a server on the wildcard `host`, or [] for any other host."""
    addresses = list_local_addresses() if is_wildcard_address(host) else []
    return [format_url_host(address) for address in addresses if (":" in address) == (":" in host)]


def _list_outbound_addresses() -> Iterator[str]:
    for family, target in _PROBE_TARGETS:
        with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as sock:
            sock.connect((target, 9))  # connecting a UDP socket sends no packets
            yield sock.getsockname()[0]


def _list_interface_addresses() -> Iterator[str]:
    if sys.platform != "linux":
        return
    # Windows does not have this module.
    import fcntl

    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        for _, name in socket.if_nameindex():
            request = struct.pack("256s", name.encode()[:_IFNAMSIZ])
            with suppress(OSError):  # the interface has no IPv4 address
                yield socket.inet_ntoa(fcntl.ioctl(sock, _SIOCGIFADDR, request)[20:24])


def list_certificate_hosts(host: str, allowed_hosts: Sequence[str]) -> list[str]:
    """Return the names and addresses for the self-signed certificate of a server that listens on `host`."""
    machine = [get_local_hostname(), *list_local_addresses()] if is_wildcard_address(host) else []
    return [host, *allowed_hosts, *filter(None, machine)]


def get_client_host(host: str) -> str:
    """Return the URL host at which local clients reach a server that listens on `host`."""
    if is_wildcard_address(host):
        host = "::1" if ":" in host else "127.0.0.1"
    return format_url_host(host)


def describe_socket_error(error: OSError) -> str:
    """Return why binding or connecting failed, such as `Connection refused`, without the address that asyncio adds."""
    if isinstance(error, ConnectionRefusedError):  # On Windows, its number is that of "Invalid argument".
        return "Connection refused"
    if isinstance(error, socket.gaierror) or not error.errno or error.errno < 0:
        return error.strerror or ""
    if error.errno in _SOCKET_ERRORS:
        return _SOCKET_ERRORS[error.errno]
    return (error.strerror or "") if sys.platform == "win32" else os.strerror(error.errno)
