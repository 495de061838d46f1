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

OWN_NAMES = (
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


def host_of(authority: str) -> str:
    """The machine in `name`, `name:port`, `1.2.3.4:port` or `[::1]:port`, in its one spelling; "" for what is none."""
    found = _AUTHORITY.fullmatch(authority)
    if found is None:
        return ""
    inner = found[1]
    return spelled(inner if inner is not None else found[2])


def spelled(host: str) -> str:
    """A name or address, IPv6 without brackets, in its one spelling; "" for what is neither."""
    address = address_of(host)
    if address is not None:
        return str(address)
    name = host.lower().removesuffix(".")
    return name if len(name) < 254 and _NAME.fullmatch(name) and not _ENDS_IN_A_NUMBER.fullmatch(name) else ""


def address_of(host: str) -> Address | None:
    """None for what is no address.  IPv4 in the clothes of IPv6 (`::ffff:127.0.0.1`) is IPv4."""
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return None
    return getattr(address, "ipv4_mapped", None) or address


def bracketed(host: str) -> str:
    """As a URL has it: IPv6 in brackets."""
    return f"[{host}]" if ":" in host else host


def is_loopback(host: str) -> bool:
    """Whether only this machine can reach what listens there.  Of names only `localhost` is known to be that."""
    address = address_of(host)
    return host == "localhost" if address is None else address.is_loopback


# Where this machine is reached: its name, and the addresses of its interfaces. No name server is asked, for that may
# take long and need not be true, and nothing is sent: the system says which of its addresses it would use to reach
# others, and on Linux which each interface has.


_OUTSIDE = ((socket.AF_INET, "192.0.2.1"), (socket.AF_INET6, "2001:db8::1"))
"""Addresses of examples, which are nobody's (RFC 5737, RFC 3849): the way to them is the way to everybody."""
_SIOCGIFADDR = 0x8915
"""Linux: the IPv4 address of an interface."""
_IFNAMSIZ = 15


def is_every_address(host: str) -> bool:
    """Whether listening there means listening on all addresses of the machine (`0.0.0.0`, `::`)."""
    address = address_of(host)
    return address is not None and address.is_unspecified


def own_name() -> str:
    """The name of this machine, "" where it has none that can stand in a URL."""
    name = spelled(socket.gethostname())
    return "" if name == "localhost" or address_of(name) is not None else name


def own_addresses() -> list[str]:
    """By which others may reach this machine, the likeliest first: no loopback, none for one link only."""
    found = dict.fromkeys(spelled(address) for address in (*_on_the_way_out(), *_of_interfaces()))
    return [
        text for text in found if (address := address_of(text)) and not (address.is_loopback or address.is_link_local)
    ]


def _on_the_way_out() -> Iterator[str]:
    for family, target in _OUTSIDE:
        with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as way:
            way.connect((target, 9))  # of datagrams that sends nothing
            yield way.getsockname()[0]


def _of_interfaces() -> Iterator[str]:
    if sys.platform != "linux":
        return
    import fcntl

    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asked:
        for _, name in socket.if_nameindex():
            request = struct.pack("256s", name.encode()[:_IFNAMSIZ])
            with suppress(OSError):  # it has none
                yield socket.inet_ntoa(fcntl.ioctl(asked, _SIOCGIFADDR, request)[20:24])


def served_hosts(host: str, allowed_hosts: Sequence[str]) -> list[str]:
    """Return the names and addresses for the self-signed certificate of a server that listens on `host`."""
    machine = [own_name(), *own_addresses()] if is_every_address(host) else []
    return [host, *allowed_hosts, *filter(None, machine)]


def reachable(host: str) -> str:
    """Return the URL host at which local clients reach a server that listens on `host`."""
    if is_every_address(host):
        host = "::1" if ":" in host else "127.0.0.1"
    return bracketed(host)
