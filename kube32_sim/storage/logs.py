"""Store the output of containers, by container and attempt.

Logs are held in memory. A copy of the cluster gets them, but they are lost when the server exits. As on a real node,
only a container's last two attempts are kept, and the oldest output is dropped when a log grows too large.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field, replace
from typing import Literal, NamedTuple

from kube32_sim.apimachinery.clock.timestamps import round_to_micros
from kube32_sim.apimachinery.group_resources import PODS
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import Event

Stream = Literal["stdout", "stderr"]

MAX_TOTAL_BYTES = 128 << 20  # for the whole cluster, including CHUNK_OVERHEAD_BYTES
CHUNK_OVERHEAD_BYTES = 150
MERGE_BELOW_BYTES = 4096  # consecutive writes at one instant share a chunk up to about this size
LINE_SECONDS = 1e-6  # between the timestamps of lines that are written at once; many clients parse no finer unit
TERMINATION_MESSAGE_LINES = 80  # the kubelet's limits for FallbackToLogsOnError
TERMINATION_MESSAGE_BYTES = 2048


class LogChunk(NamedTuple):
    """Output that a container wrote at one time. It may hold several lines or part of one.

    Attributes:
        time: The Unix time of the first line. Each further line is `LINE_SECONDS` later.
        stamp: The prefix for `--timestamps` if it is not derived from `time`, as for a board that has no clock.
    """

    text: bytes
    time: float
    stream: Stream = "stdout"
    stamp: str = ""

    def get_line_time(self, index: int) -> float:
        return round_to_micros(self.time + index * LINE_SECONDS)

    def keep_end(self, size: int) -> LogChunk:
        """Return the last `size` bytes, which must be more than 0. The lines keep their times."""
        return self._replace(text=self.text[-size:], time=self.get_line_time(self.text.count(b"\n", 0, -size)))


class LogLimits(NamedTuple):
    """Limits on the log of one attempt."""

    max_bytes: int
    max_chunks: int


DEFAULT_LOG_LIMITS = LogLimits(max_bytes=2 << 20, max_chunks=32_768)
Follower = Callable[[int, LogChunk], None]  # receives the attempt's number and its new output


@dataclass(slots=True)
class AttemptLog:
    """The most recent output of one attempt.

    Attributes:
        truncated: Older output has been dropped.
        next_time: The earliest time that the next line can have.
    """

    attempt: int
    chunks: deque[LogChunk] = field(default_factory=deque)
    size: int = 0
    truncated: bool = False
    next_time: float = 0.0

    @property
    def memory_bytes(self) -> int:
        return self.size + CHUNK_OVERHEAD_BYTES * len(self.chunks)

    def append(self, chunk: LogChunk) -> LogChunk:
        """Add a chunk, and return it with a time that is later than that of the last line.

        Clients such as Dagster take lines with equal timestamps for parts of one line.
        """
        continues = not chunk.stamp and chunk.time <= self.next_time
        if continues:
            chunk = LogChunk(chunk.text, self.next_time, chunk.stream)
        self.next_time = chunk.get_line_time(chunk.text.count(b"\n"))
        self.size += len(chunk.text)
        last = self.chunks[-1] if continues and self.chunks else None
        if last is not None and last.stream == chunk.stream and len(last.text) < MERGE_BELOW_BYTES:
            self.chunks[-1] = last._replace(text=last.text + chunk.text)
        else:
            self.chunks.append(chunk)
        return chunk

    def trim(self, limits: LogLimits) -> None:
        """Drop the oldest output until the log is within `limits`."""
        while self.size > limits.max_bytes or len(self.chunks) > limits.max_chunks:
            self.truncated = True
            oldest = self.chunks.popleft()
            self.size -= len(oldest.text)
            room = limits.max_bytes - self.size
            if room > 0 and len(self.chunks) < limits.max_chunks:
                whole_lines = oldest.text[-room - 1 :].partition(b"\n")[2]
                # A single line that exceeds the limit is cut instead of leaving the log empty.
                kept = whole_lines if whole_lines or self.chunks else oldest.text[-room:]
                if kept:
                    self.chunks.appendleft(oldest.keep_end(len(kept)))
                    self.size += len(kept)


class UploadPosition(NamedTuple):
    """The last record that a board uploaded. `epoch` identifies the boot, and `sequence` counts records within it."""

    epoch: int
    sequence: int
    restarts: int


@dataclass(slots=True)
class ContainerLog:
    """The logs of a container's last two attempts that wrote anything. `upload` is set if a board uploaded them."""

    current: AttemptLog
    previous: AttemptLog | None = None
    upload: UploadPosition | None = None

    def get_attempt(self, attempt: int) -> AttemptLog | None:
        return next((log for log in self.list_attempts() if log.attempt == attempt), None)

    def list_attempts(self) -> list[AttemptLog]:
        return [self.current] if self.previous is None else [self.previous, self.current]


# By pod UID, then by node and container. The node is included because kube32 rebinds an evicted pod under its UID.
LogsByPod = dict[str, dict[tuple[str, str], ContainerLog]]


class LogStore:
    """The logs of a cluster's containers. If `store` is given, a pod's logs are dropped when it is deleted there.

    Attributes:
        followers: The callbacks that receive new output, by pod UID and container name.
        upload_limits: Limits on the logs that boards upload.
    """

    def __init__(self, store: Store | None = None) -> None:
        self._store = store
        self._subscribed = False
        self._logs: LogsByPod = {}
        self._memory_bytes = 0
        self.followers: dict[tuple[str, str], list[Follower]] = {}
        self.upload_limits = LogLimits(max_bytes=16 << 10, max_chunks=1024)

    def get(self, pod: JsonObject, container: str) -> ContainerLog | None:
        logs = self._logs.get(pod["metadata"]["uid"])
        return None if logs is None else logs.get(_get_key(pod, container))

    def write(
        self, pod: JsonObject, container: str, attempt: int, data: bytes, time: float, stream: Stream = "stdout"
    ) -> None:
        """Append output to the log of an attempt, which is numbered by the container's restart count."""
        if data:
            self.extend(pod, container, attempt, [LogChunk(data, time, stream)])

    def extend(
        self,
        pod: JsonObject,
        container: str,
        attempt: int,
        chunks: Iterable[LogChunk],
        limits: LogLimits = DEFAULT_LOG_LIMITS,
    ) -> None:
        """Append chunks and pass them to the followers. Ignore them if the pod or the attempt's log is already gone."""
        log = self._open_attempt(pod, container, attempt)
        if log is None:
            return
        before = log.memory_bytes
        appended = [log.append(chunk) for chunk in chunks]
        log.trim(limits)
        self._memory_bytes += log.memory_bytes - before
        if self._memory_bytes > MAX_TOTAL_BYTES:
            self._halve_largest_logs()
        for follower in self.followers.get((pod["metadata"]["uid"], container), ()):
            for chunk in appended:
                follower(attempt, chunk)

    def follow(self, uid: str, container: str, follower: Follower) -> Callable[[], None]:
        """Call `follower` with a container's new output, and return a function that stops doing so."""
        key = (uid, container)
        self.followers.setdefault(key, []).append(follower)

        def unfollow() -> None:
            self.followers[key].remove(follower)
            if not self.followers[key]:
                del self.followers[key]

        return unfollow

    def get_tail(self, pod: JsonObject, container: str, attempt: int) -> bytes:
        """Return the end of an attempt's log, as the kubelet reads it for `FallbackToLogsOnError`."""
        log = self._find_attempt(pod, container, attempt)
        chunks = select_last_lines(log.chunks, TERMINATION_MESSAGE_LINES) if log else []
        return b"".join(chunk.text for chunk in chunks)[-TERMINATION_MESSAGE_BYTES:]

    def get_size(self, pod: JsonObject, container: str, attempt: int) -> int:
        """Return the number of bytes in an attempt's log."""
        log = self._find_attempt(pod, container, attempt)
        return 0 if log is None else log.size

    def export(self) -> LogsByPod:
        """Return an independent copy of all logs, for `restore`. The chunks are immutable, so they are shared."""
        return {uid: {key: _copy_log(log) for key, log in logs.items()} for uid, logs in self._logs.items()}

    def restore(self, logs: LogsByPod) -> None:
        self._logs = logs
        self._memory_bytes = sum(log.memory_bytes for log in self._list_attempts())
        self._subscribe()

    def _find_attempt(self, pod: JsonObject, container: str, attempt: int) -> AttemptLog | None:
        logs = self.get(pod, container)
        return None if logs is None else logs.get_attempt(attempt)

    def _open_attempt(self, pod: JsonObject, container: str, attempt: int) -> AttemptLog | None:
        logs = self.get(pod, container)
        if logs is None:
            if not self._exists(pod):
                return None  # A script can outlive its pod briefly, and nothing would drop its log.
            self._subscribe()
            logs = ContainerLog(AttemptLog(attempt))
            self._logs.setdefault(pod["metadata"]["uid"], {})[_get_key(pod, container)] = logs
        if attempt == logs.current.attempt:
            return logs.current
        if attempt < logs.current.attempt:
            return logs.get_attempt(attempt)
        if logs.previous is not None:
            self._memory_bytes -= logs.previous.memory_bytes
        logs.previous = logs.current
        logs.current = AttemptLog(attempt)
        return logs.current

    def _exists(self, pod: JsonObject) -> bool:
        if self._store is None:
            return True
        metadata = pod["metadata"]
        stored = self._store.get(PODS, f"{metadata['namespace']}/{metadata['name']}")
        return stored is not None and stored.uid == metadata["uid"]

    def _subscribe(self) -> None:
        """Start to observe deletions. Until the first log is written, pod writes do not pay for a listener."""
        if self._store is not None and not self._subscribed:
            self._subscribed = True
            self._store.subscribe(self._on_pod_event, [PODS], durable_only=True)

    def _on_pod_event(self, event: Event) -> None:
        if event.type == "DELETED":
            for logs in self._logs.pop(event.stored.uid, {}).values():
                self._memory_bytes -= sum(log.memory_bytes for log in logs.list_attempts())

    def _list_attempts(self) -> Iterator[AttemptLog]:
        for containers in self._logs.values():
            for logs in containers.values():
                yield from logs.list_attempts()

    def _halve_largest_logs(self) -> None:
        """Free a quarter of the budget at the expense of the containers that wrote the most."""
        for log in sorted(self._list_attempts(), key=lambda log: log.memory_bytes, reverse=True):
            if self._memory_bytes <= MAX_TOTAL_BYTES * 3 // 4:
                break
            before = log.memory_bytes
            log.trim(LogLimits(max_bytes=log.size // 2, max_chunks=len(log.chunks) // 2 + 1))
            self._memory_bytes += log.memory_bytes - before


def select_last_lines(chunks: Iterable[LogChunk], count: int) -> list[LogChunk]:
    """Return the chunks that make up the last `count` lines. An unfinished last line counts as one."""
    remaining = list(chunks)
    if count == 0 or not remaining:
        return []
    # Walk backward to the newline that precedes the first selected line.
    newlines = count + 1 if remaining[-1].text.endswith(b"\n") else count
    selected = []
    for chunk in reversed(remaining):
        found = chunk.text.count(b"\n")
        if found >= newlines:
            skipped = chunk.text.rsplit(b"\n", newlines)[0]
            if rest := chunk.text[len(skipped) + 1 :]:
                selected.append(chunk.keep_end(len(rest)))
            break
        newlines -= found
        selected.append(chunk)
    return selected[::-1]


def _get_key(pod: JsonObject, container: str) -> tuple[str, str]:
    return pod["spec"].get("nodeName", ""), container


def _copy_log(logs: ContainerLog) -> ContainerLog:
    previous = None if logs.previous is None else _copy_attempt(logs.previous)
    return ContainerLog(_copy_attempt(logs.current), previous, logs.upload)


def _copy_attempt(log: AttemptLog) -> AttemptLog:
    return replace(log, chunks=log.chunks.copy())
