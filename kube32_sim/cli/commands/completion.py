"""`kube32-sim completion`: a script for the shell, made of the parser."""

from __future__ import annotations

import argparse

from kube32_sim.cli.arguments import build_parser
from kube32_sim.cli.commands.output import require_stdout, write_stdout

FILE_METAVARS = frozenset(("FILE", "PATH", "FILE...", "MANIFEST"))
"""What stands for a path where an option takes one."""


def run(parsed: argparse.Namespace) -> int:
    """The exit code."""
    import shtab

    require_stdout()
    parser = build_parser()
    parser.prog = "kube32-sim"  # under which the shell knows it, whatever started this
    _enable_file_completion(parser, shtab.FILE)
    write_stdout(shtab.complete(parser, shell=parsed.shell) + "\n")
    return 0


def _enable_file_completion(parser: argparse.ArgumentParser, completed: object) -> None:
    """Options whose value is a file are completed with files, those of all commands below too."""
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for one in action.choices.values():
                _enable_file_completion(one, completed)
        elif action.metavar in FILE_METAVARS:
            action.complete = completed  # type: ignore[attr-defined]
