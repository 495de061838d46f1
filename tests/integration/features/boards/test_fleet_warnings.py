"""Test that a mistake which every kubelet of a fleet makes is reported once."""

import pytest

from tests.support import objects
from tests.support.kube32_api import wasm_pod

LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
PODS = "/api/v1/namespaces/default/pods"
NAMES = ("desk-1", "desk-2", "desk-10")
STATUS = {"allocatable": {"memory": "256Ki"}, "conditions": [{"type": "Ready", "status": "True"}]}


@pytest.fixture(autouse=True)
async def fleet(cluster, api):
    """Register the nodes, each with a running pod of another size."""
    cluster.history.log_requests()
    for size, name in enumerate(NAMES, start=16):
        await api("POST", "/api/v1/nodes", objects.node(name, capacity={"memory": "300Ki"}, **STATUS))
        await api("POST", PODS, wasm_pod(f"on-{name}", requests={"memory": f"{size}Ki"}, spec={"nodeName": name}))
        await api("PATCH", f"{PODS}/on-{name}/status", {"status": {"phase": "Running"}})


@pytest.fixture
def assert_reported_once(cluster, caplog):
    def check(text):
        assert "\n".join(cluster.history.log_requests().pop_warnings()).count(text) == 1
        assert caplog.text.count(text) == 1

    return check


async def renew(api, names=NAMES, **spec):
    for name in names:
        await api("PUT", f"{LEASES}/{name}", {"metadata": {"name": name}, "spec": spec})


async def test_constant_allocatable_memory_is_reported_once(api, assert_reported_once):
    for name in NAMES:
        response = await api("PATCH", f"/api/v1/nodes/{name}/status", {"status": STATUS})
        assert f"node {name} still reports" in response.header("Warning")
    assert_reported_once("can overcommit it")


async def test_repeated_renew_time_is_reported_once(api, assert_reported_once):
    for _ in range(2):
        await renew(api, renewTime="2020-01-01T00:00:00.000000Z")
    assert_reported_once("spec.renewTime is unchanged")


async def test_renewal_for_simulated_nodes_is_reported_once(api, assert_reported_once):
    await renew(api, ["esp32-node-01", "esp32-node-02"])
    assert_reported_once("two kubelets")


async def test_renewal_without_a_status_report_is_reported_once(cluster, api, assert_reported_once):
    await cluster.advance("1m")
    for _ in range(2):
        await renew(api)
    assert_reported_once("stays NotReady")


async def test_missing_log_upload_is_reported_once(api, assert_reported_once):
    for name in NAMES:
        await api("GET", f"{PODS}/on-{name}/log")
    assert_reported_once("has uploaded no log")


async def test_missing_lease_is_logged_once(cluster, caplog):
    await cluster.clock.advance(60)  # Unlike `cluster.advance`, this is like the passing of real time.
    assert caplog.text.count("has no Lease") == 1


async def test_refused_status_report_is_logged_once(api, caplog):
    for name in NAMES:
        await api("PATCH", f"/api/v1/nodes/{name}/status", {"status": {"capacity": {"memory": "-1"}}})
    assert caplog.text.count("refused a status report") == 1


async def test_wrong_suffix_is_reported_once_for_any_amount(api, assert_reported_once):
    for free, name in enumerate(NAMES, start=200):
        await api("POST", "/api/v1/nodes", objects.node(f"new-{name}", allocatable={"memory": f"{free + 50}KB"}))
        await api("PATCH", f"/api/v1/nodes/{name}/status", {"status": {"allocatable": {"memory": f"{free}KB"}}})
    assert_reported_once("unrecognized suffix")


async def test_refused_registration_is_logged_once(api, caplog):
    for name in ("attic", "cellar"):
        await api("POST", "/api/v1/nodes", objects.node(name, capacity={"memory": "-1"}))
    assert caplog.text.count("refused a status report") == 1


async def test_nodes_that_fail_alike_during_an_advance_are_logged_once(cluster, api, caplog):
    await renew(api)
    await cluster.advance("1m")
    assert caplog.text.count(" failed ") == 1
