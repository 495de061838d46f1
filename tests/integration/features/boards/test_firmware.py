"""Test the rules of `--firmware 0.1`. The figures are those of kube32's source and documentation."""

from base64 import b64encode
from collections import Counter

import pytest

from kube32_sim.client import DEPLOYMENTS, EVENTS, NODES, PODS, Resource
from kube32_sim.cluster.engine import Engine
from tests.support import objects
from tests.support.kube32_api import CONTROL_PLANE, WORKER, also_strict, wasm_pod
from tests.support.wire import connected

NODE_PATH = "/api/v1/nodes"
POD_PATH = "/api/v1/namespaces/default/pods"
MERGE = "application/merge-patch+json"
MEMORY_FREE = "kube32.io/memory-free"
MANDELBROT = {"kube32.io/wasm-base64": b64encode(bytes(10_000)).decode(), "kube32.io/wasm-stack": "1Ki"}
"""The annotations of a module with the size and stack of kube32's mandelbrot, whose overhead it gives as 43Ki."""


@pytest.fixture
async def cluster(request):
    async with Engine(clock="virtual", firmware="0.1", strict=getattr(request, "param", False)) as cluster:
        yield cluster


def inline_pod(name="p", *, annotations=MANDELBROT, **fields):
    return wasm_pod(name, container={"image": "wasm://inline/app"}, annotations=annotations, **fields)


def joined_node(**resources):
    return objects.node("joined", capacity=resources, allocatable=resources)


async def create_pods(cluster, count, memory="", **spec):
    for index in range(count):
        pod = objects.pod(f"p{index:03}", requests={"memory": memory} if memory else None, spec=spec)
        await cluster.client.create(PODS, "default", pod)


async def count_states(cluster):
    """Count the pods by the scheduler's message, or else by their reason or phase."""
    statuses = [pod["status"] for pod in (await cluster.client.list(PODS)).items]
    return Counter(
        next((item["message"] for item in status.get("conditions", ()) if item.get("reason") == "Unschedulable"), None)
        or status.get("reason", status["phase"])
        for status in statuses
    )


async def count_bound_pods(cluster):
    return sum("nodeName" in pod["spec"] for pod in (await cluster.client.list(PODS)).items)


async def test_a_coreboard_runs_64_small_pods():
    async with Engine(clock="virtual", firmware="0.1", nodes="s31-coreboard=1") as cluster:
        await create_pods(cluster, 65, "8Ki")
        await cluster.advance(3)
        assert await count_states(cluster) == {"Running": 64, "0/1 nodes are available: 1 Too many pods.": 1}

        await cluster.client.delete(PODS, "default", "p000")
        await cluster.advance(3)
        assert await count_states(cluster) == {"Running": 64}


async def test_the_kubelet_fails_a_65th_pod_and_counts_those_that_wait(cluster):
    await create_pods(cluster, 65, "8Ki", nodeName=WORKER)
    await cluster.advance(11)
    assert await count_states(cluster) == {"Running": 10, "Pending": 54, "OutOfpods": 1}


@pytest.mark.parametrize(("firmware", "expected"), [("baseline", 5), ("0.1", 1)])
async def test_pods_without_a_request_on_a_joined_node_with_80ki(firmware, expected):
    async with Engine(clock="virtual", firmware=firmware, nodes=0) as cluster:
        await cluster.client.create(NODES, "", joined_node(memory="80Ki"))
        await create_pods(cluster, 6)
        assert await count_bound_pods(cluster) == expected


async def test_running_pods_are_subtracted_from_a_joined_node_without_the_annotation():
    async with Engine(clock="virtual", firmware="0.1", nodes=0) as cluster:
        node = joined_node(memory="80Ki")
        await cluster.client.create(NODES, "", node)
        await create_pods(cluster, 1)
        await cluster.client.patch(PODS, "default", "p000", {"status": {"phase": "Running"}}, subresource="status")
        await cluster.client.patch(NODES, "", "joined", {"metadata": {"labels": {"reported": "again"}}})
        await cluster.client.create(PODS, "default", objects.pod("second"))
        assert await count_bound_pods(cluster) == 1


@pytest.mark.parametrize(
    ("firmware", "limit", "expected"), [("0.1", {"pods": "2"}, 2), ("0.1", {}, 66), ("baseline", {"pods": "2"}, 66)]
)
async def test_the_scheduler_takes_the_pod_limit_from_the_node(firmware, limit, expected):
    async with Engine(clock="virtual", firmware=firmware, nodes=0) as cluster:
        await cluster.client.create(NODES, "", joined_node(memory="1Mi", **limit))
        await create_pods(cluster, 66, "1Ki")
        assert await count_bound_pods(cluster) == expected


async def test_the_pod_limit_is_checked_after_the_selector_and_before_memory():
    async with Engine(clock="virtual", firmware="0.1", nodes=0) as cluster:
        await cluster.client.create(NODES, "", joined_node(memory="80Ki", pods="1"))
        await create_pods(cluster, 2)
        await cluster.client.create(PODS, "default", objects.pod("picky", spec={"nodeSelector": {"a": "b"}}))
        assert await count_states(cluster) == {
            "Pending": 1,
            "0/1 nodes are available: 1 Too many pods.": 1,
            "0/1 nodes are available: 1 node(s) didn't match Pod's node affinity/selector.": 1,
        }


@pytest.mark.parametrize(
    ("firmware", "expected"),
    [
        ("baseline", {"cardputer": "107Ki", "atoms3-lite": "107Ki", "generic": "1540Ki", "esp32-c3": "224Ki"}),
        ("0.1", {"cardputer": "80Ki", "atoms3-lite": "80Ki", "generic": "1540Ki", "esp32-c3": "224Ki"}),
    ],
)
async def test_only_kube32s_boards_without_psram_change_their_size(firmware, expected):
    nodes = "generic=1,cardputer=1,atoms3-lite=1,esp32-c3=1"
    async with Engine(clock="virtual", firmware=firmware, nodes=nodes) as cluster:
        boards = (await cluster.client.list(NODES)).items
    sizes = {node["metadata"]["labels"]["kube32.io/board"]: node["status"]["allocatable"]["memory"] for node in boards}
    assert sizes == expected


@pytest.mark.parametrize(("firmware", "version", "pods"), [(None, "0.0.0", None), ("0.1", "0.1.0", "64")])
async def test_boards_report_their_version_and_pod_limit(firmware, version, pods):
    async with Engine(clock="virtual", firmware=firmware) as cluster:
        node = await cluster.client.get(NODES, "", WORKER)
    assert node["metadata"]["annotations"]["kube32.io/firmware-version"] == version
    assert node["status"]["capacity"].get("pods") == pods
    assert node["status"]["allocatable"].get("pods") == pods


@also_strict
async def test_memory_stays_constant_and_an_annotation_has_what_is_free(cluster):
    pod = wasm_pod(requests={"esp32.io/gpio": "2"}, spec={"nodeName": CONTROL_PLANE})
    await cluster.client.create(PODS, "default", pod)
    await cluster.advance(3)
    node = await cluster.client.get(NODES, "", CONTROL_PLANE)
    assert node["status"]["allocatable"]["memory"] == "1540Ki"
    assert node["status"]["allocatable"]["esp.io/psram"] == "1540Ki"
    assert node["status"]["allocatable"]["esp32.io/gpio"] == "31"
    assert node["metadata"]["annotations"][MEMORY_FREE] == "1513Ki", "the pod takes 16Ki and 11Ki, also with --strict"

    await cluster.client.delete(PODS, "default", "p")
    await cluster.advance(3)
    assert (await cluster.client.get(NODES, "", CONTROL_PLANE))["metadata"]["annotations"][MEMORY_FREE] == "1540Ki"


async def test_a_board_restores_its_annotation(cluster):
    await cluster.client.patch(NODES, "", WORKER, {"metadata": {"annotations": {MEMORY_FREE: None}}})
    await cluster.advance(11)
    assert (await cluster.client.get(NODES, "", WORKER))["metadata"]["annotations"][MEMORY_FREE] == "80Ki"


@also_strict
async def test_overhead_depends_on_the_module(cluster, api):
    default_stack = {**MANDELBROT, "kube32.io/wasm-stack": "511"}
    two_containers = [objects.container(name=name, image="wasm://embedded/echo") for name in "ab"]
    pods = {
        "mandelbrot": inline_pod(),
        "stack of 4Ki": inline_pod(annotations=default_stack),
        "stack of 16Ki": inline_pod(annotations=default_stack, requests={"memory": "65Ki"}),
        "stack of 16Ki for PSRAM": inline_pod(annotations=default_stack, requests={"esp32.io/psram": "65Ki"}),
        "embedded": wasm_pod(annotations=MANDELBROT),
        "two containers": wasm_pod(spec={"containers": two_containers}),
        "card": wasm_pod(container={"image": "wasm://sd/app"}, annotations=MANDELBROT),
        "sent for an embedded module": wasm_pod(spec={"overhead": {"memory": "1Ki", "cpu": "1"}}),
        "sent for an unknown image": objects.pod("p", spec={"overhead": {"memory": "1Ki"}}),
    }
    created = {name: (await api("POST", f"{POD_PATH}?dryRun=All", pod)).json() for name, pod in pods.items()}
    assert {name: pod["spec"].get("overhead") for name, pod in created.items()} == {
        "mandelbrot": {"memory": "43Ki"},
        "stack of 4Ki": {"memory": "46Ki"},
        "stack of 16Ki": {"memory": "58Ki"},
        "stack of 16Ki for PSRAM": {"memory": "58Ki"},
        "embedded": {"memory": "12Ki"},
        "two containers": {"memory": "22Ki"},
        "card": None,
        "sent for an embedded module": {"memory": "11Ki"},
        "sent for an unknown image": None,
    }


async def test_the_pods_of_a_workload_get_overhead_and_the_scheduler_counts_it(cluster):
    template = inline_pod("", labels={"app": "d"}, spec={"nodeSelector": {"kube32.io/board": "cardputer"}})
    await cluster.client.create(DEPLOYMENTS, "default", objects.deployment("d", 2, template=template))
    await cluster.advance(3)
    pods = (await cluster.client.list(PODS)).items
    assert [pod["spec"]["overhead"] for pod in pods] == [{"memory": "43Ki"}, {"memory": "43Ki"}]
    assert await count_bound_pods(cluster) == 1


async def test_a_template_that_no_board_can_hold_with_its_overhead_gets_a_warning(cluster, api):
    template = wasm_pod("", labels={"app": "d"}, requests={"memory": "1530Ki"})
    response = await api(
        "POST", "/apis/apps/v1/namespaces/default/deployments", objects.deployment("d", template=template)
    )
    assert "of 1530Ki plus 11Ki of overhead is more than any board has (largest: 1540Ki)" in response.header("Warning")


@pytest.mark.parametrize(
    ("resources", "spec", "expected"),
    [
        ({}, {"nodeSelector": {"kube32.io/board": "cardputer"}}, "107Ki of memory: the default request of 64Ki"),
        ({"requests": {"memory": "2Mi"}}, {}, "2091Ki of memory: a request of 2Mi"),
        (
            {"requests": {"memory": "1Ki"}, "limits": {"memory": "40Ki"}},
            {"nodeName": WORKER},
            "83Ki of memory: a limit of 40Ki",
        ),
    ],
)
async def test_why_shows_the_request_and_overhead_of_a_pod_that_does_not_fit(cluster, resources, spec, expected):
    container = {"image": "wasm://inline/app", "resources": resources}
    await cluster.client.create(PODS, "default", wasm_pod(container=container, annotations=MANDELBROT, spec=spec))
    await cluster.advance(1)
    explanations = Resource("sim.kube32.io", "v1alpha1", "explanations")
    explanation = await cluster.client.create(explanations, "", {"spec": {"pod": {"name": "p"}}})
    assert f"the pod needs {expected} plus 43Ki of overhead for the Wasm runtime" in explanation["status"]["problems"]


@pytest.mark.parametrize(("firmware", "expected"), [("baseline", 1), ("0.1", 0)])
async def test_a_released_board_that_joins_a_baseline_server_gets_one_event(firmware, expected):
    async with Engine(clock="virtual", firmware=firmware) as cluster, connected(cluster.port) as api:
        await api("POST", NODE_PATH, objects.node("joined", metadata={"annotations": {MEMORY_FREE: "80Ki"}}))
        await api("PATCH", f"{NODE_PATH}/joined", {"metadata": {"annotations": {MEMORY_FREE: "16Ki"}}})
        await cluster.advance(1)
        events = (await cluster.client.list(EVENTS)).items
    advice = [(event["type"], event["count"]) for event in events if "--firmware 0.1" in event["message"]]
    assert advice == [("Warning", 1)] * expected


@pytest.mark.parametrize(
    ("resource", "is_known"),
    [
        ("esp32.io/gpoi", False),
        ("esp.io/spi", False),
        ("esp.io/gpio", True),
        ("esp32.io/gpio-4", True),
        ("a.io/b", True),
    ],
)
async def test_a_misspelled_resource_gets_a_warning(api, resource, is_known):
    response = await api("POST", POD_PATH, wasm_pod(container={"resources": {"limits": {resource: "1"}}}))
    assert response.status == 201
    assert (f"boards ignore the unknown resource {resource};" in response.header("Warning")) != is_known


@pytest.mark.parametrize(
    ("address", "bus", "is_valid"), [("0x77", "bus-0", True), ("0x77", "bus0", False), ("77", "bus-0", False)]
)
async def test_a_misspelled_sensor_label_gets_a_warning(api, address, bus, is_valid):
    patch = {"metadata": {"labels": {f"i2c.kube32.io/{address}": bus}}}
    response = await api("PATCH", f"{NODE_PATH}/{WORKER}", patch, Content_Type=MERGE)
    assert ("attaches no sensor" in response.header("Warning")) != is_valid


@also_strict
async def test_unsimulated_annotations_get_a_warning_when_they_are_set(cluster, api):
    annotations = {
        "kube32.io/prefer-nodes": "a",
        "kube32.io/blobs": "weights",
        "kube32.io/placement": "fastest",
        "kube32.io/checkpoint-interval": "30s",
        "kube32.io/migration": "Auto",
    }
    for name, value in annotations.items():
        response = await api("POST", f"{POD_PATH}?dryRun=All", wasm_pod(annotations={name: value}))
        assert f"metadata.annotations[{name}] is not simulated" in response.header("Warning")

    template = wasm_pod("", labels={"app": "d"}, annotations={"kube32.io/migration": "Auto"})
    response = await api(
        "POST", "/apis/apps/v1/namespaces/default/deployments", objects.deployment("d", template=template)
    )
    assert "spec.template.metadata.annotations[kube32.io/migration]" in response.header("Warning")

    response = await api("POST", POD_PATH, wasm_pod(annotations={"kube32.io/migration": "Never"}))
    assert response.header("Warning") == ""
    response = await api(
        "PATCH", f"{POD_PATH}/p", {"metadata": {"annotations": {"kube32.io/migration": "Auto"}}}, Content_Type=MERGE
    )
    assert "is not simulated" in response.header("Warning")
    response = await api("PATCH", f"{POD_PATH}/p", {"metadata": {"labels": {"a": "b"}}}, Content_Type=MERGE)
    assert response.header("Warning") == ""


async def test_usage_includes_the_default_request_and_the_overhead(cluster, api):
    await cluster.client.create(
        PODS, "default", wasm_pod(container={"resources": {}}, spec={"nodeName": CONTROL_PLANE})
    )
    await cluster.advance(1)
    metrics = (await api("GET", f"/apis/metrics.k8s.io/v1beta1/nodes/{CONTROL_PLANE}")).json()
    assert metrics["usage"]["memory"] == "75Ki"


async def test_a_joined_board_with_constant_memory_gets_no_warning(cluster, api):
    node = joined_node(memory="300Ki")
    await api("POST", NODE_PATH, node)
    await create_pods(cluster, 1, nodeName="joined")
    await cluster.client.patch(PODS, "default", "p000", {"status": {"phase": "Running"}}, subresource="status")
    response = await api("PATCH", f"{NODE_PATH}/joined", {"status": node["status"]})
    assert response.status == 200
    assert response.header("Warning") == ""
