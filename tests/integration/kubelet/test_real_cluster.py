"""Test simulated nodes on a server that answers as a real kube32 does."""

import asyncio

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.util.tasks import cancel_and_wait
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access
from kube32_sim.kubelet.process import run_kubelets
from kube32_sim.options import HeartbeatConfig
from tests.support.kube32_api import wasm_pod
from tests.support.objects import with_kind
from tests.support.waiting import eventually


async def test_kubelet_does_not_crash_if_its_new_node_has_no_resource_version(monkeypatch, caplog):
    create = HttpClient.create

    async def create_without_version(*arguments, **options):
        created = await create(*arguments, **options)
        del created["metadata"]["resourceVersion"]
        return created

    monkeypatch.setattr(HttpClient, "create", create_without_version)
    caplog.set_level("INFO")
    async with Cluster(nodes=0) as cluster:
        kubelets = asyncio.create_task(run_kubelets([Access(cluster.url)], ["desk"], "generic", HeartbeatConfig()))
        try:
            await eventually(lambda: "registered: desk" in caplog.text, "the node is registered")
            await cluster.create(with_kind("Pod", wasm_pod()))
            await cluster.wait_for("pod/p", "condition=Ready")
        finally:
            await cancel_and_wait(kubelets)
    assert "crashed" not in caplog.text


@pytest.mark.parametrize("can_read_clock", [True, False])
@pytest.mark.parametrize(("firmware", "version"), [("0.2", "0.2.0"), ("baseline", "0.0.0")])
async def test_kubelet_takes_the_firmware_of_its_server(caplog, can_read_clock, firmware, version):
    caplog.set_level("INFO")
    async with Cluster(nodes=0, firmware=firmware) as cluster:
        if not can_read_clock:
            await cluster.api_fault("get", "clocks", 403)
        work = run_kubelets([Access(cluster.url)], ["desk"], "generic", HeartbeatConfig(), takes_server_firmware=True)
        kubelets = asyncio.create_task(work)
        try:
            await eventually(lambda: "registered: desk" in caplog.text, "the node is registered")
            node = await cluster.get("node/desk")
        finally:
            await cancel_and_wait(kubelets)
    assert node["metadata"]["annotations"]["kube32.io/firmware-version"] == version
    assert "to match the server" not in caplog.text
