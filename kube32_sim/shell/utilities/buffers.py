"""Buffered input and output for utilities."""

from collections.abc import Awaitable, Callable, Sequence

from kube32_sim.shell.errors import unsupported
from kube32_sim.shell.system.limits import BUFFER_BYTES, MAX_FIELDS, check_size, exceeded
from kube32_sim.shell.system.processes import Process
from kube32_sim.shell.system.streams import Stream
from kube32_sim.shell.text import split_lines
from kube32_sim.shell.utilities.options import report_error

_STDIO_BYTES = 4096
_LINE_OVERHEAD = 64


class Reader:
    """One input of a utility."""

    def __init__(self, process: Process, stream: Stream, name: str) -> None:
        self.process = process
        self.stream = stream
        self.name = name
        self.is_at_end = False
        self._buffer = ""
        self._offset = 0

    async def read(self, size: int = BUFFER_BYTES) -> str:
        """Return the next bytes, or "" at the end."""
        if self._offset < len(self._buffer):
            text = self._buffer[self._offset : self._offset + size]
            self._offset += len(text)
            return text
        text = "" if self.is_at_end else await self.process.read(self.stream, size)
        self.is_at_end = not text
        return text

    async def read_line(self) -> str:
        """Return the next line with its newline, if it has one, or "" at the end."""
        await self.process.meter.step()
        while (end := self._buffer.find("\n", self._offset) + 1) == 0:
            partial = await self.read(len(self._buffer)) if self._offset < len(self._buffer) else ""
            chunk = await self.read()
            if not chunk:
                return partial
            check_size(len(partial))
            self.process.allocate(len(partial) + len(chunk) - len(self._buffer))
            await self.process.meter.step(len(partial) // BUFFER_BYTES)
            self._buffer = partial + chunk
            self._offset = 0
        line = self._buffer[self._offset : end]
        self._offset = end
        return line

    async def read_all(self) -> str:
        chunks = []
        size = 0
        while chunk := await self.read():
            size += len(chunk)
            check_size(size)
            self.process.allocate(len(chunk))
            chunks.append(chunk)
        return "".join(chunks)

    async def read_lines(self) -> list[str]:
        """Return all lines, without their newlines."""
        text = await self.read_all()
        count = text.count("\n")
        if count > MAX_FIELDS:
            raise exceeded(f"{MAX_FIELDS:,} lines in memory")
        self.process.allocate(count * _LINE_OVERHEAD)
        await self.process.meter.step(count // 4)
        return split_lines(text)


class Writer:
    """Standard output, buffered as by C's stdio: a filter's output appears late unless it goes to a terminal."""

    def __init__(self, process: Process, *, is_line_buffered: bool = False) -> None:
        self._process = process
        self._limit = 0 if is_line_buffered or process.get_stream(1).is_terminal else _STDIO_BYTES
        self._pending = ""

    async def write(self, text: str) -> None:
        self._pending += text
        if len(self._pending) > self._limit:
            await self.flush()

    async def flush(self) -> None:
        text, self._pending = self._pending, ""
        await self._process.write(text)


async def read_inputs(
    process: Process, paths: Sequence[str], handle: Callable[[Reader], Awaitable[None]], *, is_quiet: bool = False
) -> int:
    """Call `handle` for each file, or for standard input. Report errors, and return 1 if there were any, or else 0."""
    status = 0
    for path in paths or ["-"]:
        try:
            stream = await process.open(path, "read") if path != "-" else process.get_stream(0).retain()
            reader = Reader(process, stream, path)
            try:
                await handle(reader)
            finally:
                stream.is_position_unknown |= not reader.is_at_end and not stream.is_terminal
                stream.release()
        except IsADirectoryError:
            if process.name != "cat":
                raise unsupported(f"reading a directory with {process.name}") from None
            await process.report(f"{path}: Is a directory")
            status = 1
        except OSError as error:
            if not is_quiet:
                await report_error(process, path, error, "open" if process.toolset == "busybox" else "")
            status = 1
    return status


async def filter_inputs(
    process: Process, paths: Sequence[str], handle: Callable[[Reader, Writer], Awaitable[None]]
) -> int:
    """Like `read_inputs`, but also give `handle` a buffer for standard output, which is flushed at the end."""
    output = Writer(process)
    status = await read_inputs(process, paths, lambda reader: handle(reader, output))
    await output.flush()
    return status
