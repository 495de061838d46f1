"""Batch writes into group commits.

A batch holds the writes of one event loop iteration, plus those made during the previous commit. Rows are staged on the
event loop, a limited number per iteration, and committed in a worker thread. After a failed commit, uncommitted writes
are rolled back, and new ones are rejected until a periodic probe succeeds.
"""

import asyncio
import logging
import sqlite3
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from concurrent.futures import TimeoutError as FutureTimeoutError
from contextlib import contextmanager
from dataclasses import dataclass, field
from itertools import islice
from typing import Protocol

from kube32_sim.apimachinery.clock.base import Clock
from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.tasks import resolve_future
from kube32_sim.apimachinery.util.threads import THREAD_NAME
from kube32_sim.storage.interface import StoreUnavailableError
from kube32_sim.storage.objects import Event
from kube32_sim.storage.sqlite.file import FileMovedError, StoreFile
from kube32_sim.storage.sqlite.ledger import RowChanges, RowLedger
from kube32_sim.storage.sqlite.rows import encode_row

log = logging.getLogger(__name__)

MAX_PENDING_BYTES = 16 << 20
MAX_PENDING_WRITES = 20_000  # above either limit, a write blocks until the current commit finishes
STAGE_ROWS = 2000  # rows staged per event loop iteration
COMMIT_TIMEOUT = 10.0  # seconds that such a write may block the event loop
RETRY_INTERVAL = 1.0  # seconds between probes of an unwritable file

RETRY_HINT = "; retrying every second"


class JournaledStore(Protocol):
    """The callbacks that a journal needs from its store."""

    revision: int

    def get_compaction_revisions(self) -> JsonObject:
        """Return the compaction revisions: `oldest` by type, and `compacted` for types without a bucket."""

    def on_durable(self, events: Sequence[Event]) -> None:
        """Handle events that have been committed."""

    def record_recovery(self) -> None:
        """Record that the file accepts writes again."""

    def roll_back(self, events: Sequence[Event], private: Iterable[str]) -> None:
        """Revert `events`, which are the store's latest, and discard the named private values after a failed commit."""


@dataclass(slots=True)
class _Batch:
    """The changes of one commit, oldest first, and the futures that wait for it."""

    written: list[Event] = field(default_factory=list)
    compacted: list[Event] = field(default_factory=list)
    private: dict[str, bytes] = field(default_factory=dict)
    waiters: list[asyncio.Future[None]] = field(default_factory=list)
    size: int = 0
    revision: int = 0
    changes: RowChanges | None = None
    state: JsonObject = field(default_factory=dict)
    unstaged: Iterator[Event] = field(default_factory=lambda: iter(()))
    commit: Future[None] | None = None


class Journal:
    """Queues a store's writes and commits them to the file in batches."""

    def __init__(
        self, file: StoreFile, ledger: RowLedger, state: JsonObject, store: JournaledStore, clock: Clock
    ) -> None:
        self._file = file
        self._ledger = ledger
        self._state = state
        self._store = store
        self._clock = clock
        self.durable_revision: int = state["revision"]
        self.health_error = ""
        self._next = _Batch()
        self._in_flight: _Batch | None = None
        self._scheduled = False
        self._closed = False
        self._in_atomic = False
        self._atomic_error = ""  # set if a commit fails during the current atomic block
        self._thread = ThreadPoolExecutor(1, f"{THREAD_NAME}_sqlite")
        self._real_clock = RealClock()
        self._cancel_retry: Callable[[], object] | None = None

    def ensure_writable(self) -> None:
        """Raise `StoreUnavailableError` if the store cannot accept a write.

        If too many writes are queued, block the event loop until the current commit finishes. This limit does not apply
        inside an `atomic` block.
        """
        if self.health_error or self._atomic_error:
            raise StoreUnavailableError(self.health_error or self._atomic_error)
        batch = self._next
        if self._in_atomic:
            return
        if batch.size > MAX_PENDING_BYTES or len(batch.written) > MAX_PENDING_WRITES:
            self._block_until_committed()

    @contextmanager
    def atomic(self) -> Iterator[None]:
        """Put all enclosed writes into one commit, regardless of size.

        If the block is cancelled, which happens only when the process exits, nothing is committed any more.
        """
        self._in_atomic = True
        try:
            yield
            if self._atomic_error:  # The block's writes were rolled back.
                raise StoreUnavailableError(self._atomic_error)
        except asyncio.CancelledError:
            self._closed = True
            self.health_error = f"the store is closed ({self._file.path})"
            raise
        finally:
            self._in_atomic = False
            self._atomic_error = ""
            self.schedule()

    def write(self, event: Event) -> None:
        self._next.written.append(event)
        self._next.size += event.stored.size
        if not self._scheduled:
            self.schedule()

    def record_compaction(self, event: Event) -> None:
        self._next.compacted.append(event)

    def put_private(self, name: str, value: bytes) -> None:
        self._next.private[name] = value
        self.schedule()

    def is_pending(self, name: str) -> bool:
        """Return whether the named private value is still uncommitted."""
        return any(batch is not None and name in batch.private for batch in (self._next, self._in_flight))

    async def wait_for_commit(self, revision: int | None = None) -> None:
        """Wait until `revision` (by default, every write) is committed, or raise `StoreUnavailableError`."""
        if self.health_error:
            raise StoreUnavailableError(self.health_error)
        batch = self._next
        if self._in_flight is not None and revision is not None and revision <= self._in_flight.revision:
            batch = self._in_flight
        done = asyncio.get_running_loop().create_future()
        batch.waiters.append(done)
        self.schedule()
        await done

    def schedule(self) -> None:
        """Schedule a commit for the next event loop iteration."""
        if not self._scheduled:
            self._scheduled = True
            asyncio.get_running_loop().call_soon(self._commit_if_idle)

    def _commit_if_idle(self) -> None:
        self._scheduled = False
        if self._in_flight is None and not self.health_error and not self._in_atomic:
            self._start_batch()

    def _start_batch(self) -> None:
        batch = self._next
        self._next = _Batch()
        self._in_flight = batch
        batch.revision = self._store.revision
        self._stage_next_rows(batch)

    def _stage_next_rows(self, batch: _Batch) -> None:
        """Stage the next rows of a batch, and start its commit if they were the last ones."""
        if self._in_flight is not batch or batch.commit is not None:
            return
        try:
            if batch.changes is None:
                self._begin_staging(batch)
            rows = list(map(encode_row, islice(batch.unstaged, STAGE_ROWS)))
            self._file.stage_rows(rows)
        except Exception as error:
            self._finish_batch(batch, error)
            return
        if len(rows) == STAGE_ROWS:  # A large batch must not block the event loop.
            asyncio.get_running_loop().call_soon(self._stage_next_rows, batch)
        else:
            self._commit(batch, self._file.commit)

    def _begin_staging(self, batch: _Batch) -> None:
        changes = batch.changes = self._ledger.plan(batch.written, batch.compacted)
        batch.unstaged = iter(changes.written)
        deleted = self._file.stage(changes.deleted, batch.private.items())
        if deleted != len(changes.deleted):
            raise RuntimeError(f"expected to delete {len(changes.deleted)} rows, but deleted {deleted}")
        batch.state = {
            **self._store.get_compaction_revisions(),
            "revision": batch.revision,
            "time": max(self._clock.now(), self._state["time"]),
            "forgotten": batch.compacted[-1].revision if batch.compacted else self._state["forgotten"],
            "rows": changes.row_count,
            "total": changes.revision_sum,
            "private": self._state["private"] + len(batch.private),
        }
        self._file.stage_state(batch.state)

    def _commit(self, batch: _Batch, work: Callable[[], None]) -> None:
        loop = asyncio.get_running_loop()
        commit = batch.commit = self._thread.submit(work)
        commit.add_done_callback(lambda done: loop.call_soon_threadsafe(self._on_commit_done, batch))

    def _on_commit_done(self, batch: _Batch) -> None:
        """Handle the result of a commit, unless the batch is already finished or the journal is closed."""
        if self._in_flight is batch and batch.commit is not None and not self._closed:
            self._finish_batch(batch, batch.commit.exception())

    def _finish_batch(self, batch: _Batch, error: BaseException | None) -> None:
        if error is not None:
            self._fail_batch(batch, error)
            return
        self._in_flight = None
        if batch.changes is not None:
            self._ledger.commit(batch.changes)
            self._state = batch.state
        self.durable_revision = batch.revision
        self._mark_healthy()
        self._store.on_durable(batch.written)
        for waiter in batch.waiters:
            resolve_future(waiter)
        if self._next.written or self._next.waiters or self._next.compacted:
            self.schedule()

    def _block_until_committed(self) -> None:
        """Block the event loop until the current commit finishes, then start committing the queued writes.

        Raises:
            StoreUnavailableError: The commit timed out or the file is unwritable.
        """
        while (batch := self._in_flight) is not None and batch.commit is None:
            self._stage_next_rows(batch)
        if batch is not None and batch.commit is not None:
            try:
                error = batch.commit.exception(COMMIT_TIMEOUT)
            except FutureTimeoutError:
                raise StoreUnavailableError(f"timed out waiting for the store to commit ({self._file.path})") from None
            self._finish_batch(batch, error)
        if not self.health_error:
            self._start_batch()
        if self.health_error:
            raise StoreUnavailableError(self.health_error)

    def _fail_batch(self, batch: _Batch, error: BaseException) -> None:
        self._file.rollback()
        self._in_flight = None
        lost = self._next  # Later writes may depend on the failed ones, so they are rolled back too.
        self._next = _Batch()
        reason = f"the store cannot be written: {error} ({self._file.path}){RETRY_HINT}"
        if reason != self.health_error:
            self.health_error = reason
            expected = isinstance(error, (sqlite3.Error, FileMovedError))
            log.error("%s", reason.removesuffix(RETRY_HINT), exc_info=None if expected else error)
        self._atomic_error = reason if self._in_atomic else ""
        # The file still has the rows of compacted events, so a later commit must delete them.
        compacted = [*batch.compacted, *lost.compacted]
        self._next.compacted = [event for event in compacted if event.revision <= self.durable_revision]
        self._store.roll_back([*batch.written, *lost.written], [*batch.private, *lost.private])
        for waiter in (*batch.waiters, *lost.waiters):
            if not waiter.done():
                waiter.set_exception(StoreUnavailableError(self.health_error))
        self._cancel_retry = self._real_clock.call_at(self._real_clock.now() + RETRY_INTERVAL, self._retry)

    def _retry(self) -> None:
        self._cancel_retry = None
        self._in_flight = _Batch(revision=self.durable_revision)
        self._commit(self._in_flight, self._file.probe)

    def _mark_healthy(self) -> None:
        if self.health_error:
            self.health_error = ""
            self._store.record_recovery()
            log.warning("the store can be written again (%s)", self._file.path)

    async def close(self) -> None:
        """Commit pending writes and close the file."""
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
