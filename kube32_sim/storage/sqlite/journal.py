"""Group commit: what was written in one turn of the event loop, and while the disk was busy, is committed at once.

Rows are staged in the loop's thread, where that takes microseconds; only the commit, which waits for the disk, has a
thread of its own.  While a commit fails nothing can be written: what was not committed is undone, and every second
somebody tries whether it works again.
"""

from __future__ import annotations

import asyncio
import logging
import sqlite3
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from concurrent.futures import TimeoutError as TooLate
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Protocol

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.clock import Clock, RealClock
from kube32_sim.storage.interface import StoreUnavailableError
from kube32_sim.storage.objects import Event
from kube32_sim.storage.sqlite.file import FileMovedError, StoreFile
from kube32_sim.storage.sqlite.ledger import Ledger, RowChanges
from kube32_sim.storage.sqlite.rows import encode_row

log = logging.getLogger(__name__)

MAX_PENDING_BYTES = 16 << 20
MAX_PENDING_WRITES = 20_000
"""What may wait for a commit; who wants to write more than that waits for the one under way."""
COMMIT_TIMEOUT = 10.0
"""Seconds for which he does, and all others with him."""
RETRY_INTERVAL = 1.0
"""Seconds between two tries of a file that cannot be written."""

RETRY_HINT = "; it is tried again every second"


class JournaledStore(Protocol):
    """Whose writes these are."""

    revision: int

    def history(self) -> JsonObject:
        """`oldest`: by type, after which revision a watch may start; `compacted`: of types that are not there."""

    def on_durable(self, events: Sequence[Event]) -> None:
        """They are kept for good."""

    def roll_back(self, events: Sequence[Event], private: Iterable[str]) -> None:
        """They cannot be kept, and are the newest; nor can what is private by these names."""


@dataclass(slots=True)
class _Batch:
    """What is committed at once.  written, forgotten: events, oldest first.  waiting: for its end."""

    written: list[Event] = field(default_factory=list)
    compacted: list[Event] = field(default_factory=list)
    private: dict[str, bytes] = field(default_factory=dict)
    waiting: list[asyncio.Future[None]] = field(default_factory=list)
    size: int = 0
    revision: int = 0
    entries: RowChanges | None = None
    state: JsonObject = field(default_factory=dict)
    commit: Future[None] | None = None


class Journal:
    """durable: see `Store`.  failing: why nothing can be written now, or "".

    state: what the file says besides its rows.
    """

    def __init__(
        self, file: StoreFile, ledger: Ledger, state: JsonObject, keeper: JournaledStore, clock: Clock
    ) -> None:
        self._file, self._ledger, self._state, self._store, self._clock = file, ledger, state, keeper, clock
        self.durable_revision: int = state["revision"]
        self.health_error = ""
        self._next = _Batch()
        self._in_flight: _Batch | None = None
        self._scheduled = self._closed = self._in_atomic = False
        self._torn = ""
        """Why what is written together cannot be kept any more."""
        self._thread = ThreadPoolExecutor(1, "sqlite")
        self._real_clock = RealClock()
        self._cancel_retry: Callable[[], object] | None = None

    # what is written

    def ensure_writable(self) -> None:
        """Before every write: raises Unavailable where it could not be kept.  Bounds what waits."""
        if self.health_error or self._torn:
            raise StoreUnavailableError(self.health_error or self._torn)
        batch = self._next
        if self._in_atomic:
            return
        if batch.size > MAX_PENDING_BYTES or len(batch.written) > MAX_PENDING_WRITES:
            self._block_until_committed()

    @contextmanager
    def atomic(self) -> Iterator[None]:
        """All that is written meanwhile is one commit, however much it is: kept as a whole, or undone."""
        self._in_atomic = True
        try:
            yield
        finally:
            self._in_atomic, self._torn = False, ""
            self.schedule()

    def write(self, event: Event) -> None:
        self._next.written.append(event)
        self._next.size += event.stored.size
        if not self._scheduled:
            self.schedule()

    def forget(self, event: Event) -> None:
        self._next.compacted.append(event)

    def put_private(self, name: str, value: bytes) -> None:
        self._next.private[name] = value
        self.schedule()

    def is_pending(self, name: str) -> bool:
        """Whether that is not on disk yet."""
        return any(batch is not None and name in batch.private for batch in (self._next, self._in_flight))

    async def wait_for_commit(self, revision: int | None = None) -> None:
        """Wait for the commit that a revision (None: everything so far) is part of; raises Unavailable."""
        if self.health_error:
            raise StoreUnavailableError(self.health_error)
        under_way = self._in_flight
        batch = self._next if under_way is None or revision is None or revision > under_way.revision else under_way
        done = asyncio.get_running_loop().create_future()
        batch.waiting.append(done)
        self.schedule()
        await done

    # commits

    def schedule(self) -> None:
        """Commit what there is at the end of the loop's turn."""
        if not self._scheduled:
            self._scheduled = True
            asyncio.get_running_loop().call_soon(self._commit_if_idle)

    def _commit_if_idle(self) -> None:
        self._scheduled = False
        if self._in_flight is None and not self.health_error and not self._in_atomic:
            self._start_batch()

    def _start_batch(self) -> None:
        batch, self._next = self._next, _Batch()
        self._in_flight = batch
        batch.revision = self._store.revision
        try:
            self._stage(batch)
        except Exception as error:
            self._finish_batch(batch, error)
            return
        self._commit(batch, self._file.commit)

    def _stage(self, batch: _Batch) -> None:
        entries = batch.entries = self._ledger.plan(batch.written, batch.compacted)
        gone = self._file.stage(map(encode_row, entries.written), entries.deleted, batch.private.items())
        if gone != len(entries.deleted):
            raise RuntimeError(f"{len(entries.deleted)} rows should go, and {gone} were there")
        batch.state = {
            **self._store.history(),
            "revision": batch.revision,
            "time": max(self._clock.now(), self._state["time"]),
            "forgotten": batch.compacted[-1].revision if batch.compacted else self._state["forgotten"],
            "rows": entries.rows,
            "total": entries.total,
            "private": self._state["private"] + len(batch.private),
        }
        self._file.stage_state(batch.state)

    def _commit(self, batch: _Batch, work: Callable[[], None]) -> None:
        loop = asyncio.get_running_loop()
        commit = batch.commit = self._thread.submit(work)
        commit.add_done_callback(lambda done: loop.call_soon_threadsafe(self._on_commit_done, batch))

    def _on_commit_done(self, batch: _Batch) -> None:
        """A commit has ended, and may have been waited for already."""
        if self._in_flight is batch and batch.commit is not None and not self._closed:
            self._finish_batch(batch, batch.commit.exception())

    def _finish_batch(self, batch: _Batch, error: BaseException | None) -> None:
        if error is not None:
            self._fail(batch, error)
            return
        self._in_flight = None
        if batch.entries is not None:
            self._ledger.commit(batch.entries)
            self._state = batch.state
        self.durable_revision = batch.revision
        self._recovered()
        self._store.on_durable(batch.written)
        for waiter in batch.waiting:
            if not waiter.done():
                waiter.set_result(None)
        if self._next.written or self._next.waiting or self._next.compacted:
            self.schedule()

    def _block_until_committed(self) -> None:
        """Hold everything up until the disk has caught up: what waits must not grow without end."""
        batch = self._in_flight
        if batch is not None and batch.commit is not None:
            try:
                error = batch.commit.exception(COMMIT_TIMEOUT)
            except TooLate:
                raise StoreUnavailableError(
                    f"the store is not written as fast as it should be ({self._file.path})"
                ) from None
            self._finish_batch(batch, error)
        if not self.health_error:
            self._start_batch()
        if self.health_error:
            raise StoreUnavailableError(self.health_error)

    # failure

    def _fail(self, batch: _Batch, error: BaseException) -> None:
        self._file.rollback()
        self._in_flight = None
        lost, self._next = self._next, _Batch()
        reason = f"the store cannot be written: {error} ({self._file.path}){RETRY_HINT}"
        if reason != self.health_error:
            self.health_error = reason
            log.error(
                "%s",
                reason.removesuffix(RETRY_HINT),
                exc_info=None if isinstance(error, (sqlite3.Error, FileMovedError)) else error,
            )
        self._torn = reason if self._in_atomic else ""
        forgotten = [*batch.compacted, *lost.compacted]
        self._next.compacted = [event for event in forgotten if event.revision <= self.durable_revision]
        self._store.roll_back([*batch.written, *lost.written], [*batch.private, *lost.private])
        for waiter in (*batch.waiting, *lost.waiting):
            if not waiter.done():
                waiter.set_exception(StoreUnavailableError(self.health_error))
        self._cancel_retry = self._real_clock.call_at(self._real_clock.now() + RETRY_INTERVAL, self._retry)

    def _retry(self) -> None:
        self._cancel_retry = None
        self._in_flight = _Batch(revision=self.durable_revision)
        self._commit(self._in_flight, self._file.probe)

    def _recovered(self) -> None:
        if self.health_error:
            self.health_error = ""
            log.warning("the store can be written again (%s)", self._file.path)

    # the end

    async def close(self) -> None:
        """Commit everything, and let go of the file."""
        if self._closed:
            return
        while not self.health_error:
            try:
                await self.wait_for_commit()
            except StoreUnavailableError:
                break
            if not self._next.written:
                break
        if self._closed:
            return
        self._closed = True
        if self._cancel_retry is not None:
            self._cancel_retry()
        self.health_error = f"the store is closed ({self._file.path})"
        await asyncio.get_running_loop().run_in_executor(self._thread, self._file.close)
        self._thread.shutdown()
