"""Declare the options of `kube32-sim serve` and `Cluster`. To add one, see docs/contributing/recipes.md."""

import ipaddress
import math
import os
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal, TypedDict, Unpack, get_args

from kube32_sim.apimachinery.mock_defenses.unmocked import datetime, timedelta
from kube32_sim.apimachinery.util.hosts import is_loopback
from kube32_sim.options.admission import parse_admission_plugins
from kube32_sim.options.declaration import Option, OptionSet, Section, get_options
from kube32_sim.options.errors import OptionError, format_choices, format_flag_name, format_invalid_value
from kube32_sim.options.firmware import FIRMWARES, get_firmware
from kube32_sim.options.groups import (
    DEFAULT_ELECTION,
    DEFAULT_LIMITS,
    NO_ETCD_TLS,
    EtcdTlsOptions,
    LeaderElectionOptions,
    Limits,
)
from kube32_sim.options.nodes import (
    BOARDS,
    DEFAULT_BOARD,
    DEFAULT_NODE_COUNT,
    DEFAULT_WORKER_BOARD,
    LINUX,
    MAX_BOARDS,
    MAX_BOARDS_PER_TYPE,
    MAX_LINUX_NODES,
    NODE_PREFIX,
    RENEWALS_PER_LEASE,
    HeartbeatConfig,
    get_default_node_type,
    parse_board_counts,
    parse_node_count,
    read_board_file,
)
from kube32_sim.options.parsers import (
    StoreConfig,
    check_allowed_hosts,
    check_listen_host,
    check_storage_provisioners,
    parse_authorization_modes,
    parse_node_ports,
    parse_service_network,
    parse_store_url,
    parse_webhook_routes,
)
from kube32_sim.options.profiles import SCHEDULER_PROFILES, ProfileChoice, ProfileName, SchedulerName, choose_profile
from kube32_sim.options.traits import Capability, Traits
from kube32_sim.options.values import (
    Boolean,
    Choice,
    ConfigDocument,
    ConfigFile,
    CountsOrFile,
    Duration,
    File,
    Group,
    Integer,
    Kube32Duration,
    PositiveNumber,
    Text,
    TextList,
    Time,
)

FirmwareName = Literal["baseline", "0.1", "0.2"]
ClockMode = Literal["real", "virtual", "ticking", "shared"]
UnsimulatedMode = Literal["assume", "fail"]

KUBECONFIG = Path("~/.kube/kube32-sim")  # default path that `serve` writes to
NODE_SELECTION = ("nodes", "board", "worker_board")  # the options that `snapshot` takes the place of

DurationLike = float | str | timedelta
PathLike = str | os.PathLike[str]


@dataclass(frozen=True, slots=True, kw_only=True)
class ServeOptions(OptionSet):
    """Options of a simulated cluster, named after the flags of `kube32-sim serve`. This class is provisional.

    Defaults match the command line, except that the port is a free one and no kubeconfig is written. Unknown options
    and invalid values raise OptionError.

    Give a duration as a number of seconds, a string such as `"500ms"`, or a timedelta. It is stored in seconds.

    Only the fields are public, and `scheduler_config` reads back as an opaque value. The properties that derive values
    from the fields can change in any release.
    """

    host: str = Option(
        Text("ADDRESS"),
        help="Address to listen on.",
        default="127.0.0.1",
        section=Section.SERVING,
        common=True,
        check=check_listen_host,
    ).field()
    port: int = Option(
        Integer(minimum=0, maximum=65535),
        help="Port to listen on. Use 0 to pick a free port.",
        default=0,
        section=Section.SERVING,
        common=True,
    ).field()
    allowed_hosts: Sequence[str] = Option(
        TextList("NAME"),
        help="Additional hostname or IP address of the server. It is added to the self-signed certificate and allowed "
        "as a browser origin.",
        default=(),
        section=Section.SERVING,
        check=check_allowed_hosts,
        flag="--allowed-host",
    ).field()
    webhook_routes: Sequence[str] = Option(
        TextList("ROUTE"),
        help="Call the admission and conversion webhooks of a Service at another address, given as "
        "NAMESPACE/NAME[:PORT]=HOST:PORT.",
        default=(),
        section=Section.SERVING,
        check=parse_webhook_routes,
        flag="--webhook-route",
    ).field()
    kubeconfig: Path | None = Option(
        File(),
        help="Path to write the cluster's kubeconfig to.",
        default_text=str(KUBECONFIG),
        section=Section.SERVING,
        common=True,
    ).field()
    nodes: int | str | Path | None = Option(
        CountsOrFile('such as 3, "linux=2,esp32-s3=1" or "fleet.yaml", a file of Nodes with names and labels'),
        help="Number of nodes, counts by type such as esp32-s3=20,esp32-c3=5, or a file of Node manifests.",
        default_text=f"{DEFAULT_NODE_COUNT}, or the previous nodes of an existing --store",
        section=Section.NODES,
        common=True,
    ).field()
    snapshot: Path | None = Option(
        File(),
        help="Start a new cluster as a copy of this snapshot or export, with its nodes, profile and firmware. A store "
        "that already has a cluster ignores it.",
        section=Section.NODES,
        common=True,
    ).field()
    board: str | None = Option(
        Text(),
        help=f"Type of all nodes: {', '.join(name for name in BOARDS if name != LINUX)}, or {LINUX} for ordinary "
        "nodes.",
        default_text=f"{DEFAULT_BOARD} for the first node and cardputer for the others, or {LINUX} for all with "
        "--profile kubernetes",
        section=Section.NODES,
        common=True,
    ).field()
    board_file: Path | None = Option(
        File(),
        help="TOML file that defines additional board types.",
        section=Section.NODES,
    ).field()
    worker_board: str | None = Option(
        Text(),
        help="Type of all nodes but the first.",
        default_text="the value of --board if it is set, otherwise cardputer, or linux with --profile kubernetes",
        section=Section.NODES,
    ).field()
    lease_interval: float | None = Option(
        Kube32Duration(minimum="10ms", maximum="10000h"),  # The derived Lease duration is a 32-bit integer.
        help="Interval between a node's Lease renewals. If only the Lease duration is set, the interval is a third of "
        "it, or a quarter with --profile kubernetes.",
        default_text="5s, or 10s with --profile kubernetes",
        section=Section.NODES,
        common=True,
    ).field()
    node_lease_duration_seconds: int | None = Option(
        Integer(minimum=1, maximum=2**31 - 1),  # The Lease's field is an int32.
        help="Duration of a node's Lease in seconds.",
        default_text="three renewal intervals but at least 15, or 40 with --profile kubernetes",
        section=Section.NODES,
    ).field()
    node_status_update_frequency: float = Option(
        Duration(minimum="100ms"),
        help="Interval at which a node reports its status if nothing has changed.",
        default=10.0,
        section=Section.NODES,
    ).field()
    pod_start_latency: float | None = Option(
        Duration(),
        help="Time that a new pod stays Pending on its node before its first container starts.",
        default_text="500ms",
        section=Section.NODES,
    ).field()
    pod_stop_latency: float | None = Option(
        Duration(),
        help="Time that a node takes to remove a deleted pod. On a Linux node, it counts from the end of the pod's "
        "last container.",
        default_text="500ms",
        section=Section.NODES,
    ).field()
    profile: str | None = Option(
        Choice(get_args(ProfileName)),
        help="System to simulate: kube32 (ESP32 boards), kestrel (kube32 with Kestrel's scheduling rules, which add "
        "CPU, taints, affinity and preemption) or kubernetes (Linux nodes).",
        default_text="the profile of an existing store or of --snapshot, or else kube32",
        section=Section.SIMULATION,
        common=True,
    ).field()
    firmware: str | None = Option(
        Choice(tuple(FIRMWARES)),
        help=f"Version of kube32 to simulate: {', '.join(FIRMWARES)}. The baseline is from before its first release.",
        default_text="the firmware of an existing store or of --snapshot, or else baseline",
        section=Section.SIMULATION,
        common=True,
    ).field()
    strict: bool = Option(
        Boolean(),
        help="Serve only kube32's API, with the limits of a real board. Select its release with --firmware.",
        default=False,
        section=Section.SIMULATION,
        common=True,
    ).field()
    clock: str | None = Option(
        Choice(get_args(ClockMode), "MODE"),
        help="Clock mode: real, virtual or ticking. A virtual clock moves only when it is advanced, for example by "
        "`clock advance`. A ticking clock moves by itself and can also be advanced. In pytest's settings, shared puts "
        "the test process on the cluster's clock.",
        default_text="ticking, and never behind the host's date; real with etcd",
        section=Section.SIMULATION,
        common=True,
    ).field()
    clock_speed: float = Option(
        PositiveNumber(maximum=1_000_000),
        help="Simulated seconds per real second. Requires a ticking clock.",
        default=1.0,
        section=Section.SIMULATION,
    ).field()
    reaction_time: float = Option(
        Duration(),
        help="Real time for which other programs must be idle after a change before an advance of a ticking clock goes "
        "on. 0 never waits.",
        default=0.25,
        section=Section.SIMULATION,
    ).field()
    start_time: str | None = Option(
        Time(),
        help="Time at which a new cluster's clock starts, unless it is real: an RFC 3339 time or `now`.",
        default_text="2026-01-01T00:00:00Z, or now with a ticking or shared clock",
        section=Section.SIMULATION,
    ).field()
    seed: int | None = Option(
        Integer(),
        help="Seed that makes generated names and UIDs reproducible.",
        default_text="0 if --clock selects a simulated clock, otherwise random",
        section=Section.SIMULATION,
    ).field()
    faults: Path | None = Option(
        File(),
        help="Inject the API errors defined in this FaultScenario file.",
        section=Section.SIMULATION,
    ).field()
    container_behaviors: Path | None = Option(
        File(),
        help="Create the ContainerBehavior objects in this file at startup, replacing any with the same names.",
        section=Section.SIMULATION,
    ).field()
    on_unsimulated: str = Option(
        Choice(get_args(UnsimulatedMode), "MODE"),
        help="What happens when the simulator cannot run a container's command: assume that it works, or fail with "
        "exit code 127. Applies to Jobs, Helm tests and pods with restartPolicy Never on Linux nodes. On a board, "
        "such a Job succeeds, and pytest warns about it. The pytest fixtures default to fail.",
        default="assume",
        section=Section.SIMULATION,
    ).field()
    local_programs: Path | None = Option(
        File(),
        help="Run the containers that match the rules in this file as processes on the host. Whoever may create such "
        "a pod can run anything as you. Requires authentication, such as --tls-self-signed.",
        section=Section.SIMULATION,
    ).field()
    controllers: str = Option(
        Text("LIST"),
        help="Comma-separated list of controllers to run. `*` enables all, `NAME` enables one, `-NAME` disables "
        "one, and `none` disables all. kube-controller-manager's names work, and an unknown name lists the valid ones.",
        default="*",
        section=Section.CONTROLLERS,
        common=True,
    ).field()
    scheduler_profile: str | None = Option(
        Choice(SCHEDULER_PROFILES),
        help="Scheduler profile: kube32 (memory and pins), kestrel (also CPU, taints, affinity and preemption) or "
        "kubernetes (kube-scheduler's default plugins).",
        default_text="the scheduler of --profile if that is given, or else of an existing store",
        section=Section.CONTROLLERS,
    ).field()
    storage_provisioners: Sequence[str] = Option(
        TextList("NAME"),
        help="StorageClass provisioner that the simulated CSI driver stands in for, such as ebs.csi.aws.com, or `*` "
        "for all. Requires --profile kubernetes.",
        default=(),
        section=Section.CONTROLLERS,
        check=check_storage_provisioners,
        flag="--storage-provisioner",
    ).field()
    scheduler_config: ConfigDocument | None = Option(
        ConfigFile(),
        help="KubeSchedulerConfiguration file with the scheduler's profiles, plugins and scoring strategies. Implies "
        "--scheduler-profile kubernetes.",
        section=Section.CONTROLLERS,
    ).field()
    reconcile_interval: float = Option(
        Kube32Duration(minimum="10ms"),
        help="Interval between scheduling retries and between runs of the workload controllers.",
        default=1.0,
        section=Section.CONTROLLERS,
        common=True,
    ).field()
    lease_check_interval: float = Option(
        Duration(minimum="10ms"),
        help="Interval between checks of the node Leases.",
        default=0.5,
        section=Section.NODE_FAILURE,
    ).field()
    not_ready_timeout: float | None = Option(
        Kube32Duration(),
        help="Time without a heartbeat before a node is marked Unknown. With --profile kube32, a node fails when its "
        "Lease expires, so this sets the default Lease duration of simulated nodes.",
        default_text="15s, or 50s with --profile kubernetes",
        section=Section.NODE_FAILURE,
        common=True,
    ).field()
    eviction_timeout: float | None = Option(
        Kube32Duration(),
        help="Time until a failed node is tainted NoExecute, including the not-ready timeout. Its pods move "
        "--default-toleration-seconds later.",
        default_text="30s, or the not-ready timeout with --profile kubernetes",
        section=Section.NODE_FAILURE,
        common=True,
    ).field()
    default_toleration_seconds: int = Option(
        Integer(minimum=0, maximum=2**63 - 1),  # The toleration's field is an int64.
        help="Seconds that pods tolerate a failed node's NoExecute taint, unless they set their own toleration.",
        default=300,
        section=Section.NODE_FAILURE,
        common=True,
    ).field()
    service_cluster_ip_range: str = Option(
        Text("CIDR"),
        help="IPv4 range for the cluster IPs of Services.",
        default="10.96.0.0/16",
        section=Section.SERVICES,
        check=parse_service_network,
    ).field()
    service_node_port_range: str = Option(
        Text("A-B"),
        help="Port range for NodePort Services.",
        default="30000-32767",
        section=Section.SERVICES,
        check=parse_node_ports,
    ).field()
    token_file: Path | None = Option(
        File(),
        help='Authenticate bearer tokens against this CSV file. Each line has the form token,user,uid,"group1,group2". '
        "Without an option about TLS, the port serves both HTTPS, for kubectl, and plain HTTP, for boards.",
        section=Section.ACCESS,
        common=True,
    ).field()
    tls_cert: Path | None = Option(
        File(),
        help="Serve only HTTPS, with this PEM certificate. Requires --tls-key.",
        section=Section.ACCESS,
    ).field()
    tls_key: Path | None = Option(
        File(),
        help="PEM private key for --tls-cert.",
        section=Section.ACCESS,
    ).field()
    tls_self_signed: bool = Option(
        Boolean(),
        help="Serve only HTTPS, with a certificate from a generated, self-signed CA.",
        default=False,
        section=Section.ACCESS,
        common=True,
    ).field()
    client_ca_file: Path | None = Option(
        File(),
        help="Authenticate client certificates against this PEM CA bundle. Requires --tls-self-signed or --tls-cert.",
        section=Section.ACCESS,
    ).field()
    allow_anonymous: bool = Option(
        Boolean(),
        help="Without authentication, make anyone who can connect an administrator: other users of this "
        "machine, and with a non-loopback --host, other machines.",
        default=False,
        section=Section.ACCESS,
    ).field()
    authorization_mode: str = Option(
        Text("LIST"),
        help="Comma-separated list of authorizers: AlwaysAllow, RBAC or AlwaysDeny. The group system:masters is "
        "always allowed. If unset, users are administrators, and RBAC applies to ServiceAccounts and "
        "impersonated users.",
        default="",
        section=Section.ACCESS,
        check=parse_authorization_modes,
    ).field()
    service_account_issuer: str | None = Option(
        Text("URL"),
        help="Issuer and default audience of ServiceAccount tokens.",
        default_text="https://kubernetes.default.svc.cluster.local",
        section=Section.ACCESS,
    ).field()
    service_account_signing_key_file: Path | None = Option(
        File(),
        help="Sign ServiceAccount tokens with this PEM-encoded RSA or ECDSA private key.",
        default_text="a generated key",
        section=Section.ACCESS,
    ).field()
    service_account_key_files: Sequence[str] = Option(
        TextList("FILE"),
        help="Also accept ServiceAccount tokens that the PEM-encoded keys or certificates in this file verify.",
        default=(),
        section=Section.ACCESS,
        flag="--service-account-key-file",
    ).field()
    enable_admission_plugins: str = Option(
        Text("LIST"),
        help="Comma-separated list of kube-apiserver's admission plugins to run in addition to the default ones.",
        default="",
        section=Section.ADMISSION,
    ).field()
    disable_admission_plugins: str = Option(
        Text("LIST"),
        help="Comma-separated list of default admission plugins to turn off.",
        default="",
        section=Section.ADMISSION,
    ).field()
    store: str = Option(
        Text("URL"),
        help="Storage backend: memory, sqlite:PATH or etcd://HOST:PORT[,HOST:PORT...][/PREFIX].",
        default="memory",
        section=Section.STORAGE,
        common=True,
        check=parse_store_url,
    ).field()
    etcd: EtcdTlsOptions = Option(
        Group(EtcdTlsOptions),
        help="TLS settings for connecting to etcd.",
        default=NO_ETCD_TLS,
        section=Section.STORAGE,
    ).field()
    election: LeaderElectionOptions = Option(
        Group(LeaderElectionOptions),
        help="Leader election settings for replicas that share an etcd.",
        default=DEFAULT_ELECTION,
        section=Section.LEADER_ELECTION,
    ).field()
    limits: Limits = Option(
        Group(Limits),
        help="Limits on request sizes, concurrency and the watch history.",
        default=DEFAULT_LIMITS,
        section=Section.LIMITS,
    ).field()

    if TYPE_CHECKING:  # The generated __init__ is annotated with the stored types, but accepts more.

        def __init__(self, **values: Unpack[OptionKeywords]) -> None: ...

    def _check_combinations(self) -> None:
        _check_nodes(self)
        _check_profiles(self)
        _check_clock(self)
        _check_access_options(self)
        _check_admission_plugins(self)
        _check_replica_options(self)

    @property
    def profile_choice(self) -> ProfileChoice:
        """The system and the scheduler that `profile`, `scheduler_profile` and `scheduler_config` select together."""
        return choose_profile(self.profile, "kubernetes" if self.scheduler_config else self.scheduler_profile)

    @property
    def traits(self) -> Traits:
        """What the cluster has, given its profile and its firmware."""
        return self.profile_choice.get_traits(get_firmware(self.firmware))

    @property
    def clock_mode(self) -> str:
        """The clock that `clock` selects, or else the default for the store."""
        return self.clock or ("real" if self.store_config.kind == "etcd" else "ticking")

    @property
    def heartbeat(self) -> HeartbeatConfig:
        """The heartbeat timing. An unset Lease duration or renewal interval is derived from the other."""
        lease = self.node_lease_duration_seconds
        renew = self.lease_interval
        is_timed_by_lease = self.traits.times_nodes_by_lease
        if lease is None and renew is None and is_timed_by_lease and self.not_ready_timeout is not None:
            # kube32 times a node by its Lease, so the flag would otherwise have no effect on simulated nodes.
            lease = min(max(1, math.ceil(self.not_ready_timeout)), 2**31 - 1)
            renew = min(lease, 15) / RENEWALS_PER_LEASE
        elif lease is None:
            shortest = 15 if is_timed_by_lease else 40
            lease = max(shortest, math.ceil(RENEWALS_PER_LEASE * (renew or 0)))
        if renew is None and not is_timed_by_lease:
            # Renew more often if a short --not-ready-timeout would otherwise mark healthy nodes Unknown.
            renew = max(0.01, min(lease / 4, (self.not_ready_timeout or math.inf) / 5))
        elif renew is None:
            renew = lease / RENEWALS_PER_LEASE
        return HeartbeatConfig(
            lease_seconds=lease, report_interval=self.node_status_update_frequency, renew_interval=renew
        )

    @property
    def node_timeouts(self) -> tuple[float, float]:
        """The (not-ready, eviction) timeouts in seconds. An unset option gets the profile's default."""
        is_timed_by_lease = self.traits.times_nodes_by_lease
        not_ready = self.not_ready_timeout
        if not_ready is None:
            not_ready = 15.0 if is_timed_by_lease else 1.25 * self.heartbeat.lease_seconds
        eviction = self.eviction_timeout
        if eviction is None:
            eviction = 30.0 if is_timed_by_lease else 0.0  # Upstream taints a node as soon as it is not ready.
        return not_ready, eviction

    @property
    def taint_delay(self) -> float:
        """The seconds from when a node becomes NotReady until it is tainted NoExecute."""
        not_ready, eviction = self.node_timeouts
        return max(0.0, eviction - not_ready)  # --eviction-timeout includes the not-ready timeout.

    @property
    def authorization_modes(self) -> tuple[str, ...]:
        return parse_authorization_modes(self.authorization_mode)

    @property
    def enabled_plugins(self) -> frozenset[str]:
        return parse_admission_plugins("--enable-admission-plugins", self.enable_admission_plugins)

    @property
    def disabled_plugins(self) -> frozenset[str]:
        return parse_admission_plugins("--disable-admission-plugins", self.disable_admission_plugins)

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
        """Whether an option asks for TLS, so that plain HTTP is refused. With only a token file, both are served."""
        return self.tls_self_signed or self.tls_cert is not None

    @property
    def requires_authentication(self) -> bool:
        """Whether requests need credentials. Otherwise, every client is an administrator."""
        return self.token_file is not None or self.tls

    @property
    def node_file(self) -> Path | None:
        return self.nodes if isinstance(self.nodes, Path) else None

    @property
    def boards(self) -> Sequence[tuple[str, str]]:
        """The (name, node type) of each node that `nodes` counts. This is empty if `nodes` is a file.

        A plain count gives names such as `esp32-node-01` or `linux-0`. Counts by type give names such as `esp32-s3-0`.
        """
        if isinstance(count := parse_node_count(self.nodes), int):
            first, other = _resolve_node_types(self)
            kinds = [other if number else first for number in range(count)]
            boards = [kind for kind in kinds if kind != LINUX]
            named = [(f"{NODE_PREFIX}{number:02}", kind) for number, kind in enumerate(boards, 1)]
            return named + [(f"{LINUX}-{number}", LINUX) for number in range(count - len(boards))]
        counts = parse_board_counts(count)
        return [(f"{kind}-{number}", kind) for kind, total in counts.items() for number in range(total)]

    @property
    def service_network(self) -> ipaddress.IPv4Network:
        return parse_service_network(self.service_cluster_ip_range)

    @property
    def node_ports(self) -> range:
        return parse_node_ports(self.service_node_port_range)


SERVE_OPTIONS = get_options(ServeOptions)
"""The declaration of each option, by name."""


class OptionKeywords(TypedDict, total=False):
    """The keyword arguments of `Cluster` and `ServeOptions`, for type checkers and editors.

    They cannot derive this list from `ServeOptions`, so a test keeps the two in step.
    """

    host: str
    port: int
    allowed_hosts: Sequence[str]
    webhook_routes: Sequence[str]
    kubeconfig: PathLike | None
    nodes: int | PathLike | None
    snapshot: PathLike | None
    board: str | None
    board_file: PathLike | None
    worker_board: str | None
    lease_interval: DurationLike | None
    node_lease_duration_seconds: int | None
    pod_start_latency: DurationLike | None
    pod_stop_latency: DurationLike | None
    node_status_update_frequency: DurationLike
    profile: ProfileName | None
    firmware: FirmwareName | None
    strict: bool
    clock: ClockMode | None
    clock_speed: float
    reaction_time: DurationLike
    start_time: str | datetime | None
    seed: int | None
    faults: PathLike | None
    container_behaviors: PathLike | None
    local_programs: PathLike | None
    on_unsimulated: UnsimulatedMode
    controllers: str
    scheduler_profile: SchedulerName | None
    storage_provisioners: Sequence[str]
    scheduler_config: PathLike | dict[str, Any] | None
    reconcile_interval: DurationLike
    lease_check_interval: DurationLike
    not_ready_timeout: DurationLike | None
    eviction_timeout: DurationLike | None
    default_toleration_seconds: int
    service_cluster_ip_range: str
    service_node_port_range: str
    token_file: PathLike | None
    tls_cert: PathLike | None
    tls_key: PathLike | None
    tls_self_signed: bool
    client_ca_file: PathLike | None
    allow_anonymous: bool
    authorization_mode: str
    service_account_issuer: str | None
    service_account_signing_key_file: PathLike | None
    service_account_key_files: Sequence[str]
    enable_admission_plugins: str
    disable_admission_plugins: str
    store: str
    etcd: EtcdTlsOptions
    election: LeaderElectionOptions
    limits: Limits


def _resolve_node_types(options: ServeOptions) -> tuple[str, str]:
    """Return the type of the first node and that of the others."""
    first = options.board or get_default_node_type(options.profile)
    if options.worker_board:
        return first, options.worker_board
    # Only kube32's default cluster mixes two types.
    return first, first if options.board or first == LINUX else DEFAULT_WORKER_BOARD


def _check_nodes(options: ServeOptions) -> None:
    for name in NODE_SELECTION if options.snapshot is not None else ():
        if getattr(options, name) is not None:
            raise OptionError(f"{format_flag_name(name)} cannot be used with --snapshot, which has its own nodes")
    known = (*BOARDS, *read_board_file(options.board_file))
    count = parse_node_count(options.nodes)
    counts = {} if isinstance(count, int) else parse_board_counts(count)
    for flag, board in (("--board", options.board), ("--worker-board", options.worker_board)):
        if board is not None and board not in known:
            raise OptionError(format_invalid_value(flag, board, format_choices(known)))
        if board is not None and (counts or options.node_file):
            raise OptionError(f"{flag} cannot be used when --nodes lists node types ({options.nodes})")
    maximum = MAX_LINUX_NODES if _resolve_node_types(options)[1] == LINUX else MAX_BOARDS
    if isinstance(count, int) and not 0 <= count <= maximum:
        raise OptionError(format_invalid_value("--nodes", count, f"must be between 0 and {maximum}"))
    share = MAX_BOARDS_PER_TYPE if len(counts.keys() - {LINUX}) > 1 else MAX_BOARDS
    for kind, node_count in counts.items():
        if kind not in known:
            raise OptionError(format_invalid_value("--nodes", count, f'node type "{kind}" {format_choices(known)}'))
        maximum = MAX_LINUX_NODES if kind == LINUX else share
        if node_count > maximum:
            raise OptionError(format_invalid_value("--nodes", count, f"the {kind} count must be at most {maximum}"))


def _check_profiles(options: ServeOptions) -> None:
    if options.profile == "kestrel" and options.profile_choice.scheduler != "kestrel":
        other = "--scheduler-config" if options.scheduler_config else f"--scheduler-profile {options.scheduler_profile}"
        raise OptionError(
            f"--profile kestrel and {other} select different schedulers; omit one, or use --profile kube32"
        )
    if options.scheduler_config is not None and options.scheduler_profile not in (None, "kubernetes"):
        raise OptionError(
            f"--scheduler-config requires --scheduler-profile kubernetes, not {options.scheduler_profile}"
        )
    if options.strict and not options.traits.has_firmware:
        raise OptionError("--strict enforces kube32's limits and cannot be used with --profile kubernetes")
    if options.firmware and not options.traits.has_firmware:
        raise OptionError("--firmware selects a version of kube32 and cannot be used with --profile kubernetes")
    if options.storage_provisioners and Capability.PERSISTENT_VOLUMES not in options.traits.capabilities:
        raise OptionError("--storage-provisioner requires --profile kubernetes, because kube32 provisions no volumes")


def _check_clock(options: ServeOptions) -> None:
    if options.clock == "shared":
        from kube32_sim.apimachinery.clock import process  # Every pytest run imports this module, so keep it light.

        if process.installed is None:
            raise OptionError(
                f"--clock shared works only in a pytest run whose settings have `{process.SETTING}`, because Python "
                "must be patched before any test is imported; add that setting, or use --clock ticking"
            )
    if options.clock_speed != 1 and options.clock_mode != "ticking":
        raise OptionError(f"--clock-speed requires --clock ticking, not {options.clock_mode}")
    if options.start_time is not None and options.clock_mode == "real":
        raise OptionError("--start-time requires --clock virtual or --clock ticking, not real")


def _check_admission_plugins(options: ServeOptions) -> None:
    if both := options.enabled_plugins & options.disabled_plugins:
        names = ", ".join(sorted(both))
        raise OptionError(f"--enable-admission-plugins and --disable-admission-plugins both list {names}")


def _check_replica_options(options: ServeOptions) -> None:
    if options.store_config.kind != "etcd":
        if options.etcd.enabled:
            raise OptionError(f"--etcd-cafile requires --store etcd://HOST:PORT, not {options.store}")
        if options.leader_election_enabled:
            raise OptionError(f"--leader-elect requires --store etcd://HOST:PORT, not {options.store}")
        return
    if options.clock_mode != "real":
        raise OptionError(f"--clock {options.clock} cannot be used with etcd; use --store memory or sqlite:PATH")
    if options.seed is not None:
        raise OptionError("--seed cannot be used with etcd: all replicas would generate the same names and UIDs")


def _check_access_options(options: ServeOptions) -> None:
    if (options.tls_cert is None) != (options.tls_key is None):
        raise OptionError("--tls-cert and --tls-key must be used together")
    if options.tls_self_signed and options.tls_cert is not None:
        raise OptionError("--tls-self-signed cannot be used with --tls-cert")
    if options.client_ca_file is not None and not options.tls:
        raise OptionError("--client-ca-file requires TLS; add --tls-self-signed, or --tls-cert and --tls-key")
    if options.local_programs is not None and not options.requires_authentication:
        raise OptionError(
            "--local-programs requires authentication, or any user of this machine could run programs as you; "
            "add --tls-self-signed"
        )
    if not is_loopback(options.host) and not options.requires_authentication and not options.allow_anonymous:
        raise OptionError(
            f"--host {options.host} would give other machines administrator access without authentication; add "
            "--token-file or --tls-self-signed, or --allow-anonymous to accept the risk"
        )
