"""Arguments of `kube32-sim top`."""

from __future__ import annotations

from kube32_sim.cli.arguments.parser import (
    SERVER_LOOKUP_HELP,
    Commands,
    add_command,
    add_output_option,
    add_server_options,
)


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands,
        "top",
        "Display a live view of node resources and pods",
        usage="[OPTION]...",
        details=[
            "Press s to sort by the next column, the arrow and page keys to scroll, and q or Ctrl-C to quit.",
            SERVER_LOOKUP_HELP,
        ],
        examples={
            "Watch all nodes": "",
            "List the nodes with the highest memory percentage first": "--sort memory",
            "Print the table once": "--once",
        },
    )
    add_server_options(parser)
    parser.add_argument(
        "-n",
        "--namespace",
        default="",
        metavar="NAME",
        help="Show only the pods in this namespace. (default: all namespaces)",
    )
    parser.add_argument(
        "--sort",
        choices=("name", "cpu", "memory", "heap", "psram", "pins", "pods"),
        default="name",
        metavar="COLUMN",
        help="Sort by name, by cpu, memory, heap, psram or pins (highest percentage first), "
        "or by pods (most first). (default: %(default)s)",
    )
    parser.add_argument(
        "--once",
        action="store_true",
        help="Print the table once and exit. This is the default if the output is not a terminal.",
    )
    add_output_option(parser)
