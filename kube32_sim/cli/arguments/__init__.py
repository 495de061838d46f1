"""Command-line arguments and help texts, with one module per command.

This package must be importable with only the standard library, so that help needs no installed dependencies.
"""

from collections.abc import Callable, Mapping

from kube32_sim.apimachinery.output.commands import PROGRAM_ENV_VAR, get_program_name
from kube32_sim.cli.arguments import (
    check_kubelet,
    clock,
    completion,
    envtest,
    faults,
    kubelet,
    preview,
    serve,
    snapshot,
    why,
)
from kube32_sim.cli.arguments.parser import Commands, Parser, build_parser_settings
from kube32_sim.version import VERSION

__all__ = ["COMMANDS", "PROGRAM_ENV_VAR", "Parser", "build_parser"]

COMMANDS: Mapping[str, Callable[[Commands], None]] = {
    "serve": serve.add_parser,
    "kubelet": kubelet.add_parser,
    "check-kubelet": check_kubelet.add_parser,
    "preview": preview.add_parser,
    "why": why.add_parser,
    "clock": clock.add_parser,
    "faults": faults.add_parser,
    "snapshot": snapshot.add_parser,
    "envtest": envtest.add_parser,
    "completion": completion.add_parser,
}
"""Functions that register the commands, in the order shown by `--help`."""


def build_parser(command: str = "") -> Parser:
    """Build the parser. If `command` is a known command, add only that one, which starts faster."""
    parser = Parser(
        prog=get_program_name(),
        **build_parser_settings(
            "Simulate a Kubernetes control plane and its nodes, without running containers",
            details=[],
            examples={
                "Start a cluster with two simulated ESP32 boards": "serve",
                "Show where the pods in a manifest would be scheduled": "preview -f app.yaml",
            },
        ),
    )
    parser.add_argument("--version", action="version", version=f"kube32-sim {VERSION}")
    hint = "Run `%(prog)s COMMAND --help` for the options of a command."
    commands = parser.add_subparsers(title="commands", description=hint, metavar="COMMAND", required=True)
    for name in [command] if command in COMMANDS else COMMANDS:
        COMMANDS[name](commands)
    return parser
