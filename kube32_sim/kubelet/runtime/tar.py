"""Run `tar` on an exec session's streams, which is how `kubectl cp` and its imitations copy files.

Extraction stops at the end of the archive, because clients with version 4 of the protocol never close stdin.
"""

from __future__ import annotations

import io
import posixpath
import tarfile
import zlib
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from getopt import GetoptError, gnu_getopt

from kube32_sim.apimachinery.remote_command import ProcessStreams, RemoteCommandError
from kube32_sim.apimachinery.util.clock import yield_to_loop
from kube32_sim.kubelet.runtime.shell.files import MAX_POD_BYTES, ContainerFiles, normalize_path

FAILURE_EXIT_CODE = 2
_BLOCK = tarfile.BLOCKSIZE
_END_OF_ARCHIVE = bytes(2 * _BLOCK)
_GZIP_WINDOW = 16 + zlib.MAX_WBITS
_SHORT_OPTIONS = "cxzvmpof:C:"
_LONG_OPTIONS = ("no-same-owner", "no-same-permissions")


@dataclass(slots=True)
class TarCommand:
    """A command that writes an archive of `paths` to stdout if `create` is set, and otherwise extracts stdin."""

    create: bool
    gzip: bool
    verbose: bool
    directory: str
    paths: list[str] = field(default_factory=list)


def parse_tar_command(command: Sequence[str]) -> TarCommand | None:
    """Parse a `tar` command that uses the standard streams. Return None for any other command."""
    if posixpath.basename(command[0]) != "tar" or len(command) < 2:
        return None
    # The first argument may omit its dash, as in `tar cf - PATH`.
    first = command[1] if command[1].startswith("-") else f"-{command[1]}"
    try:
        pairs, paths = gnu_getopt([first, *command[2:]], _SHORT_OPTIONS, _LONG_OPTIONS)
    except GetoptError:
        return None
    options = dict(pairs)
    create = "-c" in options
    if create == ("-x" in options) or create != bool(paths) or options.get("-f", "-") != "-":
        return None
    return TarCommand(
        create, gzip="-z" in options, verbose="-v" in options, directory=options.get("-C", ""), paths=paths
    )


async def run_tar(command: TarCommand, files: ContainerFiles, streams: ProcessStreams) -> None:
    """Create or extract an archive. Raise RemoteCommandError on failure."""
    directory = _join(files.working_directory, command.directory)
    try:
        if command.create:
            await _create(command, directory, files, streams)
        else:
            await _extract(command, directory, files, streams)
    except OSError as error:
        hint = ""
        if isinstance(error, FileNotFoundError) and not files.is_known(error.filename):
            hint = " (the container is simulated, and does not have its image's files)"
        raise RemoteCommandError(f"tar: {error.filename}: {error.strerror}{hint}", FAILURE_EXIT_CODE) from None
    except (tarfile.TarError, zlib.error, ValueError) as error:
        raise RemoteCommandError(f"tar: invalid archive: {error}", FAILURE_EXIT_CODE) from None


def _join(directory: str, path: str) -> str:
    return normalize_path(posixpath.join(directory, path))


async def _create(command: TarCommand, directory: str, files: ContainerFiles, streams: ProcessStreams) -> None:
    compressor = zlib.compressobj(level=1, wbits=_GZIP_WINDOW) if command.gzip else None

    def write(data: bytes) -> None:
        streams.write_stdout(compressor.compress(data) if compressor else data)

    for path in command.paths:
        for entry in _encode_entries(files, _join(directory, path), path.strip("/") or "."):
            write(entry)
            await yield_to_loop()
    write(_END_OF_ARCHIVE)
    if compressor:
        streams.write_stdout(compressor.flush())


def _encode_entries(files: ContainerFiles, path: str, name: str) -> Iterator[bytes]:
    """Yield the archive entries of a file, or of a directory and its descendants."""
    node = files.stat(path)
    info = tarfile.TarInfo(name)
    info.mode = node.mode
    info.mtime = int(node.modified)
    data = b""
    if node.kind == "directory":
        info.type = tarfile.DIRTYPE
    elif node.kind == "symlink":
        info.type = tarfile.SYMTYPE
        info.linkname = node.data.decode()
    else:
        data = files.read(path)
        info.size = len(data)
    yield info.tobuf(tarfile.GNU_FORMAT) + data + bytes(-len(data) % _BLOCK)
    if node.kind == "directory":
        for child in files.list(path):
            yield from _encode_entries(files, posixpath.join(path, child), f"{name}/{child}")


async def _extract(command: TarCommand, directory: str, files: ContainerFiles, streams: ProcessStreams) -> None:
    data = await _read_archive(streams, gzip=command.gzip)
    if files.is_known(directory):
        files.list(directory)  # The directory must exist.
    with tarfile.open(fileobj=io.BytesIO(data), mode="r:") as archive:
        for member in archive:
            # An entry cannot leave the target directory.
            path = _join(directory, _join("/", member.name).lstrip("/"))
            # A missing parent may be a directory of the image.
            files.make_directory(path if member.isdir() else posixpath.dirname(path), parents=True)
            if member.issym():
                files.symlink(member.linkname, path)
            elif member.islnk():
                files.write(path, files.read(_join(directory, member.linkname.lstrip("/"))))
            elif member.isfile() and not member.issparse():
                files.write(path, data[member.offset_data : member.offset_data + member.size])
                files.chmod(path, member.mode)
            elif not member.isdir():
                raise ValueError(f"{member.name} is a special file")
            if command.verbose:
                streams.write_stdout(f"{member.name}\n".encode(errors="replace"))
            await yield_to_loop()


async def _read_archive(streams: ProcessStreams, *, gzip: bool) -> bytes:
    """Read stdin up to the empty block that follows the last entry, or to its end if the archive was not closed."""
    decompressor = zlib.decompressobj(_GZIP_WINDOW) if gzip else None
    data = bytearray()
    next_header = 0
    while chunk := await streams.read_stdin():
        data += decompressor.decompress(chunk, MAX_POD_BYTES + 1) if decompressor else chunk
        if len(data) > MAX_POD_BYTES:
            message = f"tar: No space left on device: a simulated pod can store {MAX_POD_BYTES >> 20} MiB"
            raise RemoteCommandError(message, FAILURE_EXIT_CODE)
        while len(header := bytes(data[next_header : next_header + _BLOCK])) == _BLOCK:
            if not any(header):
                return bytes(data)
            size = max(0, tarfile.TarInfo.frombuf(header, "utf-8", "replace").size)
            next_header += _BLOCK + size + -size % _BLOCK
    if len(data) != next_header:
        raise ValueError("unexpected end of input")
    return bytes(data)
