"""Test that the bare responses of strict 0.2 change nothing but what a client sees."""

import pytest

from kube32_sim import Cluster
from kube32_sim.client import NODES
from kube32_sim.cluster.engine import Engine
from tests.conformance.kube32.client import Client
from tests.support.kube32_api import WORKER, wasm_pod

NODE = f"/api/v1/nodes/{WORKER}"
PODS = "/api/v1/namespaces/default/pods"
OWN_CLIENT = {"Sim-Kube32-Client": "test"}


@pytest.fixture
async def cluster(request):
    options = {"firmware": "0.2", "strict": True, **getattr(request, "param", {})}
    async with Engine(clock="virtual", **options) as cluster:
        yield cluster


async def read_provider(cluster):
    return (await cluster.client.get(NODES, "", WORKER))["spec"]["providerID"]


async def test_simulated_node_has_no_spec_except_for_the_simulators_own_clients(api):
    assert "spec" not in (await api("GET", NODE)).json()
    assert all("spec" not in node for node in (await api("GET", "/api/v1/nodes")).json()["items"])
    assert (await api("GET", NODE, **OWN_CLIENT)).json()["spec"]["providerID"].startswith("kube32-sim://")


@pytest.mark.parametrize("cluster", [{"strict": False}, {"firmware": "0.1"}], indirect=True, ids=["lenient", "0.1"])
async def test_other_servers_show_the_provider(api):
    assert "providerID" in (await api("GET", NODE)).json()["spec"]


@pytest.mark.parametrize("subresource", ["", "/status"])
async def test_node_stays_simulated_when_a_client_writes_back_what_it_has_read(api, cluster, subresource):
    provider = await read_provider(cluster)
    node = (await api("GET", NODE)).json()
    assert (await api("PUT", NODE + subresource, node)).status == 200
    assert await read_provider(cluster) == provider


async def test_cordon_shows_only_itself_and_leaves_the_node_simulated(api, cluster):
    provider = await read_provider(cluster)
    cordoned = await api.merge_patch(NODE, {"spec": {"unschedulable": True}})
    assert cordoned.json()["spec"] == {"unschedulable": True}
    assert await read_provider(cluster) == provider


def test_uncordoned_node_keeps_its_empty_spec_after_a_restart(tmp_path):
    options = {"clock": "virtual", "firmware": "0.2", "strict": True, "store": f"sqlite:{tmp_path}/db"}
    with Cluster(**options) as first:
        for is_cordoned in (True, None):
            first.patch(f"node/{WORKER}", {"spec": {"unschedulable": is_cordoned}})
    with Cluster(**options) as second:
        client = Client()
        client.port = second.port
        node = client.get(NODE).body
        assert node["spec"] == {}
        assert "sim.kube32.io/emptied-spec" not in node["metadata"]["annotations"]
        assert client.send("PUT", NODE, node)["spec"] == {}


async def test_client_keeps_a_provider_of_its_own(api):
    node = {"metadata": {"name": "script"}, "spec": {"providerID": "example://1"}}
    assert (await api("POST", "/api/v1/nodes", node)).json()["spec"] == {"providerID": "example://1"}


async def test_dry_run_of_a_deletion_is_answered_like_the_deletion(api):
    await api("POST", PODS, wasm_pod(spec={"nodeSelector": {"no": "node"}}))
    assert (await api("DELETE", f"{PODS}/p?dryRun=All")).json()["kind"] == "Status"
    assert (await api("DELETE", f"{PODS}/p", **OWN_CLIENT)).json()["kind"] == "Pod"


async def test_events_of_the_scheduler_displace_older_ones(api, cluster):
    for number in range(70):
        await api("POST", PODS, wasm_pod(f"p{number}", spec={"nodeSelector": {"no": "node"}}))
    await cluster.advance(1)
    assert len((await api("GET", "/api/v1/events")).json()["items"]) == 64
