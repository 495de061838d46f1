"""Check the help text of every command and subcommand."""

import argparse
import shlex
from collections.abc import Iterator

import pytest

from kube32_sim.cli.arguments import build_parser


def walk(parser: argparse.ArgumentParser) -> Iterator[argparse.ArgumentParser]:
    yield parser
    for action in parser._actions:
        if isinstance(action, argparse._SubParsersAction):
            for child in action.choices.values():
                yield from walk(child)


ROOT = build_parser()
pytestmark = pytest.mark.parametrize("parser", list(walk(ROOT)), ids=lambda parser: parser.prog)


def test_help_ends_with_examples_that_parse(parser: argparse.ArgumentParser) -> None:
    _, examples = parser.format_help().split("\nexamples:\n")
    for example in examples.split("\n\n"):
        comment, command = example.splitlines()
        assert comment.startswith("  # ")
        assert command.startswith(f"  {parser.prog}")
        arguments, _, _redirection = command.removeprefix(f"  {ROOT.prog}").partition(" > ")
        ROOT.parse_args(shlex.split(arguments))


def test_every_argument_has_help(parser: argparse.ArgumentParser) -> None:
    for action in parser._actions:
        assert action.help or isinstance(action, argparse._SubParsersAction), action.dest
