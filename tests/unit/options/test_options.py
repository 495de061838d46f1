"""Tests for `ServeOptions` validation, which the CLI and the Python API share."""

from math import inf, nan
from pathlib import Path
from typing import Any

import pytest

from kube32_sim.kubelet.node.addresses import compute_node_cidr_index, format_node_ip, format_pod_cidr
from kube32_sim.kubelet.node_types import get_builtin_node_types
from kube32_sim.options import (
    BOARDS,
    LINUX,
    MAX_BOARDS,
    MAX_LINUX_NODES,
    EtcdTlsOptions,
    HeartbeatConfig,
    LeaderElectionOptions,
    OptionError,
    ServeOptions,
)


@pytest.mark.parametrize(
    ("flag", "value", "reason"),
    [
        ("port", -1, "must be between 0 and 65535"),
        ("port", 65536, "must be between 0 and 65535"),
        ("nodes", -1, "must be between 0 and 32768"),
        ("nodes", 32769, "must be between 0 and 32768"),
        ("nodes", "many", "must be a number or a list such as esp32-s3=20,esp32-c3=5"),
        ("nodes", "", "must be a number or a list such as esp32-s3=20,esp32-c3=5"),
        ("nodes", "5.5", "must be a number or a list such as esp32-s3=20,esp32-c3=5"),
        ("nodes", "-1", "must be between 0 and 32768"),
        ("nodes", "esp32-s3=2,", "must be a number or a list such as esp32-s3=20,esp32-c3=5"),
        ("nodes", "esp32-s3=2,3", "must be a number or a list such as esp32-s3=20,esp32-c3=5"),
        ("nodes", "arduino=2", 'node type "arduino" must be one of generic, '),
        ("nodes", "=2", 'node type "" must be one of generic, '),
        ("nodes", "esp32=2,esp32=3", "esp32 must be listed only once"),
        ("nodes", "esp32=2,esp32-c3=x", "the esp32-c3 count must be a non-negative integer"),
        ("nodes", "esp32=-2", "the esp32 count must be a non-negative integer"),
        ("nodes", "esp32=", "the esp32 count must be a non-negative integer"),
        ("nodes", "esp32=3277,generic=1", "the esp32 count must be at most 3276"),
        ("nodes", "linux=16385", "the linux count must be at most 16384"),
        ("board", "arduino", "must be one of generic, "),
        ("worker-board", "arduino", "must be one of generic, "),
        ("host", " ", "must not be empty"),
        ("store", "sqlite:data/", "must name a file"),
        ("service-cluster-ip-range", "10.0.0.0/11", "prefix length must be between 12 and 28"),
        ("service-cluster-ip-range", "10.0.0.0/29", "prefix length must be between 12 and 28"),
        *(("service-node-port-range", text, "must be a range") for text in ("80", "a-2", "1-b", "1-²")),
        ("store", "etcd:a:1", "must be memory, sqlite:PATH or etcd://"),
        ("store", "etcd://a:http", 'etcd endpoint "a:http" must be HOST:PORT'),
        ("service-node-port-range", "0-1", "must be a range"),
        ("service-node-port-range", "1-65536", "must be a range"),
        ("reconcile-interval", "99", "a bare number could mean seconds or milliseconds"),
        ("enable-admission-plugins", "Priorty", "must be one of"),
        ("clock", "wall", "must be one of real, virtual"),
        ("store", "sqlite::memory:", "use --store memory, or sqlite:./:memory: for a file named :memory:"),
        ("store", "sqlite:", "must name a file, as in sqlite:PATH"),
        ("store", "redis://localhost", "must be memory, sqlite:PATH or etcd://HOST:PORT[,HOST:PORT...][/PREFIX]"),
        ("store", "etcd://a:1,b/x", 'etcd endpoint "b" must be HOST:PORT (port 1-65535)'),
        ("store", "etcd://a:0", 'etcd endpoint "a:0" must be HOST:PORT (port 1-65535)'),
        ("scheduler-profile", "kestral", "must be one of kube32, kestrel, kubernetes"),
        ("authorization-mode", "Webhook", "must be one of AlwaysAllow, RBAC, AlwaysDeny"),
        ("authorization-mode", "rbac", "must be one of AlwaysAllow, RBAC, AlwaysDeny"),
        ("authorization-mode", "RBAC,RBAC", "RBAC must be listed only once"),
        ("default-toleration-seconds", -1, "must be between 0"),
        ("service-cluster-ip-range", "10.96.0.1/16", "must be an IPv4 CIDR (10.96.0.1/16 has host bits set)"),
    ],
)
def test_invalid_option_error_names_flag_and_value(flag: str, value: object, reason: str) -> None:
    with pytest.raises(OptionError) as caught:
        ServeOptions(**{flag.replace("-", "_"): value})
    assert str(caught.value).startswith(f'invalid value "{value}" for --{flag}: {reason}')


@pytest.mark.parametrize(
    ("values", "message"),
    [
        ({"nodes": 16385, "board": "linux"}, 'invalid value "16385" for --nodes: must be between 0 and 16384'),
        ({"nodes": "esp32=1", "board": "esp32"}, "--board cannot be used when --nodes lists node types (esp32=1)"),
        ({"nodes": "esp32=1", "worker_board": "esp32"}, "--worker-board cannot be used when --nodes lists node types"),
        ({"board_file": Path("missing.toml")}, "--board-file missing.toml: No such file or directory"),
        (
            {"store": "etcd://root:secret@a:1"},
            "invalid value for --store: etcd usernames and passwords are not supported; use etcd://HOST:PORT",
        ),
        (
            {"authorization_mode": "Node,RBAC"},
            'invalid value "Node" for --authorization-mode: must be one of AlwaysAllow, RBAC, AlwaysDeny; to '
            "authorize nodes, bind the ClusterRole system:node to the group system:nodes",
        ),
        (
            {"authorization_mode": ","},
            'invalid value "" for --authorization-mode: must be one of AlwaysAllow, RBAC, AlwaysDeny',
        ),
        ({"reconcile_interval": 0.0}, 'invalid value "0s" for --reconcile-interval: must be at least 10ms'),
        ({"lease_check_interval": 0.0}, 'invalid value "0s" for --lease-check-interval: must be at least 10ms'),
        ({"default_toleration_seconds": 2**63}, f'invalid value "{2**63}" for --default-toleration-seconds'),
        ({"node_lease_duration_seconds": 2**31}, f'invalid value "{2**31}" for --node-lease-duration-seconds'),
        ({"tls_cert": Path("cert.pem")}, "--tls-cert and --tls-key"),
        ({"strict": True, "profile": "kubernetes"}, "--strict enforces kube32's limits"),
        ({"storage_provisioners": ["*"]}, "--storage-provisioner requires --profile kubernetes"),
        ({"scheduler_config": {}, "scheduler_profile": "kestrel"}, "--scheduler-config requires"),
        ({"store": "etcd://a:1", "seed": 0}, "--seed cannot be used with etcd"),
        ({"store": "etcd://a:1", "clock": "virtual"}, "--clock virtual cannot be used with etcd"),
        (
            {"election": LeaderElectionOptions(leader_elect=True)},
            "--leader-elect requires --store etcd://HOST:PORT, not memory",
        ),
        ({"client_ca_file": Path("ca.pem")}, "--client-ca-file requires TLS"),
        ({"local_programs": Path("rules.yaml")}, "--local-programs requires authentication"),
        ({"tls_key": Path("key.pem")}, "--tls-cert and --tls-key"),
        (
            {"tls_cert": Path("c"), "tls_key": Path("k"), "tls_self_signed": True},
            "--tls-self-signed cannot be used with --tls-cert",
        ),
        (
            {"service_cluster_ip_range": "10.96.0.0"},
            'invalid value "10.96.0.0/32" for --service-cluster-ip-range: prefix length must be between 12 and 28',
        ),
        (
            {"service_node_port_range": "32767-30000"},
            'invalid value "32767-30000" for --service-node-port-range: must be a range such as 30000-32767, '
            "with ports between 1 and 65535 and the lower port first",
        ),
    ],
)
def test_invalid_options_are_rejected(values: dict[str, Any], message: str) -> None:
    with pytest.raises(OptionError) as caught:
        ServeOptions(**values)
    assert str(caught.value).startswith(message)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        *(({"clock": "ticking", "clock_speed": speed}, "must be above 0") for speed in (0, -1, nan, inf, 1e7)),
        ({"clock": "ticking", "clock_speed": True}, "must be a number"),
        ({"clock": "virtual", "clock_speed": 2}, "requires --clock ticking"),
        ({"store": "etcd://127.0.0.1:1", "clock_speed": 2}, "requires --clock ticking"),
        ({"clock": "real", "start_time": "now"}, "requires --clock virtual"),
        *(({"clock": "virtual", "start_time": time}, "RFC 3339") for time in ("", "2026-01-01", 5)),
        ({"clock": "virtual", "start_time": "2020-05-06T07:08:09"}, "RFC 3339 time with a time zone"),
        ({"clock": "virtual", "start_time": "2026-02-30T00:00:00Z"}, "must be a valid time"),
        ({"clock": "virtual", "start_time": "1969-12-31T23:59:59Z"}, "1970 to 9998"),
        *(({"lease_interval": seconds}, "--lease-interval: must be between") for seconds in (0, 1e12)),
        ({"profile": "kubernetes", "storage_provisioners": ["a b"]}, '"a b" for --storage-provisioner'),
        *(({"host": host, "allow_anonymous": True}, "--host: must not be empty") for host in ("", "  ")),
        ({"allowed_hosts": "example.org"}, "--allowed-host: must be a list of strings"),
        ({"disable_admission_plugins": "LimitRange"}, 'did you mean "LimitRanger"'),
        ({"enable_admission_plugins": "Priority", "disable_admission_plugins": "Priority"}, "both list Priority"),
        ({"clock": "ticking", "store": "etcd://127.0.0.1:1"}, "cannot be used with etcd"),
    ],
)
def test_meaningless_options_are_rejected(options: dict[str, Any], message: str) -> None:
    with pytest.raises(OptionError, match=message):
        ServeOptions(**options)


@pytest.mark.parametrize(
    "values",
    [
        {},
        {"host": "::1"},
        {"host": "127.0.0.2"},
        {"host": "localhost"},
        {"tls_cert": Path("c"), "tls_key": Path("k")},
        {"clock": "virtual", "nodes": 0},
        {"port": 65535, "store": "etcd://a:1,b:65535"},
        {"service_cluster_ip_range": "10.0.0.0/12", "service_node_port_range": "1-1"},
        {"service_cluster_ip_range": "10.0.0.0/28", "service_node_port_range": "1-65535"},
        {"reconcile_interval": "100ms", "lease_check_interval": "10ms"},
        {"clock": "ticking", "clock_speed": 1_000_000, "start_time": "1970-01-01T00:00:00Z"},
        {"authorization_mode": "RBAC,AlwaysDeny"},
        {"profile": "kubernetes", "scheduler_config": {}, "storage_provisioners": ["example.com/disk"]},
        {"local_programs": Path("rules.yaml"), "tls_self_signed": True},
        {"nodes": "esp32=3277,linux=1"},
    ],
)
def test_valid_options_are_accepted(values: dict[str, Any]) -> None:
    ServeOptions(**values)


@pytest.mark.parametrize(
    ("values", "boards"),
    [
        ({"nodes": 2, "board": "esp32-c3"}, [("esp32-node-01", "esp32-c3"), ("esp32-node-02", "esp32-c3")]),
        ({"nodes": "1", "board": "esp32"}, [("esp32-node-01", "esp32")]),
        ({}, [("esp32-node-01", "generic"), ("esp32-node-02", "cardputer")]),
        ({"worker_board": "esp32"}, [("esp32-node-01", "generic"), ("esp32-node-02", "esp32")]),
        ({"board": "esp32", "worker_board": "linux"}, [("esp32-node-01", "esp32"), ("linux-0", "linux")]),
        ({"nodes": "0"}, []),
        ({"nodes": 2, "board": "linux"}, [("linux-0", "linux"), ("linux-1", "linux")]),
        ({"nodes": "linux=1,esp32=1"}, [("linux-0", "linux"), ("esp32-0", "esp32")]),
        (
            {"nodes": "esp32-s3=2, esp32=1,esp32-c3=0 , esp32-s3-psram8=1"},
            [
                ("esp32-s3-0", "esp32-s3"),
                ("esp32-s3-1", "esp32-s3"),
                ("esp32-0", "esp32"),
                ("esp32-s3-psram8-0", "esp32-s3-psram8"),
            ],
        ),
    ],
)
def test_boards_are_named_in_order(values: dict[str, Any], boards: list[tuple[str, str]]) -> None:
    assert ServeOptions(**values).boards == boards


@pytest.mark.parametrize(
    ("values", "lease", "renewal", "timeouts"),
    [
        ({}, 15, 5, (15, 30)),
        ({"lease_interval": 1}, 15, 1, (15, 30)),
        ({"lease_interval": 5.1}, 16, 5.1, (15, 30)),
        ({"lease_interval": 10}, 30, 10, (15, 30)),
        ({"node_lease_duration_seconds": 3}, 3, 1, (15, 30)),
        ({"lease_interval": 2, "node_lease_duration_seconds": 60}, 60, 2, (15, 30)),
        ({"not_ready_timeout": 2.1, "eviction_timeout": 0}, 3, 1, (2.1, 0)),
        ({"not_ready_timeout": 60}, 60, 5, (60, 30)),
        ({"not_ready_timeout": 60, "lease_interval": 1}, 15, 1, (60, 30)),
        ({"not_ready_timeout": 60, "node_lease_duration_seconds": 6}, 6, 2, (60, 30)),
        ({"profile": "kubernetes"}, 40, 10, (50, 0)),
        ({"profile": "kubernetes", "not_ready_timeout": 10}, 40, 2, (10, 0)),
    ],
)
def test_unset_node_timings_follow_the_profile_and_the_set_ones(
    values: dict[str, Any], lease: int, renewal: float, timeouts: tuple[float, float]
) -> None:
    options = ServeOptions(**values)
    assert options.heartbeat == HeartbeatConfig(lease_seconds=lease, renew_interval=renewal)
    assert options.node_timeouts == timeouts


def test_node_ips_and_pod_cidrs_are_unique_at_maximum_size() -> None:
    share = 3276
    mix = [f"{kind}={MAX_LINUX_NODES if kind == LINUX else share}" for kind in BOARDS]
    for options in (ServeOptions(nodes=MAX_BOARDS), ServeOptions(nodes=",".join(mix))):
        numbers = [compute_node_cidr_index(name) for name, _ in options.boards]
        assert len({format_node_ip(number) for number in numbers}) == len(numbers) > 32000
        assert len({format_pod_cidr(number) for number in numbers}) == len(numbers)


def test_service_port_and_ip_ranges_are_parsed() -> None:
    options = ServeOptions(service_node_port_range="30000-30002", service_cluster_ip_range="10.0.0.0/24")
    assert list(options.node_ports) == [30000, 30001, 30002]
    assert options.service_network.num_addresses == 256


def test_board_choices_match_builtin_node_types() -> None:
    assert set(BOARDS) == set(get_builtin_node_types())


def test_inconsistent_etcd_tls_options_are_rejected() -> None:
    file = Path("x.pem")
    with pytest.raises(ValueError, match="--etcd-certfile and --etcd-keyfile must be used together"):
        EtcdTlsOptions(etcd_cafile=file, etcd_certfile=file)
    with pytest.raises(ValueError, match="--etcd-certfile requires --etcd-cafile"):
        EtcdTlsOptions(etcd_certfile=file, etcd_keyfile=file)
    with pytest.raises(OptionError, match="--etcd-cafile requires --store etcd://HOST:PORT, not memory"):
        ServeOptions(etcd=EtcdTlsOptions(etcd_cafile=file))
