"""Fixtures for the etcd store tests."""

from collections.abc import AsyncIterator

import pytest_asyncio

from kube32_sim.storage.etcd.store import EtcdStore
from tests.support.etcd import Etcd, Stores, stores_on


@pytest_asyncio.fixture
async def stores(etcd: Etcd) -> AsyncIterator[Stores]:
    async with stores_on(etcd) as opened:
        yield opened


@pytest_asyncio.fixture
async def store(stores: Stores) -> EtcdStore:
    return await stores.open()


@pytest_asyncio.fixture
async def other(stores: Stores) -> EtcdStore:
    """Another replica's store, on the same prefix as `store`."""
    return await stores.open()
