"""Test that `/readyz` fails while etcd cannot commit, even if nothing is being written."""

import asyncio
from collections.abc import AsyncIterator, Iterator

import pytest
from aetcd import rpc

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client import CONFIG_MAPS
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import LeaderElectionOptions
from kube32_sim.storage.etcd.connection import REQUEST_TIMEOUT
from tests.support.etcd import Etcd, fresh_prefix, stores_on
from tests.support.objects import config_map
from tests.support.waiting import NEVER, eventually
from tests.support.wire import connected

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Etcd]:
    """The first member of a two-member etcd, which needs both for a quorum."""
    first, second = Etcd(tmp_path_factory.mktemp("etcd")), Etcd(tmp_path_factory.mktemp("etcd"))
    first.members.append(second)
    try:
        first.start()
        yield first
    finally:
        first.kill()
        second.kill()


@pytest.fixture
async def cluster(member: Etcd, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Engine]:
    """A server that writes no objects by itself."""
    monkeypatch.setattr("kube32_sim.storage.etcd.store.COMMIT_PROBE_INTERVAL", 0.05)
    election = LeaderElectionOptions(leader_elect=False)
    async with Engine(store=member.url + fresh_prefix(), nodes=0, controllers="none", election=election) as running:
        await wait_for_status(running, "/readyz", 200)
        yield running


async def wait_for_status(cluster: Engine, path: str, status: int) -> None:
    async def has_status() -> bool:
        async with connected(cluster.port) as wire:
            return (await wire("GET", path)).status == status

    await eventually(has_status, f"{path} returns {status}")


async def set_nospace_alarm(etcd: Etcd, action: str) -> None:
    async with rpc.insecure_channel(f"127.0.0.1:{etcd.port}", options=[("grpc.enable_http_proxy", 0)]) as channel:
        await rpc.MaintenanceStub(channel).Alarm(rpc.AlarmRequest(action=action, memberID=1, alarm="NOSPACE"))


@pytest.mark.parametrize("outage", ["paused", "killed", "no quorum"])
async def test_readyz_fails_during_outage_and_recovers(cluster: Engine, member: Etcd, outage: str) -> None:
    fail, recover = {
        "paused": (member.pause, member.resume),
        "killed": (member.kill, member.start),
        "no quorum": (member.members[1].kill, member.start),
    }[outage]
    cluster.store._etcd.timeout = 0.5
    fail()
    await wait_for_status(cluster, "/readyz", 503)
    cluster.store._etcd.timeout = REQUEST_TIMEOUT
    await asyncio.to_thread(recover)
    await wait_for_status(cluster, "/readyz", 200)


async def test_nospace_alarm_fails_readyz_but_not_livez(cluster: Engine, member: Etcd) -> None:
    revision = cluster.store.revision
    await set_nospace_alarm(member, "ACTIVATE")
    await wait_for_status(cluster, "/readyz", 503)
    await wait_for_status(cluster, "/livez", 200)
    await set_nospace_alarm(member, "DEACTIVATE")
    await wait_for_status(cluster, "/readyz", 200)
    await cluster.client.create(CONFIG_MAPS, "default", config_map("after"))
    assert cluster.store.revision == revision + 1, "the probes created revisions"


async def test_failed_write_marks_store_unhealthy_before_next_probe(
    member: Etcd, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("kube32_sim.storage.etcd.store.COMMIT_PROBE_INTERVAL", NEVER)
    async with stores_on(member) as stores:
        store = await stores.open()
        await set_nospace_alarm(member, "ACTIVATE")
        with pytest.raises(ApiError, match="database space exceeded"):
            await store.create(("", "configmaps"), "a/x", {"metadata": {"namespace": "a", "name": "x", "uid": "x"}})
        await set_nospace_alarm(member, "DEACTIVATE")
        assert "database space exceeded" in store.health_error
