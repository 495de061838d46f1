"""The groups of options within `ServeOptions`: limits, leader election and TLS for etcd."""

from dataclasses import dataclass
from pathlib import Path

from kube32_sim.options.declaration import Option, OptionSet
from kube32_sim.options.errors import OptionError, format_flag_name, format_invalid_value
from kube32_sim.options.values import Boolean, Duration, File, Integer, Text

ELECTION_JITTER = 1.2  # client-go's JitterFactor: maximum extra wait as a multiple of the retry period


@dataclass(frozen=True, slots=True, kw_only=True)
class Limits(OptionSet):
    """Provisional server limits in bytes, counts or seconds, each with a flag. Invalid values raise OptionError."""

    max_request_body_bytes: int = Option(
        Integer(minimum=1),
        help="Maximum size of a request body. Larger requests get HTTP 413.",
        default=3 << 20,
    ).field()
    max_object_bytes: int = Option(
        Integer(minimum=1),
        help="Maximum size of a stored object. Larger writes get HTTP 413.",
        default=1536 << 10,
    ).field()
    max_url_bytes: int = Option(
        Integer(minimum=1 << 10),
        help="Maximum length of a request URL. Longer URLs get HTTP 414.",
        default=64 << 10,
    ).field()
    max_header_bytes: int = Option(
        Integer(minimum=4 << 10),
        help="Maximum total size of a request's headers. Larger headers get HTTP 431.",
        default=1 << 20,
    ).field()
    max_connections: int = Option(
        Integer(minimum=1),
        help="Maximum number of open connections. Further connections get HTTP 429 and are closed.",
        default=10_000,
    ).field()
    max_requests_inflight: int = Option(
        Integer(minimum=1),
        help="Maximum number of concurrent reads. Further reads are queued, and get HTTP 429 if the queue is full or "
        "they wait too long.",
        default=400,
    ).field()
    max_mutating_requests_inflight: int = Option(
        Integer(minimum=1),
        help="Maximum number of concurrent writes. Further writes are queued, and get HTTP 429 if the queue is full "
        "or they wait too long.",
        default=200,
    ).field()
    max_watches: int = Option(
        Integer(minimum=1),
        help="Maximum number of open watches and log streams. Further ones get HTTP 429.",
        default=10_000,
    ).field()
    max_watch_backlog_bytes: int = Option(
        Integer(minimum=1 << 16),
        help="Maximum unread data for one watcher before it is disconnected.",
        default=32 << 20,
    ).field()
    max_total_backlog_bytes: int = Option(
        Integer(minimum=1 << 16),
        help="Maximum total unread data for all watchers. Those furthest behind are disconnected first.",
        default=512 << 20,
    ).field()
    request_timeout: float = Option(
        Duration(minimum="100ms"),
        help="Timeout for requests other than watches. Slower requests get HTTP 504.",
        default=60.0,
    ).field()
    min_request_timeout: int = Option(
        Integer(minimum=1),
        help="Watches that set no timeout are closed after N to 2N seconds.",
        default=1800,
    ).field()
    watch_history_events: int = Option(
        Integer(minimum=1),
        help="Maximum number of events in the watch history. A list at an older resourceVersion gets HTTP 410. "
        "A watch gets HTTP 200, and then an ERROR event with code 410.",
        default=50_000,
    ).field()
    watch_history_bytes: int = Option(
        Integer(minimum=1),
        help="Maximum size of the old object versions in the watch history.",
        default=64 << 20,
    ).field()
    watch_history_duration: float = Option(
        Duration(minimum="1s"),
        help="Maximum age of the events in the watch history.",
        default=600.0,
    ).field()
    read_header_timeout: float = Option(
        Duration(minimum="100ms"),
        help="Timeout for receiving a request's headers. Slower requests get HTTP 408.",
        default=32.0,
    ).field()


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaderElectionOptions(OptionSet):
    """The provisional `--leader-elect*` options. Durations are in seconds. Invalid values raise OptionError."""

    leader_elect: bool | None = Option(
        Boolean(),
        help="Elect one of the replicas that share an etcd cluster to run the controllers and nodes.",
        default_text="true with etcd",
    ).field()
    leader_elect_lease_duration: float = Option(
        Duration(),
        help="Time without a renewal after which another replica can become leader, in whole seconds.",
        default=15.0,
    ).field()
    leader_elect_renew_deadline: float = Option(
        Duration(),
        help="Time without a successful renewal after which the leader steps down.",
        default=10.0,
    ).field()
    leader_elect_retry_period: float = Option(
        Duration(),
        help="Interval between attempts to acquire or renew the Lease.",
        default=2.0,
    ).field()
    leader_elect_resource_name: str = Option(
        Text(),
        help="Name of the leader election Lease.",
        default="kube32-sim",
    ).field()
    leader_elect_resource_namespace: str = Option(
        Text(),
        help="Namespace of the leader election Lease.",
        default="kube-system",
    ).field()

    def _check_combinations(self) -> None:
        lease = self.leader_elect_lease_duration
        deadline = self.leader_elect_renew_deadline
        retry = self.leader_elect_retry_period
        if lease < 1 or lease != int(lease):
            reason = "must be a whole number of seconds, at least 1"
            raise OptionError(format_invalid_value("--leader-elect-lease-duration", f"{lease:g}s", reason))
        if lease <= deadline:
            reason = f"must be longer than --leader-elect-renew-deadline ({deadline:g}s)"
            raise OptionError(format_invalid_value("--leader-elect-lease-duration", f"{lease:g}s", reason))
        if retry <= 0:
            raise OptionError(format_invalid_value("--leader-elect-retry-period", f"{retry:g}s", "must be positive"))
        if deadline <= ELECTION_JITTER * retry:
            reason = f"must be longer than {ELECTION_JITTER} times --leader-elect-retry-period ({retry:g}s)"
            raise OptionError(format_invalid_value("--leader-elect-renew-deadline", f"{deadline:g}s", reason))
        for name in ("leader_elect_resource_name", "leader_elect_resource_namespace"):
            if not getattr(self, name):
                raise OptionError(format_invalid_value(format_flag_name(name), "", "must not be empty"))


@dataclass(frozen=True, slots=True, kw_only=True)
class EtcdTlsOptions(OptionSet):
    """The provisional `--etcd-*` TLS options. TLS is off if none is set. Invalid combinations raise OptionError."""

    etcd_cafile: Path | None = Option(
        File(),
        help="Connect to etcd over TLS and verify it against this PEM CA bundle (provisional).",
    ).field()
    etcd_certfile: Path | None = Option(
        File(),
        help="PEM client certificate for etcd (provisional).",
    ).field()
    etcd_keyfile: Path | None = Option(
        File(),
        help="PEM private key for --etcd-certfile (provisional).",
    ).field()

    def _check_combinations(self) -> None:
        if (self.etcd_certfile is None) != (self.etcd_keyfile is None):
            raise OptionError("--etcd-certfile and --etcd-keyfile must be used together")
        if self.etcd_certfile is not None and self.etcd_cafile is None:
            raise OptionError("--etcd-certfile requires --etcd-cafile")

    @property
    def enabled(self) -> bool:
        return self.etcd_cafile is not None


DEFAULT_LIMITS = Limits()
DEFAULT_ELECTION = LeaderElectionOptions()
NO_ETCD_TLS = EtcdTlsOptions()
