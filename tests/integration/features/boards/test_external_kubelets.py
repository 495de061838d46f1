"""Faults and warnings for kubelets that the simulator does not run."""

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apis.core.node_state import is_node_ready
from kube32_sim.client import EVENTS, NODES
from tests.support import objects
from tests.support.kube32_api import wasm_pod
from tests.support.node_health import set_node_fault
from tests.support.wire import connected

NODE = "/api/v1/nodes/desk"
LEASE = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/desk"
POD_PATH = "/api/v1/namespaces/default/pods"
OWN_PODS = "/api/v1/pods?fieldSelector=status.phase!%3DFailed,spec.nodeName%3Ddesk"
READY = [{"type": "Ready", "status": "True"}]


@pytest.fixture(autouse=True)
async def board(api):
    node = objects.node("desk", capacity={"memory": "300Ki"}, allocatable={"memory": "256Ki"}, conditions=READY)
    assert (await api("POST", "/api/v1/nodes", node)).status == 201
    assert (await api("POST", POD_PATH, wasm_pod(spec={"nodeName": "desk"}))).status == 201


async def send_kubelet_requests(api, free="256Ki"):
    return [
        await api("PUT", LEASE, {"metadata": {"name": "desk"}, "spec": {"leaseDurationSeconds": 15}}),
        await api("POST", "/apis/metrics.k8s.io/v1beta1/nodes/desk", {"node": "desk"}),
        await api("GET", OWN_PODS, User_Agent="kubelet/v1.33.0"),
        await api("PATCH", f"{POD_PATH}/p/status", {"status": {"phase": "Running"}}),
        await api("PATCH", NODE, {"status": {"conditions": READY, "allocatable": {"memory": free}}}),
    ]


@pytest.mark.parametrize("fault", ["stopped", "partitioned"])
async def test_fault_fails_only_the_requests_of_the_kubelet(cluster, api, fault):
    await set_node_fault(cluster, "desk", fault)
    assert [response.status for response in await send_kubelet_requests(api)] == [503] * 5
    assert (await api("GET", OWN_PODS)).status == 200
    assert (await api("GET", LEASE)).status == 404
    assert (await api.merge_patch(f"{POD_PATH}/p", {"metadata": {"labels": {"a": "b"}}})).status == 200
    for path in (f"{NODE}/status", f"{POD_PATH}/p/status"):
        assert (await api("GET", path)).status == 200, path
    assert (await api("GET", NODE, User_Agent="kubelet/v1.33.0")).status == 503
    assert (await api("GET", f"{OWN_PODS}&inlineImages=false")).status == 503
    assert (await api("POST", f"{POD_PATH}/p/log", b"hello")).status == 503
    assert (await api("PATCH", f"{POD_PATH}/gone/status", {})).status == 404
    assert (await api("GET", "/apis/metrics.k8s.io/v1beta1/nodes/desk")).status == 404
    event = {"metadata": {"name": "e"}, "involvedObject": {"namespace": "default"}, "source": {"host": "desk"}}
    assert (await api("POST", "/api/v1/namespaces/default/events", event, User_Agent="kubelet/v1")).status == 503
    assert (await api("POST", "/api/v1/namespaces/default/events", event)).status == 201
    lease = {"metadata": {"name": "desk"}}
    assert (await api("POST", LEASE.removesuffix("/desk"), lease)).status == 503
    assert (await api("POST", "/apis/coordination.k8s.io/v1/namespaces/default/leases", lease)).status == 201
    healed = await api("PATCH", NODE, {"metadata": {"annotations": {"sim.kube32.io/fault": None}}})
    assert healed.status == 200
    assert [response.status for response in await send_kubelet_requests(api)] == [200] * 5


@pytest.mark.parametrize(("fault", "last_status"), [("flapping", 503), ("partitioned:20s", 200), ("stopped:20s", 200)])
async def test_requests_succeed_again_after_the_period_of_a_fault(cluster, api, fault, last_status):
    await set_node_fault(cluster, "desk", fault)
    for status in (503, 200, last_status):
        assert [response.status for response in await send_kubelet_requests(api)] == [status] * 5
        await cluster.advance(20)


async def test_script_does_not_end_its_flapping_by_replacing_its_status(cluster, api):
    report = {"metadata": {"name": "desk"}, "status": {"conditions": READY}}
    await set_node_fault(cluster, "desk", "flapping")
    await cluster.advance(30)
    assert (await api("PUT", f"{NODE}/status", report)).status == 200
    await cluster.advance(10)
    assert (await api("PUT", f"{NODE}/status", report)).status == 503


@pytest.mark.parametrize("fault", ["slow", "brownout:30s"])
async def test_other_faults_are_rejected(cluster, fault):
    with pytest.raises(ApiError, match="only stopped, partitioned and flapping are supported"):
        await set_node_fault(cluster, "desk", fault)


@pytest.mark.parametrize(("free", "is_warned"), [("256Ki", True), ("240Ki", False)])
async def test_constant_allocatable_gets_a_warning_and_one_event(cluster, api, caplog, free, is_warned):
    for _ in range(2):
        heartbeat = (await send_kubelet_requests(api, free))[-1]
        assert ("overcommit" in heartbeat.header("Warning")) == is_warned
    await cluster.settle()
    events = (await cluster.client.list(EVENTS, field_selector="reason=ConstantAllocatable")).items
    assert [event["count"] for event in events] == [1] * is_warned
    assert caplog.text.count("the scheduler can overcommit it") == is_warned


async def test_script_that_only_renews_its_lease_is_warned(api):
    await api("PATCH", f"{POD_PATH}/p/status", {"status": {"phase": "Running"}})
    assert not (await api("PATCH", NODE, {"metadata": {"labels": {"a": "b"}}})).header("Warning")
    renewals = [await api("PUT", LEASE, {"metadata": {"name": "desk"}}) for _ in range(3)]
    assert ["overcommit" in renewal.header("Warning") for renewal in renewals] == [False, False, True]


async def test_ready_node_with_an_unknown_condition_is_warned_about_constant_memory(api):
    await api("PATCH", f"{POD_PATH}/p/status", {"status": {"phase": "Running"}})
    conditions = [*READY, {"type": "DiskPressure", "status": "Unknown"}]
    response = await api("PATCH", NODE, {"status": {"conditions": conditions, "allocatable": {"memory": "256Ki"}}})
    assert "overcommit" in response.header("Warning")


async def test_repeated_registration_is_no_report_of_allocatable_memory(api):
    await api("PATCH", f"{POD_PATH}/p/status", {"status": {"phase": "Running"}})
    for _ in range(4):
        response = await api("PATCH", NODE, {"status": {"capacity": {"memory": "256Ki"}, "conditions": READY}})
        assert not response.header("Warning")


async def test_registration_as_not_ready_may_precede_the_count_of_pods(api):
    await api("PATCH", f"{POD_PATH}/p/status", {"status": {"phase": "Running"}})
    status = {"conditions": [{"type": "Ready", "status": "False"}], "allocatable": {"memory": "256Ki"}}
    assert not (await api("PATCH", NODE, {"status": status})).header("Warning")


async def test_user_who_sends_back_a_node_reports_no_allocatable_memory(api):
    await api("PATCH", f"{POD_PATH}/p/status", {"status": {"phase": "Running"}})
    response = await api("PUT", NODE, (await api("GET", NODE)).json())
    assert response.status == 200
    assert "overcommit" not in response.header("Warning")


async def test_pod_that_has_not_started_need_not_be_subtracted(api):
    response = await api("PATCH", NODE, {"status": {"conditions": READY, "allocatable": {"memory": "256Ki"}}})
    assert response.status == 200
    assert not response.header("Warning")


async def test_repeated_renew_time_gets_a_warning_once_the_clock_has_moved(cluster, api, caplog):
    lease = {"metadata": {"name": "desk"}, "spec": {"renewTime": "2026-01-01T00:00:00.000000Z"}}
    await api("PUT", LEASE, lease)
    assert not (await api("PUT", LEASE, lease)).header("Warning")
    await cluster.advance(1)
    for _ in range(2):
        assert "spec.renewTime is unchanged" in (await api("PUT", LEASE, lease)).header("Warning")
    assert caplog.text.count("spec.renewTime is unchanged") == 1


async def test_board_may_subtract_a_pod_before_it_reports_the_pod_as_running(api):
    await api("PATCH", NODE, {"status": {"allocatable": {"memory": "240Ki"}}})
    assert not (await send_kubelet_requests(api, "240Ki"))[-1].header("Warning")


async def test_stalled_heartbeat_is_subject_to_the_request_timeout(cluster):
    async with connected(cluster.port) as stalled:
        head = f"PATCH {NODE}?timeout=10ms HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\n"
        await stalled.send(head.encode())
        assert (await stalled.read_response()).status == 504


async def test_newer_firmware_is_not_warned_and_keeps_its_memory_constant(cluster, api):
    await api("PATCH", NODE, {"metadata": {"annotations": {"kube32.io/memory-free": "240Ki"}}})
    for _ in range(2):
        assert not (await send_kubelet_requests(api, "256Ki"))[-1].header("Warning")
    node = await cluster.client.get(NODES, "", "desk")
    assert (node["status"]["allocatable"]["memory"], is_node_ready(node)) == ("256Ki", True)


@pytest.mark.parametrize("cluster", [False, True], indirect=True)
async def test_renewing_the_lease_of_a_simulated_board_warns_about_two_kubelets(api):
    path = LEASE.replace("desk", "esp32-node-02")
    renewal = await api("PUT", path, {"metadata": {"name": "esp32-node-02"}}, User_Agent="kubelet/v1.33.0")
    assert "two kubelets now run node esp32-node-02" in renewal.header("Warning")
    assert "use another name, or delete the Node first" in renewal.header("Warning")


async def test_other_writes_of_leases_do_not_warn_about_two_kubelets(api):
    path = LEASE.replace("desk", "esp32-node-02")
    assert not (await api("PUT", LEASE, {"metadata": {"name": "desk"}})).header("Warning")
    assert "two kubelets" not in (await api.merge_patch(path, {"metadata": {"labels": {"a": "b"}}})).header("Warning")
    await api("DELETE", "/api/v1/nodes/esp32-node-02")
    assert "two kubelets" not in (await api("PUT", path, {"metadata": {"name": "esp32-node-02"}})).header("Warning")
