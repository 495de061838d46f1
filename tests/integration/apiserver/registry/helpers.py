"""Requests for the registry, and a disk that can fail."""

import sqlite3
import threading

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.registry.interfaces import WriteRequest
from kube32_sim.client import Resource
from kube32_sim.cluster.engine import Engine
from kube32_sim.storage.sqlite.store import SqliteStore
from tests.support.waiting import WAIT_TIMEOUT, eventually

SERVICE: JsonObject = {"metadata": {"name": "web"}, "spec": {"selector": {"app": "web"}, "ports": [{"port": 80}]}}


def write_request(
    cluster: Engine, resource: Resource, name: str = "", subresource: str = "", *, dry_run: bool = False
) -> WriteRequest:
    """Build a request in the namespace `default`, unless the resource is cluster-scoped."""
    resource_type = cluster.registry.table.get_by_path(*resource)
    assert resource_type is not None
    return WriteRequest(resource_type, "default" if resource_type.namespaced else "", name, subresource, dry_run)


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
