"""Check that reopening restores the durable state after random writes, failures, compactions and crashes."""

import asyncio
import random
import shutil
import tempfile
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kube32_sim.apimachinery.clock.virtual import VirtualClock
from kube32_sim.apis.builtin import build_builtin_table
from kube32_sim.storage.interface import StoreUnavailableError
from kube32_sim.storage.sqlite.rows import encode_row
from kube32_sim.storage.sqlite.store import SqliteStore
from tests.support.store_model import MAPS, PODS, Model, step
from tests.support.stores import check_consistency, dump_store

ACTIONS = ("write", "write", "write", "flush", "fail", "crash", "reopen", "compact", "advance")


class StoreDriver:
    """Random operations on a store and its model. `durable_dump` is the last durable state."""

    def __init__(self, directory: Path, seed: int, history: dict[str, Any]) -> None:
        self.directory, self.rng, self.history = directory, random.Random(seed), history
        self.model, self.number = Model(), 0
        self.clock = VirtualClock()
        self.store = self.open_store(directory / "store")
        self.durable_dump = dump_store(self.store)
        self.durable_objects: dict[Any, Any] = {}

    def open_store(self, path: Path) -> SqliteStore:
        self.clock = VirtualClock()
        return SqliteStore(path, build_builtin_table(), self.clock, **self.history)

    async def write(self) -> None:
        for _ in range(self.rng.randrange(1, 12)):
            await step(self.rng, self.store, self.model)

    async def flush(self) -> None:
        await self.store.wait_until_durable(self.store.revision)
        self.remember()

    def remember(self) -> None:
        self.durable_dump, self.durable_objects = dump_store(self.store), dict(self.model.now)

    async def fail(self) -> None:
        """Make a commit fail, and check that its writes are rolled back."""
        await self.flush()
        file = self.store.journal._file
        real, file.commit = file.commit, _failing_commit  # type: ignore[method-assign]
        await self.write()
        with pytest.raises(StoreUnavailableError):
            await self.store.journal.wait_for_commit()
        file.commit = real  # type: ignore[method-assign]
        self.model.now = dict(self.durable_objects)
        self.model.heartbeat_writers.clear()
        for group_resource in (PODS, MAPS):
            assert [stored.copy() for stored in self.store.list(group_resource)] == self.model.listed(
                group_resource, ""
            )
        check_consistency(self.store)
        self.store.journal._retry()
        probe = self.store.journal._in_flight
        await asyncio.wrap_future(probe.commit)  # type: ignore[union-attr,arg-type]
        # A future is done before its thread has called the journal's callback. Calling that twice does no harm.
        self.store.journal._on_commit_done(probe)  # type: ignore[arg-type]
        await self.store.journal.wait_for_commit()
        self.remember()

    async def crash(self) -> None:
        """Copy the files in mid-transaction, and check that the copy has exactly the durable state."""
        await self.flush()
        self.store._trim(self.clock.now())
        self.remember()
        await self.write()
        journal = self.store.journal
        batch, journal._next = journal._next, type(journal._next)()
        batch.revision = self.store.revision
        journal._begin_staging(batch)
        journal._file.stage_rows(map(encode_row, batch.unstaged))
        self.number += 1
        source, path = self.directory / "store", self.directory / f"left-{self.number}"
        for suffix in ("", "-wal"):
            shutil.copy(f"{source}{suffix}", f"{path}{suffix}")
        journal._in_flight = batch
        journal._commit(batch, journal._file.commit)
        clock = VirtualClock()
        recovered = SqliteStore(path, build_builtin_table(), clock, **self.history)
        recovered._trim(clock.now())  # history that was trimmed after the last commit may reappear
        assert dump_store(recovered) == self.durable_dump
        await recovered.close()
        await self.flush()

    async def reopen(self) -> None:
        self.store._trim(self.clock.now())
        before = dump_store(self.store)
        await self.store.close()
        self.store = self.open_store(self.directory / "store")
        assert dump_store(self.store) == before
        self.model.heartbeat_writers.clear()
        self.remember()

    async def compact(self) -> None:
        await self.flush()
        self.store.compact(self.store.revision - self.rng.randrange(5))
        await self.store.journal.wait_for_commit()
        self.remember()

    async def advance(self) -> None:
        await self.clock.advance(self.rng.choice((1, 200)))
        await self.store.persist_time(self.clock.now())
        self.store._trim(self.clock.now())


def _failing_commit() -> None:
    raise OSError("no")


@settings(max_examples=8)
@given(
    st.integers(0, 1 << 32),
    st.lists(st.sampled_from(ACTIONS), min_size=3, max_size=14),
    st.sampled_from([{}, {"history_events": 7}, {"history_bytes": 2000}, {"history_seconds": 300}]),
)
@pytest.mark.logs_exception
def test_reopened_store_matches_durable_state(seed: int, actions: list[str], history: dict[str, Any]) -> None:
    async def run_actions() -> None:
        with tempfile.TemporaryDirectory() as directory:
            driver = StoreDriver(Path(directory), seed, history)
            for action in actions:
                await getattr(driver, action)()
            await driver.reopen()
            ledger, log = driver.store.journal._ledger, driver.store._log
            states = {event.previous.revision for event in log if event.previous is not None}
            present = {
                stored.revision for group_resource in (PODS, MAPS) for stored in driver.store.list(group_resource)
            }
            needed = states | present | {event.revision for event in log}
            assert ledger.row_count == len(needed | set(ledger._bases))
            assert all(base.released == (revision not in needed) for revision, base in ledger._bases.items())
            await driver.store.close()

    asyncio.run(run_actions())
