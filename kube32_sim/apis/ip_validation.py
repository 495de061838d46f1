"""Validate IP addresses and CIDRs in API fields, with upstream's errors and warnings.

Legacy fields accept any unambiguous notation. Newer fields require the canonical form.
"""

import ipaddress
import re
from collections.abc import Iterable

from kube32_sim.apimachinery.errors import FieldError, format_go_value, invalid_value
from kube32_sim.apimachinery.util.caches import memoize_short_strings
from kube32_sim.apimachinery.util.hosts import Address

INVALID_IP_MSG = "must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)"
INVALID_CIDR_MSG = "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)"

# Every new pod has an address, and parsing it takes much longer than this.
_OCTET = "(?:25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])"
_is_canonical_ipv4 = re.compile(rf"(?:{_OCTET}\.){{3}}{_OCTET}").fullmatch

Network = ipaddress.IPv4Network | ipaddress.IPv6Network


@memoize_short_strings
def parse_ip(text: str) -> Address | None:
    """Parse an IP address. Return None if it is invalid or has an IPv6 zone suffix such as `%eth0`."""
    try:
        return None if "%" in text else ipaddress.ip_address(text)
    except ValueError:
        return None


def _strip_leading_zeros(text: str) -> str:
    """Remove leading zeros from the octets of an IPv4 address."""
    parts = text.split(".")
    if len(parts) != 4 or not all(part.isascii() and part.isdigit() for part in parts):
        return text
    return ".".join(part.lstrip("0") or "0" for part in parts)


def parse_ip_sloppy(text: str) -> Address | None:
    """Parse an IP address, tolerating leading zeros. Return None if it is invalid."""
    return parse_ip(text) or parse_ip(_strip_leading_zeros(text))


def is_ipv6(text: str) -> bool:
    return isinstance(parse_ip(text), ipaddress.IPv6Address)


def is_dual_stack(texts: Iterable[str]) -> bool:
    """Return whether the valid addresses include both IP families. An IPv4-mapped address counts as IPv4."""
    return len({ip.version == 4 or _is_ipv4_mapped(ip) for ip in map(parse_ip_sloppy, texts) if ip is not None}) == 2


def _is_ipv4_mapped(address: Address) -> bool:
    return isinstance(address, ipaddress.IPv6Address) and address.ipv4_mapped is not None


def validate_ip(text: str, path: str) -> list[FieldError]:
    if _is_canonical_ipv4(text):
        return []
    address = parse_ip(text)
    if address is None:
        return [invalid_value(path, text, "must not have leading 0s" if parse_ip_sloppy(text) else INVALID_IP_MSG)]
    return [invalid_value(path, text, "must not be an IPv4-mapped IPv6 address")] if _is_ipv4_mapped(address) else []


def validate_canonical_ip(text: str, path: str) -> list[FieldError]:
    errors = validate_ip(text, path)
    if errors or str(parse_ip(text)) == text:
        return errors
    return [invalid_value(path, text, f'must be in canonical form ("{parse_ip(text)}")')]


def validate_non_special_ip(text: str, path: str) -> list[FieldError]:
    """Reject unspecified, loopback and link-local addresses, which cannot be endpoints or external IPs."""
    address = parse_ip_sloppy(text)
    if address is None:
        return [invalid_value(path, text, "must be a valid IP address")]
    errors = []
    if address.is_unspecified:
        errors.append(invalid_value(path, text, f"may not be unspecified ({text})"))
    if address.is_loopback:
        errors.append(invalid_value(path, text, "may not be in the loopback range (127.0.0.0/8, ::1/128)"))
    if address.is_link_local:
        errors.append(invalid_value(path, text, "may not be in the link-local range (169.254.0.0/16, fe80::/10)"))
    if is_link_local_multicast(address):
        errors.append(
            invalid_value(path, text, "may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)")
        )
    return errors


def is_link_local_multicast(address: Address) -> bool:
    if address.version == 4:
        return address.packed[:3] == b"\xe0\x00\x00"
    return address.packed[0] == 0xFF and address.packed[1] & 0x0F == 2


def parse_cidr_sloppy(text: str) -> Network | None:
    """Parse a CIDR, tolerating leading zeros and host bits. Return None if it is invalid."""
    host, slash, bits = text.partition("/")
    address = parse_ip_sloppy(host)
    if not slash or address is None or not (bits.isascii() and bits.isdigit()):
        return None
    length = bits.lstrip("0") or "0"
    if len(length) > 3 or int(length) > address.max_prefixlen:
        return None
    return ipaddress.ip_network(f"{address}/{length}", strict=False)


def validate_cidr(text: str, path: str) -> list[FieldError]:
    network = parse_cidr_sloppy(text)
    if network is None:
        return [invalid_value(path, text, INVALID_CIDR_MSG)]
    host, _, bits = text.partition("/")
    address = parse_ip(host)
    if address is None or (len(bits) > 1 and bits[0] == "0"):
        return [invalid_value(path, text, "must not have leading 0s in IP or prefix length")]
    if _is_ipv4_mapped(address):
        return [invalid_value(path, text, "must not have an IPv4-mapped IPv6 address")]
    if address != network.network_address:
        return [invalid_value(path, text, "must not have bits set beyond the prefix length")]
    return []


def validate_canonical_cidr(text: str, path: str) -> list[FieldError]:
    errors = validate_cidr(text, path)
    if errors or str(parse_cidr_sloppy(text)) == text:
        return errors
    return [invalid_value(path, text, f'must be in canonical form ("{parse_cidr_sloppy(text)}")')]


def get_ip_warnings(text: str, path: str) -> list[str]:
    """Return a warning if an IP address has leading zeros, is IPv4-mapped, or is non-canonical IPv6.

    An address that cannot be parsed produces no warning.
    """
    if _is_canonical_ipv4(text) or (address := parse_ip_sloppy(text)) is None:
        return []
    if parse_ip(text) is None or _is_ipv4_mapped(address):
        plain = getattr(address, "ipv4_mapped", None) or address
        reason = "will be considered invalid in a future Kubernetes release"
        return [f'{path}: non-standard IP address {format_go_value(text)} {reason}: use "{plain}"']
    if address.version == 6 and str(address) != text:
        return [f'{path}: IPv6 address {format_go_value(text)} should be in RFC 5952 canonical format ("{address}")']
    return []


def get_cidr_warnings(text: str, path: str) -> list[str]:
    network = parse_cidr_sloppy(text)
    if network is None or validate_cidr(text, path) or network.version == 4 or str(network) == text:
        return []
    return [f'{path}: IPv6 CIDR value {format_go_value(text)} should be in RFC 5952 canonical format ("{network}")']
