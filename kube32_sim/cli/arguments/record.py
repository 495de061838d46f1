"""Arguments of `kube32-sim record`."""

from __future__ import annotations

from kube32_sim.cli.arguments.parser import (
    SERVER_LOOKUP_HELP,
    Commands,
    add_command,
    add_server_options,
    parse_duration_argument,
)


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands,
        "record",
        "Record client writes and pod placements in a running simulator",
        usage="FILE [OPTION]...",
        details=["Press Ctrl-C to stop. Use the `replay` command to replay the file.", SERVER_LOOKUP_HELP],
        examples={
            "Record to a compressed file": "incident.jsonl.gz",
            "Record for 30 minutes": "incident.jsonl --for 30m",
        },
    )
    add_server_options(parser)
    parser.add_argument(
        "file",
        metavar="FILE",
        help="Output file in JSON Lines format, compressed if the name ends in .gz. Use - for standard output.",
    )
    parser.add_argument(
        "--for",
        dest="duration",
        type=parse_duration_argument,
        metavar="DURATION",
        help="Stop after this amount of real time.",
    )
