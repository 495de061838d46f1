"""Parse the command line, run the command and convert errors to exit codes.

The exit code is 0 on success, 1 on a runtime error and 2 on a usage error.
"""

import atexit
import gc
import io
import os
import sys
from collections.abc import Sequence
from importlib import import_module
from typing import NoReturn

from kube32_sim.cli.arguments import build_parser
from kube32_sim.cli.failures import report_failure
from kube32_sim.options import CommandError, OptionError

EXIT_INTERRUPTED = 130  # the shell convention for SIGINT


def main(arguments: Sequence[str] | None = None) -> NoReturn:
    """Run the command line and exit. This is the console script's entry point."""
    atexit.register(gc.freeze)  # The interpreter would scan all objects for garbage several times while it exits.
    if sys.platform == "win32":
        _use_utf8_output()
    try:
        code: str | int | None = run(arguments)
    except SystemExit as stop:  # raised by argparse, which may have buffered help output
        code = stop.code
    except BrokenPipeError:  # The help was longer than the output buffer.
        code = _handle_broken_pipe()
    sys.exit(_flush_stdout(code))


def _use_utf8_output() -> None:
    """Write UTF-8 with LF line endings, like kubectl. A Windows pipe would get a code page that lacks most letters."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            stream.reconfigure(encoding="utf-8", errors=stream.errors, newline="\n")


def _flush_stdout(code: str | int | None) -> str | int | None:
    """Flush standard output while a broken pipe can still be handled, and return the final exit code."""
    try:
        if sys.stdout is not None:
            sys.stdout.flush()
    except BrokenPipeError:
        return _handle_broken_pipe()
    return code


def run(arguments: Sequence[str] | None = None) -> int:
    """Run one command and return its exit code. argparse exits by itself for usage errors and `--help`.

    The command's module is imported on demand, so that help and usage errors appear quickly.
    """
    if arguments is None:
        arguments = sys.argv[1:]
    parser = build_parser(command=arguments[0] if arguments else "")
    parsed, unknown = parser.parse_known_args(arguments)
    if unknown:
        parsed.error(f"unrecognized arguments: {' '.join(unknown)}")
    try:
        return int(import_module(f"kube32_sim.cli.commands.{parsed.command.replace('-', '_')}").run(parsed))
    except OptionError as error:
        return int(parsed.error(str(error)))  # exits with 2
    except CommandError as error:
        return report_failure(str(error))
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED
    except BrokenPipeError:
        return _handle_broken_pipe()
    except OSError as error:
        return report_failure(_format_os_error(error))
    except MemoryError:
        pass  # Leave this block first, which frees what the command's frames hold.
    return report_failure("out of memory; use smaller files or a smaller cluster, or raise the limit on memory")


def _handle_broken_pipe() -> int:
    """Redirect stdout to /dev/null so that the interpreter's final flush cannot fail, and return 1."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
    return 1


def _format_os_error(error: OSError) -> str:
    text = error.strerror or str(error)
    return f"{error.filename}: {text}" if error.filename else text
