"""Store the logs that kube32 kubelets upload. The logs are held in memory and are lost when the server exits."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import NamedTuple

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import format_rfc3339
from kube32_sim.apiserver.registry.uploads import UploadReader, put_and_evict_oldest

MAX_RUN_BYTES = 16 * 1024
MAX_RUN_LINES = 1024
MAX_PODS = 512
_MAX_UNIX_MS = 253_402_300_799_999  # the end of the year 9999


class LogLine(NamedTuple):
    """One line of a container's log.

    `text` includes the trailing newline. `time` is the Unix time in seconds that `--since` filters on, and `stamp` is
    the prefix that `--timestamps` adds.
    """

    text: bytes
    time: float
    stamp: str


class _LogRecord(NamedTuple):
    epoch: int
    sequence: int
    restarts: int
    line: LogLine


def _parse_record(data: bytes, number: int, now: float, max_bytes: int) -> _LogRecord:
    reader = UploadReader.parse(data, f"log line {number}")
    text = reader.read_string("m").encode()[1 - max_bytes :].decode(errors="ignore").encode() + b"\n"
    unix_ms, uptime_ms = reader.read_integer("t", 0, _MAX_UNIX_MS), reader.read_integer("u", 0)
    if unix_ms:
        line = LogLine(text, unix_ms / 1000, f"{format_rfc3339(unix_ms // 1000)[:-1]}.{unix_ms % 1000:03}Z")
    else:  # The board has no clock.
        line = LogLine(text, now, f"+{uptime_ms / 1000:.3f}s")
    return _LogRecord(
        reader.read_integer("epoch", maximum=2**64 - 1), reader.read_integer("seq"), reader.read_integer("r", 0), line
    )


class LogBuffer:
    """The most recent lines of one container run."""

    def __init__(self) -> None:
        self.lines: deque[LogLine] = deque()
        self._size = 0

    def append(self, line: LogLine, max_bytes: int) -> None:
        self.lines.append(line)
        self._size += len(line.text)
        while self._size > max_bytes or len(self.lines) > MAX_RUN_LINES:
            self._size -= len(self.lines.popleft().text)


class PodLog:
    """The uploaded logs of the current and previous runs of a pod's first container.

    Boards do not run any other containers.
    """

    def __init__(self, epoch: int, restarts: int) -> None:
        self.current, self.previous = LogBuffer(), LogBuffer()
        self._epoch, self._restarts, self._sequence = epoch, restarts, -1

    def add(self, record: _LogRecord, max_bytes: int) -> bool:
        """Append a record to the log and return True, or return False if the record was already received."""
        rebooted = record.epoch != self._epoch
        if not rebooted and record.sequence <= self._sequence:
            return False
        if rebooted or record.restarts > self._restarts:
            self.previous, self.current = self.current, LogBuffer()
            self._epoch, self._restarts = record.epoch, record.restarts
        self._sequence = record.sequence
        (self.previous if record.restarts < self._restarts else self.current).append(record.line, max_bytes)
        return True


class LogStore:
    """Uploaded logs by pod.

    Attributes:
        followers: Callbacks that receive the pod's UID, the container name and the new lines of every upload.
        max_run_bytes: Limit on the log of one container run.
    """

    def __init__(self) -> None:
        self._logs: dict[tuple[str, str], PodLog] = {}
        self.followers: set[Callable[[str, str, Sequence[LogLine]], None]] = set()
        self.max_run_bytes = MAX_RUN_BYTES

    def get(self, pod: JsonObject, container: str) -> PodLog | None:
        return self._logs.get(_get_pod_log_key(pod)) if container == pod["spec"]["containers"][0]["name"] else None

    def upload(self, pod: JsonObject, data: bytes, now: float) -> JsonObject:
        """Append uploaded JSON Lines records to a pod's log, and return the received and accepted counts.

        Retransmitted records are skipped. If any line is malformed, raise a 400 ApiError and store nothing.
        """
        records = [
            _parse_record(line, number, now, self.max_run_bytes)
            for number, line in enumerate(data.split(b"\n"), 1)
            if line.strip()
        ]
        lines = []
        if records:
            log = self._logs.get(_get_pod_log_key(pod)) or PodLog(records[0].epoch, records[0].restarts)
            put_and_evict_oldest(self._logs, _get_pod_log_key(pod), log, MAX_PODS)
            lines = [record.line for record in records if log.add(record, self.max_run_bytes)]
            for follower in self.followers:
                follower(pod["metadata"]["uid"], pod["spec"]["containers"][0]["name"], lines)
        return {"received": len(records), "accepted": len(lines)}


def _get_pod_log_key(pod: JsonObject) -> tuple[str, str]:
    """Return the key of a pod's log. It includes the node because an evicted pod is rebound under the same UID."""
    return pod["metadata"]["uid"], pod["spec"].get("nodeName", "")
