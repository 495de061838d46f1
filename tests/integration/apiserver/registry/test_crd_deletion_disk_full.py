"""Test CRD deletion while the SQLite store's disk is full."""

import pytest

from kube32_sim.apiserver.registry import custom_types
from kube32_sim.cluster.engine import Engine
from kube32_sim.storage.interface import StoreUnavailableError
from kube32_sim.storage.sqlite.store import SqliteStore
from tests.integration.apiserver.registry.helpers import Disk
from tests.support.apiserver import create_widget_crd
from tests.support.crds import CRDS
from tests.support.waiting import eventually

CRD_RESOURCE = ("apiextensions.k8s.io", "customresourcedefinitions")
NAME = "widgets.example.com"


async def test_crd_deletion_is_retried_after_rollback(sqlite_url: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(custom_types, "CHECK_INTERVAL", 0.3)
    async with Engine(nodes=0, store=sqlite_url) as cluster:
        store = cluster.store
        assert isinstance(store, SqliteStore)
        disk, controller = Disk(store), cluster._components.crd_controller
        release = controller._remove_finalizer

        async def release_on_full_disk(name: str) -> None:
            monkeypatch.setattr(controller, "_remove_finalizer", release)
            await store.wait_until_durable(store.revision)
            disk.full = True
            await release(name)

        await create_widget_crd(cluster)
        await eventually(lambda: _is_recovery_done(cluster), "recovery finishes")
        monkeypatch.setattr(controller, "_remove_finalizer", release_on_full_disk)
        with pytest.raises(StoreUnavailableError):
            await cluster.client.delete(CRDS, "", NAME)
        await disk.wait_for_failure()
        stored = store.get(CRD_RESOURCE, NAME)
        assert stored is not None
        assert stored.deleting
        await disk.free_space()
        await eventually(lambda: store.get(CRD_RESOURCE, NAME) is None, "the CRD is deleted")
        await store.wait_until_durable(store.revision)
        await eventually(lambda: _is_recovery_done(cluster), "recovery finishes")


def _is_recovery_done(cluster: Engine) -> bool:
    task = cluster._components.crd_controller.recovery._task
    return task is not None and task.done()
