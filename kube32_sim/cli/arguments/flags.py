"""Derive command-line flags from the declarations in `kube32_sim.options`."""

import argparse
from typing import Any

from kube32_sim.cli.arguments.parser import to_argument_type
from kube32_sim.options import SERVE_OPTIONS
from kube32_sim.options.declaration import Option
from kube32_sim.options.values import Boolean, Choice, TextList


def add_flag(container: argparse._ActionsContainer, name: str, option: Option) -> argparse.Action:
    """Add an option's flag, whose value is stored in `parsed.<name>`. `ServeOptions` checks its range later."""
    text = option.help
    if isinstance(option.type, TextList):
        text += " Can be repeated."
    if default_text := option.format_default():
        text += f" (default: {default_text})"
    text = text.replace("%", "%%")  # argparse expands placeholders in help texts
    if isinstance(option.type, Boolean) and option.default is False:
        return container.add_argument(option.flag, dest=name, action="store_true", help=text)

    settings: dict[str, Any] = {"default": option.default}
    if isinstance(option.type, Boolean):
        settings |= {"nargs": "?", "const": True}
    elif isinstance(option.type, TextList):
        settings |= {"action": "append", "default": []}
    elif isinstance(option.type, Choice):
        settings |= {"choices": option.type.choices}  # for suggestions and shell completion
    parse = to_argument_type(option.type.parse_flag)
    return container.add_argument(
        option.flag, dest=name, type=parse, metavar=option.type.metavar, help=text, **settings
    )


def add_serve_flags(container: argparse._ActionsContainer, *names: str) -> None:
    """Add the flags of some `serve` options to another command."""
    for name in names:
        add_flag(container, name, SERVE_OPTIONS[name])
