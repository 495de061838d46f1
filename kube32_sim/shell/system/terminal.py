"""A session's standard streams, and the line discipline of its terminal."""

from collections.abc import Callable

from kube32_sim.shell.system.limits import BUFFER_BYTES, exceeded
from kube32_sim.shell.system.processes import Kernel
from kube32_sim.shell.system.signals import SIGINT
from kube32_sim.shell.system.streams import Device, PipeReader, Stream, WaitQueue
from kube32_sim.shell.text import skip

_MAX_LINE_BYTES = 4095
# Writing this many lines counts as one step toward a script's limits. The cost depends on the number of lines, because
# the container's log stores and timestamps each one.
_LINES_PER_STEP = 2
_INTERRUPT = "\x03"
_END_OF_FILE = "\x04"
_ERASE = "\x7f\b"
_ERASE_LINE = "\x15"
_ESCAPE = "\x1b"
_PARAMETER_BYTES = "0123456789;"


class Console:
    """Passes input to a session's processes, and their output to `emit`.

    Attributes:
        is_full: Writers wait until `drain` reports that the caller has read the output.
    """

    def __init__(
        self, kernel: Kernel, emit: Callable[[int, str], None], max_burst: int, has_input: bool, is_terminal: bool
    ) -> None:
        self._kernel = kernel
        self._emit = emit
        self._max_burst = max_burst
        self._is_terminal = is_terminal
        self._input = PipeReader(kernel.meter) if has_input or is_terminal else None
        self._line = ""
        self._unread = 0
        self._burst = 0
        self._drained = WaitQueue()

    @property
    def is_full(self) -> bool:
        return self._unread >= BUFFER_BYTES

    @property
    def accepts_input(self) -> bool:
        # A terminal accepts input even if its buffer is full, so that Ctrl-C reaches a program that does not read.
        reader = self._input
        return reader is not None and reader.has_writer and (self._is_terminal or not reader.is_full)

    def open_streams(self) -> dict[int, Stream]:
        streams: dict[int, Stream] = {0: self._input or Device(), 1: _Output(self, 1), 2: _Output(self, 2)}
        for stream in streams.values():
            stream.is_terminal = self._is_terminal
        return streams

    def drain(self) -> None:
        self._unread = 0
        self._drained.wake()

    def end_burst(self) -> None:
        self._burst = 0

    async def write(self, descriptor: int, text: str) -> None:
        while self.is_full:
            await self._drained.wait()
        self._kernel.note_output(descriptor, text, is_verbatim=not self._is_terminal)
        self._burst += len(text)
        if self._burst > self._max_burst:
            # Reset the count, so that an interactive shell can print this error without exceeding the limit again.
            self._burst = 0
            raise exceeded(f"{self._max_burst >> 20} MiB of output between two waits")
        self._send(descriptor, text)
        await self._kernel.meter.step(text.count("\n") // _LINES_PER_STEP)

    def receive(self, text: str, *, is_closed: bool) -> None:
        reader = self._input
        if reader is None:
            return
        if self._is_terminal:
            self._edit(reader, text)
        elif text and not reader.is_closed:
            reader.append(text)
        if is_closed:
            reader.end()

    def _send(self, descriptor: int, text: str) -> None:
        self._unread += len(text)
        if self._is_terminal:
            self._emit(1, text.replace("\n", "\r\n"))
        else:
            self._emit(descriptor, text)

    def _edit(self, reader: PipeReader, text: str) -> None:
        """Apply typed characters to the current line, and pass on finished lines."""
        echo = []
        position = 0
        while position < len(text):
            character = text[position]
            position += 1
            if character == _ESCAPE:  # Ignore keys such as the arrows.
                position = skip(text, position + 1, _PARAMETER_BYTES) + 1
            elif character == _INTERRUPT:
                echo.append("^C\n")
                self._interrupt(reader)
            elif character in _ERASE or character == _ERASE_LINE:
                echo.append(self._erase(whole_line=character == _ERASE_LINE))
            elif character in "\r\n" or character == _END_OF_FILE:
                ending = "" if character == _END_OF_FILE else "\n"
                echo.append(ending)
                if not reader.is_full:
                    reader.append(self._line + ending)
                self._line = ""
            elif len(self._line) < _MAX_LINE_BYTES and (character >= " " or character == "\t"):
                echo.append(character)
                self._line += character
        if any(echo) and not self.is_full:
            self._send(1, "".join(echo))

    def _erase(self, *, whole_line: bool) -> str:
        characters = self._line.encode("latin-1").decode(errors="surrogateescape")
        kept = "" if whole_line else characters[:-1]
        self._line = kept.encode(errors="surrogateescape").decode("latin-1")
        return "\b \b" * (len(characters) - len(kept))

    def _interrupt(self, reader: PipeReader) -> None:
        self._line = ""
        reader.discard()
        for process in tuple(self._kernel.processes):
            if not process.is_background:
                process.signal(SIGINT)


class _Output(Stream):
    def __init__(self, console: Console, descriptor: int) -> None:
        self._console = console
        self._descriptor = descriptor

    async def write(self, text: str) -> None:
        await self._console.write(self._descriptor, text)
