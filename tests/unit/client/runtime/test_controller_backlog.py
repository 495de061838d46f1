"""Tests for controllers with large workloads or persistent failures."""

import asyncio
import gc
import logging

import pytest

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.clock.real import RealClock
from kube32_sim.apimachinery.util.crashes import BackgroundTaskError
from kube32_sim.apimachinery.util.tasks import yield_to_loop
from kube32_sim.client import CONFIG_MAPS
from kube32_sim.client.runtime.apply import apply
from kube32_sim.client.runtime.controller import Delete, ReconcileResult, Update
from kube32_sim.client.runtime.lister import StoreLister
from kube32_sim.storage.objects import StoredObject
from tests.support.waiting import WAIT_TIMEOUT
from tests.unit.client.runtime.helpers import GROUP_RESOURCE, FakeClient, FakeController


async def test_long_action_list_yields_and_can_be_cancelled():
    client = FakeClient()
    actions = [Delete(CONFIG_MAPS, "d", str(number), "u") for number in range(100)]
    work = asyncio.ensure_future(apply(actions, client, client))
    iterations = 0
    while not work.done():
        await yield_to_loop()
        iterations += 1
    assert iterations >= 10
    client.calls.clear()
    work = asyncio.ensure_future(apply(actions, client, client))
    await yield_to_loop()
    work.cancel()
    await asyncio.gather(work, return_exceptions=True)
    assert work.cancelled()
    assert 0 < len(client.calls) < 20


async def put_owned(env, numbers, owner_uid):
    for number in numbers:
        name = f"m{number:03}"
        metadata = {"name": name, "namespace": "d", "uid": name, "ownerReferences": [{"uid": owner_uid}]}
        await env.store.create(GROUP_RESOURCE, f"d/{name}", {"metadata": metadata})


def prefetch_owned(lister):
    return lister.prefetch(lambda: lister.select_owned(CONFIG_MAPS, "o"))


async def test_prefetch_of_owned_objects_yields_and_stays_current(env):
    await put_owned(env, range(600), "o")
    lister = StoreLister(env.store)
    work = asyncio.ensure_future(prefetch_owned(lister))
    await yield_to_loop()
    assert not work.done()
    read = await work
    await env.store.update(GROUP_RESOURCE, "d/m007", lambda old: {**old.copy(), "data": {"new": "1"}})
    await env.store.delete(GROUP_RESOURCE, "d/m008", lambda _: None)
    assert read.list_owned(CONFIG_MAPS, "o") == lister.list_owned(CONFIG_MAPS, "o")
    assert len(read.list_owned(CONFIG_MAPS, "o")) == 599


async def test_prefetch_catches_up_with_concurrent_writes(env, monkeypatch):
    await put_owned(env, range(300), "o")
    work = asyncio.ensure_future(prefetch_owned(StoreLister(env.store)))
    await yield_to_loop()
    await put_owned(env, range(300, 600), "o")
    lister = await work
    monkeypatch.delattr(StoredObject, "get_object")
    assert len(lister.list_owned(CONFIG_MAPS, "o")) == 600


async def test_runner_asks_for_the_prefetch_target_of_each_key(env):
    await env.put("a")
    controller = FakeController()
    keys = []
    controller.select_prefetched = lambda key, lister: keys.append(key) or ()
    env.run(controller, 1.0)
    await env.clock.settle()
    assert keys == ["d/a"]
    assert len(controller.seen) == 1


async def test_garbage_collection_is_paused_until_the_last_prefetch_is_released(env):
    await put_owned(env, range(300), "small")
    await put_owned(env, range(300, 900), "large")
    enabled = []
    for uid in ("small", "large"):
        controller = FakeController(lambda key, now: enabled.append(gc.isenabled()) or ReconcileResult())
        controller.map_to_keys = lambda resource, obj, lister: ("d/owner",)
        controller.select_prefetched = lambda key, lister, uid=uid: lister.select_owned(CONFIG_MAPS, uid)
        env.run(controller, None)
    await env.clock.settle()
    assert enabled == [False, False]
    assert gc.isenabled()


async def test_prepare_is_repeated_until_it_has_caught_up(env):
    await env.put("a")
    controller, backlog = FakeController(), [1000, 400, 10, 5]
    controller.prepare = lambda key, lister: range(backlog.pop(0))
    env.run(controller, None)
    await env.clock.settle()
    assert (backlog, len(controller.seen)) == ([5], 1)


@pytest.mark.parametrize(("duration", "pause"), [(0.25, 0.75), (3600.0, 3.0)])
async def test_slow_reconciliation_delays_the_next_one(env, monkeypatch, duration, pause):
    elapsed, pauses = [0.0], []

    def reconcile(key, now):
        elapsed[0] += duration if key == "d/slow" else 0.001
        return ReconcileResult()

    async def sleep(clock, seconds):
        pauses.append((len(controller.seen), seconds))
        elapsed[0] += seconds

    monkeypatch.setattr(env.clock, "monotonic", lambda: elapsed[0])
    monkeypatch.setattr(RealClock, "sleep", sleep)
    for name in ("slow", "x", "y"):
        await env.put(name)
    controller = FakeController(reconcile)
    env.run(controller, None)
    async with asyncio.timeout(WAIT_TIMEOUT):
        await env.clock.settle()
    assert (pauses, len(controller.seen)) == ([(1, pause)], 3)


@pytest.mark.logs_exception
async def test_repeated_failure_is_logged_once_until_it_changes_or_clears(env, caplog):
    await env.put("a")
    controller = FakeController(
        lambda key, now: ReconcileResult((Update(CONFIG_MAPS, "d", {"metadata": {"name": "a"}}),))
    )

    async def warnings_for(reason):
        caplog.clear()
        for number in range(5):
            env.client.fails["update"] = errors.bad_request(f'pods "a-{number}" {reason}')
            await env.clock.advance(130.0)
        return [record.message for record in caplog.records if record.levelno >= logging.WARNING]

    env.run(controller, 1.0)
    assert await warnings_for("is empty") == ['fake: d/a: pods "a-0" is empty']
    assert len(await warnings_for("is full")) == 1
    env.client.fails.clear()
    await env.clock.advance(130.0)
    await env.put("a", x="1")
    assert len(await warnings_for("is full")) == 1
    env.client.fails["update"] = ValueError("odd")
    caplog.clear()
    with pytest.raises(BackgroundTaskError, match="odd"):
        await env.clock.advance(600.0)
    assert [record.levelno for record in caplog.records if record.levelno >= logging.WARNING] == [logging.ERROR]


async def test_long_pass_returns_to_keys_that_have_changed_again(env):
    async def take_a_second_and_change_a(*arguments, **options):
        env.clock.jump_forward(env.clock.now() + 1)
        await env.put("a", time=str(env.clock.now()))

    def handle(key, now):
        return ReconcileResult(() if key == "d/a" else (Delete(CONFIG_MAPS, "d", "other", "u"),))

    env.client.delete = take_a_second_and_change_a
    for name in "abcdef":
        await env.put(name)
    controller = FakeController(handle)
    env.run(controller, None)
    await env.clock.settle()
    assert "".join(key[-1] for _, key in controller.seen) == "abcadeafa"
