"""Node options shared by `serve` and `kubelet`."""

from __future__ import annotations

import argparse
from pathlib import Path

from kube32_sim.cli.arguments.parser import parse_duration_argument, parse_duration_or_milliseconds
from kube32_sim.options import BOARDS, DEFAULT_BOARD, LINUX


def add_board_option(group: argparse._ActionsContainer) -> None:
    boards = ", ".join(board for board in BOARDS if board != LINUX)
    group.add_argument(
        "--board",
        metavar="NAME",
        help=f"Node type: {boards}, or {LINUX} for an ordinary node. "
        f"(default: {DEFAULT_BOARD}, or {LINUX} with --profile kubernetes)",
    )
    add_board_file_option(group)


def add_board_file_option(group: argparse._ActionsContainer) -> None:
    group.add_argument("--board-file", type=Path, metavar="FILE", help="TOML file that defines additional board types.")


def add_heartbeat_options(group: argparse._ActionsContainer) -> None:
    group.add_argument(
        "--lease-interval",
        type=parse_duration_or_milliseconds,
        metavar="DURATION",
        help="Interval between a node's Lease renewals. If only the Lease duration is set, the interval is "
        "a third of it, or a quarter with --profile kubernetes. (default: 5s, or 10s with --profile kubernetes)",
    )
    group.add_argument(
        "--node-lease-duration-seconds",
        type=int,
        metavar="N",
        help="Duration of a node's Lease in seconds. "
        "(default: three renewal intervals but at least 15, or 40 with --profile kubernetes)",
    )
    group.add_argument(
        "--node-status-update-frequency",
        type=parse_duration_argument,
        default="10s",
        metavar="DURATION",
        help="Interval at which a node reports its status if nothing has changed. (default: %(default)s)",
    )
