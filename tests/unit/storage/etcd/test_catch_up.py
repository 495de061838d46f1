"""Test how a store waits for the writes of other replicas."""

import asyncio

import pytest

from kube32_sim.client import CONFIG_MAPS
from kube32_sim.storage.interface import StoreUnavailableError
from tests.support.etcd import Etcd, stores_on
from tests.unit.storage.etcd.helpers import PausedWatch


async def test_catch_up_waits_only_for_the_clusters_own_prefix(etcd: Etcd) -> None:
    obj = {"metadata": {"name": "a", "namespace": "a", "uid": "a"}}
    async with stores_on(etcd) as own, stores_on(etcd) as others:
        store = await own.open()
        PausedWatch(store)
        await (await others.open()).create(CONFIG_MAPS.group_resource, "a/a", obj)
        await store.catch_up()
        await (await own.open()).create(CONFIG_MAPS.group_resource, "a/a", obj)
        store._etcd.timeout = 0.05
        with pytest.raises(StoreUnavailableError):
            await store.catch_up()


async def test_concurrent_reads_share_a_request_but_never_join_one_in_flight(etcd: Etcd) -> None:
    async with stores_on(etcd) as stores:
        store = await stores.open()
        await asyncio.gather(*(store.catch_up() for _ in range(20)))
        assert store._head._last_started == 2
