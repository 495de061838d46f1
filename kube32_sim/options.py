"""Define and validate the options of `kube32-sim serve` and `Cluster`.

The command line parser imports this module, so it must need only the standard library.
"""

from __future__ import annotations

import argparse
import ipaddress
import math
import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, fields, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, TypeVar

from kube32_sim.apimachinery.util.hosts import is_loopback, normalize_host

if TYPE_CHECKING:
    from _typeshed import DataclassInstance

    T = TypeVar("T", bound=DataclassInstance)


def format_flag_name(name: str) -> str:
    """Return the command-line option for a field name."""
    return f"--{name.replace('_', '-')}"


def format_invalid_value(option: str, value: object, reason: str) -> str:
    """Format the usage error for an invalid option value."""
    escaped = repr(str(value))[1:-1]  # Keeps control characters out of terminals and logs.
    return f'invalid value "{escaped}" for {option}: {reason}'


def format_choices(choices: Iterable[str]) -> str:
    """Format a list of valid values as the reason for `format_invalid_value`."""
    return f"must be one of {', '.join(choices)}"


def pop_dataclass(cls: type[T], values: dict[str, Any]) -> T:
    """Build a dataclass from parsed options, removing its fields from `values`."""
    return cls(**{option.name: values.pop(option.name) for option in fields(cls)})


def _declare_limit_field(default: float, text: str, minimum: float = 1) -> Any:
    """Declare a limit with its help text and minimum. A float default marks a duration in seconds."""
    return field(default=default, metadata={"text": text, "minimum": minimum})


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits:
    """Server limits in bytes, counts or seconds, each with a flag. Invalid values raise ValueError."""

    max_request_body_bytes: int = _declare_limit_field(
        3 << 20, "Maximum size of a request body. Larger requests get HTTP 413."
    )
    max_object_bytes: int = _declare_limit_field(
        1536 << 10, "Maximum size of a stored object. Larger writes get HTTP 413."
    )
    max_url_bytes: int = _declare_limit_field(
        64 << 10, "Maximum length of a request URL. Longer URLs get HTTP 414.", 1 << 10
    )
    max_header_bytes: int = _declare_limit_field(
        1 << 20, "Maximum total size of a request's headers. Larger headers get HTTP 431.", 4 << 10
    )
    max_connections: int = _declare_limit_field(
        10_000, "Maximum number of open connections. Further connections get HTTP 429 and are closed."
    )
    max_requests_inflight: int = _declare_limit_field(
        400,
        "Maximum number of concurrent reads. Further reads are queued, and get HTTP 429 if the queue is full or "
        "they wait too long.",
    )
    max_mutating_requests_inflight: int = _declare_limit_field(
        200,
        "Maximum number of concurrent writes. Further writes are queued, and get HTTP 429 if the queue is full or "
        "they wait too long.",
    )
    max_watches: int = _declare_limit_field(
        10_000, "Maximum number of open watches and log streams. Further ones get HTTP 429."
    )
    max_watch_backlog_bytes: int = _declare_limit_field(
        32 << 20, "Maximum unread data for one watcher before it is disconnected.", 1 << 16
    )
    max_total_backlog_bytes: int = _declare_limit_field(
        512 << 20, "Maximum total unread data for all watchers. Those furthest behind are disconnected first.", 1 << 16
    )
    request_timeout: float = _declare_limit_field(
        60.0, "Timeout for requests other than watches. Slower requests get HTTP 504.", 0.1
    )
    min_request_timeout: int = _declare_limit_field(
        1800, "Watches that set no timeout are closed after N to 2N seconds.", 1
    )
    watch_history_events: int = _declare_limit_field(
        50_000,
        "Maximum number of events in the watch history. Watches and lists at an older resourceVersion get HTTP 410.",
    )
    watch_history_bytes: int = _declare_limit_field(
        64 << 20, "Maximum size of the old object versions in the watch history."
    )
    watch_history_duration: float = _declare_limit_field(600.0, "Maximum age of the events in the watch history.", 1.0)
    read_header_timeout: float = _declare_limit_field(
        32.0, "Timeout for receiving a request's headers. Slower requests get HTTP 408.", 0.1
    )

    def __post_init__(self) -> None:
        for limit in fields(self):
            value, minimum = getattr(self, limit.name), limit.metadata["minimum"]
            if value < minimum:
                raise ValueError(
                    format_invalid_value(format_flag_name(limit.name), value, f"must be at least {minimum}")
                )


DEFAULT_LIMITS = Limits()

ELECTION_JITTER = 1.2  # client-go's JitterFactor: maximum extra wait as a multiple of the retry period


def _declare_option_field(default: Any, text: str, default_text: str) -> Any:
    return field(default=default, metadata={"text": text, "default_text": default_text})


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaderElectionOptions:
    """The `--leader-elect*` options. Durations are in seconds. Invalid values raise ValueError."""

    leader_elect: bool | None = _declare_option_field(
        None, "Elect one of the replicas that share an etcd cluster to run the controllers and nodes.", "true with etcd"
    )
    leader_elect_lease_duration: float = _declare_option_field(
        15.0, "Time without a renewal after which another replica can become leader, in whole seconds.", "15s"
    )
    leader_elect_renew_deadline: float = _declare_option_field(
        10.0, "Time without a successful renewal after which the leader steps down.", "10s"
    )
    leader_elect_retry_period: float = _declare_option_field(
        2.0, "Interval between attempts to acquire or renew the Lease.", "2s"
    )
    leader_elect_resource_name: str = _declare_option_field(
        "kube32-sim", "Name of the leader election Lease.", "kube32-sim"
    )
    leader_elect_resource_namespace: str = _declare_option_field(
        "kube-system", "Namespace of the leader election Lease.", "kube-system"
    )

    def __post_init__(self) -> None:
        lease, deadline = self.leader_elect_lease_duration, self.leader_elect_renew_deadline
        retry = self.leader_elect_retry_period
        if lease < 1 or lease != int(lease):
            reason = "must be a whole number of seconds, at least 1"
            raise ValueError(format_invalid_value("--leader-elect-lease-duration", f"{lease:g}s", reason))
        if lease <= deadline:
            reason = f"must be longer than --leader-elect-renew-deadline ({deadline:g}s)"
            raise ValueError(format_invalid_value("--leader-elect-lease-duration", f"{lease:g}s", reason))
        if retry <= 0:
            raise ValueError(format_invalid_value("--leader-elect-retry-period", f"{retry:g}s", "must be positive"))
        if deadline <= ELECTION_JITTER * retry:
            reason = f"must be longer than {ELECTION_JITTER} times --leader-elect-retry-period ({retry:g}s)"
            raise ValueError(format_invalid_value("--leader-elect-renew-deadline", f"{deadline:g}s", reason))
        for name in ("leader_elect_resource_name", "leader_elect_resource_namespace"):
            if not getattr(self, name):
                raise ValueError(format_invalid_value(format_flag_name(name), "", "must not be empty"))


def add_election_flags(group: argparse._ArgumentGroup, parse_duration: Callable[[str], float]) -> None:
    """Add the leader election flags to an argument group."""
    for option in fields(LeaderElectionOptions):
        text = f"{option.metadata['text']} (default: {option.metadata['default_text']})"
        add = partial(group.add_argument, format_flag_name(option.name), default=option.default, help=text)
        if option.default is None:
            add(type=_parse_bool, metavar="BOOL", nargs="?", const=True)
        elif isinstance(option.default, float):
            add(type=parse_duration, metavar="DURATION")
        else:
            add(metavar="NAME")


def _parse_bool(text: str) -> bool:
    """Parse a boolean flag value: true, t, 1, false, f or 0, ignoring case."""
    if text.lower() in ("true", "t", "1"):
        return True
    if text.lower() in ("false", "f", "0"):
        return False
    raise argparse.ArgumentTypeError("must be true or false")


DEFAULT_ELECTION = LeaderElectionOptions()


@dataclass(frozen=True, slots=True, kw_only=True)
class EtcdTlsOptions:
    """The `--etcd-*` TLS options. TLS is off if none is set. Invalid combinations raise ValueError."""

    etcd_cafile: Path | None = field(
        default=None, metadata={"text": "Connect to etcd over TLS and verify it against this PEM CA bundle."}
    )
    etcd_certfile: Path | None = field(default=None, metadata={"text": "PEM client certificate for etcd."})
    etcd_keyfile: Path | None = field(default=None, metadata={"text": "PEM private key for --etcd-certfile."})

    def __post_init__(self) -> None:
        if (self.etcd_certfile is None) != (self.etcd_keyfile is None):
            raise ValueError("--etcd-certfile and --etcd-keyfile must be used together")
        if self.etcd_certfile is not None and self.etcd_cafile is None:
            raise ValueError("--etcd-certfile requires --etcd-cafile")

    @property
    def enabled(self) -> bool:
        return self.etcd_cafile is not None


def add_etcd_flags(group: argparse._ArgumentGroup) -> None:
    for option in fields(EtcdTlsOptions):
        group.add_argument(format_flag_name(option.name), type=Path, metavar="FILE", help=option.metadata["text"])


NO_ETCD_TLS = EtcdTlsOptions()

CONTROLLER_NAMES = (
    "scheduler",
    "node-lifecycle",
    "deployment",
    "replicaset",
    "replicationcontroller",
    "statefulset",
    "persistentvolume-binder",
    "ephemeral-volume",
    "daemonset",
    "job",
    "cronjob",
    "horizontalpodautoscaling",
    "endpoints",
    "garbage-collector",
    "namespace",
    "serviceaccount",
    "pod-garbage-collector",
    "root-ca-cert-publisher",
    "service-lb",
)
"""Values of --controllers."""

DEFAULT_PROFILE = "kube32"  # also the profile of files that do not name one
PROFILES = (DEFAULT_PROFILE, "kubernetes")
SCHEDULER_PROFILES = ("kube32", "kestrel", "kubernetes")  # values of --scheduler-profile

BOARDS = (
    *("generic", "cardputer", "atoms3-lite", "s31-coreboard"),
    *("esp32", "esp32-s3", "esp32-s3-psram8", "esp32-c3", "esp32-c6", "linux"),
)
"""Names of the built-in node types. The boards are defined in `kubelet/boards.toml`."""

LINUX = "linux"  # the only node type that is not a board

DEFAULT_BOARD = "generic"
DEFAULT_WORKER_BOARD = "cardputer"
NODE_PREFIX = "esp32-node-"
MAX_BOARDS = 32768  # limited by pod subnets; divided equally among board types in a mixed cluster
MAX_LINUX_NODES = 16384  # limited by pod subnets

RENEWALS_PER_LEASE = 3

AUTHORIZATION_MODES = ("AlwaysAllow", "RBAC", "AlwaysDeny")  # values of --authorization-mode
ETCD_PREFIX = "kube32-sim"  # default key prefix

KUBECONFIG = Path("~/.kube/kube32-sim")  # default path that `serve` writes to


class CommandError(Exception):
    """A command failed. The message is shown to the user and may have several lines."""


class OptionError(ValueError):
    """An option has an invalid value or conflicts with another option."""


def parse_controllers(selection: str) -> frozenset[str]:
    """Return the controllers that a `--controllers` list enables.

    As in kube-controller-manager, `*` enables all, `a` enables one and `-a` disables one. `none` disables all.
    """
    words = [word.strip() for word in selection.split(",") if word.strip()]
    if words == ["none"]:
        return frozenset()
    for word in words:
        if word != "*" and word.removeprefix("-") not in CONTROLLER_NAMES:
            raise OptionError(format_invalid_value("--controllers", word, format_choices(CONTROLLER_NAMES)))
    disabled = {word[1:] for word in words if word.startswith("-")}
    enabled = set(CONTROLLER_NAMES) - disabled if "*" in words else set()
    return frozenset(enabled | {word for word in words if word in CONTROLLER_NAMES})


def parse_authorization_modes(selection: str) -> tuple[str, ...]:
    """Parse an `--authorization-mode` list, preserving the evaluation order."""
    modes = [word.strip() for word in selection.split(",")]
    for mode in modes:
        if mode not in AUTHORIZATION_MODES:
            hint = "; to authorize nodes, bind the ClusterRole system:node to the group system:nodes" * (mode == "Node")
            raise OptionError(
                format_invalid_value("--authorization-mode", mode, format_choices(AUTHORIZATION_MODES) + hint)
            )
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
        if not rest or rest.endswith("/"):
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
    if not host or not _is_number(port) or not 1 <= int(port) <= 65535:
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


def read_board_file(path: Path | None) -> dict[str, Any]:
    """Return the tables of a `--board-file`, keyed by type name. `kubelet/node_types.py` validates their fields."""
    if path is None:
        return {}
    import tomllib

    try:
        tables = tomllib.loads(Path(path).expanduser().read_text(encoding="utf-8"))
    except OSError as error:
        raise OptionError(f"--board-file {path}: {error.strerror}") from None
    except (ValueError, RecursionError) as error:
        raise OptionError(f"--board-file {path}: not valid TOML: {error}") from None
    for name in tables:
        if name in BOARDS:
            raise OptionError(f"--board-file {path}: {name} is a built-in type; choose another name")
        if not re.fullmatch("[a-z0-9]([-a-z0-9]{0,48}[a-z0-9])?", name):
            raise OptionError(
                f"--board-file {path}: type name {name!r} must be at most 50 lowercase letters, digits and dashes, "
                "and must start and end with a letter or digit"
            )
    return tables


def parse_board_counts(text: str) -> dict[str, int]:
    """Parse a list such as `esp32-s3=20,esp32-c3=5` into counts by node type."""
    counts: dict[str, int] = {}
    for word in text.split(","):
        kind, equals, number = (part.strip() for part in word.partition("="))
        if not equals:
            raise OptionError(
                format_invalid_value("--nodes", text, "must be a number or a list such as esp32-s3=20,esp32-c3=5")
            )
        if kind in counts:
            raise OptionError(format_invalid_value("--nodes", text, f"{kind} must be listed only once"))
        if not _is_number(number):
            raise OptionError(format_invalid_value("--nodes", text, f"the {kind} count must be a non-negative integer"))
        counts[kind] = int(number)
    return counts


def _parse_node_count(nodes: int | str) -> int | str:
    """Convert a numeric string to an integer, and return other values unchanged."""
    return int(nodes) if isinstance(nodes, str) and _is_number(nodes.strip().removeprefix("-")) else nodes


def _is_number(text: str) -> bool:
    return text.isascii() and text.isdecimal() and len(text) < 10


@dataclass(frozen=True, slots=True, kw_only=True)
class ServeOptions:
    """Options of a simulated cluster, named after the flags of `kube32-sim serve`.

    Defaults match the command line, except that no kubeconfig is written. Durations are in seconds. Invalid values
    raise OptionError.
    """

    host: str = "127.0.0.1"
    port: int = 6443
    kubeconfig: Path | None = None
    profile: str | None = None
    """The system to simulate: `kube32` or `kubernetes`. Defaults to the profile of an existing store, or `kube32`."""
    strict: bool = False
    """Serve only kube32's API, with the limits of a real board."""
    nodes: int | str = 2
    """Number of nodes, or counts by node type such as `esp32-s3=20,esp32-c3=5`."""
    board: str | None = None
    """Type of the first node. Defaults to `generic`, or to `linux` under the `kubernetes` profile.

    Cannot be used when `nodes` lists node types.
    """
    worker_board: str | None = None
    """Type of the other nodes. Defaults to `board` if that is set, else to `cardputer` (`linux` under `kubernetes`)."""
    board_file: Path | None = None
    """TOML file that defines additional board types."""
    reconcile_interval: float = 1.0
    lease_check_interval: float = 0.5
    lease_interval: float | None = None
    """Interval between Lease renewals.

    Under `kube32`, the default is a third of the Lease duration, normally 5. Under `kubernetes`, it is a quarter,
    normally 10, but at most a fifth of `not_ready_timeout`.
    """
    not_ready_timeout: float | None = None
    """Time without a heartbeat until a node's Ready condition becomes Unknown.

    Under `kube32`, the default is 15, and a duration in the node's Lease takes precedence. Under `kubernetes`, the
    default is 1.25 Lease durations, normally 50.
    """
    eviction_timeout: float | None = None
    """Time without a heartbeat until a node gets the NoExecute taint.

    Under `kube32`, the default is 30. Under `kubernetes`, the node is by default tainted as soon as it is not ready.
    """
    default_toleration_seconds: int = 300
    controllers: str = "*"
    scheduler_profile: str | None = None
    """Scheduling rules: `kube32`, `kestrel` or `kubernetes`. Defaults to the scheduler of `profile`."""
    store: str = "memory"
    clock: str = "real"
    token_file: Path | None = None
    tls_cert: Path | None = None
    tls_key: Path | None = None
    tls_self_signed: bool = False
    client_ca_file: Path | None = None
    """CA bundle for verifying client certificates."""
    allow_anonymous: bool = False
    allowed_hosts: Sequence[str] = ()
    """Additional hostnames and IP addresses of the server, which are also allowed as browser origins."""
    webhook_routes: Sequence[str] = ()
    """Addresses at which to call the webhooks of Services.

    Each has the form `NAMESPACE/NAME[:PORT]=HOST:PORT`.
    """
    authorization_mode: str = ""
    """Comma-separated list of `AlwaysAllow`, `RBAC` and `AlwaysDeny`.

    If empty, users are administrators, and RBAC applies only to ServiceAccounts and impersonated users.
    """
    node_lease_duration_seconds: int | None = None
    """Duration of a node's Lease. The default is three renewal intervals, and at least 15 (40 under `kubernetes`)."""
    node_status_update_frequency: float = 10.0
    service_cluster_ip_range: str = "10.96.0.0/16"
    service_node_port_range: str = "30000-32767"
    seed: int | None = None
    """Seed for generated names and UIDs. The default is random, or 0 with a virtual clock."""
    faults: Path | None = None
    """File with API faults to inject from startup."""
    limits: Limits = DEFAULT_LIMITS
    """Limits on request sizes, concurrency and the watch history."""
    election: LeaderElectionOptions = DEFAULT_ELECTION
    """Leader election settings for replicas that share an etcd."""
    etcd: EtcdTlsOptions = NO_ETCD_TLS
    """TLS settings for connecting to etcd."""

    def __post_init__(self) -> None:
        _check_numeric_options(self)
        _check_boards(self)
        _ = self.heartbeat
        _check_choices(self)
        _check_access_options(self)
        _check_replica_options(self)
        parse_webhook_routes(self.webhook_routes)
        _ = self.enabled_controllers, self.service_network, self.node_ports, self.authorization_modes, self.store_config

    @property
    def heartbeat(self) -> HeartbeatConfig:
        lease, renew = self.node_lease_duration_seconds, self.lease_interval
        config = resolve_heartbeat(lease, self.node_status_update_frequency, renew)
        if self.profile != "kubernetes":
            return config
        lease = lease or max(40, config.lease_seconds)
        renew = renew or max(0.01, min(lease / 4, (self.not_ready_timeout or math.inf) / 5))
        return replace(config, lease_seconds=lease, renew_interval=renew)

    @property
    def node_timeouts(self) -> tuple[float, float]:
        """The (not-ready, eviction) timeouts in seconds. An unset option gets the profile's default."""
        not_ready, eviction = (
            (1.25 * self.heartbeat.lease_seconds, 0.0) if self.profile == "kubernetes" else (15.0, 30.0)
        )
        return (
            not_ready if self.not_ready_timeout is None else self.not_ready_timeout,
            eviction if self.eviction_timeout is None else self.eviction_timeout,
        )

    @property
    def enabled_controllers(self) -> frozenset[str]:
        return parse_controllers(self.controllers)

    @property
    def authorization_modes(self) -> tuple[str, ...]:
        return parse_authorization_modes(self.authorization_mode) if self.authorization_mode else ("RBAC",)

    @property
    def store_config(self) -> StoreConfig:
        return replace(parse_store_url(self.store), tls=self.etcd)

    @property
    def leader_election_enabled(self) -> bool:
        """Whether controllers and kubelets run only while this process is the leader."""
        explicit = self.election.leader_elect
        return self.store_config.kind == "etcd" if explicit is None else explicit

    @property
    def tls(self) -> bool:
        return self.tls_self_signed or self.tls_cert is not None

    @property
    def requires_authentication(self) -> bool:
        """Whether requests need credentials. Otherwise, every client is an administrator."""
        return self.token_file is not None or self.tls

    @property
    def boards(self) -> Sequence[tuple[str, str]]:
        """The (name, node type) of each in-process node.

        A plain count gives names such as `esp32-node-01` or `linux-0`. Counts by type give names such as `esp32-s3-0`.
        """
        if isinstance(count := _parse_node_count(self.nodes), int):
            first, other = _resolve_node_types(self)
            kinds = [other if number else first for number in range(count)]
            boards = [kind for kind in kinds if kind != LINUX]
            named = [(f"{NODE_PREFIX}{number:02}", kind) for number, kind in enumerate(boards, 1)]
            return named + [(f"{LINUX}-{number}", LINUX) for number in range(count - len(boards))]
        counts = parse_board_counts(count)
        return [(f"{kind}-{number}", kind) for kind, total in counts.items() for number in range(total)]

    @property
    def service_network(self) -> ipaddress.IPv4Network:
        cidr = self.service_cluster_ip_range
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

    @property
    def node_ports(self) -> range:
        """The NodePort range, parsed from a value such as `30000-32767`."""
        text = self.service_node_port_range
        low, dash, high = text.partition("-")
        if not (dash and low.isdecimal() and high.isdecimal() and 1 <= int(low) <= int(high) <= 65535):
            reason = "must be a range such as 30000-32767, with ports between 1 and 65535 and the lower port first"
            raise OptionError(format_invalid_value("--service-node-port-range", text, reason))
        return range(int(low), int(high) + 1)


def _check_numeric_options(options: ServeOptions) -> None:
    if not 0 <= options.port <= 65535:
        raise OptionError(format_invalid_value("--port", options.port, "must be between 0 and 65535"))
    if options.default_toleration_seconds < 0:
        raise OptionError(
            format_invalid_value(
                "--default-toleration-seconds", options.default_toleration_seconds, "must be at least 0"
            )
        )
    for option, seconds in (
        ("--reconcile-interval", options.reconcile_interval),
        ("--lease-check-interval", options.lease_check_interval),
    ):
        if seconds < 0.01:
            raise OptionError(format_invalid_value(option, f"{seconds:g}s", "must be at least 10ms"))


def get_default_node_type(profile: str) -> str:
    """Return the default of `--board` for a profile."""
    return _resolve_node_types(ServeOptions(profile=profile))[0]


def _resolve_node_types(options: ServeOptions) -> tuple[str, str]:
    board = options.board or (LINUX if options.profile == "kubernetes" else None)
    return board or DEFAULT_BOARD, options.worker_board or board or DEFAULT_WORKER_BOARD


def _check_boards(options: ServeOptions) -> None:
    known = (*BOARDS, *read_board_file(options.board_file))
    count = _parse_node_count(options.nodes)
    counts = {} if isinstance(count, int) else parse_board_counts(count)
    for flag, board in (("--board", options.board), ("--worker-board", options.worker_board)):
        if board is not None and board not in known:
            raise OptionError(format_invalid_value(flag, board, format_choices(known)))
        if board is not None and counts:
            raise OptionError(f"{flag} cannot be used when --nodes lists node types ({options.nodes})")
    maximum = MAX_LINUX_NODES if _resolve_node_types(options)[1] == LINUX else MAX_BOARDS
    if isinstance(count, int) and not 0 <= count <= maximum:
        raise OptionError(format_invalid_value("--nodes", count, f"must be between 0 and {maximum}"))
    share = MAX_BOARDS // len(BOARDS) if len(counts.keys() - {LINUX}) > 1 else MAX_BOARDS
    for kind, node_count in counts.items():
        if kind not in known:
            raise OptionError(format_invalid_value("--nodes", count, f'node type "{kind}" {format_choices(known)}'))
        maximum = MAX_LINUX_NODES if kind == LINUX else share
        if node_count > maximum:
            raise OptionError(format_invalid_value("--nodes", count, f"the {kind} count must be at most {maximum}"))


@dataclass(frozen=True, slots=True)
class HeartbeatConfig:
    """A node's Lease duration, Lease renewal interval, and interval for reporting an unchanged status, in seconds."""

    lease_seconds: int = 15
    report_interval: float = 10.0
    renew_interval: float = 5.0


class KubeletRules(NamedTuple):
    """Kubelet behavior that differs between profiles.

    Attributes:
        wasm_only: A board fails pods whose image is neither `wasm://` nor inline.
        waits_for_volumes: Pods on Linux nodes wait for the sources of their volumes.
        survives_power_loss: A Linux node restarts its containers after a power loss, instead of deleting its pods.
        checks_placement: A Linux node also checks CPU, ephemeral storage, the pod limit, node affinity and host ports.
    """

    wasm_only: bool = False
    waits_for_volumes: bool = False
    survives_power_loss: bool = False
    checks_placement: bool = False


DEFAULT_KUBELET_RULES = KubeletRules()
KUBELET_RULES_BY_PROFILE = {
    DEFAULT_PROFILE: DEFAULT_KUBELET_RULES,
    "kubernetes": KubeletRules(waits_for_volumes=True, survives_power_loss=True, checks_placement=True),
}


def resolve_heartbeat(lease: int | None, report: float, renew: float | None) -> HeartbeatConfig:
    """Validate the heartbeat options and return them as a `HeartbeatConfig`.

    If only one of the Lease duration and the renewal interval is set, the other is derived from it.
    """
    if renew is not None and not 0.01 <= renew <= 10_000 * 3600:  # The Lease duration is a 32-bit integer.
        raise OptionError(format_invalid_value("--lease-interval", f"{renew:g}s", "must be between 10ms and 10000h"))
    if lease is not None and lease < 1:
        raise OptionError(format_invalid_value("--node-lease-duration-seconds", lease, "must be at least 1"))
    if report < 0.1:
        raise OptionError(
            format_invalid_value("--node-status-update-frequency", f"{report:g}s", "must be at least 100ms")
        )
    lease = lease or max(15, math.ceil(RENEWALS_PER_LEASE * (renew or 0)))
    return HeartbeatConfig(lease, report, renew or lease / RENEWALS_PER_LEASE)


def _check_choices(options: ServeOptions) -> None:
    if options.profile not in (None, *PROFILES):
        raise OptionError(format_invalid_value("--profile", options.profile, format_choices(PROFILES)))
    if options.strict and options.profile == "kubernetes":
        raise OptionError("--strict enforces kube32's limits and cannot be used with --profile kubernetes")
    profile = options.scheduler_profile
    if profile not in (None, *SCHEDULER_PROFILES):
        raise OptionError(format_invalid_value("--scheduler-profile", profile, format_choices(SCHEDULER_PROFILES)))
    if profile not in (None, SCHEDULER_PROFILES[0]) and "scheduler" not in options.enabled_controllers:
        raise OptionError(f"--scheduler-profile {profile} requires the scheduler, which --controllers disables")
    if options.clock not in ("real", "virtual"):
        raise OptionError(format_invalid_value("--clock", options.clock, "must be one of real, virtual"))


def _check_replica_options(options: ServeOptions) -> None:
    if options.store_config.kind != "etcd":
        if options.etcd.enabled:
            raise OptionError(f"--etcd-cafile requires --store etcd://HOST:PORT, not {options.store}")
        if options.leader_election_enabled:
            raise OptionError(f"--leader-elect requires --store etcd://HOST:PORT, not {options.store}")
        return
    if options.clock == "virtual":
        raise OptionError("--clock virtual cannot be used with etcd; use --store memory or sqlite:PATH")
    if options.seed is not None:
        raise OptionError("--seed cannot be used with etcd: all replicas would generate the same names and UIDs")


def _check_access_options(options: ServeOptions) -> None:
    if (options.tls_cert is None) != (options.tls_key is None):
        raise OptionError("--tls-cert and --tls-key must be used together")
    if options.tls_self_signed and options.tls_cert is not None:
        raise OptionError("--tls-self-signed cannot be used with --tls-cert")
    if options.client_ca_file is not None and not options.tls:
        raise OptionError("--client-ca-file requires TLS; add --tls-self-signed, or --tls-cert and --tls-key")
    _check_hosts(options)


def _check_hosts(options: ServeOptions) -> None:
    if not options.host.strip():
        raise OptionError(
            format_invalid_value("--host", options.host, "must not be empty; use 0.0.0.0 or :: for all addresses")
        )
    for host in options.allowed_hosts:
        if not normalize_host(host):
            raise OptionError(
                format_invalid_value("--allowed-host", host, "must be a hostname or IP address without scheme or port")
            )
    if not is_loopback(options.host) and not options.requires_authentication and not options.allow_anonymous:
        raise OptionError(
            f"--host {options.host} would give other machines administrator access without authentication; add "
            "--tls-self-signed and --token-file, or --allow-anonymous to accept the risk"
        )
