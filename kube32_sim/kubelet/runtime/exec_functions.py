"""Answer `exec` requests with Python functions that a test has registered."""

import asyncio
import inspect
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from contextlib import suppress
from dataclasses import dataclass, field

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.remote_command import ProcessStreams
from kube32_sim.apimachinery.types import JsonObject

MAX_STDIN_BYTES = 64 << 20
_WRITE_BYTES = 64 << 10
_END_OF_INPUT_KEY = b"\x04"  # Ctrl-D


@dataclass(frozen=True, slots=True)
class ExecRequest:
    """A command that a client wants to run in a container.

    Attributes:
        pod: A copy of the pod.
        container: The container's name.
        command: The program and its arguments.
        read_stdin: Waits until the client closes standard input, and returns all of it. Avoid this with clients that
            use the `v4.channel.k8s.io` protocol, which has no way to close the input.
    """

    pod: JsonObject = field(repr=False)
    container: str
    command: list[str]
    read_stdin: Callable[[], bytes] = field(repr=False)


@dataclass(frozen=True, slots=True)
class ExecResult:
    """The output and exit code of a command. Text is encoded as UTF-8."""

    stdout: str | bytes = ""
    stderr: str | bytes = ""
    exit_code: int = 0

    def __post_init__(self) -> None:
        if not isinstance(self.stdout, str | bytes) or not isinstance(self.stderr, str | bytes):
            raise TypeError("stdout and stderr must be str or bytes")
        if type(self.exit_code) is not int or not 0 <= self.exit_code <= 255:
            raise ValueError(f"exit_code must be an integer between 0 and 255, not {self.exit_code!r}")


async def write_result(result: ExecResult, streams: ProcessStreams) -> None:
    """Send the output of a result to the client of an exec."""
    for output, write in ((result.stdout, streams.write_stdout), (result.stderr, streams.write_stderr)):
        data = output.encode() if isinstance(output, str) else output
        for start in range(0, len(data), _WRITE_BYTES):
            piece = data[start : start + _WRITE_BYTES]
            await streams.drain()
            write(piece.replace(b"\n", b"\r\n") if streams.tty else piece)


ExecReturn = ExecResult | str | bytes | None
ExecFunction = Callable[[ExecRequest], ExecReturn | Awaitable[ExecReturn]]


class ExecFunctionCall:
    """One call of an exec function. Use it in a task that was started with `Clock.spawn`.

    The function runs in its own thread, so it may block or call the cluster's API. The calling task counts as idle in
    the meantime, so the function may even advance the clock.
    """

    def __init__(self, function: ExecFunction, streams: ProcessStreams, clock: Clock) -> None:
        self._function = function
        self._streams = streams
        self._loop = asyncio.get_running_loop()
        self._wake = clock.new_signal()
        self._result: Future[ExecResult | None] = Future()
        self._stdin: Future[bytes] = Future()
        self._wants_stdin = False

    async def run(self, pod: JsonObject, container: str, command: list[str]) -> ExecResult | None:
        """Return the function's answer, or None if it has none. Its exceptions propagate."""
        request = ExecRequest(pod, container, command, self._wait_for_stdin)
        # Use a daemon thread instead of an executor. Python joins an executor's threads at exit, so a function that
        # never returns would hang the test run.
        threading.Thread(target=self._call, args=(request,), name="kube32-sim exec function", daemon=True).start()
        try:
            while not self._result.done():
                await self._wake.wait()
                if self._wants_stdin and not self._stdin.done():
                    await self._collect_stdin()
            if (error := self._result.exception()) is not None:  # `result` ignores an exception that is false.
                raise error
            return self._result.result()
        finally:
            if not self._stdin.done():
                self._stdin.set_exception(ConnectionError("the exec session has ended"))

    async def _collect_stdin(self) -> None:
        data = bytearray()
        end_key = b""
        while not end_key and (chunk := await self._streams.read_stdin()):
            # With a terminal, the client sends raw keys. Do what a terminal driver would: translate Enter, end the
            # input at Ctrl-D and echo the rest.
            if self._streams.tty:
                chunk, end_key, _ = chunk.replace(b"\r", b"\n").partition(_END_OF_INPUT_KEY)
                await write_result(ExecResult(chunk), self._streams)
            data += chunk
            if len(data) > MAX_STDIN_BYTES:
                self._stdin.set_exception(ValueError(f"the input exceeds the limit of {MAX_STDIN_BYTES} bytes"))
                return
        self._stdin.set_result(bytes(data))

    # The remaining methods run in the function's thread.

    def _call(self, request: ExecRequest) -> None:
        try:
            answer = self._function(request)
            if inspect.iscoroutine(answer):
                answer = asyncio.run(answer)
            self._result.set_result(_to_result(answer))
        except Exception as error:
            self._result.set_exception(error)
        except BaseException as error:  # `pytest.fail` and `sys.exit` must not stop the cluster's event loop.
            wrapper = RuntimeError(f"{type(error).__name__}: {error}")
            wrapper.__cause__ = error
            self._result.set_exception(wrapper)
        self._wake_caller()

    def _wait_for_stdin(self) -> bytes:
        self._wants_stdin = True
        self._wake_caller()
        return self._stdin.result()

    def _wake_caller(self) -> None:
        with suppress(RuntimeError):  # The cluster has stopped and closed its loop.
            self._loop.call_soon_threadsafe(self._wake.set)


def _to_result(answer: object) -> ExecResult | None:
    if answer is None or isinstance(answer, ExecResult):
        return answer
    if isinstance(answer, str | bytes):
        return ExecResult(stdout=answer)
    raise TypeError(f"an exec function must return ExecResult, str, bytes or None, not {type(answer).__name__}")
