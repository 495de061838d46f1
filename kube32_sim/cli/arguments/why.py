"""Arguments of `kube32-sim why`."""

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
        "why",
        "Explain why a pod is on its node, is pending, or was deleted",
        usage="pod/NAME [OPTION]...",
        details=[SERVER_LOOKUP_HELP],
        examples={
            "Explain the pod blinky": "pod/blinky",
            "Explain a pod in the namespace lab, as YAML": "blinky-5ffcfbb848-cv6x9 -n lab -o yaml",
        },
    )
    parser.add_argument("pod", metavar="pod/NAME", help="Name of the pod. The pod/ prefix is optional.")
    parser.add_argument(
        "-n",
        "--namespace",
        default="",
        metavar="NAME",
        help="Namespace of the pod. (default: from the kubeconfig, or default)",
    )
    parser.add_argument(
        "--uid", default="", metavar="UID", help="UID of the pod, if several pods have had the same name."
    )
    add_output_option(parser)
    add_server_options(parser)
