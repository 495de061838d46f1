"""The CPU and memory usage of containers, as the Metrics API, autoscalers and evictions see it."""

import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import AUTOSCALERS, DEPLOYMENTS, Resource
from kube32_sim.cluster.python_api.behaviors import build_behavior
from tests.support.objects import deployment, pod_template
from tests.support.pod_cluster import PodCluster, container, sim_annotations

NODE = "linux-0"
POD_METRICS = Resource("metrics.k8s.io", "v1beta1", "pods")
NODE_METRICS = Resource("metrics.k8s.io", "v1beta1", "nodes")
SMALL = {"cpu": "100m", "memory": "10Mi"}


async def read_usage(pods: PodCluster) -> dict[str, JsonObject]:
    metrics = await pods.client.get(POD_METRICS, "default", "p")
    return {entry["name"]: entry["usage"] for entry in metrics["containers"]}


@pytest.mark.parametrize(
    ("resources", "spec", "expected"),
    [
        ({}, {}, {"cpu": "1000000n", "memory": "0"}),
        ({"requests": SMALL}, {}, {"cpu": "1000000n", "memory": "5120Ki"}),
        ({"limits": SMALL | {"cpu": "1m"}}, {}, {"cpu": "900000n", "memory": "5120Ki"}),
        ({"limits": {"cpu": "0"}}, {}, {"cpu": "1000000n", "memory": "0"}),
        ({}, {"resources": {"limits": {"cpu": "1m"}}}, {"cpu": "900000n", "memory": "0"}),
    ],
)
async def test_container_is_idle_and_below_its_limit_by_default(
    pods: PodCluster, resources: JsonObject, spec: JsonObject, expected: JsonObject
) -> None:
    await pods.create(container(resources=resources), **spec)
    assert await read_usage(pods) == {"main": expected}


async def test_behavior_sets_the_usage_of_a_running_container(pods: PodCluster) -> None:
    await pods.create(container(resources={"requests": SMALL}), container("other"), initContainers=[container("done")])
    await pods.set_behavior(match={"container": "main"}, usage={"cpu": 2})
    assert await read_usage(pods) == {
        "main": {"cpu": "2000000000n", "memory": "5120Ki"},
        "other": {"cpu": "1000000n", "memory": "0"},
    }
    assert (await pods.client.get(NODE_METRICS, "", NODE))["usage"]["cpu"] == "2001000000n"


@pytest.mark.pod_cluster(profile="kube32", board="esp32-s3-psram8")
async def test_module_on_a_board_uses_all_that_it_reserves(pods: PodCluster) -> None:
    limits = {"cpu": "1m", "memory": "32Ki", "esp32.io/psram": "64Ki"}
    await pods.create(container(image="wasm://a", resources={"limits": limits}))
    assert await read_usage(pods) == {"main": limits | {"cpu": "1000000n"}}


@pytest.mark.parametrize("resource", [POD_METRICS, NODE_METRICS])
async def test_unreachable_node_reports_no_usage(pods: PodCluster, resource: Resource) -> None:
    await pods.create()
    await pods.fault(NODE, "partitioned")
    await pods.advance(60)
    assert (await pods.client.list(resource)).items == []


@pytest.mark.usefixtures("allow_invalid_sim_annotations")
async def test_only_a_valid_annotation_takes_precedence_over_a_behavior(pods: PodCluster) -> None:
    await pods.set_behavior(usage=SMALL)
    await pods.create(container(), container("other"), metadata=sim_annotations(memory_usage="1Mi", cpu_usage="-1"))
    assert await read_usage(pods) == {
        "main": {"cpu": "100000000n", "memory": "1024Ki"},
        "other": {"cpu": "100000000n", "memory": "0"},  # The annotation is the total of the pod.
    }


@pytest.mark.parametrize("amount", ["-1", "much"])
async def test_invalid_usage_is_rejected(pods: PodCluster, amount: str) -> None:
    with pytest.raises(ApiError, match="quantit"):
        await pods.set_behavior(usage={"memory": amount})


async def test_usage_above_the_memory_limit_causes_a_warning(pods: PodCluster) -> None:
    requests = pods.cluster.history.log_requests()
    await pods.set_behavior(usage={"memory": "1Gi"})
    await pods.create(
        container(resources={"limits": SMALL}), container("fits", resources={"limits": {"memory": "1Gi"}})
    )
    (warning,) = requests.pop_warnings()
    assert "uses 1Gi of memory, but its limit of 10Mi is not enforced" in warning


async def test_memory_pressure_first_evicts_the_pod_that_a_behavior_makes_greedy(pods: PodCluster) -> None:
    await pods.set_behavior(match={"container": "greedy"}, usage={"memory": "1Gi"})
    await pods.create(name="a")
    await pods.create(container("greedy", resources={"requests": SMALL}), name="b")
    await pods.fault(NODE, "memory-pressure")
    await pods.advance(5)
    assert (await pods.get_status("a"))["phase"] == "Running"
    assert "Container greedy was using 1Gi, request is 10Mi" in (await pods.get_status("b"))["message"]


async def test_autoscaler_scales_up_only_once_a_behavior_sets_the_usage(pods: PodCluster) -> None:
    template = pod_template("web", containers=[container(resources={"requests": SMALL})])
    await pods.client.create(DEPLOYMENTS, "default", deployment("web", 1, template=template))
    spec = {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}, "maxReplicas": 2}
    await pods.client.create(AUTOSCALERS, "default", {"metadata": {"name": "web"}, "spec": spec})
    await pods.advance(600)
    assert (await pods.client.get(DEPLOYMENTS, "default", "web"))["spec"]["replicas"] == 1
    await pods.set_behavior(usage={"cpu": "160m"})
    await pods.advance(15)
    assert (await pods.client.get(DEPLOYMENTS, "default", "web"))["spec"]["replicas"] == 2


def test_set_behavior_takes_the_usage_as_a_dict() -> None:
    assert build_behavior("b", {"usage": {"cpu": "250m"}})["spec"] == {"usage": {"cpu": "250m"}}
