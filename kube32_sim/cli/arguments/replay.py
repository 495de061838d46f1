"""Arguments of `kube32-sim replay`."""

from __future__ import annotations

import argparse

from kube32_sim.cli.arguments.flags import add_override_flag, add_serve_flags
from kube32_sim.cli.arguments.parser import (
    Commands,
    add_command,
    add_output_option,
    parse_duration_argument,
)


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands,
        "replay",
        "Replay a recording in a temporary simulator and compare pod placements",
        usage="FILE [OPTION]...",
        details=[
            "The simulator uses the recorded `serve` options unless you override them.",
            "Exit status: 0 if the placements match, 1 if they differ, a request is rejected or the replay fails.",
        ],
        examples={
            "Compare with the recorded placements": "incident.jsonl",
            "Try another scheduler profile": "incident.jsonl --scheduler-profile kestrel",
            "Save the placements as a golden file": "incident.jsonl --write-golden placements.jsonl",
            "Compare with the golden file, for example in CI": "incident.jsonl --golden placements.jsonl",
            "Replay an audit log on 20 nodes": "audit.log --nodes esp32-s3=20",
        },
    )
    parser.add_argument(
        "file",
        metavar="FILE",
        help="File written by `record`, a Kubernetes audit log (audit.k8s.io/v1), or - for standard input.",
    )
    parser.add_argument(
        "--speed",
        type=_parse_speed,
        default=0.0,
        metavar="N",
        help="Replay speed as a multiple of the recorded speed, or max. (default: max)",
    )
    parser.add_argument(
        "--golden",
        default="",
        metavar="FILE",
        help="Compare with the placements in this file instead of the recorded ones.",
    )
    parser.add_argument(
        "--write-golden",
        default="",
        metavar="FILE",
        help="Write the placement history to this file, for use with --golden.",
    )
    parser.add_argument(
        "--snapshot",
        default="",
        metavar="FILE",
        help="Start from this snapshot. Only for input without an initial state, such as an audit log.",
    )
    parser.add_argument(
        "--settle",
        type=parse_duration_argument,
        default=0.0,
        metavar="DURATION",
        help="Additional simulated time to run after the end of the recording.",
    )
    add_output_option(parser)
    _add_override_options(parser.add_argument_group("cluster overrides"))


def _add_override_options(group: argparse._ArgumentGroup) -> None:
    add_override_flag(group, "profile", "System to simulate when replaying an audit log: kube32 or kubernetes.")
    add_override_flag(
        group, "nodes", "Nodes to add to the initial state: a number, or counts by type such as esp32-s3=20,esp32-c3=5."
    )
    add_override_flag(group, "board", "Type of the added nodes. See `serve --board`.")
    add_override_flag(group, "worker_board", "Type of all added nodes but the first.")
    add_serve_flags(group, "board_file")
    add_override_flag(group, "controllers", "Controllers to run. See `serve --controllers`.")
    add_override_flag(group, "scheduler_profile", "Scheduler profile: kube32, kestrel or kubernetes.")
    add_override_flag(group, "scheduler_config", "KubeSchedulerConfiguration file. See `serve --scheduler-config`.")
    add_override_flag(
        group, "eviction_timeout", "Time until a failed node gets the NoExecute taint, including the not-ready timeout."
    )
    add_override_flag(
        group, "default_toleration_seconds", "Seconds that pods tolerate a failed node's NoExecute taint by default."
    )


def _parse_speed(text: str) -> float:
    """Parse a speed factor. Return 0 for `max`."""
    if text == "max":
        return 0.0
    try:
        speed = float(text.removesuffix("x"))
    except ValueError:
        speed = 0.0
    if not 0.0 < speed < 1e9:
        raise argparse.ArgumentTypeError("must be max or a positive number below 1e9")
    return speed
