"""A disk that can fail, and objects for the tests of failed writes."""

from __future__ import annotations

import sqlite3
import threading

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.storage.sqlite.store import SqliteStore
from tests.support.waiting import WAIT_TIMEOUT, eventually

SERVICE: JsonObject = {"metadata": {"name": "web"}, "spec": {"selector": {"app": "web"}, "ports": [{"port": 80}]}}


class Disk:
    """A store's simulated disk. Writes block while `responsive` is cleared, and fail while `full` is set."""

    def __init__(self, store: SqliteStore) -> None:
        self._store = store
        self.full = False
        self.responsive = threading.Event()
        self.responsive.set()
        file = store.journal._file
        self._commit, self._probe = file.commit, file.probe
        file.commit, file.probe = self.commit, self.probe  # type: ignore[method-assign]

    def _check(self) -> None:
        self.responsive.wait(WAIT_TIMEOUT)
        if self.full:
            raise sqlite3.OperationalError("disk is full")

    def commit(self) -> None:
        self._check()
        self._commit()

    def probe(self) -> None:
        self._check()
        self._probe()

    async def wait_for_failure(self) -> None:
        await eventually(lambda: self._store.journal.health_error, "a write is rolled back")

    async def free_space(self) -> None:
        self.full = False
        await eventually(lambda: not self._store.journal.health_error, "the store can be written again")
