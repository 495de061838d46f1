"""The IP and CIDR libraries for CEL, which parse addresses like Go's net/netip."""

import ipaddress
import re
from collections.abc import Callable

from kube32_sim.apimachinery.errors import format_go_value
from kube32_sim.apimachinery.util.hosts import Address
from kube32_sim.apimachinery.util.integers import parse_clamped
from kube32_sim.apis.cel.functions.declarations import CIDR, IP, Overload, declare_function, declare_method
from kube32_sim.apis.cel.values import OpaqueValue
from kube32_sim.apis.ip_validation import Network, is_link_local_multicast
from kube32_sim.apis.string_formats import can_parse

_PREFIX_LENGTH_RE = re.compile(r"0|[1-9][0-9]{0,2}")


def _find_ipv4_error(text: str) -> str:
    """Return netip's error message for an invalid IPv4 address."""
    fields = text.split(".")
    for index, digits in enumerate(fields):
        invalid_char = re.search(r"[^0-9]", digits)
        if invalid_char:
            rest = ".".join([digits[invalid_char.start() :], *fields[index + 1 :]])
            return f"unexpected character (at {format_go_value(rest)})"
        if not digits:
            rest = ".".join(fields[index:]) if index == 0 else "." + ".".join(fields[index:])
            return f"IPv4 field must have at least one digit (at {format_go_value(rest)})"
        if len(digits) > 1 and digits[0] == "0":
            return "IPv4 field has octet with leading zero"
        if parse_clamped(digits) > 255:
            return "IPv4 field has value >255"
    return "IPv4 address too short" if len(fields) < 4 else "IPv4 address too long"


def _find_address_error(text: str) -> str:
    first = re.search(r"[.:%]", text)
    if first is None:
        return "unable to parse IP"
    if first[0] == ".":
        return _find_ipv4_error(text)
    if first[0] == "%":
        return "missing IPv6 address"
    return _find_ipv6_error(text)


def _find_ipv6_error(text: str) -> str:
    """Return netip's error message for an invalid IPv6 address. Only the common cases are distinguished."""
    groups = text.split(":")
    for index, digits in enumerate(groups):
        invalid_char = re.search(r"[^0-9a-fA-F.]", digits)
        if invalid_char:
            rest = ":".join([digits[invalid_char.start() :], *groups[index + 1 :]])
            if invalid_char.start() == 0:
                return f"each colon-separated field must have at least one digit (at {format_go_value(rest)})"
            return f"unexpected character, want colon (at {format_go_value(rest)})"
        if len(digits) > 4:
            rest = ":".join([digits, *groups[index + 1 :]])
            return f"each group must have 4 or less digits (at {format_go_value(rest)})"
    if text.count("::") > 1 or ":::" in text:
        rest = text[text.index("::") + 2 :]
        return f"each colon-separated field must have at least one digit (at {format_go_value(rest)})"
    if text.endswith(":"):
        return 'colon must be followed by more characters (at ":")'
    return "address string too short" if len(groups) < 8 else "trailing garbage after address"


def _parse_address(text: str) -> Address:
    try:
        address = ipaddress.ip_address(text)
    except ValueError:
        reason = f"ParseAddr({format_go_value(text)}): {_find_address_error(text)}"
        raise ValueError(
            f"IP Address {format_go_value(text)} parse error during conversion from string: {reason}"
        ) from None
    if isinstance(address, ipaddress.IPv6Address):
        if address.scope_id is not None:
            raise ValueError(f"IP address {format_go_value(text)} with zone value is not allowed")
        if address.ipv4_mapped is not None:
            raise ValueError(f"IPv4-mapped IPv6 address {format_go_value(text)} is not allowed")
    return address


def _parse_cidr(text: str) -> tuple[Address, int]:
    """Parse a CIDR into its address and prefix length."""
    host, slash, length = text.rpartition("/")
    reason = ""
    if not slash:
        reason = "no '/'"
    elif "%" in host:
        reason = "IPv6 zones cannot be present in a prefix"
    elif not _PREFIX_LENGTH_RE.fullmatch(length):
        reason = f"bad bits after slash: {format_go_value(length)}"
    if reason:
        raise ValueError(_INVALID_CIDR_MSG + f"netip.ParsePrefix({format_go_value(text)}): {reason}")
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        inner = f"ParseAddr({format_go_value(host)}): {_find_address_error(host)}"
        raise ValueError(_INVALID_CIDR_MSG + f"netip.ParsePrefix({format_go_value(text)}): {inner}") from None
    if isinstance(address, ipaddress.IPv6Address) and address.ipv4_mapped is not None:
        raise ValueError(f"IPv4-mapped IPv6 address {format_go_value(text)} is not allowed")
    if int(length) > address.max_prefixlen:
        raise ValueError(_INVALID_CIDR_MSG + f"netip.ParsePrefix({format_go_value(text)}): prefix length out of range")
    return address, int(length)


_INVALID_CIDR_MSG = "network address parse error during conversion from string: "


def _new_ip(text: str) -> OpaqueValue:
    return OpaqueValue(IP, str(_parse_address(text)))


def _new_cidr(text: str) -> OpaqueValue:
    try:
        address, length = _parse_cidr(text)
    except ValueError as error:
        raise ValueError(_INVALID_CIDR_MSG + str(error)) from None
    return OpaqueValue(CIDR, f"{address}/{length}")


def _to_network(value: OpaqueValue) -> Network:
    return ipaddress.ip_network(value.text, strict=False)


def _contains_ip(value: OpaqueValue, other: OpaqueValue | str) -> bool:
    address = ipaddress.ip_address(_new_ip(other).text if isinstance(other, str) else other.text)
    return address in _to_network(value)


def _contains_cidr(value: OpaqueValue, other: OpaqueValue | str) -> bool:
    """Return whether the network `other` lies entirely within the network `value`."""
    outer = _to_network(value)
    inner = _to_network(_new_cidr(other) if isinstance(other, str) else other)
    return inner.network_address in outer and outer.prefixlen <= inner.prefixlen


def _mask_cidr(value: OpaqueValue) -> OpaqueValue:
    return OpaqueValue(CIDR, str(_to_network(value)))


def _is_global_unicast(address: Address) -> bool:
    """Return whether an address is global unicast, as defined by Go's `Addr.IsGlobalUnicast`."""
    special = address.is_unspecified or address.is_loopback or address.is_multicast or address.is_link_local
    return not special and str(address) != "255.255.255.255"


def _build_ip_predicate_overload(name: str, id: str, predicate: Callable[[Address], bool]) -> Overload:
    return declare_method(name, id, (IP,), "bool", lambda value: predicate(ipaddress.ip_address(value.text)))


OVERLOADS: list[Overload] = [
    declare_function("ip", "string_to_ip", ("string",), IP, _new_ip),
    declare_function("isIP", "is_ip", ("string",), "bool", lambda text: can_parse(_parse_address, text)),
    declare_function(
        "ip.isCanonical", "ip_is_canonical", ("string",), "bool", lambda text: str(_parse_address(text)) == text
    ),
    declare_function("string", "ip_to_string", (IP,), "string", lambda value: value.text),
    declare_method("family", "ip_family", (IP,), "int", lambda value: ipaddress.ip_address(value.text).version),
    _build_ip_predicate_overload("isUnspecified", "ip_is_unspecified", lambda address: address.is_unspecified),
    _build_ip_predicate_overload("isLoopback", "ip_is_loopback", lambda address: address.is_loopback),
    _build_ip_predicate_overload("isLinkLocalMulticast", "ip_is_link_local_multicast", is_link_local_multicast),
    _build_ip_predicate_overload(
        "isLinkLocalUnicast", "ip_is_link_local_unicast", lambda address: address.is_link_local
    ),
    _build_ip_predicate_overload("isGlobalUnicast", "ip_is_global_unicast", _is_global_unicast),
    declare_function("cidr", "string_to_cidr", ("string",), CIDR, _new_cidr),
    declare_function("isCIDR", "is_cidr", ("string",), "bool", lambda text: can_parse(_parse_cidr, text)),
    declare_function("string", "cidr_to_string", (CIDR,), "string", lambda value: value.text),
    declare_method("containsIP", "cidr_contains_ip_string", (CIDR, "string"), "bool", _contains_ip),
    declare_method("containsIP", "cidr_contains_ip_ip", (CIDR, IP), "bool", _contains_ip),
    declare_method("containsCIDR", "cidr_contains_cidr_string", (CIDR, "string"), "bool", _contains_cidr),
    declare_method("containsCIDR", "cidr_contains_cidr", (CIDR, CIDR), "bool", _contains_cidr),
    declare_method("ip", "cidr_ip", (CIDR,), IP, lambda value: OpaqueValue(IP, value.text.partition("/")[0])),
    declare_method("prefixLength", "cidr_prefix_length", (CIDR,), "int", lambda value: _to_network(value).prefixlen),
    declare_method("masked", "cidr_masked", (CIDR,), CIDR, _mask_cidr),
]
