"""Hints for pods and faults that do not suit kube32."""

import pytest

from kube32_sim import Cluster
from kube32_sim.client import EXPLANATIONS, NODES
from kube32_sim.testing.report import describe_cluster
from tests.support import objects
from tests.support.handles import get_engine
from tests.support.kube32_api import wasm_pod

POD_PATH = "/api/v1/namespaces/default/pods"
HINT = (
    "128Mi is more than any board has (largest: 1540Ki); for Linux nodes, start the simulator with --profile kubernetes"
)


async def test_oversized_deployment_gets_the_hint_on_creation_in_why_and_in_the_report(cluster, api):
    large = objects.sized_deployment("web", 2, "128Mi")
    created = await api("POST", "/apis/apps/v1/namespaces/default/deployments", large)
    assert HINT in created.header("Warning")
    await cluster.advance(2)
    question = {"spec": {"object": {"kind": "Deployment", "name": "web"}}}
    status = (await cluster.client.create(EXPLANATIONS, "", question))["status"]
    assert status["summary"].startswith("0 of 2 replicas ready")
    assert any("Insufficient memory" in problem for problem in status["problems"])
    assert [HINT in hint for hint in status["hints"]] == [True]
    assert any(HINT in line for line in await describe_cluster(cluster, 0))
    web = "/apis/apps/v1/namespaces/default/deployments/web"
    scaled = await api("PATCH", web, {"spec": {"replicas": 3}}, Content_Type="application/merge-patch+json")
    assert not scaled.header("Warning"), "the template has not changed"
    assert scaled.json()["status"]["readyReplicas"] == 0, "kube32 does not omit zero counts"


@pytest.mark.filterwarnings("ignore:.*more than any board has")
def test_wait_for_repeats_the_hint(kube32):
    kube32.apply(objects.with_kind("Pod", wasm_pod(requests={"memory": "128Mi"})))
    with pytest.raises(TimeoutError, match="more than any board has"):
        kube32.wait_for("pod/p", "condition=Ready", timeout="2s")


async def test_pod_with_pins_is_never_sent_to_the_kubernetes_profile(api):
    pod = wasm_pod(requests={"esp32.io/gpio": 99})  # The unquoted number causes a second warning.
    warnings = (await api("POST", POD_PATH, pod)).headers["warning"]
    assert len(warnings) == 2
    assert any("esp32.io/gpio request of 99 is more than any board has" in warning for warning in warnings)
    assert not any("--profile" in warning for warning in warnings)


async def test_node_with_an_unquoted_number_is_not_sent_to_the_kubernetes_profile(api):
    response = await api("POST", "/api/v1/nodes", objects.node("desk", capacity={"esp32.io/gpio": 20}))
    assert "must quote esp32.io/gpio" in response.header("Warning")
    assert "--profile" not in response.header("Warning")


async def test_no_hint_if_the_pod_fits_an_empty_board_or_a_linux_node_exists(cluster, api):
    for name in ("first", "second"):
        assert not (await api("POST", POD_PATH, wasm_pod(name, requests={"memory": "1540Ki"}))).header("Warning")
        await cluster.advance(1)
    linux = {"memory": "100Mi"}
    await cluster.client.create(NODES, "", objects.node("big", capacity=linux, allocatable=linux))
    assert not (await api("POST", POD_PATH, wasm_pod(requests={"memory": "128Mi"}))).header("Warning")


@pytest.mark.parametrize(("api_version", "is_warned"), [("example.com/v1", True), ("apps/v1", False)])
async def test_pod_gets_the_hint_only_if_an_operator_owns_it(api, api_version, is_warned):
    owner = {"apiVersion": api_version, "kind": "Widget", "name": "w", "uid": "1"}
    pod = wasm_pod(requests={"memory": "128Mi"}, ownerReferences=[owner])
    assert (HINT in (await api("POST", POD_PATH, pod)).header("Warning")) == is_warned


async def test_hint_names_a_limit_that_is_too_large(api):
    pod = wasm_pod(container={"resources": {"requests": {"memory": "1540Ki"}, "limits": {"memory": "1541Ki"}}})
    assert "memory limit of 1541Ki is more than any board has" in (await api("POST", POD_PATH, pod)).header("Warning")


async def test_unknown_node_name_gets_a_warning(api):
    created = await api("POST", POD_PATH, wasm_pod(spec={"nodeName": "ghost"}))
    assert "node ghost does not exist" in created.header("Warning")
    assert not (await api.merge_patch(f"{POD_PATH}/p", {"metadata": {"labels": {"a": "b"}}})).header("Warning")


@pytest.mark.parametrize(("profile", "count"), [("kube32", 1), ("kubernetes", 0)])
def test_pressure_warns_that_kube32_taints_no_node(profile, count):
    with Cluster(profile=profile, nodes="linux=1", clock="virtual") as cluster:
        cluster.fault("linux-0", "memory-pressure")
        assert ["does not taint" in text for text in get_engine(cluster).history.log_requests().pop_warnings()] == [
            True
        ] * count
