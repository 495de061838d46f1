"""Implement `kube32-sim completion`, which generates a shell script from the argument parser."""

import argparse

import shtab

from kube32_sim.cli.arguments import build_parser
from kube32_sim.cli.commands.output import require_stdout, write_stdout

FILE_METAVARS = frozenset(("FILE", "PATH", "FILE...", "MANIFEST", "N|FILE", "FILE|N"))


def run(parsed: argparse.Namespace) -> int:
    """Print the completion script and return the exit code."""
    require_stdout()
    parser = build_parser()
    parser.prog = "kube32-sim"  # complete the installed command, even if run.py started this process
    _enable_file_completion(parser, shtab.FILE)
    write_stdout(shtab.complete(parser, shell=parsed.shell) + "\n")
    return 0


def _enable_file_completion(parser: argparse.ArgumentParser, completer: object) -> None:
    """Enable file name completion for the path arguments of a parser and its subcommands."""
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for subparser in action.choices.values():
                _enable_file_completion(subparser, completer)
        elif action.metavar in FILE_METAVARS:
            action.complete = completer  # type: ignore[attr-defined]
