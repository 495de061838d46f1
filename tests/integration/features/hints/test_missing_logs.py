"""Test that a server says so if it lacks a container's log."""

from pathlib import Path

import aiohttp
import pytest

from kube32_sim import Cluster
from kube32_sim.client import PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.operations import ClusterOperations
from kube32_sim.features.hints.missing_logs import LOST_WARNING
from tests.support.etcd import Etcd, fresh_prefix
from tests.support.handles import get_engine, run_in_cluster
from tests.support.objects import pod_manifest
from tests.support.replicas import ELECTION
from tests.support.waiting import WAIT_TIMEOUT, eventually


async def run_pod(cluster: Engine, name: str) -> None:
    pod = pod_manifest({"image": "busybox", "command": ["echo", "hello"]}, restartPolicy="Never")
    await cluster.client.create(PODS, "default", pod | {"metadata": {"name": name}})
    await ClusterOperations(cluster).wait_for(f"pod/{name}", "jsonpath={.status.phase}=Succeeded", timeout=WAIT_TIMEOUT)


async def read_log(cluster: Engine, name: str) -> tuple[str, str]:
    """Return a pod's log and the response's warning."""
    path = f"/api/v1/namespaces/default/pods/{name}/log"
    async with aiohttp.ClientSession(cluster.url) as session, session.get(path) as response:
        return await response.text(), response.headers.get("Warning", "")


@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
async def test_only_logs_from_before_a_restart_are_reported_as_lost(tmp_path: Path, profile: str) -> None:
    options = {"profile": profile, "clock": "virtual", "store": f"sqlite:{tmp_path / 'store'}"}
    async with Engine(**options) as cluster:
        await run_pod(cluster, "old")
    async with Engine(**options) as cluster:
        await run_pod(cluster, "new")
        assert LOST_WARNING in (await read_log(cluster, "old"))[1]
        assert await read_log(cluster, "new") == ("hello\n", "")


def test_logs_method_warns_about_a_lost_log(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    options = {"clock": "virtual", "store": f"sqlite:{tmp_path / 'store'}"}
    with Cluster(**options) as cluster:
        run_in_cluster(cluster, run_pod(get_engine(cluster), "old"))
    with Cluster(**options) as cluster:
        cluster.logs("old")
    assert f"pod/old: {LOST_WARNING}" in caplog.messages


@pytest.mark.slow
async def test_follower_names_the_leader_and_reports_the_loss_after_a_failover(etcd: Etcd) -> None:
    options = {"profile": "kubernetes", "store": f"{etcd.url}{fresh_prefix()}", "election": ELECTION}
    async with Engine(**options) as leader:
        await run_pod(leader, "old")
        async with Engine(**options) as follower:
            assert await read_log(leader, "old") == ("hello\n", "")
            assert f":{leader.port})" in (await read_log(follower, "old"))[1]
            await leader.stop()
            await eventually(follower.loops.create_forecast, "the follower runs the controllers")
            assert LOST_WARNING in (await read_log(follower, "old"))[1]
