"""Arguments of `kube32-sim diff`."""

from __future__ import annotations

from kube32_sim.cli.arguments.parser import SERVER_LOOKUP_HELP, Commands, add_command, add_server_options


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands,
        "diff",
        "Compare pod placements, disruptions and objects between two cluster states",
        usage="A B [OPTION]...",
        details=[
            "A and B can each be `.` for the running simulator, the name of one of its forks, a server URL, a "
            "kubeconfig, or a file written by `snapshot save`.",
            SERVER_LOOKUP_HELP,
            "Exit status: 0 if there are no differences, 1 if there are differences, 2 on error.",
        ],
        examples={
            "Compare the simulator with its fork what-if": ". what-if",
            "Show the fields that have changed since a snapshot": "before.jsonl . -o wide",
        },
    )
    parser.add_argument("first", metavar="A", help="Baseline state.")
    parser.add_argument("second", metavar="B", help="State to compare with the baseline.")
    add_server_options(parser)
    parser.add_argument(
        "-o",
        "--output",
        choices=("wide", "json", "yaml"),
        default="",
        metavar="FORMAT",
        help="Output format: wide (also lists the changed fields), json or yaml.",
    )
