"""Run kube32-sim's commands in the test's process. tests/conftest.py imports the fixture."""

import json
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from kube32_sim.cli import main


@dataclass(frozen=True)
class CommandResult:
    """The exit code and output of a command."""

    exit_code: int
    stdout: str = ""
    stderr: str = ""

    def json(self) -> Any:
        return json.loads(self.stdout)


RunCommand = Callable[..., CommandResult]


@pytest.fixture
def run_cli(capsys: pytest.CaptureFixture[str]) -> RunCommand:
    """Return a function that runs a command, as in `run_cli("clock", "show")`."""

    def run(*arguments: str | Path) -> CommandResult:
        try:
            exit_code = main.run([str(argument) for argument in arguments])
        except SystemExit as stop:  # This is how argparse ends after `--help` and usage errors.
            exit_code = int(stop.code or 0)
        return CommandResult(exit_code, *capsys.readouterr())

    return run
