"""Parse and format hostnames and IP addresses, and discover those of this machine.

`options` checks with them what it is given, `apiserver/filters/origins` what a request names.
"""

from __future__ import annotations

import ipaddress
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
"""By which every server may be reached; the last four are those of its own Service."""
Address = ipaddress.IPv4Address | ipaddress.IPv6Address

_AUTHORITY = re.compile(r"(?:\[([^\[\]]*)\]|([^:\[\]@/]*))(?::\d*)?", re.ASCII)
_ENDS_IN_A_NUMBER = re.compile(r"(?:.*\.)?(?:\d+|0x[0-9a-f]*)", re.ASCII)
"""What browsers and libraries take for an address in an odd spelling: `127.1`, `0x7f000001`."""
_NAME = re.compile(r"(?!-)[a-z0-9_-]{1,63}(?<!-)(?:\.(?!-)[a-z0-9_-]{1,63}(?<!-))*", re.ASCII)


def parse_host(authority: str) -> str:
    """The machine in `name`, `name:port`, `1.2.3.4:port` or `[::1]:port`, in its one spelling; "" for what is none."""
    found = _AUTHORITY.fullmatch(authority)
    if found is None:
        return ""
    inner = found[1]
    return normalize_host(inner if inner is not None else found[2])


def normalize_host(host: str) -> str:
    """A name or address, IPv6 without brackets, in its one spelling; "" for what is neither."""
    address = parse_address(host)
    if address is not None:
        return str(address)
    name = host.lower().removesuffix(".")
    return name if len(name) < 254 and _NAME.fullmatch(name) and not _ENDS_IN_A_NUMBER.fullmatch(name) else ""


def parse_address(host: str) -> Address | None:
    """None for what is no address.  IPv4 in the clothes of IPv6 (`::ffff:127.0.0.1`) is IPv4."""
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return None
    return getattr(address, "ipv4_mapped", None) or address


def format_url_host(host: str) -> str:
    """As a URL has it: IPv6 in brackets."""
    return f"[{host}]" if ":" in host else host


def is_loopback(host: str) -> bool:
    """Whether only this machine can reach what listens there.  Of names only `localhost` is known to be that."""
    address = parse_address(host)
    return host == "localhost" if address is None else address.is_loopback


# Where this machine is reached: its name, and the addresses of its interfaces. No name server is asked, for that may
# take long and need not be true, and nothing is sent: the system says which of its addresses it would use to reach
# others, and on Linux which each interface has.


_PROBE_TARGETS = ((socket.AF_INET, "192.0.2.1"), (socket.AF_INET6, "2001:db8::1"))
"""Addresses of examples, which are nobody's (RFC 5737, RFC 3849): the way to them is the way to everybody."""
_SIOCGIFADDR = 0x8915
"""Linux: the IPv4 address of an interface."""
_IFNAMSIZ = 15


def is_wildcard_address(host: str) -> bool:
    """Whether listening there means listening on all addresses of the machine (`0.0.0.0`, `::`)."""
    address = parse_address(host)
    return address is not None and address.is_unspecified


def local_hostname() -> str:
    """The name of this machine, "" where it has none that can stand in a URL."""
    name = normalize_host(socket.gethostname())
    return "" if name == "localhost" or parse_address(name) is not None else name


def local_addresses() -> list[str]:
    """By which others may reach this machine, the likeliest first: no loopback, none for one link only."""
    found = dict.fromkeys(normalize_host(address) for address in (*_outbound_addresses(), *_interface_addresses()))
    return [
        text
        for text in found
        if (address := parse_address(text)) and not (address.is_loopback or address.is_link_local)
    ]


def _outbound_addresses() -> Iterator[str]:
    for family, target in _PROBE_TARGETS:
        with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as way:
            way.connect((target, 9))  # of datagrams that sends nothing
            yield way.getsockname()[0]


def _interface_addresses() -> Iterator[str]:
    if sys.platform != "linux":
        return
    import fcntl

    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asked:
        for _, name in socket.if_nameindex():
            request = struct.pack("256s", name.encode()[:_IFNAMSIZ])
            with suppress(OSError):  # it has none
                yield socket.inet_ntoa(fcntl.ioctl(asked, _SIOCGIFADDR, request)[20:24])


def certificate_hosts(host: str, allowed_hosts: Sequence[str]) -> list[str]:
    """Return the names and addresses for the self-signed certificate of a server that listens on `host`."""
    machine = [local_hostname(), *local_addresses()] if is_wildcard_address(host) else []
    return [host, *allowed_hosts, *filter(None, machine)]


def client_host(host: str) -> str:
    """Return the URL host at which local clients reach a server that listens on `host`."""
    if is_wildcard_address(host):
        host = "::1" if ":" in host else "127.0.0.1"
    return format_url_host(host)
