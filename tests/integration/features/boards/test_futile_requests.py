"""Test the warnings about what can never work on a board."""

import pytest

from kube32_sim.cluster.engine import Engine
from tests.support.objects import container, deployment_manifest, pod
from tests.support.wire import connected

PODS = "/api/v1/namespaces/default/pods"
SERVICES = "/api/v1/namespaces/default/services"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
MERGE = "application/merge-patch+json"


def pod_with_limits(limits):
    return pod("p", spec={"containers": [container(resources={"limits": limits})]})


def claim_volumes(*claims):
    return [{"name": f"v{index}", "persistentVolumeClaim": {"claimName": name}} for index, name in enumerate(claims)]


def service(kind):
    return {"metadata": {"name": "web"}, "spec": {"type": kind, "ports": [{"port": 80}]}}


async def test_resource_that_nobody_counts_gets_a_warning(api):
    response = await api("POST", PODS, pod_with_limits({"example.com/camera": "1"}))
    assert "does not count resource example.com/camera" in response.header("Warning")
    assert response.json()["spec"]["nodeName"] == "esp32-node-01"


async def test_known_resources_and_an_amount_of_zero_get_no_warning(api):
    limits = {"cpu": "1", "ephemeral-storage": "1Gi", "hardware.kube32.io/ipc": "1", "nvidia.com/gpu": "0"}
    response = await api("POST", PODS, pod_with_limits(limits))
    assert response.status == 201
    assert not response.header("Warning")


async def test_resource_gets_no_warning_if_the_scheduler_counts_it():
    async with Engine(clock="virtual", scheduler_profile="kubernetes") as cluster, connected(cluster.port) as api:
        assert not (await api("POST", PODS, pod_with_limits({"example.com/camera": "1"}))).header("Warning")


async def test_workload_with_two_claims_gets_a_warning(api):
    deployment = deployment_manifest("web")
    deployment["spec"]["template"]["spec"]["volumes"] = claim_volumes("data", "logs")
    warning = (await api("POST", DEPLOYMENTS, deployment)).header("Warning")
    assert "only one volume claim, but this pod has data, logs" in warning


async def test_one_claim_in_two_volumes_gets_no_warning(api):
    response = await api("POST", PODS, pod("p", spec={"volumes": claim_volumes("data", "data")}))
    assert response.status == 201
    assert not response.header("Warning")


async def test_new_load_balancer_gets_a_warning(api):
    assert "no external address" in (await api("POST", SERVICES, service("LoadBalancer"))).header("Warning")


async def test_service_gets_a_warning_only_when_it_becomes_a_load_balancer(api):
    assert not (await api("POST", SERVICES, service("NodePort"))).header("Warning")
    changed = await api("PATCH", f"{SERVICES}/web", {"spec": {"type": "LoadBalancer"}}, Content_Type=MERGE)
    assert "no external address" in changed.header("Warning")
    labeled = await api("PATCH", f"{SERVICES}/web", {"metadata": {"labels": {"a": "b"}}}, Content_Type=MERGE)
    assert not labeled.header("Warning")


@pytest.mark.parametrize(
    ("user_agent", "accept", "code"),
    [
        ("Helm/3.19.0", "application/vnd.kubernetes.protobuf,application/json", 400),
        ("Helm/3.12.0", "application/json, */*", 400),
        ("Helm/4.2.0", "application/json", 200),
        ("k9s/v0.50.0", "application/json, */*", 200),
    ],
)
async def test_only_the_legacy_wait_of_helm_is_refused_replica_sets(api, user_agent, accept, code):
    path = "/apis/apps/v1/namespaces/default/replicasets?labelSelector=app%3Dweb"
    assert (await api("GET", path, User_Agent=user_agent, Accept=accept)).status == code


@pytest.mark.parametrize(
    ("profile", "key"), [("kube32", "repair"), ("kestrel", "repair"), ("kube32", "node.kubernetes.io/out-of-service")]
)
async def test_no_execute_taint_of_a_user_gets_a_warning(profile, key):
    patch = {"spec": {"taints": [{"key": key, "effect": "NoExecute"}]}}
    async with Engine(clock="virtual", profile=profile) as cluster, connected(cluster.port) as api:
        response = await api.merge_patch("/api/v1/nodes/esp32-node-02", patch)
    (warning,) = response.headers["warning"]
    assert "evicts no pods" in warning
    assert "--profile kubernetes" in warning
    assert "kestrel" not in warning


@pytest.mark.parametrize("label", ["kubernetes.io/os", "beta.kubernetes.io/os"])
async def test_workload_that_selects_linux_gets_a_warning(api, label):
    deployment = deployment_manifest("web")
    deployment["spec"]["template"]["spec"]["nodeSelector"] = {label: "linux"}
    warnings = (await api("POST", DEPLOYMENTS, deployment)).headers["warning"]
    assert any(f"nodeSelector {label}: linux matches no node" in warning for warning in warnings)


@pytest.mark.parametrize("nodes", [0, "generic=1,linux=1"])
async def test_linux_selector_gets_no_warning_unless_the_nodes_are_boards(nodes):
    async with Engine(clock="virtual", nodes=nodes) as cluster, connected(cluster.port) as api:
        response = await api("POST", PODS, pod("p", spec={"nodeSelector": {"kubernetes.io/os": "linux"}}))
    assert response.status == 201
    assert not response.header("Warning")


async def test_linux_selector_gets_no_warning_once_a_board_has_the_label(api):
    labels = {"kubernetes.io/os": "linux"}
    await api.merge_patch("/api/v1/nodes/esp32-node-02", {"metadata": {"labels": labels}})
    assert not (await api("POST", PODS, pod("p", spec={"nodeSelector": labels}))).header("Warning")
