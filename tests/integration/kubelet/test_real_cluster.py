"""Test simulated nodes on a server that answers as a real kube32 does."""

import asyncio

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.meta import get_annotations, omit_fields
from kube32_sim.apimachinery.util.tasks import cancel_and_wait
from kube32_sim.client import NODES
from kube32_sim.client.http import HttpClient
from kube32_sim.client.kubeconfig import Access
from kube32_sim.kubelet.process import run_kubelets
from kube32_sim.options import HeartbeatConfig, KubeletRules, get_firmware
from tests.conformance.kube32.wired_boards import GENERIC
from tests.support.kube32_api import wasm_pod
from tests.support.objects import with_kind
from tests.support.waiting import eventually
from tests.support.wired_pods import FREE_PERIPHERALS, build_pin_pod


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


async def test_board_reports_its_pins_if_a_patch_of_the_status_drops_annotations(monkeypatch):
    patch = HttpClient.patch

    async def patch_as_kube32(client, resource, namespace, name, body, **options):
        is_node_status = resource == NODES and options.get("subresource")
        sent = omit_fields(body, ["metadata"]) if is_node_status else body
        return await patch(client, resource, namespace, name, sent, **options)

    monkeypatch.setattr(HttpClient, "patch", patch_as_kube32)
    rules = KubeletRules(firmware=get_firmware("0.2"))
    async with Cluster(nodes=0, firmware="0.2") as cluster:
        running = run_kubelets([Access(cluster.url)], ["desk"], "generic", HeartbeatConfig(), rules=rules)
        kubelets = asyncio.create_task(running)
        try:
            await cluster.create(build_pin_pod("relay", "gpio-1"))
            without_pin = GENERIC.replace("fffe/", "fffc/").replace("/3ff/", "/3fe/")
            await cluster.wait_for("node/desk", lambda node: get_annotations(node)[FREE_PERIPHERALS] == without_pin)
        finally:
            await cancel_and_wait(kubelets)
