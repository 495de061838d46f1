"""Arguments of `kube32-sim serve`."""

from __future__ import annotations

import argparse
import dataclasses
from pathlib import Path

from kube32_sim.cli.arguments.boards import add_board_option, add_heartbeat_options
from kube32_sim.cli.arguments.parser import (
    Commands,
    add_command,
    parse_duration_argument,
    parse_duration_or_milliseconds,
)
from kube32_sim.options import (
    CONTROLLER_NAMES,
    KUBECONFIG,
    PROFILES,
    SCHEDULER_PROFILES,
    Limits,
    add_election_flags,
    add_etcd_flags,
    format_flag_name,
)


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands,
        "serve",
        "Run the API server, controllers and simulated nodes",
        usage="[OPTION]...",
        details=[
            "A DURATION is a value such as 500ms, 15s or 1m30s. A bare number means seconds, except that "
            "--reconcile-interval, --lease-interval, --not-ready-timeout and --eviction-timeout take milliseconds, "
            "as in kube32."
        ],
        examples={
            "Start a cluster with two nodes": "",
            "Start five C3 boards on a free port": "--port 0 --kubeconfig ./kubeconfig --nodes 5 --board esp32-c3",
            "Mix node types": "--nodes esp32-s3=20,esp32-c3=5",
            "Persist objects across restarts": "--store sqlite:cluster.db",
            "Accept authenticated remote clients": "--host 0.0.0.0 --tls-self-signed --token-file tokens.csv",
            "Simulate only a Kubernetes API server": "--profile kubernetes --controllers none --nodes 0",
        },
    )
    _add_listen_options(parser.add_argument_group("serving"))
    _add_node_options(parser.add_argument_group("nodes"))
    _add_simulation_options(parser.add_argument_group("simulation"))
    _add_controller_options(parser.add_argument_group("controllers and scheduling"))
    _add_node_failure_options(parser.add_argument_group("node failure and eviction"))
    _add_service_options(parser.add_argument_group("service networking"))
    _add_access_options(parser.add_argument_group("TLS, authentication and authorization"))
    _add_storage_options(parser.add_argument_group("storage"))
    add_election_flags(parser.add_argument_group("leader election"), parse_duration_argument)
    _add_limit_options(parser.add_argument_group("request and watch limits"))


def _add_listen_options(group: argparse._ArgumentGroup) -> None:
    group.add_argument(
        "--host", default="127.0.0.1", metavar="ADDRESS", help="Address to listen on. (default: %(default)s)"
    )
    group.add_argument(
        "--port",
        type=int,
        default=6443,
        metavar="N",
        help="Port to listen on. Use 0 to pick a free port. (default: %(default)s)",
    )
    group.add_argument(
        "--allowed-host",
        dest="allowed_hosts",
        action="append",
        default=[],
        metavar="NAME",
        help="Additional hostname or IP address of the server. It is added to the self-signed certificate and "
        "allowed as a browser origin. Can be repeated.",
    )
    group.add_argument(
        "--webhook-route",
        dest="webhook_routes",
        action="append",
        default=[],
        metavar="ROUTE",
        help="Call the admission and conversion webhooks of a Service at another address, given as "
        "NAMESPACE/NAME[:PORT]=HOST:PORT. Can be repeated.",
    )
    group.add_argument(
        "--kubeconfig",
        type=Path,
        default=KUBECONFIG,
        metavar="FILE",
        help="Path to write the cluster's kubeconfig to. (default: %(default)s)",
    )


def _add_access_options(group: argparse._ArgumentGroup) -> None:
    group.add_argument(
        "--token-file",
        type=Path,
        metavar="FILE",
        help='Authenticate bearer tokens against this CSV file. Each line has the form token,user,uid,"group1,group2".',
    )
    group.add_argument(
        "--tls-cert", type=Path, metavar="FILE", help="Serve HTTPS with this PEM certificate. Requires --tls-key."
    )
    group.add_argument("--tls-key", type=Path, metavar="FILE", help="PEM private key for --tls-cert.")
    group.add_argument(
        "--tls-self-signed",
        action="store_true",
        help="Serve HTTPS with a certificate from a generated, self-signed CA.",
    )
    group.add_argument(
        "--client-ca-file",
        type=Path,
        metavar="FILE",
        help="Authenticate client certificates against this PEM CA bundle. Requires TLS.",
    )
    group.add_argument(
        "--allow-anonymous",
        action="store_true",
        help="Allow a non-loopback --host without authentication. Anyone who can connect is then an administrator.",
    )
    group.add_argument(
        "--authorization-mode",
        default="",
        metavar="LIST",
        help="Comma-separated list of authorizers: AlwaysAllow, RBAC or AlwaysDeny. The group system:masters is "
        "always allowed. If unset, users are administrators, and RBAC applies to ServiceAccounts and "
        "impersonated users.",
    )


def _add_node_options(group: argparse._ArgumentGroup) -> None:
    group.add_argument(
        "--nodes",
        default="2",
        metavar="N",
        help="Number of nodes, or counts by type such as esp32-s3=20,esp32-c3=5. (default: %(default)s)",
    )
    add_board_option(group)
    group.add_argument(
        "--worker-board",
        metavar="NAME",
        help="Type of all nodes but the first. (default: the value of --board if it is set, otherwise cardputer, "
        "or linux with --profile kubernetes)",
    )
    add_heartbeat_options(group)


def _add_controller_options(group: argparse._ArgumentGroup) -> None:
    group.add_argument(
        "--controllers",
        default="*",
        metavar="LIST",
        help="Comma-separated list of controllers to run. `*` enables all, `NAME` enables one, `-NAME` disables "
        f"one, and `none` disables all. Controllers: {', '.join(CONTROLLER_NAMES)}. (default: %(default)s)",
    )
    group.add_argument(
        "--scheduler-profile",
        choices=SCHEDULER_PROFILES,
        metavar="NAME",
        help="Scheduler profile: kube32 (memory and pins), kestrel (CPU, memory, taints, affinity and "
        "preemption) or kubernetes (kube-scheduler's default plugins). (default: the scheduler of --profile)",
    )
    group.add_argument(
        "--reconcile-interval",
        type=parse_duration_or_milliseconds,
        default="1s",
        metavar="DURATION",
        help="Interval between scheduling retries and between runs of the workload controllers. (default: %(default)s)",
    )


def _add_node_failure_options(group: argparse._ArgumentGroup) -> None:
    group.add_argument(
        "--lease-check-interval",
        type=parse_duration_argument,
        default="500ms",
        metavar="DURATION",
        help="Interval between checks of the node Leases. (default: %(default)s)",
    )
    group.add_argument(
        "--not-ready-timeout",
        type=parse_duration_or_milliseconds,
        metavar="DURATION",
        help="Time without a heartbeat before a node is marked Unknown. With --profile kube32, the node's Lease "
        "duration takes precedence. (default: 15s, or 50s with --profile kubernetes)",
    )
    group.add_argument(
        "--eviction-timeout",
        type=parse_duration_or_milliseconds,
        metavar="DURATION",
        help="Time until a failed node is tainted NoExecute, including the not-ready timeout. "
        "(default: 30s, or the not-ready timeout with --profile kubernetes)",
    )
    group.add_argument(
        "--default-toleration-seconds",
        type=int,
        default=300,
        metavar="N",
        help="Seconds that pods tolerate a failed node's NoExecute taint, unless they set their own toleration. "
        "(default: %(default)s)",
    )


def _add_service_options(group: argparse._ArgumentGroup) -> None:
    group.add_argument(
        "--service-cluster-ip-range",
        default="10.96.0.0/16",
        metavar="CIDR",
        help="IPv4 range for the cluster IPs of Services. (default: %(default)s)",
    )
    group.add_argument(
        "--service-node-port-range",
        default="30000-32767",
        metavar="A-B",
        help="Port range for NodePort Services. (default: %(default)s)",
    )


def _add_storage_options(group: argparse._ArgumentGroup) -> None:
    group.add_argument(
        "--store",
        default="memory",
        metavar="URL",
        help="Storage backend: memory, sqlite:PATH or etcd://HOST:PORT[,HOST:PORT...][/PREFIX]. (default: %(default)s)",
    )
    add_etcd_flags(group)


def _add_simulation_options(group: argparse._ArgumentGroup) -> None:
    group.add_argument(
        "--profile",
        choices=PROFILES,
        metavar="NAME",
        help="System to simulate: kube32 or kubernetes. (default: the profile of an existing store, or kube32)",
    )
    group.add_argument(
        "--strict", action="store_true", help="Serve only kube32's API, with the limits of a real board."
    )
    group.add_argument(
        "--clock",
        default="real",
        metavar="MODE",
        help="Clock mode: real or virtual. Virtual time passes only when it is advanced, for example by `clock "
        "advance`. (default: %(default)s)",
    )
    group.add_argument(
        "--seed",
        type=int,
        metavar="N",
        help="Seed that makes generated names and UIDs reproducible. (default: random, or 0 with a virtual clock)",
    )
    group.add_argument(
        "--faults", type=Path, metavar="FILE", help="Inject the API errors defined in this FaultScenario file."
    )


def _add_limit_options(group: argparse._ArgumentGroup) -> None:
    for limit in dataclasses.fields(Limits):
        is_duration = isinstance(limit.default, float)
        group.add_argument(
            format_flag_name(limit.name),
            type=parse_duration_argument if is_duration else int,
            default=f"{limit.default:g}s" if is_duration else limit.default,
            metavar="DURATION" if is_duration else "N",
            help=f"{limit.metadata['text']} (default: %(default)s)",
        )
