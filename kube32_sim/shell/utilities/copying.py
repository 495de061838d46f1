"""Utilities that copy, select, count or encode bytes: cat, tee, head, tail, dd, wc, base64 and checksums."""

import binascii
import hashlib
import string
from contextlib import ExitStack

from kube32_sim.shell.errors import unsupported
from kube32_sim.shell.redaction import redact
from kube32_sim.shell.system.limits import BUFFER_BYTES, check_size
from kube32_sim.shell.system.processes import Process
from kube32_sim.shell.system.streams import FileStream, Stream
from kube32_sim.shell.text import is_digits
from kube32_sim.shell.utilities.buffers import Reader, Writer, filter_inputs, read_inputs
from kube32_sim.shell.utilities.options import choose, parse_count, parse_options, reject, report_error, require

_SIZE_UNITS = {"k": 1 << 10, "K": 1 << 10, "M": 1 << 20, "G": 1 << 30}
_BASE64_ALPHABET = string.ascii_letters + string.digits + "+/"
_PRINTABLE = dict.fromkeys(map(ord, string.printable))


async def cat(process: Process, arguments: list[str]) -> int:
    _, paths = parse_options(process, arguments, "u")

    async def copy(reader: Reader) -> None:
        output = process.get_stream(1)
        if (
            isinstance(output, FileStream)
            and isinstance(reader.stream, FileStream)
            and output.path == reader.stream.path
        ):
            raise unsupported("cat with a file that is also its output")
        while chunk := await reader.read():
            await process.write(chunk)

    return await read_inputs(process, paths, copy)


async def tee(process: Process, arguments: list[str]) -> int:
    options, paths = parse_options(process, arguments, "a", gnu_names={"append": "a"})
    if "-" in paths:
        raise reject(process, arguments)
    outputs = [process.get_stream(1)]
    with ExitStack() as stack:
        for path in paths:
            try:
                outputs.append(stack.enter_context(await process.open(path, "append" if "a" in options else "write")))
            except OSError as error:
                await report_error(process, path, error)
        while chunk := await process.read(process.get_stream(0)):
            for output in outputs:
                await process.write(chunk, output)
    return int(len(outputs) <= len(paths))


def _parse_size(process: Process, text: str) -> int:
    unit = _SIZE_UNITS.get(text[-1:])
    return parse_count(process, text) if unit is None else parse_count(process, text[:-1]) * unit


def _parse_selection(process: Process, arguments: list[str], flags: str = "") -> tuple[str, bool, bool, list[str]]:
    """Return the count for head or tail, whether it is in bytes, whether to follow, and the files."""
    if arguments and arguments[0].startswith("-") and is_digits(arguments[0][1:]):
        arguments = ["-n", arguments[0][1:], *arguments[1:]]
    options, paths = parse_options(process, arguments, "n:c:" + flags, gnu_names={"lines": "n", "bytes": "c"})
    if len(paths) > 1 or ("n" in options and "c" in options) or any(path.startswith("+") for path in paths):
        raise reject(process, arguments)
    return options.get("c", options.get("n", "10")), "c" in options, "f" in options, paths


async def head(process: Process, arguments: list[str]) -> int:
    text, is_bytes, _, paths = _parse_selection(process, arguments)
    if text[-1:] in _SIZE_UNITS and text[-1] != "k":
        require(process, f"the size {redact(text)}", "gnu")
    count = _parse_size(process, text)

    async def copy(reader: Reader, output: Writer) -> None:
        remaining = count
        while remaining and (chunk := await (reader.read(remaining) if is_bytes else reader.read_line())):
            remaining -= len(chunk) if is_bytes else 1
            await output.write(chunk)

    return await filter_inputs(process, paths, copy)


async def tail(process: Process, arguments: list[str]) -> int:
    text, is_bytes, follows, paths = _parse_selection(process, arguments, "f")
    is_from_start = text.startswith("+")
    count = parse_count(process, text.removeprefix("+"))

    async def copy(reader: Reader) -> None:
        if is_from_start:
            for _ in range(count - 1):
                if not await (reader.read(1) if is_bytes else reader.read_line()):
                    break
                await process.meter.step()
            while chunk := await reader.read():
                await process.write(chunk)
        else:
            await process.write(await _read_ending(reader, count, is_bytes=is_bytes))
        if follows:
            await _follow(process, reader)

    status = await read_inputs(process, paths, copy)
    # With a count of 0, some versions of GNU's tail do not open the file, and so succeed even if it is unreadable.
    if status and not count:
        require(process, "a count of 0 with an unreadable file", "busybox")
    return status


async def _read_ending(reader: Reader, count: int, *, is_bytes: bool) -> str:
    kept = ""
    while chunk := await reader.read():
        previous_size = len(kept)
        kept += chunk
        await reader.process.meter.step(len(kept) // 8192 + min(count, kept.count("\n")) // 64)
        if is_bytes or not count:
            kept = kept[max(0, len(kept) - count) :]
        else:
            lines = kept[:-1].rsplit("\n", count)
            kept = kept[len(lines[0]) + 1 :] if len(lines) > count else kept
        check_size(len(kept))
        reader.process.allocate(len(kept) - previous_size)
    return kept


async def _follow(process: Process, reader: Reader) -> None:
    stream = reader.stream
    if reader.name == "-":
        raise unsupported("tail -f on standard input")
    while not isinstance(stream, FileStream):
        await process.suspend()
    process.kernel.watch_files()
    while True:
        while chunk := await process.read(stream):
            await process.write(chunk)
        await process.suspend(process.kernel.file_change)
        found = await process.files.find(stream.path)
        if found is None or (found.size or 0) < stream.offset:
            raise unsupported("following a file that is removed or truncated")


async def dd(process: Process, arguments: list[str]) -> int:
    settings = dict(argument.partition("=")[::2] for argument in arguments)
    size = _parse_size(process, settings.get("bs", "512"))
    if settings.get("conv") == "fsync" and "of" in settings:
        del settings["conv"]
    if settings.keys() - {"if", "of", "bs", "count", "status"} or settings.get("status", "none") != "none":
        raise reject(process, arguments)
    if not 0 < size <= 1 << 30:
        raise reject(process, arguments)
    limit = _parse_size(process, settings["count"]) * size if "count" in settings else None
    with ExitStack() as stack:
        streams = [process.get_stream(0), process.get_stream(1)]
        for position, name in enumerate(("if", "of")):
            try:
                if name in settings:
                    streams[position] = await process.open(settings[name], "write" if position else "read")
                    stack.enter_context(streams[position])
            except OSError as error:
                await report_error(process, settings[name], error, "open")
                return 1
        if limit is not None and size > 1 and "if" not in settings and not isinstance(streams[0], FileStream):
            raise unsupported("counting blocks from a pipe, whose sizes depend on timing,")
        try:
            copied = await copy_bytes(process, streams[0], streams[1], limit)
        except OSError as error:
            await report_error(process, settings.get("of", "standard output"), error, "write to")
            return 1
    if "status" not in settings:
        records = f"{copied // size}+{int(copied % size > 0)} records"
        await process.write(f"{records} in\n{records} out\n", 2)
    return 0


async def copy_bytes(process: Process, source: Stream, target: Stream, limit: int | None = None) -> int:
    copied = 0
    while copied != limit and (chunk := await process.read(source, BUFFER_BYTES if limit is None else limit - copied)):
        await process.write(chunk, target)
        copied += len(chunk)
    return copied


async def wc(process: Process, arguments: list[str]) -> int:
    options, paths = parse_options(process, arguments, "lwc", gnu_names={"lines": "l", "words": "w", "bytes": "c"})
    letters = [letter for letter in "lwc" if letter in options or not options]
    if len(paths) > 1 or "-" in paths:
        raise reject(process, arguments)

    async def count(reader: Reader) -> None:
        counts = dict.fromkeys("lwc", 0)
        is_in_word = False
        while chunk := await reader.read():
            counts["l"] += chunk.count("\n")
            counts["c"] += len(chunk)
            if "w" in letters:
                await process.meter.step(len(chunk) // 256)
                if chunk.translate(_PRINTABLE):
                    raise unsupported("counting words in text that is not printable ASCII")
                counts["w"] += len(chunk.split()) - (is_in_word and not chunk[0].isspace())
                is_in_word = not chunk[-1].isspace()
        gnu_width = len(str(counts["c"])) if isinstance(reader.stream, FileStream) else 7
        width = choose(process, "the layout of counts", busybox=9, gnu=gnu_width) if len(letters) > 1 else 0
        await process.write(" ".join([*(str(counts[letter]).rjust(width) for letter in letters), *paths]) + "\n")

    return await read_inputs(process, paths, count)


async def base64(process: Process, arguments: list[str]) -> int:
    options, paths = parse_options(process, arguments, "dw:", gnu_names={"decode": "d", "wrap": "w"})
    width = parse_count(process, options.get("w", "76"))
    if len(paths) > 1:
        raise reject(process, arguments)

    async def convert(reader: Reader) -> None:
        text = await reader.read_all()
        if "d" in options:
            text = text.replace("\n", "")
            if len(text) % 4 or text.removesuffix("=").removesuffix("=").strip(_BASE64_ALPHABET):
                raise unsupported("decoding invalid Base64")
            await process.write(binascii.a2b_base64(text).decode("latin-1"))
            return
        encoded = binascii.b2a_base64(text.encode("latin-1"), newline=False).decode()
        if width:
            process.meter.charge(len(encoded) // width // 32)
            encoded = "".join(encoded[start : start + width] + "\n" for start in range(0, len(encoded), width))
        await process.write(encoded)

    return await read_inputs(process, paths, convert)


async def checksum(process: Process, arguments: list[str]) -> int:
    _, paths = parse_options(process, arguments)
    if any("\\" in path or "\n" in path or "\r" in path for path in paths):
        raise reject(process, arguments)

    async def digest(reader: Reader) -> None:
        state = hashlib.new(process.name.removesuffix("sum"), usedforsecurity=False)
        while chunk := await reader.read():
            state.update(chunk.encode("latin-1"))
        await process.write(f"{state.hexdigest()}  {reader.name}\n")

    return await read_inputs(process, paths, digest)
