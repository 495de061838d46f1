"""What file descriptors refer to: pipes, files and devices."""

import errno
import types
from collections import deque
from collections.abc import Callable, Generator
from typing import NamedTuple

from kube32_sim.shell.system.files import Files, OpenMode
from kube32_sim.shell.system.limits import BUFFER_BYTES
from kube32_sim.shell.system.meter import Meter
from kube32_sim.shell.system.mounts import create_error

TIME_TOLERANCE = 1e-5  # seconds; Unix times are rounded, so those that differ by less are the same instant


class Output(NamedTuple):
    """Bytes that were written to standard output (descriptor 1) or standard error (2) at a Unix time."""

    descriptor: int
    data: bytes
    time: float


class WaitQueue:
    """The processes that wait for something. They may also wake for other reasons, so they must wait in a loop."""

    __slots__ = ("waiters",)

    def __init__(self) -> None:
        self.waiters: dict[Callable[[], None], None] = {}

    @types.coroutine
    def wait(self) -> Generator[WaitQueue]:
        yield self

    def wake(self) -> None:
        for waiter in tuple(self.waiters):
            waiter()


class Stream:
    """An open file description, which several descriptors can share. This base class allows no reading or writing.

    Attributes:
        is_position_unknown: A program has stopped reading before the end. Real programs read ahead by varying
            amounts, so what the next reader would get is unknown.
    """

    is_terminal = False
    is_position_unknown = False
    references = 0

    async def read(self, size: int, delimiter: str = "") -> str:
        """Return at most `size` bytes, and none after the first `delimiter`. Return "" at the end."""
        raise create_error(errno.EBADF)

    async def write(self, text: str) -> None:
        raise create_error(errno.EBADF)

    def find_blocker(self) -> WaitQueue | None:
        """Return what `read` would wait for, or None if it would not wait."""
        return None

    def retain(self) -> Stream:
        self.references += 1
        return self

    def __enter__(self) -> Stream:
        """Take over the caller's reference, which is released at the end of the block."""
        return self

    def __exit__(self, *exception: object) -> None:
        self.release()

    def release(self) -> None:
        self.references -= 1
        if not self.references:
            self.close()

    def close(self) -> None:
        """React to the closing of the last descriptor."""


class Device(Stream):
    """A device that discards what is written to it, and whose contents `generate` returns for a given size."""

    def __init__(self, generate: Callable[[int], str] = lambda size: "") -> None:
        self._generate = generate

    async def read(self, size: int, delimiter: str = "") -> str:
        text = self._generate(size)
        return "".join(text.partition(delimiter)[:2]) if delimiter else text

    async def write(self, text: str) -> None:
        pass


class FileStream(Stream):
    """An open file."""

    def __init__(self, files: Files, handle: int, path: str, mode: OpenMode) -> None:
        self.path = path
        self._files = files
        self._handle = handle
        self._mode = mode
        self.offset = 0

    async def read(self, size: int, delimiter: str = "") -> str:
        if self._mode != "read":
            raise create_error(errno.EBADF)
        text = await self._files.read(self._handle, self.offset, size, delimiter)
        self.offset += len(text)
        return text

    async def write(self, text: str) -> None:
        if self._mode == "read":
            raise create_error(errno.EBADF)
        await self._files.write(self._handle, None if self._mode == "append" else self.offset, text)
        self.offset += len(text)

    def close(self) -> None:
        self._files.access.close(self._handle)


class PipeReader(Stream):
    """The reading end of a pipe, which also holds its buffer."""

    def __init__(self, meter: Meter) -> None:
        self._meter = meter
        self._chunks: deque[str] = deque()
        self._offset = 0
        self.size = 0
        self.has_writer = True
        self.is_closed = False
        self.changed = WaitQueue()

    @property
    def is_full(self) -> bool:
        return max(self.size, len(self._chunks)) >= BUFFER_BYTES

    def append(self, text: str) -> None:
        """Add text whatever the pipe's capacity. An empty text makes one read report the end, as Ctrl-D does."""
        self._meter.allocate(len(text))
        self._chunks.append(text)
        self.size += len(text)
        self.changed.wake()

    def end(self) -> None:
        self.has_writer = False
        self.changed.wake()

    def discard(self) -> None:
        self._meter.allocate(-self.size)
        self._chunks.clear()
        self._offset = 0
        self.size = 0

    def find_blocker(self) -> WaitQueue | None:
        return self.changed if self.has_writer and not self._chunks else None

    async def read(self, size: int, delimiter: str = "") -> str:
        while self.find_blocker():
            await self.changed.wait()
        parts = []
        while self._chunks and size:
            chunk = self._chunks[0]
            end = min(len(chunk), self._offset + size)
            position = chunk.find(delimiter, self._offset, end) if delimiter else -1
            end = end if position < 0 else position + 1
            parts.append(chunk[self._offset : end])
            size -= end - self._offset
            self._offset = end
            if end == len(chunk):
                self._chunks.popleft()
                self._offset = 0
            if position >= 0 or self.is_terminal:
                break
        text = "".join(parts)
        self.size -= len(text)
        self._meter.allocate(-len(text))
        self.changed.wake()
        return text

    def close(self) -> None:
        self.is_closed = True
        self.discard()
        self.changed.wake()


class PipeWriter(Stream):
    """The writing end of a pipe."""

    def __init__(self, reader: PipeReader) -> None:
        self._reader = reader

    async def write(self, text: str) -> None:
        reader = self._reader
        while reader.size + len(text) > BUFFER_BYTES and reader.size:
            await reader.changed.wait()
        if reader.is_closed:
            raise BrokenPipeError
        reader.append(text)

    def close(self) -> None:
        self._reader.end()
