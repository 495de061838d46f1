"""Check that runc and Linux can start a container's process among its mounted files. All functions are pure."""

import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence

from kube32_sim.apimachinery.meta import get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.kubelet.linux.start_checks.filesystem import ABSENT, DIRECTORY, UNKNOWN, UNREACHABLE, Entry, Filesystem
from kube32_sim.kubelet.linux.start_checks.findings import (
    Assumption,
    Finding,
    build_exec_failure,
    build_init_error,
    build_start_error,
)
from kube32_sim.kubelet.linux.start_checks.paths import clean_path
from kube32_sim.kubelet.runtime.interface import Environment
from kube32_sim.kubelet.runtime.program import StartFailure
from kube32_sim.kubelet.runtime.references import expand_references
from kube32_sim.kubelet.runtime.stock_images import DEFAULT_PATH

# Linux refuses to start a program if one argument, or one variable in the form NAME=value, is longer than this.
MAX_STRING_BYTES = (128 << 10) - 1
# All strings together may take a quarter of the stack limit, which is usually 8 MiB, and never more than 6 MiB.
USUAL_TOTAL_BYTES = 2 << 20
MAX_TOTAL_BYTES = 6 << 20
# Each string adds this many bytes to the total, for a pointer to it and for its final null byte.
_STRING_OVERHEAD = 9
_SYSTEM_DIRECTORIES = ("/bin", "/usr/bin", "/lib", "/lib64", "/usr/lib")
_NO_SUCH_FILE = "no such file or directory"


def check_working_directory(files: Filesystem, directory: str) -> Iterator[Finding]:
    """Check a `workingDir`. runc creates a missing one after the mounts, and before it makes the root read-only."""
    if not directory.startswith("/"):
        yield build_start_error("Cwd must be an absolute path")
        return
    path = clean_path(directory)
    entry = files.find(path)
    mount = files.find_mount(path)
    if entry.kind in ("file", "unreachable"):
        yield build_init_error(f"mkdir {path}: not a directory")
    elif entry == ABSENT and mount is not None and mount.is_read_only:
        yield build_init_error(f"mkdir {path}: read-only file system")
    elif entry == UNKNOWN and mount is not None and mount.is_read_only and mount.is_external and path != mount.path:
        yield Assumption(f'the read-only volume "{mount.volume["name"]}" already has the workingDir {path}')


def check_strings(command: Sequence[str], variables: Mapping[str, str | None]) -> Iterator[Finding]:
    """Check that Linux can pass arguments and variables to a program, which is the first word of `command`."""
    for name, value in variables.items():
        if value and "\0" in value:
            yield build_init_error(f'invalid environment variable "{name}": contains nul byte (\\x00)')
        elif value and "\N{REPLACEMENT CHARACTER}" in value:
            yield Assumption(f"the node's kubelet and runtime accept the invalid UTF-8 in the variable {name}")
    if any("\0" in word for word in command):
        yield build_exec_failure(command[0], "invalid argument")
    strings = (*command, *(f"{name}={value or ''}" for name, value in variables.items()))
    # Decoding a Secret has replaced each invalid byte with a character of three bytes, which must count as one.
    sizes = [len(text.replace("\N{REPLACEMENT CHARACTER}", "?").encode(errors="replace")) for text in strings]
    total = sum(sizes) + _STRING_OVERHEAD * len(sizes)
    if max(sizes) > MAX_STRING_BYTES or total > MAX_TOTAL_BYTES:
        yield build_exec_failure(command[0], "argument list too long")
    elif total > USUAL_TOTAL_BYTES:
        yield Assumption(
            'the node allows more than the usual 2 MiB of arguments and variables (otherwise "argument list too long")'
        )


def check_program(
    files: Filesystem, word: str, environment: Environment, directory: str, context: JsonObject
) -> Iterator[Finding]:
    """Check that a program can be found and executed.

    Args:
        word: The first word of the command, before `$(VAR)` is expanded.
        directory: The `workingDir`, or "" for that of the image.
        context: The container's effective security context.
    """
    program = expand_references(word, environment.variables)
    shown = expand_references(word, environment.public_variables)
    if "/" not in program:
        yield from _check_search(files, program, shown, environment, context)
    elif program.startswith("/") or directory or files.image:
        entry = _find_program(files, clean_path(posixpath.join(directory, program)))
        if problem := _find_lookup_error(shown, entry, context):
            yield build_start_error(f'exec: "{shown}": {problem}')
        yield from _check_format(files, program, entry, context)


def check_system_directories(files: Filesystem) -> Iterator[Assumption]:
    """Yield an assumption if a volume hides the programs or the libraries of the image."""
    directories: Sequence[str] = _SYSTEM_DIRECTORIES
    if files.image is not None and files.image.name == "busybox":
        # The busybox image has almost nothing in /usr, so a volume that is mounted there does no harm.
        directories = ("/bin", "/lib", "/lib64")
    if hidden := next((path for path in directories if _is_hidden(files, path)), None):
        yield Assumption(f"its program needs nothing from the image's {hidden}, which a volume hides")


def _is_hidden(files: Filesystem, directory: str) -> bool:
    """Return whether a volume replaces a directory, and cannot have been filled with a copy of it."""
    mount = files.find_mount(directory)
    return mount is not None and "/" not in mount.tree.unknown and mount.root not in mount.tree.unknown


def _check_search(
    files: Filesystem, program: str, shown: str, environment: Environment, context: JsonObject
) -> Iterator[Finding]:
    """Search the PATH for a program. Messages call it `shown`, because its name may come from a Secret."""
    search_path = environment.variables.get("PATH")
    directories = (DEFAULT_PATH if search_path is None else search_path).split(":")
    # Search only the absolute directories. runc uses Go's `exec.LookPath`, which refuses a program that it finds
    # through a relative entry, such as an unexpanded `$PATH`.
    paths = [clean_path(directory, program) for directory in directories if directory.startswith("/")]
    entries = {path: _find_program(files, path) for path in paths}
    found = next((path for path in paths if not _find_lookup_error(program, entries[path], context)), None)
    is_path_known = search_path is not None or files.image is not None or program == "sh"
    if found is None and is_path_known:
        yield build_start_error(f'exec: "{shown}": executable file not found in $PATH')
    elif found is not None and is_path_known:
        yield from _check_format(files, found, entries[found], context)
        if entries[found] == UNKNOWN and set(directories).isdisjoint(DEFAULT_PATH.split(":")):
            shown_path = environment.public_variables.get("PATH", "$(PATH)")
            yield Assumption(f'the program "{shown}" is in the PATH {shown_path}, which replaces that of the image')


def _find_program(files: Filesystem, path: str) -> Entry:
    """Return what is at a path, using what is known about the places of standard programs."""
    entry = files.find(path)
    directory, name = posixpath.split(path)
    if entry != UNKNOWN or files.find_mount(path) is not None or directory not in DEFAULT_PATH.split(":"):
        return entry
    # In any image, `sh` is in /bin or is a link into it. So are the utilities of the stock images.
    is_hidden = _is_hidden(files, "/bin") and (name == "sh" or (files.image is not None and _is_standard(name)))
    return ABSENT if is_hidden else UNKNOWN


def _is_standard(name: str) -> bool:
    from kube32_sim.shell import is_simulated_program

    return is_simulated_program(name)


def _find_lookup_error(program: str, entry: Entry, context: JsonObject) -> str:
    if entry in (ABSENT, UNREACHABLE):
        return f"stat {program}: {_NO_SUCH_FILE if entry == ABSENT else 'not a directory'}"
    if entry == DIRECTORY:
        return "is a directory: permission denied"
    return "permission denied" if entry.mode is not None and not entry.mode & _get_execute_bits(context) else ""


def _get_execute_bits(context: JsonObject) -> int:
    """Return the permission bits that may let a container execute a projected file, which belongs to root."""
    overriding = {"ALL", "DAC_OVERRIDE"}
    dropped = {name.upper() for name in get_nested(context, "capabilities.drop") or ()}
    added = {name.upper() for name in get_nested(context, "capabilities.add") or ()}
    # CAP_DAC_OVERRIDE lets a process run a file that has any execute bit. Containers have it by default, and runc keeps
    # it until `execve` even for a user other than root. Such a user is restricted only if it is dropped.
    if not context.get("runAsUser") or context.get("privileged") or added & overriding or not dropped & overriding:
        return 0o111
    return 0o011 if "fsGroup" in context or _may_be_in_root_group(context) else 0o001


def _may_be_in_root_group(context: JsonObject) -> bool:
    return not context.get("runAsGroup") or 0 in (context.get("supplementalGroups") or ())


def _may_read(entry: Entry, context: JsonObject) -> bool:
    """Return whether a started process may be able to read a projected file. `fsGroup` makes every file readable."""
    if entry.mode is None or not context.get("runAsUser") or "fsGroup" in context:
        return True
    return bool(entry.mode & (0o044 if _may_be_in_root_group(context) else 0o004))


def _check_format(files: Filesystem, program: str, entry: Entry, context: JsonObject) -> Iterator[Finding]:
    """Check that Linux can load an executable file and its interpreter."""
    if entry.data is None:
        # The programs of these images need the dynamic linker in /lib. Some tags of busybox are linked statically.
        is_dynamic = files.image is not None and files.image.name != "busybox"
        if is_dynamic and files.find_mount(clean_path(program)) is None and _is_hidden(files, "/lib"):
            yield build_exec_failure(program, _NO_SUCH_FILE)
    elif match := re.match(rb"#![ \t]*([^ \t\n]+)", entry.data):
        interpreter = match[1].decode(errors="replace")
        is_absent = interpreter.startswith("/") and _find_program(files, clean_path(interpreter)) == ABSENT
        if is_absent or interpreter.endswith("\r"):  # A script with Windows line endings asks for "/bin/sh\r".
            yield build_exec_failure(program, _NO_SUCH_FILE)
        elif not _may_read(entry, context):
            # The interpreter opens the script without runc's capabilities. Dash, ash and Python then exit with 2.
            code = 126 if b"bash" in entry.data.partition(b"\n")[0] else 2
            yield StartFailure(code, log=f"{interpreter}: {program}: Permission denied\n")
    elif not entry.data.startswith(b"\x7fELF"):
        yield build_exec_failure(program, "exec format error")
