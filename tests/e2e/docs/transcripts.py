"""Run the commands of a documentation page and render their output."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from tests.support.documents import Command, commands, run, user_environment
from tests.support.servers import running_server


class Part(NamedTuple):
    """What follows a `serve` in the page, up to the next.  options: of that serve."""

    options: list[str]
    commands: list[Command]


def parts(page: str) -> Iterator[Part]:
    _, *found = re.split(r"^```sh\n", page, flags=re.M)
    for part in found:
        line, _, rest = part.partition("\n```\n")
        words = shlex.split(line)
        assert words[:3] == ["python3", "run.py", "serve"], line
        yield Part(words[3:], commands(rest))


def played(part: Part, directory: Path) -> list[Command]:
    """Its commands with what they print now."""
    directory.mkdir()
    with running_server(directory, *part.options) as server:
        environment = user_environment(directory, server.kubeconfig)
        return [Command(one.text, "" if is_export(one) else run(one.text, environment)) for one in part.commands]


def is_export(command: Command) -> bool:
    return command.text.startswith("export ")


def transcript(commands: list[Command]) -> str:
    return "".join(f"$ {command.text}\n{command.output}" for command in commands)
