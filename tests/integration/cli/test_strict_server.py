"""Test that commands work against a strict simulator, although it shows other clients the version of a board."""

import asyncio
import json
from contextlib import suppress

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from kube32_sim import Cluster
from kube32_sim.apimachinery.util.tasks import cancel_and_wait
from kube32_sim.client.kubeconfig import Access
from kube32_sim.kubelet.process import run_kubelets
from kube32_sim.options import ServeOptions
from tests.support.objects import config_map_manifest
from tests.support.waiting import eventually


@pytest.fixture
def cluster():
    with Cluster(clock="virtual", strict=True) as cluster:
        yield cluster


@pytest.fixture(params=["direct", "proxy"])
async def url(request, cluster):
    """Yield the cluster's own URL, or that of a proxy which replaces the User-Agent."""
    if request.param == "direct":
        yield cluster.url
        return

    async def forward(incoming):
        headers = incoming.headers.copy()
        headers["User-Agent"] = "proxy/1.0"
        body = await incoming.read() or None
        async with session.request(incoming.method, incoming.rel_url, headers=headers, data=body) as upstream:
            response = web.StreamResponse(status=upstream.status, headers={"Content-Type": upstream.content_type})
            with suppress(ConnectionError):  # A kubelet that stops closes its watches.
                await response.prepare(incoming)
                async for chunk in upstream.content.iter_any():
                    await response.write(chunk)
        return response

    async with aiohttp.ClientSession(cluster.url) as session, RawTestServer(forward) as proxy:
        yield f"http://127.0.0.1:{proxy.port}"


@pytest.mark.parametrize(
    "command",
    [
        "clock show",
        "clock advance 1s",
        "faults node esp32-node-02 stopped",
        "faults clear",
        "why node/esp32-node-01",
        "preview --drain esp32-node-02",
        "snapshot save snapshot.yaml",
        "snapshot load config-map.json",
    ],
)
async def test_command_succeeds(url, command, run_cli, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "config-map.json").write_text(json.dumps(config_map_manifest()), encoding="utf-8")
    result = await asyncio.to_thread(run_cli, *command.split(), "--server", url)
    assert result.exit_code == 0, result.stderr


async def test_kubelet_joins_without_the_flag_for_real_clusters(url, cluster):
    kubelets = asyncio.create_task(run_kubelets([Access(url)], ["desk"], "generic", ServeOptions().heartbeat))

    def has_joined():
        return "desk" in [node["metadata"]["name"] for node in cluster.list("nodes")]

    try:
        await eventually(lambda: kubelets.done() or has_joined(), "the kubelet has joined or exited")
        assert not kubelets.done(), kubelets.exception()
    finally:
        await cancel_and_wait(kubelets)


async def test_snapshot_is_not_taken_for_that_of_a_real_cluster(url, run_cli, tmp_path):
    path = tmp_path / "snapshot.jsonl"
    await asyncio.to_thread(run_cli, "snapshot", "save", path, "--server", url)
    header = json.loads(path.read_text(encoding="utf-8").splitlines()[0])
    assert header["spec"]["foreign"] is False
