"""Faults and warnings for kubelets that the simulator does not run."""

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client import EVENTS
from tests.integration.kube32_api.helpers import set_fault, wasm_pod
from tests.support import objects

NODE = "/api/v1/nodes/desk"
LEASE = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/desk"
POD_PATH = "/api/v1/namespaces/default/pods"
OWN_PODS = "/api/v1/pods?fieldSelector=spec.nodeName%3Ddesk"
READY = [{"type": "Ready", "status": "True"}]


@pytest.fixture(autouse=True)
async def board(api):
    node = objects.node("desk", capacity={"memory": "300Ki"}, allocatable={"memory": "256Ki"}, conditions=READY)
    assert (await api("POST", "/api/v1/nodes", node)).status == 201
    assert (await api("POST", POD_PATH, wasm_pod(spec={"nodeName": "desk"}))).status == 201


async def send_kubelet_requests(api, free="256Ki"):
    return [
        await api("PUT", LEASE, {"metadata": {"name": "desk"}, "spec": {"leaseDurationSeconds": 15}}),
        await api("GET", OWN_PODS, User_Agent="kubelet/v1.33.0"),
        await api("PATCH", f"{POD_PATH}/p/status", {"status": {"phase": "Running"}}),
        await api("PATCH", NODE, {"status": {"conditions": READY, "allocatable": {"memory": free}}}),
    ]


@pytest.mark.parametrize("fault", ["stopped", "partitioned"])
async def test_fault_fails_only_the_requests_of_the_kubelet(cluster, api, fault):
    await set_fault(cluster, "desk", fault)
    assert [response.status for response in await send_kubelet_requests(api)] == [503] * 4
    assert (await api("GET", OWN_PODS)).status == 200
    healed = await api("PATCH", NODE, {"metadata": {"annotations": {"sim.kube32.io/fault": None}}})
    assert healed.status == 200
    assert [response.status for response in await send_kubelet_requests(api)] == [200] * 4


@pytest.mark.parametrize("fault", ["slow", "brownout:30s"])
async def test_other_faults_are_rejected(cluster, fault):
    with pytest.raises(ApiError, match="only stopped and partitioned are supported"):
        await set_fault(cluster, "desk", fault)


@pytest.mark.parametrize(("free", "is_warned"), [("256Ki", True), ("240Ki", False)])
async def test_constant_allocatable_gets_a_warning_and_one_event(cluster, api, free, is_warned):
    for _ in range(2):
        heartbeat = (await send_kubelet_requests(api, free))[-1]
        assert ("overcommit" in heartbeat.header("Warning")) == is_warned
    await cluster.settle()
    events = (await cluster.client.list(EVENTS, field_selector="reason=ConstantAllocatable")).items
    assert [event["count"] for event in events] == [1] * is_warned
