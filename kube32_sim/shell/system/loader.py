"""Find programs and scripts, and execute them."""

import errno
import posixpath
from collections.abc import Sequence
from typing import NamedTuple

from kube32_sim.shell.errors import NotSimulated, StartError, quote, unsupported
from kube32_sim.shell.redaction import redact
from kube32_sim.shell.system.limits import exceeded
from kube32_sim.shell.system.mounts import create_error
from kube32_sim.shell.system.permissions import EXECUTE, READ
from kube32_sim.shell.system.processes import Process
from kube32_sim.shell.text import to_unicode

PROGRAM_DIRECTORIES = ("/usr/local/bin", "/usr/bin", "/bin")
DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
NOT_EXECUTABLE = 126
NOT_FOUND = 127

_SYSTEM_DIRECTORIES = frozenset(DEFAULT_PATH.split(":"))
# This is Linux's limit for one argument. Its limit for all arguments together depends on the node.
_MAX_ARGUMENT_BYTES = 128 << 10
_ARGUMENT_OVERHEAD = 64
_MAX_INTERPRETER_LINE = 256
_MAX_NESTED_PROGRAMS = 16
# These are keywords or built-in commands of shells, and no image has a program with such a name.
SHELL_WORDS = frozenset(
    "[[ declare eval exec exit export for if let set source trap typeset until while".split()  # noqa: SIM905
)


class Executable(NamedTuple):
    """A simulated program, or a file that a script or a volume provides."""

    path: str
    is_file: bool


async def find_executable(
    process: Process, name: str, search_path: str | None, *, as_runtime: bool = False
) -> Executable:
    """Return what a command name refers to. Raise OSError if it certainly cannot be executed.

    With `as_runtime`, use the permissions of the container runtime instead of those of the process.
    """
    if "/" in name:
        return await _check_path(process, name, as_runtime=as_runtime)
    image = process.kernel.container.image
    is_simulated = name in process.kernel.programs and name not in image.absent_programs
    is_absent = name in image.absent_programs or is_never_a_program(name)
    error = create_error(errno.ENOENT)
    search_path = DEFAULT_PATH if search_path is None else search_path
    process.meter.charge(search_path.count(":") // 16)
    directories = search_path.split(":")
    # In an unknown image, `PATH=/app:$PATH` leaves an empty entry, because `$PATH` is assumed to be empty. The real
    # value would have had the standard directories, so search those too.
    if "" in directories and image.programs is None:
        directories.extend(PROGRAM_DIRECTORIES)
    for directory in directories:
        path = f"{(directory or '.').removesuffix('/')}/{name}"
        if is_simulated and _is_program_path(process, path):
            return Executable(path, is_file=False)
        if is_simulated and directory in _SYSTEM_DIRECTORIES:
            continue
        if found := await process.files.find(path, skip_unknown=True):
            if found.kind == "file" and await _may_execute(process, path, found.mode, as_runtime=as_runtime):
                return Executable(path, is_file=True)
            error = create_error(errno.EACCES) if found.kind == "file" else error
    if is_absent or error.errno == errno.EACCES:
        raise error
    raise unsupported(f"the program {quote(name)}")


async def execute(process: Process, arguments: Sequence[str], search_path: str | None = None) -> int:
    """Run a program in the current process, as `execvp` does, and return its exit code."""
    name = arguments[0]
    try:
        executable = await find_executable(process, name, search_path or process.environment.get("PATH"))
    except OSError as error:
        is_missing = error.errno == errno.ENOENT
        if not is_missing and error.errno != errno.EACCES:
            raise unsupported(f"executing {quote(name)}") from None
        await process.report(f"{name}: {'not found' if is_missing else error.strerror}")
        return NOT_FOUND if is_missing else NOT_EXECUTABLE
    return await _run(process, executable, arguments)


async def start_command(process: Process, arguments: Sequence[str]) -> int:
    """Run a session's command as a container runtime does. Raise StartError if it certainly cannot."""
    name = arguments[0] if arguments else ""
    try:
        executable = await find_executable(process, name, process.environment.get("PATH"), as_runtime=True)
    except OSError as error:
        if "/" not in name:
            reason = "executable file not found in $PATH"
        elif error.errno == errno.EACCES:
            reason = "permission denied"
        else:
            reason = f"stat {redact(name)}: {str(error.strerror).lower()}"
        raise StartError(to_unicode(f'exec: "{redact(name)}": {reason}')) from None
    if executable.is_file and not await _read_interpreter(process, executable.path):
        raise unsupported(f"executing {quote(name)}, which has no #! line,")
    return await _run(process, executable, arguments)


def is_never_a_program(name: str) -> bool:
    """Return whether a name is a usual mistake, such as a whole command line in one word."""
    return not name or name.startswith("-") or _is_command_line(name) or "\n" in name or name in SHELL_WORDS


def _is_command_line(name: str) -> bool:
    """Return whether a name has spaces that separate arguments, unlike the one in `/opt/My App/run`."""
    first, *others = name.split(" ")
    if not others:
        return False
    is_program = not first.startswith("/") or posixpath.dirname(first) in _SYSTEM_DIRECTORIES
    return is_program or "/" not in others[-1] or not all(word[:1].isalnum() for word in others)


def _is_program_path(process: Process, path: str) -> bool:
    image = process.kernel.container.image
    if image.programs is not None:
        return path in image.programs
    directory, _, name = path.rpartition("/")
    return directory in PROGRAM_DIRECTORIES and name in process.kernel.programs and name not in image.absent_programs


async def _may_execute(process: Process, path: str, mode: int | None, *, as_runtime: bool) -> bool:
    # runc keeps the container's capabilities until `execve`, even for a user other than root, so any execute bit is
    # enough. The script's interpreter no longer has them when it reads the file.
    is_overridden = as_runtime and "DAC_OVERRIDE" in process.kernel.container.user.capabilities and (mode or 0) & 0o111
    if is_overridden and await process.files.is_accessible(path, READ):
        return True
    return await process.files.is_accessible(path, EXECUTE)


async def _check_path(process: Process, path: str, *, as_runtime: bool) -> Executable:
    found = await process.files.find(path, skip_unknown=True)
    if found is None:
        directory, name = posixpath.split(path)
        if name in process.kernel.programs and _is_program_path(process, path):
            return Executable(path, is_file=False)
        is_absent = name in process.kernel.container.image.absent_programs and directory in _SYSTEM_DIRECTORIES
        if is_absent or _is_command_line(path):
            raise create_error(errno.ENOENT)
        try:
            await process.files.stat(path)
        except NotSimulated:
            raise unsupported(f"the program {quote(path)}") from None
    elif found.kind == "file" and await _may_execute(process, path, found.mode, as_runtime=as_runtime):
        return Executable(path, is_file=True)
    raise create_error(errno.EACCES)


async def _read_interpreter(process: Process, path: str) -> list[str]:
    """Return the program and the optional argument of a script's `#!` line, or [] if it has none."""
    try:
        stream = await process.open(path, "read")
    except OSError:
        raise unsupported(f"executing the unreadable file {quote(path)}") from None
    with stream:
        line = await process.read(stream, _MAX_INTERPRETER_LINE, "\n")
    if "\0" in line or line.startswith("\x7fELF"):
        raise unsupported(f"the program {quote(path)}")
    if not line.startswith("#!"):
        return []
    program, _, argument = line[2:].replace("\t", " ").strip(" \n").partition(" ")
    return [program, argument.strip(" ")] if argument else [program]


async def _run(process: Process, executable: Executable, arguments: Sequence[str]) -> int:
    size = sum(map(len, arguments))
    if size > 8 * _MAX_ARGUMENT_BYTES or max(map(len, arguments)) >= _MAX_ARGUMENT_BYTES:
        raise exceeded(f"{_MAX_ARGUMENT_BYTES >> 10} KiB for an argument")
    process.allocate(size + _ARGUMENT_OVERHEAD * len(arguments))
    process.executed_programs += 1
    if process.executed_programs > _MAX_NESTED_PROGRAMS:
        raise exceeded(f"{_MAX_NESTED_PROGRAMS} programs that replace each other")
    process.caught = frozenset()
    if executable.is_file:
        interpreter = await _read_interpreter(process, executable.path) or ["sh"]
        try:
            found = await find_executable(process, interpreter[0], None)
        except OSError:
            raise unsupported(f"the missing interpreter {quote(interpreter[0])}") from None
        return await _run(process, found, [*interpreter, executable.path, *arguments[1:]])
    process.name = posixpath.basename(executable.path)
    process.error_prefix = arguments[0] if process.toolset == "gnu" else process.name
    process.command_line = arguments
    try:
        return await process.kernel.programs[process.name](process, list(arguments[1:]))
    except OSError as error:
        # A utility catches the errors for which the real program's exit code is known. Any other error is not
        # simulated.
        raise unsupported(f"how {process.name} handles the error {quote(str(error.strerror))}") from None
