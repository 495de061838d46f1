"""Utilities that create, remove, move and change files."""

import errno
import posixpath
import string
from collections.abc import Awaitable, Callable, Sequence

from kube32_sim.shell.errors import NotSimulated, quote, unsupported
from kube32_sim.shell.system.files import Stat, is_temporary
from kube32_sim.shell.system.mounts import create_error
from kube32_sim.shell.system.processes import Process
from kube32_sim.shell.text import is_digits, skip
from kube32_sim.shell.utilities.copying import copy_bytes
from kube32_sim.shell.utilities.listing import get_base_name, get_mode
from kube32_sim.shell.utilities.options import Options, choose, parse_options, reject, report_error

_CLASS_MASKS = {"u": 0o700, "g": 0o070, "o": 0o007, "a": 0o777}
_PERMISSION_BITS = {"r": 0o444, "w": 0o222, "x": 0o111}
_SET_ID_BITS = 0o6000


async def _for_each(
    process: Process, paths: Sequence[str], change: Callable[[str], Awaitable[None]], action: str
) -> int:
    """Change each path, report failures as a failure to `action`, and return the exit code."""
    if not paths:
        await process.report("missing operand")
        return 1
    status = 0
    for path in paths:
        try:
            await change(path)
        except OSError as error:
            await report_error(process, path, error, action)
            status = 1
    return status


async def make_directories(process: Process, path: str) -> None:
    """Create a directory and its parents, unless they exist."""
    names = path.rstrip("/").split("/")
    for end in range(1, len(names)):
        if names[end - 1]:
            await process.files.make_parent_directory("/".join(names[:end]))
    await process.files.make_directory(path, may_exist=True)


async def mkdir(process: Process, arguments: list[str]) -> int:
    options, paths = parse_options(process, arguments, "pm:", gnu_names={"parents": "p"})

    if "m" in options:
        _parse_octal(options["m"])  # `mkdir` applies a symbolic mode differently from `chmod`, so reject one.

    async def create(path: str) -> None:
        # BusyBox reports success for exactly these two paths, although they exist.
        if path in (".", "/") and "p" not in options and choose(process, f"mkdir {path}", busybox=True, gnu=False):
            return
        is_new = "m" in options and await process.files.find(path, skip_unknown=True) is None
        await (make_directories(process, path) if "p" in options else process.files.make_directory(path))
        if is_new:
            await process.files.change_mode(path, _apply_mode(process, options["m"], await process.files.stat(path)))

    return await _for_each(process, paths, create, "create directory")


async def rmdir(process: Process, arguments: list[str]) -> int:
    _, paths = parse_options(process, arguments)

    async def remove(path: str) -> None:
        _refuse_special_path(process, path)
        if (await process.files.stat(path.rstrip("/"), follow=False)).kind != "directory":
            raise create_error(errno.ENOTDIR)
        await process.files.remove(path)

    return await _for_each(process, paths, remove, "remove")


def _refuse_special_path(process: Process, path: str) -> None:
    if get_base_name(path) in (".", "..", "/"):
        raise unsupported(f"{process.name} {quote(path)}")


async def _remove_tree(process: Process, path: str, *, with_unknown: bool) -> None:
    """Remove as much as possible, and raise the first error."""
    found = await process.files.find(path, follow=False, skip_unknown=True)
    errors = []
    if found and found.kind == "directory":
        for name in await process.files.list_directory(path, skip_unknown=True):
            try:
                await _remove_tree(process, posixpath.join(path, name), with_unknown=True)
            except OSError as error:
                errors.append(error)
    if errors:
        raise errors[0]
    await process.files.remove(path, with_unknown=with_unknown or found is not None)


async def rm(process: Process, arguments: list[str]) -> int:
    options, paths = parse_options(process, arguments, "frR", gnu_names={"force": "f", "recursive": "r"})

    async def remove(path: str) -> None:
        if get_base_name(path) in (".", "..") and await process.files.find(path):
            raise OSError(errno.EINVAL, "refusing to remove '.' or '..'")
        _refuse_special_path(process, path)
        found = await process.files.find(path.rstrip("/"), follow=False, skip_unknown=True)
        if found and path.endswith("/") and found.kind != "directory":
            raise reject(process, arguments)
        try:
            if options.has_any("rR"):
                await _remove_tree(process, path, with_unknown="f" in options)
            elif found and found.kind == "directory":
                raise create_error(errno.EISDIR)
            else:
                await process.files.remove(path, with_unknown="f" in options)
        except NotADirectoryError:
            if "f" not in options or choose(process, "rm -f below a file", busybox=True, gnu=False):
                raise
        except FileNotFoundError:
            if "f" not in options:
                raise

    return await _for_each(process, paths, remove, "remove") if paths or "f" not in options else 0


async def touch(process: Process, arguments: list[str]) -> int:
    _, paths = parse_options(process, arguments)

    async def update(path: str) -> None:
        if path == "-" or path.endswith("/"):
            raise reject(process, arguments)
        if await process.files.find(path, skip_unknown=True):
            await process.files.set_modified(path)
        else:
            is_new = await process.files.is_private_temporary(path)
            (await process.open(path, "write" if is_new else "append")).release()

    return await _for_each(process, paths, update, "" if process.toolset == "busybox" else "touch")


async def mktemp(process: Process, arguments: list[str]) -> int:
    options, operands = parse_options(process, arguments, "dtp:", gnu_names={"directory": "d"})
    is_busybox = process.toolset == "busybox"
    default_length = 6 if is_busybox else 10
    template = operands[0] if operands else "tmp." + "X" * default_length
    placeholders = len(template) - len(template.rstrip("X"))
    if len(operands) > 1 or placeholders < 6:
        raise reject(process, arguments)
    length = 6 if is_busybox else placeholders
    has_directory = options.has_any("tp") or not operands
    if has_directory and "/" in template:
        raise reject(process, arguments)
    directory = (options.get("p") or process.environment.get("TMPDIR") or "/tmp") if has_directory else ""
    alphabet = string.ascii_letters + string.digits
    suffix = "".join(alphabet[ord(byte) % len(alphabet)] for byte in process.kernel.generate_random(length))
    path = posixpath.join(directory, template[:-length] + suffix)

    async def create(path: str) -> None:
        if "d" in options:
            await process.files.make_directory(path, 0o700)
        else:
            (await process.open(path, "write", 0o600)).release()
        await process.write(path + "\n")

    return await _for_each(process, [path], create, "create")


async def _transfer(
    process: Process, operands: list[str], move: Callable[[str, str], Awaitable[None]], action: str
) -> int:
    """Call `move` with each source and its destination, which is in the last operand if that is a directory."""
    if len(operands) < 2:
        raise reject(process, operands)
    *sources, target = operands
    found = await process.files.find(target, skip_unknown=True)
    is_directory = found is not None and found.kind == "directory"
    is_known = await process.files.is_known(target)
    if not is_directory and (len(sources) > 1 or target.endswith("/")):
        # With several sources or a trailing slash, the target must be a directory. If it is known not to be one, the
        # command is not simulated. If nothing is known about it, assume that it is one.
        if is_known:
            raise reject(process, operands)
        is_directory = True

    def move_one(source: str) -> Awaitable[None]:
        return move(source, posixpath.join(target, get_base_name(source)) if is_directory else target)

    status = await _for_each(process, sources, move_one, action)
    if not (is_known or is_directory or _is_new_name(process, sources[0], target)):
        # Nothing was known about the target. In a real container, the source would now be inside it if it was a
        # directory, and would have replaced it otherwise. Mark the target as unknown again.
        await process.files.forget(target)
    return status


def _is_new_name(process: Process, source: str, target: str) -> bool:
    """Return whether an unknown target clearly names the result, rather than a directory for it."""
    extension = posixpath.splitext(target)[1]
    return is_temporary(process.files.make_absolute(target)) or (extension not in ("", ".d") and extension in source)


async def ln(process: Process, arguments: list[str]) -> int:
    options, operands = parse_options(process, arguments, "sfn")
    if "s" not in options:
        raise unsupported("a hard link")

    async def link(source: str, target: str) -> None:
        existing = await process.files.find(target, follow=False, skip_unknown=True)
        if existing and "f" in options:
            if existing.kind == "directory" or existing == await process.files.find(source, skip_unknown=True):
                raise reject(process, arguments)
            # A link to an empty path cannot be created. BusyBox has removed the old file by then, and GNU keeps it.
            if not source and choose(process, "a link to an empty path", busybox=False, gnu=True):
                raise create_error(errno.ENOENT)
            await process.files.remove(target)
        await process.files.make_link(source, target)

    if "n" in options and len(operands) == 2:
        existing = await process.files.find(operands[1], follow=False, skip_unknown=True)
        if existing and existing.kind == "symlink":
            return await _for_each(process, operands[1:], lambda target: link(operands[0], target), "link")
    return await _transfer(process, operands, link, "link")


async def cp(process: Process, arguments: list[str]) -> int:
    options, operands = parse_options(process, arguments, "LRafprv", gnu_names={"recursive": "r", "force": "f"})
    if "L" in options and "a" in options:
        raise reject(process, arguments)

    async def copy(source: str, target: str) -> None:
        if get_base_name(source) == "..":
            raise reject(process, arguments)
        await _copy(process, source, target, options)

    return await _transfer(process, operands, copy, "copy")


async def _copy(process: Process, source: str, target: str, options: Options) -> None:
    files = process.files
    found = await files.stat(source, follow="L" in options or not options.has_any("aRr"))
    existing = await files.find(target, follow=False, skip_unknown=True)
    if existing and (existing.path == found.path or existing.kind == "symlink" or found.kind == "symlink"):
        raise unsupported("copying a file onto itself, or over a link,")
    if "v" in options and found.kind == "directory":
        raise unsupported("cp -v for a directory")
    if found.kind == "symlink":
        await files.make_link(await files.read_link(source), target)
    elif found.kind == "directory":
        await _copy_directory(process, found, source, target, options)
    else:
        await _copy_file(process, found, source, target, existing, options)
    if options.has_any("ap") and found.kind != "symlink":
        await _preserve(process, found, target)
    if "v" in options:
        await process.write(f"'{source}' -> '{target}'\n")


async def _copy_directory(process: Process, found: Stat, source: str, target: str, options: Options) -> None:
    files = process.files
    if not options.has_any("aRr"):
        raise create_error(errno.EISDIR)
    names = await files.list_directory(source)
    mode = 0o777 if found.mode is None else found.mode & 0o777
    await files.make_directory(target, mode, may_exist=True)
    if mode & 0o700 != 0o700 or ((await files.stat(target)).path + "/").startswith(found.path + "/"):
        raise unsupported("copying a read-only directory, or a directory into itself,")
    for name in names:
        try:
            await _copy(process, posixpath.join(source, name), posixpath.join(target, name), options)
        except OSError as error:
            raise unsupported(f"continuing a copy after the error {quote(str(error.strerror))}") from None


async def _copy_file(
    process: Process, found: Stat, source: str, target: str, existing: Stat | None, options: Options
) -> None:
    if existing and process.toolset == "busybox" and process.files.is_mount_point(existing):
        # Most builds of BusyBox remove the target first, which fails for a mount point. Others write into it. The
        # exit code therefore depends on how the image's BusyBox was built, so do not guess it.
        raise unsupported(f"copying over the mounted file {quote(target)} with BusyBox")
    with await process.open(source, "read") as reader:
        try:
            writer = await process.open(target, "write", 0o666 if found.kind == "device" else get_mode(found) & 0o777)
        except PermissionError:
            if existing:
                raise unsupported("copying over a file that is not writable") from None
            raise
        with writer:
            await copy_bytes(process, reader, writer)
    # GNU's cp writes into an existing file, which keeps its mode. The BusyBox of the stock images creates a new file
    # instead, which gets the source's mode.
    if existing and existing.kind == "file" and not options.has_any("ap") and process.toolset == "busybox":
        await process.files.change_mode(target, get_mode(found) & 0o777 & ~process.files.umask)


async def _preserve(process: Process, original: Stat, target: str) -> None:
    try:
        if process.kernel.container.user.uid == 0:
            await process.files.change_owner(target, original.uid, original.gid)
        await process.files.change_mode(target, get_mode(original))
        await process.files.set_modified(target, original.modified)
    except OSError:
        raise unsupported("failing to preserve a file's attributes") from None


async def mv(process: Process, arguments: list[str]) -> int:
    _, operands = parse_options(process, arguments, "f")

    async def move(source: str, target: str) -> None:
        _refuse_special_path(process, source)
        found = await process.files.stat(source, follow=False)
        if source.endswith("/") and await process.files.stat(source.rstrip("/"), follow=False) != found:
            raise unsupported("moving a link whose name is followed by a slash")
        existing = await process.files.find(target, skip_unknown=True)
        if existing and existing == await process.files.find(source):
            raise reject(process, arguments)
        try:
            await process.files.rename(source, target)
        except OSError as error:
            if error.errno != errno.EXDEV:
                raise
            if existing and "directory" in (existing.kind, found.kind):
                raise reject(process, arguments) from None
            await _copy(process, source, target, Options([("a", "")]))
            await _remove_tree(process, source, with_unknown=False)

    return await _transfer(process, operands, move, "rename")


async def _change_trees(
    process: Process, paths: list[str], change: Callable[[str, Stat], Awaitable[None]], *, is_recursive: bool
) -> int:
    """Change files, and if `is_recursive` also everything below them, without following links there."""
    status = 0
    pending = paths[::-1]
    operands = set(paths)
    while pending:
        path = pending.pop()
        try:
            found = await process.files.stat(path, follow=not is_recursive)
            if found.kind == "symlink" and path in operands:
                raise unsupported(f"{process.name} -R for a link")
            if is_recursive and found.kind == "directory":
                names = await process.files.list_directory(path)
                pending += [posixpath.join(path, name) for name in reversed(names)]
            await change(path, found)
        except OSError as error:
            await report_error(process, path, error)
            status = 1
    return status


def _parse_octal(text: str) -> int:
    if not is_digits(text) or max(text) > "7" or len(text) > 4:
        raise unsupported(f"the mode {quote(text)}")
    return int(text, 8)


def _apply_mode(process: Process, text: str, found: Stat) -> int:
    """Return the mode that an octal or symbolic mode gives a file."""
    mode = found.mode or 0
    if text[:1].isdigit():
        kept = mode & _SET_ID_BITS if found.kind == "directory" else 0
        return _parse_octal(text) | choose(process, "chmod for a setgid directory", busybox=0, gnu=kept)
    for clause in text.split(","):
        process.meter.charge(1 + len(clause) // 64)
        end = skip(clause, 0, "ugoa")
        operator, letters = clause[end : end + 1], clause[end + 1 :]
        if operator not in ("+", "-", "=") or letters.strip("rwxX") or (operator != "+" and not end):
            raise unsupported(f"the mode {quote(text)}")
        if operator == "=" and mode & ~0o777:
            raise unsupported("chmod with = for a file that has special bits")
        mask = 0 if end else 0o777 & ~process.files.umask
        for letter in set(clause[:end]):
            mask |= _CLASS_MASKS[letter]
        letters = letters.replace("X", "x" if found.kind == "directory" or mode & 0o111 else "")
        bits = sum(_PERMISSION_BITS[letter] for letter in set(letters)) & mask
        mode = mode | bits if operator == "+" else mode & ~bits if operator == "-" else mode & ~mask | bits
    return mode


async def chmod(process: Process, arguments: list[str]) -> int:
    options, operands = parse_options(process, arguments, "R")
    if len(operands) < 2:
        raise reject(process, arguments)

    async def change(path: str, found: Stat) -> None:
        if found.kind != "symlink":
            await process.files.change_mode(path, _apply_mode(process, operands[0], found))

    return await _change_trees(process, operands[1:], change, is_recursive="R" in options)


def _parse_identity(text: str) -> int | None:
    if not text:
        return None
    if is_digits(text) and int(text) < 1 << 31:
        return int(text)
    if text == "root":
        return 0
    raise NotSimulated(f"it needs the user or group {quote(text)}, which is unknown")


async def chown(process: Process, arguments: list[str]) -> int:
    """Run chown or chgrp."""
    options, operands = parse_options(process, arguments, "R", gnu_names={"recursive": "R"})
    if len(operands) < 2 or not operands[0] or operands[0].endswith(":"):
        raise reject(process, arguments)
    user, _, group = ("", "", operands[0]) if process.name == "chgrp" else operands[0].partition(":")
    uid = _parse_identity(user)
    gid = _parse_identity(group)

    async def change(path: str, found: Stat) -> None:
        await process.files.change_owner(path, uid, gid, follow="R" not in options)

    return await _change_trees(process, operands[1:], change, is_recursive="R" in options)
