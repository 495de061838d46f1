"""Parse the options whose values have a syntax of their own. Invalid values raise OptionError."""

import ipaddress
import os
import re
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Literal

from kube32_sim.apimachinery.util.hosts import normalize_host
from kube32_sim.options.errors import OptionError, format_choices, format_invalid_value
from kube32_sim.options.groups import NO_ETCD_TLS, EtcdTlsOptions

AUTHORIZATION_MODES = ("AlwaysAllow", "RBAC", "AlwaysDeny")  # values of --authorization-mode
ETCD_PREFIX = "kube32-sim"  # default key prefix


def parse_authorization_modes(selection: str) -> tuple[str, ...]:
    """Parse an `--authorization-mode` list, preserving the evaluation order. The empty string means RBAC."""
    if not selection:
        return ("RBAC",)
    modes = [word.strip() for word in selection.split(",")]
    for mode in modes:
        if mode not in AUTHORIZATION_MODES:
            reason = format_choices(AUTHORIZATION_MODES)
            if mode == "Node":
                reason += "; to authorize nodes, bind the ClusterRole system:node to the group system:nodes"
            raise OptionError(format_invalid_value("--authorization-mode", mode, reason))
        if modes.count(mode) > 1:
            raise OptionError(
                format_invalid_value("--authorization-mode", selection, f"{mode} must be listed only once")
            )
    return tuple(modes)


@dataclass(frozen=True, slots=True)
class StoreConfig:
    """The storage backend and its location."""

    kind: Literal["memory", "sqlite", "etcd"]
    path: Path = Path()  # SQLite file
    endpoints: tuple[tuple[str, int], ...] = ()  # (host, port) of each etcd member
    prefix: str = ""  # etcd key prefix, with a leading but no trailing slash
    tls: EtcdTlsOptions = NO_ETCD_TLS


def parse_store_url(url: str) -> StoreConfig:
    """Parse `memory`, `sqlite:PATH` or `etcd://HOST:PORT[,HOST:PORT...][/PREFIX]`."""
    if url == "memory":
        return StoreConfig("memory")
    scheme, colon, rest = url.partition(":")
    if scheme == "sqlite" and colon:
        if not rest or rest.endswith(("/", os.sep)):
            raise OptionError(format_invalid_value("--store", url, "must name a file, as in sqlite:PATH"))
        if rest == ":memory:":
            raise OptionError(
                format_invalid_value(
                    "--store", url, "use --store memory, or sqlite:./:memory: for a file named :memory:"
                )
            )
        return StoreConfig("sqlite", path=Path(rest).expanduser())
    if scheme == "etcd" and rest.startswith("//"):
        hosts, _, prefix = rest[2:].partition("/")
        prefix = "/".join(part for part in prefix.split("/") if part)
        endpoints = tuple(_parse_endpoint(url, host) for host in hosts.split(","))
        return StoreConfig("etcd", endpoints=endpoints, prefix=f"/{prefix or ETCD_PREFIX}")
    raise OptionError(
        format_invalid_value("--store", url, "must be memory, sqlite:PATH or etcd://HOST:PORT[,HOST:PORT...][/PREFIX]")
    )


def _parse_endpoint(url: str, text: str) -> tuple[str, int]:
    if "@" in text:  # Do not echo the value, which may contain a password.
        raise OptionError(
            "invalid value for --store: etcd usernames and passwords are not supported; use etcd://HOST:PORT"
        )
    host, _, port = text.rpartition(":")
    host = host.removeprefix("[").removesuffix("]")
    if not host or not is_number(port) or not 1 <= int(port) <= 65535:
        raise OptionError(
            format_invalid_value("--store", url, f'etcd endpoint "{text}" must be HOST:PORT (port 1-65535)')
        )
    return host, int(port)


WebhookRoutes = dict[tuple[str, str, int], tuple[str, int]]
"""Map of a Service's (namespace, name, port) to the (host, port) to call. Service port 0 matches every port."""


def parse_webhook_routes(values: Sequence[str]) -> WebhookRoutes:
    """Parse the values of `--webhook-route`."""
    routes: WebhookRoutes = {}
    for value in values:
        match = re.fullmatch(r"([a-z0-9-]+)/([a-z0-9-]+)(?::([0-9]{1,5}))?=(.+):([0-9]{1,5})", value)
        host = normalize_host(match[4].removeprefix("[").removesuffix("]")) if match else ""
        if not match or not host or not all(1 <= int(port) <= 65535 for port in match.group(3, 5) if port):
            reason = "must be NAMESPACE/NAME[:PORT]=HOST:PORT, as in system/hook=localhost:9443"
            raise OptionError(format_invalid_value("--webhook-route", value, reason))
        service = match[1], match[2], int(match[3] or 0)
        if service in routes:
            raise OptionError(
                format_invalid_value("--webhook-route", value, "each Service port must be routed only once")
            )
        routes[service] = host, int(match[5])
    return routes


def parse_service_network(cidr: str) -> ipaddress.IPv4Network:
    """Parse `--service-cluster-ip-range`."""
    try:
        network = ipaddress.IPv4Network(cidr)
    except ValueError as error:
        reason = f"must be an IPv4 CIDR ({error})"
        raise OptionError(format_invalid_value("--service-cluster-ip-range", cidr, reason)) from None
    if not 12 <= network.prefixlen <= 28:
        raise OptionError(
            format_invalid_value("--service-cluster-ip-range", network, "prefix length must be between 12 and 28")
        )
    return network


def parse_node_ports(text: str) -> range:
    """Parse a `--service-node-port-range` such as `30000-32767`."""
    low, dash, high = text.partition("-")
    if not (dash and is_number(low) and is_number(high) and 1 <= int(low) <= int(high) <= 65535):
        reason = "must be a range such as 30000-32767, with ports between 1 and 65535 and the lower port first"
        raise OptionError(format_invalid_value("--service-node-port-range", text, reason))
    return range(int(low), int(high) + 1)


def check_listen_host(host: str) -> None:
    if not host.strip():
        reason = "must not be empty; use 0.0.0.0 or :: for all addresses"
        raise OptionError(format_invalid_value("--host", host, reason))


def check_storage_provisioners(names: Sequence[str]) -> None:
    for name in names:
        if not re.fullmatch(r"\*|([a-zA-Z0-9.-]+/)?[a-zA-Z0-9][\w.-]*", name):
            remedy = "must be * or one provisioner, such as ebs.csi.aws.com; repeat the option to name several"
            raise OptionError(format_invalid_value("--storage-provisioner", name, remedy))


def check_allowed_hosts(hosts: Sequence[str]) -> None:
    for host in hosts:
        if not normalize_host(host):
            reason = "must be a hostname or IP address without scheme or port"
            raise OptionError(format_invalid_value("--allowed-host", host, reason))


def is_number(text: str) -> bool:
    """Return whether `text` is a non-negative decimal integer of at most nine digits."""
    return text.isascii() and text.isdecimal() and len(text) < 10
