"""Test what clients, controllers and a restarted server see of a load that is in progress."""

import asyncio
import shutil
import sqlite3
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.util.tasks import yield_to_loop
from kube32_sim.apiserver.endpoints.verbs import ResourceHandler
from kube32_sim.apiserver.registry import registry
from kube32_sim.client import Resource
from kube32_sim.client.http import HttpClient
from kube32_sim.cluster.engine import Engine
from kube32_sim.features.snapshot.importer import transaction
from kube32_sim.storage.sqlite import journal
from tests.support.objects import namespaced_config_map
from tests.support.snapshots import load_objects, owner_reference

CONFIG_MAPS, GROUP_RESOURCE = Resource("", "v1", "configmaps"), ("", "configmaps")
UID = "11111111-2222-4333-8444-555555555555"
# Until the last object is stored, the others look like garbage.
OBJECTS = [
    *(namespaced_config_map(f"m{number}", ownerReferences=[owner_reference("owner", UID)]) for number in range(200)),
    namespaced_config_map("owner", uid=UID),
]


@pytest.fixture(params=["memory", "sqlite"])
async def cluster(request: pytest.FixtureRequest, tmp_path: Path) -> AsyncIterator[Engine]:
    store = "memory" if request.param == "memory" else f"sqlite:{tmp_path / 'store'}"
    async with Engine(nodes=0, store=store) as cluster:
        await cluster.settle()
        yield cluster


@asynccontextmanager
async def suspended_load(cluster: Engine) -> AsyncIterator[asyncio.Task[object]]:
    """Suspend a load of OBJECTS at a yield between two batches, and return the server's task."""
    suspended, resume = asyncio.get_running_loop().create_future(), asyncio.Event()

    async def suspend() -> None:
        if cluster.store.get(GROUP_RESOURCE, "default/m70") and not suspended.done():
            suspended.set_result(asyncio.current_task())
            await resume.wait()

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(transaction, "yield_to_loop", suspend)
        load = asyncio.ensure_future(load_objects(cluster, OBJECTS))
        await asyncio.wait((load, suspended), return_when=asyncio.FIRST_COMPLETED)
        try:
            yield suspended.result()
        finally:
            resume.set()
            if suspended.result().cancelled():
                load.cancel()
            else:
                await load


def count_loaded(cluster: Engine) -> int:
    return sum(stored.name.startswith("m") for stored in cluster.store.list(GROUP_RESOURCE, "default"))


async def test_reads_are_served_and_lists_omit_the_partial_load(cluster: Engine) -> None:
    cluster.store._limits = (10, 1 << 20, 600.0)
    await cluster.client.create(CONFIG_MAPS, "default", namespaced_config_map("old"))
    async with HttpClient(cluster.access) as client:
        before = (await client.list(CONFIG_MAPS, "default")).items
        async with suspended_load(cluster):
            assert 0 < count_loaded(cluster) < 200
            assert await client.get(CONFIG_MAPS, "default", "old")
            assert (await client.list(CONFIG_MAPS, "default")).items == before
        assert len((await client.list(CONFIG_MAPS, "default")).items) == len(before) + len(OBJECTS)


async def test_in_process_list_waits_for_the_whole_load(cluster: Engine) -> None:
    async with suspended_load(cluster):
        listed = asyncio.ensure_future(cluster.client.list(CONFIG_MAPS, "default"))
        await yield_to_loop()
    assert {obj["metadata"]["name"] for obj in (await listed).items} >= {"m0", "owner"}


async def test_writes_copies_and_controllers_wait_for_the_whole_load(cluster: Engine) -> None:
    async def count_in_copy() -> int:
        async with cluster.copy() as copy:
            return count_loaded(copy)

    client = cluster.client
    for name in ("patched", "deleted"):
        await client.create(CONFIG_MAPS, "default", namespaced_config_map(name))
    async with suspended_load(cluster):
        revision = cluster.store.revision
        results = asyncio.gather(
            client.create(CONFIG_MAPS, "default", namespaced_config_map("owner")),
            client.patch(CONFIG_MAPS, "default", "patched", {"data": {"a": "c"}}),
            client.delete(CONFIG_MAPS, "default", "deleted"),
            count_in_copy(),
            return_exceptions=True,
        )
        for _ in range(100):
            await yield_to_loop()
        assert cluster.store.revision == revision
    created, patched, deleted, copied = await results
    assert isinstance(created, ApiError)
    assert (created.reason, patched["data"], deleted["status"], copied) == ("AlreadyExists", {"a": "c"}, "Success", 200)
    await cluster.settle()
    assert count_loaded(cluster) == 200


async def test_creates_that_began_before_the_load_respect_the_quota(
    cluster: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    quota = {"metadata": {"name": "one"}, "spec": {"hard": {"count/secrets": "1"}}}
    await cluster.client.create(Resource("", "v1", "resourcequotas"), "default", quota)
    await cluster.settle()
    resume = asyncio.Event()

    async def run_step_later(step: Callable[..., object], *args: object, size: int) -> object:
        await resume.wait()
        return step(*args)

    monkeypatch.setattr(registry, "run_step", run_step_later)
    secrets = [{"metadata": {"name": name}, "data": {"large": "eHh4" * 20_000}} for name in "ab"]
    creates = (cluster.client.create(Resource("", "v1", "secrets"), "default", secret) for secret in secrets)
    results = asyncio.gather(*creates, return_exceptions=True)
    async with suspended_load(cluster):
        resume.set()
        await yield_to_loop()
    assert [error.code for error in await results if isinstance(error, ApiError)] == [403]


async def test_blob_writes_wait_for_the_whole_load(cluster: Engine) -> None:
    blobs = cluster.registry.blobs
    await blobs.write("deleted", b"old")
    async with suspended_load(cluster):
        revision = cluster.store.revision
        results = asyncio.gather(blobs.write("uploaded", b"new"), blobs.delete("deleted"))
        await yield_to_loop()
        assert cluster.store.revision == revision
    await results
    assert (blobs.read("uploaded"), blobs.read("deleted")) == (b"new", b"")


async def test_deletecollection_with_a_late_body_sees_the_whole_load(
    cluster: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    reading, resume, read_options = asyncio.Event(), asyncio.Event(), ResourceHandler._read_delete_options

    async def read_later(*args: Any) -> object:
        options = await read_options(*args)
        reading.set()
        await resume.wait()
        return options

    monkeypatch.setattr(ResourceHandler, "_read_delete_options", read_later)
    async with HttpClient(cluster.access) as client:
        deletion = asyncio.ensure_future(client.request("DELETE", "/api/v1/namespaces/default/configmaps"))
        await reading.wait()
        async with suspended_load(cluster):
            resume.set()
            await yield_to_loop()
        assert {obj["metadata"]["name"] for obj in (await deletion)["items"]} >= {"m0", "owner"}


@pytest.mark.parametrize("cluster", ["sqlite"], indirect=True)
async def test_failed_commit_does_not_report_loaded_objects(cluster: Engine, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail() -> None:
        raise sqlite3.OperationalError("disk full")

    monkeypatch.setattr(cluster.store.journal._file, "commit", fail)
    with pytest.raises(ApiError, match="disk full") as raised:
        await load_objects(cluster, OBJECTS)
    assert count_loaded(cluster) == 0
    assert "were loaded" not in raised.value.message


@pytest.mark.parametrize("cluster", ["sqlite"], indirect=True)
async def test_load_fails_if_an_earlier_commit_rolls_it_back_after_its_last_write(
    cluster: Engine, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail_earlier_commit() -> None:  # such as that of a heartbeat
        if cluster.store.get_by_uid(UID):
            cluster.store.journal._fail_batch(journal._Batch(), sqlite3.OperationalError("disk full"))

    monkeypatch.setattr(transaction, "yield_to_loop", fail_earlier_commit)
    with pytest.raises(ApiError, match="disk full"):
        await load_objects(cluster, OBJECTS)
    assert count_loaded(cluster) == 0


@pytest.mark.parametrize("cluster", ["sqlite"], indirect=True)
async def test_interrupted_load_leaves_nothing_in_the_file(cluster: Engine, tmp_path: Path) -> None:
    async with suspended_load(cluster) as task:
        task.cancel()
        await asyncio.wait([task])
    await cluster.stop()
    cluster.store.journal._file.close()  # as the exit of the process would
    async with Engine(nodes=0, store=f"sqlite:{tmp_path / 'store'}") as restarted:
        assert count_loaded(restarted) == 0


@pytest.mark.parametrize("cluster", ["sqlite"], indirect=True)
async def test_rows_are_staged_in_several_iterations_but_committed_together(
    cluster: Engine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file, sizes = cluster.store.journal._file, []
    stage_rows = file.stage_rows

    def stage_and_copy(rows: list[object]) -> None:
        stage_rows(rows)
        sizes.append(len(rows))
        if len(rows) == 50:
            for suffix in ("", "-wal"):
                shutil.copy(tmp_path / f"store{suffix}", tmp_path / f"crashed{suffix}")

    monkeypatch.setattr(journal, "STAGE_ROWS", 50)
    monkeypatch.setattr(file, "stage_rows", stage_and_copy)
    await load_objects(cluster, OBJECTS)
    assert (max(sizes), sizes.count(50)) == (50, 4)
    await cluster.stop()
    for name, expected in (("crashed", 0), ("store", 200)):
        async with Engine(nodes=0, store=f"sqlite:{tmp_path / name}") as restarted:
            assert count_loaded(restarted) == expected
