"""Make a script's process follow the time of the pytest process, and tell that when it is idle."""

from __future__ import annotations

import threading
from _socket import socket as RawSocket  # noqa: N812 - `stdlib.py` patches `socket.socket`.
from contextlib import suppress
from json import dumps

from kube32_sim.testing.shared_clock.channels import list_own_ends
from kube32_sim.testing.shared_clock.children import ChildProcesses, describe_child, list_running_children
from kube32_sim.testing.shared_clock.link import QUESTION_BYTES, Answer
from kube32_sim.testing.shared_clock.sockets import SocketWait
from kube32_sim.testing.shared_clock.threads import MAX_BLOCK, ThreadTable, TrackedThread, Wait
from kube32_sim.testing.shared_clock.timeline import Timeline

# Other kinds of OSError may come from a signal handler, which can run at any point and must reach the script.
_LINK_ERRORS = (BlockingIOError, ConnectionError)


class FollowingTimeline(Timeline):
    """A copy of another process's timeline. `now` brings it up to date, and each thread calls that after a wait."""

    def __init__(self, shared: memoryview[float]) -> None:
        super().__init__()
        self._shared = shared
        self._lock = threading.RLock()
        self.now()

    def now(self) -> float:
        if self._shared.tolist() != [self._paused_at, self._paused_seconds, self.lead, self._date_shift]:
            with self._lock:
                paused_at, paused_seconds, lead, date_shift = self._shared
                self._set_offsets(lead, date_shift)
                if (paused_at, paused_seconds) != (self._paused_at, self._paused_seconds):
                    self._set_pause(paused_at, paused_seconds)
        return super().now()


class AnsweringThread(TrackedThread):
    """A script's main thread, which answers the driver's questions from inside its waits.

    Python runs signal handlers in this thread. So an answer also shows that each earlier signal has been handled.
    """

    releases_joiners_at_exit = True

    def __init__(self, table: ThreadTable, connection: RawSocket) -> None:
        super().__init__(table, threading.main_thread(), None)
        connection.setblocking(False)
        self._connection = connection
        self._children = ChildProcesses()
        self._question = self._answer_text = b""
        self._answer = Answer()
        self._described_waits: dict[TrackedThread, Wait | None] = {}
        self._known_lead = table.timeline.lead
        self._no_sockets = SocketWait(self, (), (), ())

    def block(self, wait: Wait, seconds: float) -> bool:
        # A thread cannot block on a lock and a socket at once, so this one always blocks on sockets.
        sockets = wait if isinstance(wait, SocketWait) else self._no_sockets
        wait.relay = sockets
        if sockets is not wait and wait.is_over():
            return True
        if self._question:
            self.table.driver_wait = sockets  # The last thread to become idle wakes this one.
            self._answer_if_idle()
        ready = sockets.find_ready_beside([self._connection.fileno()], seconds)
        self.table.driver_wait = None
        if self._connection.fileno() in ready:
            ready.remove(self._connection.fileno())
            with suppress(*_LINK_ERRORS):
                self._question = RawSocket.recv(self._connection, 1 << 16)[-QUESTION_BYTES:]
        self._wake_threads_after_skip()
        return bool(ready) if sockets is wait else wait.is_over()

    def _wake_threads_after_skip(self) -> None:
        """Wake the threads whose deadlines are now closer than the real time for which they may have blocked."""
        now = self.table.timeline.now()
        if self._known_lead != self.table.timeline.lead:
            self._known_lead = self.table.timeline.lead
            for tracked, wait in self.table.read_waits().items():
                if wait and wait.deadline <= now + MAX_BLOCK and tracked is not self:
                    wait.wake()

    def _answer_if_idle(self) -> None:
        question, table = self._question, self.table
        waits = table.read_waits()
        if not all(waits.values()):
            return
        # Most questions find a script as the last one left it, and in a fleet they are most of the cost of a skip.
        if waits != self._described_waits or table.version != self._answer.version or self._answer.child:
            if not table.join_ending_threads(MAX_BLOCK):
                return
            self._describe(waits)
        if question and not table.find_busy_thread(waits):
            self._question, table.driver_wait = b"", None
            with suppress(*_LINK_ERRORS):
                RawSocket.sendall(self._connection, question + self._answer_text)

    def _describe(self, waits: dict[TrackedThread, Wait | None]) -> None:
        published = list(filter(None, waits.values()))
        outside = [channel for wait in published for channel in wait.channels if not channel.is_internal()]
        self._answer = Answer(
            version=self.table.version,
            deadline=min(wait.deadline for wait in published),
            child=describe_child(list_running_children()) if self._children.is_any_running() else None,
            own_ends=list_own_ends(),
            outside=[(channel.describe_peer(), channel.far_ends) for channel in outside],
        )
        self._answer_text = f"{dumps(self._answer)}\n".encode()
        self._described_waits = waits
