"""Connect the pytest process with a script's, and find out whether the scripts are idle.

Three things pass between them:

- The time is in a file that both have mapped, so that a skip reaches all scripts at once, without waking them.
- Questions and answers use a socket. A script answers only while it is idle, so no answer means "busy".
- Reports of failures are appended to a file, which outlasts the script however it ends.
"""

from __future__ import annotations

import mmap
from _socket import socket as RawSocket  # noqa: N812 - tests and pytest-socket replace `socket.socket`.
from collections.abc import Callable, Sequence
from contextlib import suppress
from io import FileIO  # A test may have mocked `open`.
from json import loads
from math import inf
from pathlib import Path
from threading import RLock
from typing import Literal, NamedTuple

from kube32_sim.testing.isolation.libraries import ClientSettings
from kube32_sim.testing.isolation.user_clusters import UserClusters
from kube32_sim.testing.shared_clock.channels import flush_loopback
from kube32_sim.testing.shared_clock.timeline import get_real_time

TIME_FILE = "time"
REPORTS_FILE = "reports"
QUESTION_BYTES = 16  # A question is its serial number in this many digits. The line with its answer starts with them.

# An "exit" is a SystemExit, and an "abort" any other error that is no Exception, such as a CancelledError.
ReportKind = Literal[
    "crash", "task", "abort", "exit", "missing-module", "refusal", "warning", "substitute", "signalled", "destination"
]


class Launch(NamedTuple):
    """What a script's process reads from its standard input before it starts.

    Attributes:
        connection: The file descriptor of its socket, or on Windows, the result of `socket.share`.
        isolation: The user's clusters and the simulator's kubeconfig, or None if isolation is off.
        in_cluster: What `load_incluster_config` loads, or None without `kube32_in_cluster`.
        check: Whether a task's exception that nothing has retrieved is a failure.
    """

    directory: Path
    connection: int | bytes
    import_paths: list[str]
    isolation: tuple[UserClusters, Path] | None
    in_cluster: ClientSettings | None
    check: bool


class Answer(NamedTuple):
    """The state of a script whose threads are all idle.

    Attributes:
        version: Changes whenever one of the threads has run.
        deadline: The earliest deadline of their waits.
        child: Names a child of the script's, if it has one.
        own_ends: The script's listeners and connections, as `channels.py` names them.
        outside: The name and the `far_ends` of each peer for which it waits, other than itself.
    """

    version: int = -1
    deadline: float = inf
    child: str | None = None
    own_ends: Sequence[str] = ()
    outside: Sequence[tuple[str, Sequence[str]]] = ()


def map_time(directory: Path) -> memoryview[float]:
    """Return the numbers of `share_pause` and `share_time`, in memory that is shared until it is released."""
    with FileIO(directory / TIME_FILE, "r+") as file:
        return memoryview(mmap.mmap(file.fileno(), 0)).cast("d")


class ScriptLink:
    """The pytest process's end of the link. Any thread may call its methods, and none of them blocks.

    Attributes:
        check: Looks for the script's reports and for its exit.
        answer: The latest answer.
        has_run: Whether that differs from the one before it.
        is_closed: Whether the script will never answer again, usually because it is exiting.
    """

    def __init__(
        self, connection: RawSocket, directory: Path, *, name: str, pid: int, check: Callable[[], None]
    ) -> None:
        self.name = name
        self.pid = pid
        self.directory = directory
        self.check = check
        self.descriptor = connection.fileno()
        self.answer = Answer()
        self.has_run = True
        self.is_closed = False
        connection.setblocking(False)
        self._connection = connection
        with FileIO(directory / TIME_FILE, "w") as file:
            file.write(bytes(32))
        self._time = map_time(directory)
        self._lock = RLock()
        self._asked = self._answered = 0
        self._silent_since = inf  # a real time
        self._partial_line = self._answer_text = b""

    def __str__(self) -> str:
        return f"the program {self.name} (process {self.pid})"

    @property
    def owes_answer(self) -> bool:
        return self._answered < self._asked

    def get_silent_seconds(self) -> float:
        """Return the real time for which the script has left all questions unanswered."""
        return max(0.0, get_real_time() - self._silent_since)

    def share_pause(self, paused_at: float, paused_seconds: float) -> None:
        with suppress(ValueError):  # Another thread has closed the link.
            self._time[1] = paused_seconds
            self._time[0] = paused_at

    def share_time(self, lead: float, date_shift: float) -> None:
        with suppress(ValueError):  # Another thread has closed the link.
            self._time[3] = date_shift
            self._time[2] = lead

    def ask(self) -> None:
        """Ask for an answer as soon as the script is idle. This also makes it look at the time."""
        with self._lock, suppress(OSError):  # It has exited, or has not read its questions for long.
            self._asked += 1
            self._silent_since = min(self._silent_since, get_real_time())
            RawSocket.send(self._connection, b"%0*d" % (QUESTION_BYTES, self._asked))

    def receive(self) -> None:
        """Read the answers that have arrived."""
        with self._lock:
            try:
                data = RawSocket.recv(self._connection, 1 << 16)
            except BlockingIOError:
                return
            except OSError:
                data = b""
            self.is_closed = not data
            *lines, self._partial_line = (self._partial_line + data).split(b"\n")
            for line in lines:
                self.has_run = line[QUESTION_BYTES:] != self._answer_text
                if self.has_run:
                    self._answer_text = line[QUESTION_BYTES:]
                    self.answer = Answer(*loads(self._answer_text))
                self._answered = int(line[:QUESTION_BYTES])
                self._silent_since = inf

    def close(self) -> None:
        with self._lock:
            self.is_closed = True
            self._connection.close()
            self._time.release()


def confirm_idle(links: Sequence[ScriptLink], wait_for_data: Callable[[int], bool]) -> bool:
    """Ask scripts until all have been idle at the same moment, with nothing under way between them.

    That is so once each has repeated its previous answer, and none has given a new one in between. Scripts that have
    just run are asked first, so that each of the others needs only one question.

    Args:
        wait_for_data: Blocks until a file descriptor is readable, or returns False in order to give up.
    """
    unconfirmed = links
    while unconfirmed:
        group = [link for link in unconfirmed if link.has_run or link.owes_answer] or unconfirmed
        previous = {link: link.answer for link in group}
        flush_loopback()
        for link in group:
            if link.owes_answer:
                link.receive()  # Answers must not pile up while another script holds the clock.
            link.ask()
        for link in group:
            while link.owes_answer:
                if link.is_closed or not wait_for_data(link.descriptor):
                    return False
                link.receive()
        changed = [link for link in group if link.answer is not previous[link]]
        for link in changed:
            link.check()
        unconfirmed = links if changed else [link for link in unconfirmed if link not in previous]
    return True
