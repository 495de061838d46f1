"""The command line: arguments in, the command's module run, an exit code out.

Exit codes: 0 stopped cleanly, 1 it could not run, 2 the arguments are wrong; always with one line that says why.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from importlib import import_module
from typing import NoReturn

from kube32_sim.apimachinery.util.terminal import print_stderr
from kube32_sim.cli.arguments import build_parser
from kube32_sim.options import CommandError, OptionError

EXIT_INTERRUPTED = 130
"""Exit code after Ctrl-C, as shells have it."""
MAX_ERROR_LINES = 25
"""Of what is wrong with one call; more than the commands list that say themselves how many more there are."""


def main(arguments: Sequence[str] | None = None) -> NoReturn:
    """The console script."""
    try:
        code: str | int | None = run(arguments)
    except SystemExit as stop:  # argparse's, which has printed a help perhaps
        code = stop.code
    except BrokenPipeError:  # The help was longer than the output buffer.
        code = _handle_broken_pipe()
    sys.exit(_flush_stdout(code))


def _flush_stdout(code: str | int | None) -> str | int | None:
    """What waits to be printed is printed here, where it can be told that nobody reads it."""
    try:
        if sys.stdout is not None:
            sys.stdout.flush()
    except BrokenPipeError:
        return _handle_broken_pipe()
    return code


def run(arguments: Sequence[str] | None = None) -> int:
    """Parse and run one command; answers the exit code (argparse itself exits with 2, or 0 after --help).

    A command's module has the command's name: heavy modules are imported by the command that needs them, so that
    `--help` and a mistyped option answer at once.
    """
    parsed, unknown = build_parser().parse_known_args(arguments)
    if unknown:
        parsed.error(f"unrecognized arguments: {' '.join(unknown)}")
    try:
        return int(import_module(f"kube32_sim.cli.commands.{parsed.command}").run(parsed))
    except OptionError as error:
        return int(parsed.error(str(error)))  # which exits with 2
    except CommandError as error:
        return _fail(str(error))
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED
    except BrokenPipeError:
        return _handle_broken_pipe()
    except OSError as error:
        return _fail(_format_os_error(error))


def _fail(message: str) -> int:
    lines = message.splitlines()
    more = len(lines) - MAX_ERROR_LINES
    for line in [*lines[:MAX_ERROR_LINES], *([f"and {more} more"] if more > 0 else [])]:
        print_stderr(f"kube32-sim: {line}")
    return 1


def _handle_broken_pipe() -> int:
    """stdout was closed (`| head`): nothing to say, and nowhere to say it; nor may the interpreter try at its end."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    return 1


def _format_os_error(error: OSError) -> str:
    text = error.strerror or str(error)
    return f"{error.filename}: {text}" if error.filename else text
