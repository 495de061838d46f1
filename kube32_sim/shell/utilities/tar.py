"""The utility tar, which is also how `kubectl cp` copies files."""

import posixpath
import tarfile
import zlib
from contextlib import ExitStack

from kube32_sim.shell.errors import NotSimulated, quote, unsupported
from kube32_sim.shell.system.limits import BUFFER_BYTES, BYTES_PER_STEP
from kube32_sim.shell.system.processes import Process
from kube32_sim.shell.system.streams import FileStream, Stream
from kube32_sim.shell.text import is_digits
from kube32_sim.shell.utilities.changes import make_directories
from kube32_sim.shell.utilities.listing import get_size
from kube32_sim.shell.utilities.options import Options, choose, parse_options, reject, report_error

_BLOCK = tarfile.BLOCKSIZE
_GZIP_WINDOW = 16 + zlib.MAX_WBITS
_GZIP_MAGIC = "\x1f\x8b"
_MAX_EXTENSION_BYTES = 8192
# Both GNU and BusyBox have these long options. `-U` is only an internal name, and scripts may not pass it.
_LONG_OPTIONS = {"--no-same-owner": "-o", "--no-same-permissions": "-U"}
_TYPES = {"file": tarfile.REGTYPE, "directory": tarfile.DIRTYPE, "symlink": tarfile.SYMTYPE}


class _InvalidArchiveError(Exception):
    pass


async def tar(process: Process, arguments: list[str]) -> int:
    words = [_LONG_OPTIONS.get(word, word) for word in arguments]
    if "-U" in arguments or not words:
        raise reject(process, arguments)
    # Convert the traditional form, such as `tar cf - PATH`, whose first word is a group of options without a dash.
    if not words[0].startswith("-"):
        letters, rest = words[0], words[1:]
        words = []
        for letter in letters[:16]:
            words += [f"-{letter}", *([rest.pop(0)] if letter in "fC" and rest else [])]
        words += rest
    options, paths = parse_options(process, words, "cxtzvmpoUf:C:")
    modes = [letter for letter in "cxt" if letter in options]
    has_late_directory = "-C" in words and bool(paths) and paths[0] in words[: words.index("-C")]
    if len(modes) != 1 or (modes == ["c"]) != bool(paths) or {"t", "v"} <= options.keys() or has_late_directory:
        raise reject(process, arguments)
    if len(options.sequence) > len(options):
        raise reject(process, arguments)
    archive = options.get("f", "-")
    try:
        with ExitStack() as stack:
            if archive == "-":
                stream = process.get_stream(int("c" in options))
            else:
                stream = stack.enter_context(await process.open(archive, "write" if "c" in options else "read"))
            if "C" in options:
                await _change_directory(process, options["C"])
            if "c" in options:
                await _create(_ArchiveWriter(process, stream, is_compressed="z" in options), options, paths)
            else:
                await _read_members(_ArchiveReader(process, stream, is_compressed="z" in options), options)
        return 0
    except OSError as error:
        await report_error(process, error.filename or archive, error)
        problem = str(error.strerror)
    except _InvalidArchiveError as error:
        await process.report(f"invalid archive: {error}")
        problem = "invalid archive"
    return choose(process, f"the exit code for {quote(problem)}", busybox=1, gnu=2)


async def _change_directory(process: Process, path: str) -> None:
    if await process.files.is_known(path):
        try:
            await process.files.stat(path + "/.")
        except OSError as error:
            error.filename = path
            raise
    else:
        await process.files.assume_directory(path)
    process.files = process.files._replace(directory=process.files.make_absolute(path))


class _ArchiveWriter:
    def __init__(self, process: Process, stream: Stream, *, is_compressed: bool) -> None:
        self.process = process
        self.stream = stream
        self.size = 0
        self._compressor = zlib.compressobj(level=1, wbits=_GZIP_WINDOW) if is_compressed else None
        process.allocate(4 * BUFFER_BYTES * is_compressed)

    async def write(self, text: str) -> None:
        self.size += len(text)
        if self._compressor is not None:
            await self.process.meter.step(4 * len(text) // BYTES_PER_STEP)
            text = self._compressor.compress(text.encode("latin-1")).decode("latin-1")
        await self.process.write(text, self.stream)

    async def close(self) -> None:
        await self.write("\0" * 2 * _BLOCK)
        if self.process.toolset != "busybox":
            await self.write("\0" * (-self.size % tarfile.RECORDSIZE))
        if self._compressor is not None:
            await self.process.write(self._compressor.flush().decode("latin-1"), self.stream)


async def _create(writer: _ArchiveWriter, options: Options, paths: list[str]) -> None:
    pending = paths[::-1]
    failure = None
    while pending:
        path = pending.pop()
        if ".." in path.split("/"):
            raise unsupported(f"archiving {quote(path)}")
        try:
            pending += reversed(await _add_member(writer, options, path))
        except OSError as error:
            error.filename = path
            failure = failure or error
    await writer.close()
    if failure:
        raise failure


async def _add_member(writer: _ArchiveWriter, options: Options, path: str) -> list[str]:
    """Add one file to the archive, and return the paths in it if it is a directory."""
    process = writer.process
    found = await process.files.stat(path, follow=False)
    if found.kind not in _TYPES or (isinstance(writer.stream, FileStream) and writer.stream.path == found.path):
        raise unsupported(f"archiving {quote(path)}")
    is_directory = found.kind == "directory"
    names = await _list_directory(process, path) if is_directory else ()
    member = tarfile.TarInfo((path.strip("/") or ".") + "/" * is_directory)
    member.type = _TYPES[found.kind]
    member.mode = 0o755 if found.mode is None else found.mode
    member.uid, member.gid = (owner if isinstance(owner, int) else 0 for owner in (found.uid, found.gid))
    member.mtime = int(found.modified or 0)
    member.linkname = await process.files.read_link(path) if found.kind == "symlink" else ""
    await process.meter.step(4)
    with ExitStack() as stack:
        if found.kind == "file":
            member.size = get_size(found)
            source = stack.enter_context(await process.open(path, "read"))
        await writer.write(member.tobuf(tarfile.GNU_FORMAT, "latin-1").decode("latin-1"))
        remaining = member.size
        while remaining:
            chunk = await process.read(source, remaining)
            if not chunk:
                raise unsupported("archiving a file that shrinks")
            remaining -= len(chunk)
            await writer.write(chunk)
    await writer.write("\0" * (-member.size % _BLOCK))
    if "v" in options:
        await process.write(
            path + "/" * (is_directory and path[-1] != "/") + "\n", 2 if options.get("f", "-") == "-" else 1
        )
    return [posixpath.join(path, name) for name in names]


async def _list_directory(process: Process, path: str) -> tuple[str, ...]:
    try:
        return await process.files.list_directory(path)
    except NotSimulated:
        # A directory that `kubectl cp` has copied into an unknown image may also hold unknown files. Let an exec
        # command archive the known ones with a warning, so that `kubectl cp` can fetch them again.
        if process.files.access.is_main or not await process.files.is_made_by_script(path):
            raise
    await process.report(f"{path}: archiving only the files that simulated commands wrote")
    return await process.files.list_directory(path, skip_unknown=True)


class _ArchiveReader:
    def __init__(self, process: Process, stream: Stream, *, is_compressed: bool) -> None:
        self.process = process
        self._stream = stream
        self._decompressor = zlib.decompressobj(_GZIP_WINDOW) if is_compressed else None
        process.allocate(BUFFER_BYTES)

    async def read(self, size: int) -> str:
        """Return `size` bytes, which must be there."""
        text = ""
        while len(text) < size:
            chunk = await self._read_some(size - len(text))
            if not chunk:
                raise _InvalidArchiveError("unexpected end of input")
            text += chunk
        return text

    async def _read_some(self, size: int) -> str:
        decompressor = self._decompressor
        if decompressor is None:
            return await self.process.read(self._stream, size)
        data = decompressor.unconsumed_tail
        while not decompressor.eof:
            await self.process.meter.step(1 + size // BYTES_PER_STEP)
            try:
                if text := decompressor.decompress(data, size):
                    return text.decode("latin-1")
            except zlib.error:
                raise _InvalidArchiveError("not in gzip format") from None
            data = b"" if decompressor.eof else (await self.process.read(self._stream)).encode("latin-1")
            if not data:
                break
        return ""

    async def read_header(self) -> tarfile.TarInfo | None:
        """Return the next member, with its long names applied, or None at the end of the archive."""
        overrides: dict[str, str] = {}
        while (block := await self.read(_BLOCK)).strip("\0"):
            await self.process.meter.step(4)
            if block.startswith(_GZIP_MAGIC):
                raise unsupported("reading a compressed archive without -z")
            try:
                member = tarfile.TarInfo.frombuf(block.encode("latin-1"), "latin-1", "strict")
            except tarfile.TarError as error:
                raise _InvalidArchiveError(str(error)) from None
            if member.size < 0:
                raise _InvalidArchiveError("negative size")
            if member.type not in (tarfile.GNUTYPE_LONGNAME, tarfile.GNUTYPE_LONGLINK, tarfile.XHDTYPE):
                member.name = overrides.get("path", member.name)
                member.linkname = overrides.get("linkpath", member.linkname)
                return member
            if member.size > _MAX_EXTENSION_BYTES:
                raise unsupported("a very long name in an archive")
            text = (await self.read(member.size + -member.size % _BLOCK))[: member.size]
            if member.type == tarfile.XHDTYPE:
                await self.process.meter.step(len(text) // 64)
                overrides.update(_parse_extended_header(text))
            else:
                overrides["path" if member.type == tarfile.GNUTYPE_LONGNAME else "linkpath"] = text.rstrip("\0")
        return None


def _parse_extended_header(text: str) -> dict[str, str]:
    values = {}
    while text:
        length = text.partition(" ")[0]
        if not is_digits(length) or int(length) <= len(length):
            raise _InvalidArchiveError("invalid extended header")
        key, _, value = text[len(length) + 1 : int(length) - 1].partition("=")
        if key == "size" or key.startswith("GNU.sparse"):
            raise unsupported("a sparse or very large file in an archive")
        values[key] = value
        text = text[int(length) :]
    return values


async def _read_members(reader: _ArchiveReader, options: Options) -> None:
    """List or extract members. Stop at the end of the archive, because some exec clients never close the input."""
    process = reader.process
    while member := await reader.read_header():
        is_supported = member.type in (tarfile.REGTYPE, tarfile.AREGTYPE) or (
            member.type in _TYPES.values() and not member.size
        )
        if not is_supported or ".." in member.name.split("/") or "\0" in member.name + member.linkname:
            raise unsupported(f"the archive member {quote(member.name)}")
        if options.has_any("tv"):
            await process.write(member.name.rstrip("/") + "/" * member.isdir() + "\n")
        if "t" in options:
            await _copy_contents(reader, member, None)
            continue
        try:
            await _extract(reader, member, options)
        except OSError as error:
            error.filename = member.name
            raise


async def _copy_contents(reader: _ArchiveReader, member: tarfile.TarInfo, target: Stream | None) -> None:
    for start in range(0, member.size, BUFFER_BYTES):
        chunk = await reader.read(min(BUFFER_BYTES, member.size - start))
        if target is not None:
            await reader.process.write(chunk, target)
    await reader.read(-member.size % _BLOCK)


async def _extract(reader: _ArchiveReader, member: tarfile.TarInfo, options: Options) -> None:
    process = reader.process
    files = process.files
    path = member.name.strip("/") or "."
    existing = await files.find(path, follow=False, skip_unknown=True)
    if member.isdir() and existing and existing.kind != "directory":
        raise unsupported(f"extracting the directory {quote(path)} over a file or a link")
    await make_directories(process, path if member.isdir() else posixpath.dirname(path) or ".")
    if not member.isdir() and existing:
        await files.remove(path)
    if member.issym():
        await files.make_link(member.linkname, path)
        return
    if member.isreg():
        with await process.open(path, "write") as target:
            await _copy_contents(reader, member, target)
    is_root = process.kernel.container.user.uid == 0
    mode = member.mode & (0o7777 if (is_root or "p" in options) and "U" not in options else 0o777 & ~files.umask)
    if member.isdir() and not is_root:
        # Keep the directory writable for its owner, because its files are extracted after it.
        mode |= 0o700
    if (await files.stat(path)).mode is None:
        return  # The directory belongs to the image, and its attributes stay unknown.
    try:
        if is_root and "o" not in options:
            await files.change_owner(path, member.uid, member.gid)
        await files.change_mode(path, mode)
        if "m" not in options:
            await files.set_modified(path, member.mtime)
    except OSError:
        raise unsupported(f"failing to set the attributes of {quote(path)}") from None
