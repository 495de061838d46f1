"""Hints for pods that do not suit boards, and `why` for workloads and nodes."""

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.client import DEPLOYMENTS, EXPLANATIONS, NODES, PODS
from kube32_sim.testing.report import describe_cluster
from tests.integration.controllers.kube32_api.helpers import WORKER, set_fault, wasm_pod
from tests.support import objects

POD_PATH = "/api/v1/namespaces/default/pods"
HINT = (
    "128Mi is more than any board has (largest: 1540Ki); for Linux nodes, start the simulator with --profile kubernetes"
)


async def explain(cluster, kind, name):
    body = {"spec": {"object": {"kind": kind, "name": name}}}
    return (await cluster.client.create(EXPLANATIONS, "", body))["status"]


async def test_oversized_deployment_gets_the_hint_on_creation_in_why_and_in_the_report(cluster, api):
    large = objects.sized_deployment("web", 2, "128Mi")
    created = await api("POST", "/apis/apps/v1/namespaces/default/deployments", large)
    assert HINT in created.header("Warning")
    await cluster.advance(2)
    status = await explain(cluster, "Deployment", "web")
    assert status["summary"].startswith("0 of 2 replicas ready")
    assert any("Insufficient memory" in problem for problem in status["problems"])
    assert [HINT in hint for hint in status["hints"]] == [True]
    assert any(HINT in line for line in await describe_cluster(cluster, 0))
    web = "/apis/apps/v1/namespaces/default/deployments/web"
    scaled = await api("PATCH", web, {"spec": {"replicas": 3}}, Content_Type="application/merge-patch+json")
    assert not scaled.header("Warning"), "the template has not changed"
    assert scaled.json()["status"]["readyReplicas"] == 0, "kube32 does not omit zero counts"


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


async def test_no_hint_if_the_pod_fits_an_empty_board_or_a_linux_node_exists(cluster, api):
    for name in ("first", "second"):
        assert not (await api("POST", POD_PATH, wasm_pod(name, requests={"memory": "1540Ki"}))).header("Warning")
        await cluster.advance(1)
    await cluster.client.create(NODES, "", objects.node("big", capacity={"memory": "1Gi"}))
    assert not (await api("POST", POD_PATH, wasm_pod(requests={"memory": "128Mi"}))).header("Warning")


async def test_pod_of_an_operator_gets_the_hint(api):
    pod = wasm_pod(requests={"memory": "128Mi"})
    pod["metadata"]["ownerReferences"] = [{"apiVersion": "example.com/v1", "kind": "Widget", "name": "w", "uid": "1"}]
    assert HINT in (await api("POST", POD_PATH, pod)).header("Warning")


async def test_hint_names_a_limit_that_is_too_large(api):
    pod = wasm_pod(container={"resources": {"requests": {"memory": "1540Ki"}, "limits": {"memory": "1541Ki"}}})
    assert "memory limit of 1541Ki is more than any board has" in (await api("POST", POD_PATH, pod)).header("Warning")


async def test_why_reveals_container_images_and_unreachable_nodes(cluster):
    deployment = objects.deployment("web")
    spec = deployment["spec"]["template"]["spec"]
    spec["nodeSelector"] = {"kubernetes.io/hostname": WORKER}
    spec["containers"][0]["image"] = "nginx"
    await cluster.client.create(DEPLOYMENTS, "default", deployment)
    await cluster.advance(2)
    await set_fault(cluster, WORKER, "stopped")
    await cluster.advance(20)
    (pod,) = (await cluster.client.list(PODS)).items
    name = pod["metadata"]["name"]
    for status in (await explain(cluster, "Deployment", "web"), await explain(cluster, "Pod", name)):
        assert status["problems"] == [f"pod {name}: the status is stale, because {WORKER} is unreachable"]
        assert "fail the image nginx with ErrImagePull" in status["hints"][0]

    await set_fault(cluster, WORKER, None)
    await cluster.advance(20)
    assert "problems" not in await explain(cluster, "Node", WORKER)
    with pytest.raises(ApiError) as raised:
        await explain(cluster, "Pod", WORKER)
    assert f"did you mean node/{WORKER}" in raised.value.message


async def test_unknown_node_name_gets_a_warning(api):
    created = await api("POST", POD_PATH, wasm_pod(spec={"nodeName": "ghost"}))
    assert "node ghost does not exist" in created.header("Warning")


async def test_not_ready_timeout_applies_to_simulated_boards_and_why_names_the_fault():
    async with Cluster(clock="virtual", not_ready_timeout="3s") as cluster:
        await cluster.advance(20)
        assert (await explain(cluster, "Node", WORKER))["summary"] == "Ready, type cardputer"
        await set_fault(cluster, WORKER, "stopped")
        await cluster.advance(3.5)
        status = await explain(cluster, "Node", WORKER)
        assert status["summary"] == "NotReady, injected fault stopped, type cardputer"
        assert {"FaultChanged", "LeaseExpired"} <= {cause["reason"] for cause in status["causes"]}
        await cluster.advance(27)
        status = await explain(cluster, "Node", WORKER)
        assert "tainted node.kubernetes.io/unreachable:NoExecute" in status["problems"]


async def test_why_explains_a_failed_and_a_deleted_job(cluster, api):
    jobs = "/apis/batch/v1/namespaces/default/jobs"
    template = objects.pod_template("j", restartPolicy="Never")
    template["metadata"]["annotations"] = {"sim.kube32.io/exit-code": "3"}
    assert (await api("POST", jobs, objects.job("j", template, backoffLimit=0))).status == 201
    await cluster.advance(60)
    status = await explain(cluster, "Job", "j")
    assert status["summary"].startswith("Failed, 0 of 1 completion")
    assert any("exited with code 3" in problem for problem in status["problems"])
    await api("DELETE", f"{jobs}/j")
    await cluster.settle()
    assert (await explain(cluster, "Job", "j"))["summary"] == "deleted"
