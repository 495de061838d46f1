"""Utilities that describe paths and files: basename, dirname, readlink, ls, stat and find."""

import posixpath
import stat as modes
from collections.abc import Callable

from kube32_sim.shell.errors import UnknownFailure, quote, unsupported
from kube32_sim.shell.patterns import Pattern
from kube32_sim.shell.system.files import Stat
from kube32_sim.shell.system.mounts import UNKNOWN_DIRECTORY, unknown_path
from kube32_sim.shell.system.processes import Process
from kube32_sim.shell.utilities.dates import check_time_zone, format_time
from kube32_sim.shell.utilities.options import (
    Options,
    check_locale,
    choose,
    parse_count,
    parse_options,
    reject,
    report_error,
)
from kube32_sim.shell.utilities.system import format_account, format_identity

# The size of a small directory on ext4, which most nodes use. Other file systems report other sizes.
_DIRECTORY_BYTES = 4096
_RECENT_SECONDS = 180 * 86400
_TYPE_BITS = {"file": modes.S_IFREG, "directory": modes.S_IFDIR, "symlink": modes.S_IFLNK}
_FIND_TYPES = {"f": "file", "d": "directory", "l": "symlink"}


def get_base_name(path: str) -> str:
    return posixpath.basename(path.rstrip("/")) or path[:1]


def get_mode(found: Stat) -> int:
    """Return a file's permission bits. Raise NotSimulated if they and its owner are unknown."""
    if found.mode is None or found.kind not in _TYPE_BITS:
        raise unknown_path(found.path, "the mode of")
    return found.mode


def get_size(found: Stat) -> int:
    if found.kind == "directory":
        return _DIRECTORY_BYTES
    if found.size is None:
        raise unknown_path(found.path, "the size of")
    return found.size


def _get_modified(found: Stat) -> float:
    if found.modified is None:
        raise unknown_path(found.path, "the age of")
    return found.modified


async def basename(process: Process, arguments: list[str]) -> int:
    _, operands = parse_options(process, arguments, stops_at_operand=True)
    if len(operands) not in (1, 2):
        raise reject(process, arguments)
    name = get_base_name(operands[0])
    await process.write((name.removesuffix("".join(operands[1:])) or name) + "\n")
    return 0


async def dirname(process: Process, arguments: list[str]) -> int:
    _, operands = parse_options(process, arguments)
    if len(operands) != 1 or operands[0].startswith("//"):
        raise reject(process, arguments)
    path = operands[0]
    await process.write((posixpath.dirname(path.rstrip("/") or path[:1]) or ".") + "\n")
    return 0


async def readlink(process: Process, arguments: list[str]) -> int:
    options, operands = parse_options(process, arguments, "f")
    if len(operands) != 1:
        raise reject(process, arguments)
    if "f" in options:
        return await realpath(process, ["--", *operands])
    try:
        await process.write(await process.files.read_link(operands[0]) + "\n")
    except OSError:
        return 1
    return 0


async def realpath(process: Process, arguments: list[str]) -> int:
    _, operands = parse_options(process, arguments)
    found = await process.files.find(operands[0]) if len(operands) == 1 else None
    if found is None or found.path.startswith(UNKNOWN_DIRECTORY):
        raise unsupported(f"resolving a missing or unknown path with {process.name}")
    await process.write(found.path + "\n")
    return 0


async def ls(process: Process, arguments: list[str]) -> int:
    options, paths = parse_options(process, arguments, "1AaRdln")
    check_locale(process)
    if {"a", "A"} <= options.keys() or {"l", "1"} <= options.keys():
        raise reject(process, arguments)
    files = []
    directories = []
    status = 0
    for path in sorted(paths) or ["."]:
        try:
            found = await process.files.stat(path, follow=False)
        except OSError as error:
            await report_error(process, path, error, "" if process.toolset == "busybox" else "access")
            status = UnknownFailure() if process.toolset is None else {"busybox": 1, "gnu": 2}[process.toolset]
            continue
        if found.kind == "symlink" and not options.has_any("dln"):
            found = await process.files.stat(path)
        if found.kind == "directory" and "d" not in options:
            directories.append(path)
        else:
            files.append(path)
    await _write_entries(process, options, "", files)
    needs_gap = bool(files)
    directories.reverse()
    while directories:
        directory = directories.pop()
        if len(paths) > 1 or "R" in options:
            await process.write("\n" * needs_gap + f"{directory}:\n")
        needs_gap = True
        names = await process.files.list_directory(directory)
        names = tuple(name for name in names if options.has_any("aA") or not name.startswith("."))
        await _write_entries(process, options, directory, sorted([*names, ".", ".."] if "a" in options else names))
        for name in reversed(names) if "R" in options else ():
            if (await process.files.stat(posixpath.join(directory, name), follow=False)).kind == "directory":
                directories.append(posixpath.join(directory, name))
    return status


async def _write_entries(process: Process, options: Options, directory: str, names: list[str]) -> None:
    await process.meter.step(len(names) // 4)
    if not all(name.isascii() and name.isprintable() for name in names):
        raise unsupported("listing a name that is not printable ASCII")
    if not options.has_any("ln"):
        is_in_columns = process.get_stream(1).is_terminal and "1" not in options and sum(map(len, names)) < 60
        await process.write(("  " if is_in_columns else "\n").join(names) + "\n" * bool(names))
        return
    check_time_zone(process)
    is_busybox = choose(process, "the layout of ls -l", busybox=True, gnu=False)
    entries = [await process.files.stat(posixpath.join(directory, name), follow=False) for name in names]
    rows = [await _describe_entry(process, options, entry, name) for entry, name in zip(entries, names, strict=True)]
    widths = (
        [4, 8, 8, 9] if is_busybox else [max((len(row[column]) for row in rows), default=0) for column in range(1, 5)]
    )
    if directory:
        blocks = sum(-(-get_size(entry) // _DIRECTORY_BYTES) * 4 for entry in entries if entry.kind != "symlink")
        await process.write(f"total {blocks}\n")
    for mode, links, user, group, size, rest in rows:
        owners = f"{user:{widths[1]}} {group:{widths[2]}}"
        await process.write(f"{mode} {links:>{widths[0]}} {owners} {size:>{widths[3]}} {rest}\n")


async def _describe_entry(process: Process, options: Options, entry: Stat, name: str) -> tuple[str, ...]:
    mode = modes.filemode(get_mode(entry) | _TYPE_BITS[entry.kind])
    links = 1
    if entry.kind == "directory":
        children = await process.files.list_directory(entry.path, skip_unknown=name == "..")
        kinds = [(await process.files.stat(f"{entry.path}/{child}", follow=False)).kind for child in children]
        links = 2 + kinds.count("directory")
    if "n" in options:
        user, group = format_identity(entry.uid), format_identity(entry.gid)
    else:
        user = format_account(process, "user", entry.uid, allows_number=True)
        group = format_account(process, "group", entry.gid, allows_number=True)
    modified = _get_modified(entry)
    is_recent = 0 <= process.kernel.read_clock() - modified < _RECENT_SECONDS
    rest = f"{format_time(process, '%b %e %R' if is_recent else '%b %e  %Y', modified)} {name}"
    if entry.kind == "symlink":
        rest += f" -> {await process.files.read_link(entry.path)}"
    return mode, str(links), user, group, str(get_size(entry)), rest


async def stat(process: Process, arguments: list[str]) -> int:
    options, paths = parse_options(process, arguments, "Lc:", gnu_names={"format": "c"})
    if "c" not in options or not paths or len(options["c"]) > 256:
        raise reject(process, arguments)
    status = 0
    for path in paths:
        try:
            found = await process.files.stat(path, follow="L" in options)
        except OSError as error:
            await report_error(process, path, error, "stat")
            status = 1
            continue
        first, *others = options["c"].split("%")
        process.meter.charge(len(others))
        fields = (_format_field(process, part[:1], path, found) + part[1:] for part in others)
        await process.write(first + "".join(fields) + "\n")
    return status


def _format_field(process: Process, letter: str, path: str, found: Stat) -> str:
    if letter in "uUgG":
        get_mode(found)
    fields: dict[str, Callable[[], object]] = {
        "n": lambda: path,
        "s": lambda: get_size(found),
        "a": lambda: f"{get_mode(found):o}",
        "A": lambda: modes.filemode(get_mode(found) | _TYPE_BITS[found.kind]),
        "u": lambda: format_identity(found.uid),
        "g": lambda: format_identity(found.gid),
        "U": lambda: format_account(process, "user", found.uid),
        "G": lambda: format_account(process, "group", found.gid),
        "Y": lambda: int(_get_modified(found)),
    }
    if letter not in fields:
        raise unsupported(f"the format {quote('%' + letter)} of stat")
    return str(fields[letter]())


async def find(process: Process, arguments: list[str]) -> int:
    """List the files that pass all of `-name`, `-type`, `-mindepth` and `-maxdepth`."""
    count = next((position for position, word in enumerate(arguments) if word[:1] in ("-", "!", "(")), len(arguments))
    words = arguments[count:]
    words = words[:-1] if words[-1:] == ["-print"] else words
    tests = dict(zip(words[::2], words[1::2], strict=False))
    if 2 * len(tests) != len(words) or tests.keys() - {"-name", "-type", "-mindepth", "-maxdepth"}:
        raise reject(process, arguments)
    if tests.get("-type", "f") not in _FIND_TYPES:
        raise reject(process, arguments)
    pattern = Pattern(tests.get("-name", "*"), process.meter)
    min_depth = parse_count(process, tests.get("-mindepth", "0"))
    max_depth = parse_count(process, tests.get("-maxdepth", "1000"))
    status = 0
    pending = [(path, 0) for path in reversed(arguments[:count] or ["."])]
    while pending:
        path, depth = pending.pop()
        try:
            found = await process.files.stat(path, follow=False)
            has_type = "-type" not in tests or found.kind == _FIND_TYPES[tests["-type"]]
            if depth >= min_depth and has_type and pattern.matches(get_base_name(path)):
                await process.write(path + "\n")
            if found.kind == "directory" and depth < max_depth:
                names = await process.files.list_directory(path)
                pending += [(posixpath.join(path, name), depth + 1) for name in reversed(names)]
        except OSError as error:
            await report_error(process, path, error)
            status = 1
    return status
