"""Arguments of `kube32-sim fork`."""

from __future__ import annotations

import argparse

from kube32_sim.cli.arguments.parser import Commands, add_command, add_context_option, add_output_option


def parse_port(text: str) -> int:
    if not text.isascii() or not text.isdecimal() or len(text) > 5 or int(text) > 65535:
        raise argparse.ArgumentTypeError("must be an integer between 0 and 65535")
    return int(text)


def add_parser(commands: Commands) -> None:
    parser = add_command(
        commands,
        "fork",
        "Create, list or delete copies of a running simulator",
        usage="[NAME | --list | --delete NAME] [OPTION]...",
        details=[
            "A fork starts from the current state, runs on a virtual clock and accepts the same credentials. "
            "Changes to a fork do not affect the original. It runs until it is deleted or the simulator exits.",
            "The simulator to fork is taken from --server, then from $KUBECONFIG, then from the kubeconfig that "
            "`serve` writes by default.",
        ],
        examples={
            "Create a fork named what-if": "what-if",
            "List the forks": "--list",
            "Delete the fork": "--delete what-if",
        },
    )
    parser.add_argument(
        "name", nargs="?", default="", metavar="NAME", help="Name of the new fork. (default: fork-1, fork-2, ...)"
    )
    action = parser.add_mutually_exclusive_group()
    action.add_argument("--list", action="store_true", help="List the forks.")
    action.add_argument(
        "--delete", default="", metavar="NAME", help="Delete a fork, and its kubeconfig if it is at the default path."
    )
    parser.add_argument(
        "--port", type=parse_port, default=0, metavar="N", help="Port for the fork to listen on. (default: a free port)"
    )
    parser.add_argument("--server", default="", metavar="URL", help="URL of the original simulator.")
    parser.add_argument(
        "--kubeconfig",
        default="",
        metavar="FILE",
        help="Path to write the fork's kubeconfig to. With --list or --delete, this option selects the "
        "original simulator instead. (default: ~/.kube/kube32-sim-NAME)",
    )
    add_context_option(parser)
    add_output_option(parser)
