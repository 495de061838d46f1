"""The interface through which the API server serves `exec`, `attach` and `portforward` for simulated pods."""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Protocol

from kube32_sim.apimachinery.types import JsonObject

KILLED_EXIT_CODE = 137  # of a command whose container exits
SESSION_SUBRESOURCES = ("exec", "attach", "portforward")
STREAM_SUBRESOURCES = ("log", *SESSION_SUBRESOURCES)

Sender = Callable[[bytes], Awaitable[None]]
"""Sends bytes to a client, and waits while the client is slow to read."""


class ProcessStreams(Protocol):
    """The standard streams of a process in a container."""

    @property
    def has_stdin(self) -> bool:
        """Whether the client may send input. If not, `read_stdin` returns an empty result at once."""

    @property
    def tty(self) -> bool:
        """Whether the client asked for a terminal. The process must then echo input and translate line endings."""

    @property
    def is_congested(self) -> bool:
        """Whether the client has left so much output unread that the process should wait."""

    async def drain(self) -> None:
        """Wait until the client is not congested. The caller counts as idle, as in `read_stdin`."""

    async def read_stdin(self) -> bytes:
        """Return the next piece of input, or an empty result at the end of the input.

        Some clients never signal the end. The caller must have been started with `Clock.spawn`, and counts as idle
        while it waits.
        """

    def write_stdout(self, data: bytes) -> None: ...

    def write_stderr(self, data: bytes) -> None: ...


class RemoteCommandError(Exception):
    """A command failed for a reason that is not in its output. The client receives the message on stderr."""

    def __init__(self, message: str, exit_code: int) -> None:
        super().__init__(message)
        self.exit_code = exit_code


class RemoteCommands(Protocol):
    """Runs commands in containers. The API server calls the coroutines in tasks started with `Clock.spawn`.

    It cancels a call when the pod's status shows that the container has exited. A client that disconnects cancels
    `forward_stdin`, but only ends the input of `exec`.
    """

    def find_attempt(self, pod: JsonObject, container: str) -> tuple[int, float] | None:
        """Return the restart count and Unix start time of a container that is running, whatever its status says."""

    def check_supported(self, pod: JsonObject, action: str) -> None:
        """Raise ApiError if `action`, which is one of `SESSION_SUBRESOURCES`, is not possible in a pod."""

    async def exec(self, pod: JsonObject, container: str, command: Sequence[str], streams: ProcessStreams) -> int:
        """Run a command and return its exit code. Raise ApiError if it cannot start, or else RemoteCommandError."""

    async def forward_stdin(self, pod: JsonObject, container: str, streams: ProcessStreams) -> None:
        """Pass an attached client's input to the container's main process, until the input ends."""

    async def forward_port(self, pod: JsonObject, port: int, reader: asyncio.StreamReader, send: Sender) -> None:
        """Carry one connection until the pod closes it, or raise OSError. Unlike the others, this runs in real time."""
