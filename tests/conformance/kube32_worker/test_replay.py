"""kube32's own kubelet gets what it needs in each version, and the cluster says nothing false about it."""

import asyncio
import json
from base64 import b64decode
from copy import deepcopy

import pytest

from kube32_sim.apiserver.registry import logs
from kube32_sim.client import CHECKPOINTS, DEPLOYMENTS, DEVICES, ENDPOINT_SLICES, ENDPOINTS, NODES, PODS, SERVICES
from kube32_sim.cluster.engine import Engine
from kube32_sim.cluster.python_api.operations import ClusterOperations
from tests.conformance.kube32_worker.scenario import MANIFESTS, MODULE, NODE, list_placeholders, load_recording
from tests.support.board import METRICS, send_as_board
from tests.support.wire import connected

RESOURCES = {"Deployment": DEPLOYMENTS, "Service": SERVICES, "Pod": PODS}
POD_PATH = "/api/v1/namespaces/default/pods"
NODE_PODS = f"/api/v1/pods?fieldSelector=spec.nodeName%3D{NODE}&inlineImages=omit"
MODULE_KEY = "kube32.io/wasm-base64"

only_baseline = pytest.mark.parametrize("firmware", ["baseline"])
only_releases = pytest.mark.parametrize("firmware", ["0.1", "0.2"])
only_latest = pytest.mark.parametrize("firmware", ["0.2"])
also_strict = pytest.mark.parametrize("strict", [False, True], ids=["default", "strict"])


class Worker:
    """Sends the recorded requests of one version. Each must be answered as it was then, and without a warning."""

    def __init__(self, cluster, firmware):
        self.cluster = cluster
        self.firmware = firmware

    async def replay(self, stage, replacements=(), *, select=lambda path: True):
        placeholders = list_placeholders((await self.cluster.client.list(PODS, "default")).items)
        for request in load_recording(self.firmware, placeholders | dict(replacements))[stage]:
            method, path, body = request["method"], request["path"], request["body"].encode()
            if not select(path):
                continue
            headers = {name.replace("-", "_"): value for name, value in request["headers"].items()}
            response = await send_as_board(self.cluster.port, method, path, body, **headers)
            assert response.status == request["code"], (method, path, response.body)
            assert response.header("Warning") == "", (method, path)
            await self.cluster.settle()

    async def create_pods(self):
        for manifest in MANIFESTS:
            await self.cluster.client.create(RESOURCES[manifest["kind"]], "default", deepcopy(manifest))
        await self.cluster.advance(1)

    async def run_pods(self, replacements=()):
        await self.replay("join", replacements)
        await self.create_pods()
        await self.replay("run", replacements)

    async def add_second_worker(self):
        await self.replay("join", {NODE: "spare"})

    async def run_pods_as_script(self):
        """Send the same requests, but without naming a Wasm runtime."""
        await self.run_pods({"wasm3://": "script://"})


@pytest.fixture(params=["baseline", "0.1", "0.2"])
def firmware(request):
    return request.param


@pytest.fixture
def strict():
    return False


@pytest.fixture
async def cluster(firmware, strict):
    async with Engine(nodes=0, clock="virtual", firmware=firmware, strict=strict) as running:
        yield running


@pytest.fixture
async def api(cluster):
    async with connected(cluster.port) as connection:
        yield connection


@pytest.fixture
def worker(cluster, firmware):
    return Worker(cluster, firmware)


async def list_web_pods(cluster):
    return (await cluster.client.list(PODS, "default", label_selector="app=web")).items


async def add_simulated_board(cluster):
    await cluster.client.create(
        NODES, "", {"metadata": {"name": "sim", "annotations": {"sim.kube32.io/runs-as": "generic"}}}
    )
    await cluster.advance(5)


async def drain_web(cluster, api):
    (pod,) = await list_web_pods(cluster)
    name = pod["metadata"]["name"]
    await cluster.client.patch(NODES, "", pod["spec"]["nodeName"], {"spec": {"unschedulable": True}})
    response = await api("POST", f"{POD_PATH}/{name}/eviction", {"metadata": {"name": name}})
    assert response.status == 201
    await cluster.settle()
    return name


async def create_checkpoint(cluster, action, **spec):
    (pod,) = await list_web_pods(cluster)
    checkpoint = {"metadata": {"name": "c"}, "spec": {"podName": pod["metadata"]["name"], "action": action, **spec}}
    await cluster.client.create(CHECKPOINTS, "default", checkpoint)
    await cluster.settle()
    return (await cluster.client.get(CHECKPOINTS, "default", "c"))["status"]


@also_strict
async def test_module_runs_and_its_output_is_in_the_log(cluster, api, worker):
    await worker.run_pods()
    assert (await cluster.client.get(PODS, "default", "hello"))["status"]["phase"] == "Succeeded"
    assert b"hello from Wasm\n" in (await api("GET", f"{POD_PATH}/hello/log")).body


async def test_logs_waits_for_the_upload_that_follows_the_status(cluster, worker):
    await worker.replay("join")
    await worker.create_pods()
    await worker.replay("run", select=lambda path: not path.endswith("/log"))

    reading = asyncio.create_task(ClusterOperations(cluster).logs("pod/hello"))
    await worker.replay("run", select=lambda path: path.endswith("/log"))
    assert (await reading).endswith("[kube32] container stopped (Completed)\n")


async def test_drain_replaces_a_pod_on_the_other_worker(cluster, api, worker):
    await worker.run_pods()
    await worker.add_second_worker()
    name = await drain_web(cluster, api)
    evicted = await cluster.client.get(PODS, "default", name)
    assert evicted["spec"]["nodeName"] == NODE
    assert "deletionTimestamp" in evicted["metadata"]

    await worker.replay("drain", {"<name of web>": name, "<uid of web>": evicted["metadata"]["uid"]})
    await cluster.advance(1)

    (replacement,) = await list_web_pods(cluster)
    assert replacement["metadata"]["name"] != name
    assert replacement["spec"]["nodeName"] == "spare"
    assert "kube32.io/restore-from" not in replacement["metadata"].get("annotations", {})


@only_baseline
async def test_drain_still_moves_the_pod_of_a_script(cluster, api, worker):
    await worker.run_pods_as_script()
    await add_simulated_board(cluster)
    name = await drain_web(cluster, api)
    await cluster.advance(5)

    (moved,) = await list_web_pods(cluster)
    assert moved["metadata"]["name"] == name
    assert moved["spec"]["nodeName"] == "sim"


@only_latest
@pytest.mark.parametrize("action", ["Save", "Move"])
async def test_checkpoint_of_a_real_pod_fails_and_leaves_it_running(cluster, worker, action):
    await worker.run_pods()
    await add_simulated_board(cluster)
    before = await list_web_pods(cluster)

    status = await create_checkpoint(cluster, action)
    assert status["phase"] == "Failed"
    assert "the simulator cannot take the memory of its pods" in status["message"]
    assert await list_web_pods(cluster) == before


@only_latest
async def test_simulated_pod_is_not_moved_to_a_real_worker(cluster, api, worker):
    await add_simulated_board(cluster)
    await cluster.client.create(DEPLOYMENTS, "default", deepcopy(MANIFESTS[0]))
    await cluster.advance(5)
    await worker.replay("join")

    status = await create_checkpoint(cluster, "Move")
    assert status["phase"] == "Failed"
    assert "kube32's own kubelet needs a pod's saved memory" in status["message"]

    name = await drain_web(cluster, api)
    await cluster.advance(5)
    (replacement,) = await list_web_pods(cluster)
    assert replacement["metadata"]["name"] != name
    assert replacement["spec"]["nodeName"] == NODE


async def read_annotations_as_board(cluster):
    """Return the annotations of the pod `hello` in the kubelet's list, and in the pod that it gets by name."""
    listed = (await send_as_board(cluster.port, "GET", NODE_PODS)).json()["items"]
    (in_list,) = (pod for pod in listed if pod["metadata"]["name"] == "hello")
    by_name = (await send_as_board(cluster.port, "GET", f"{POD_PATH}/hello")).json()
    return in_list["metadata"]["annotations"], by_name["metadata"]["annotations"]


@only_baseline
@also_strict
async def test_baseline_kubelet_gets_the_module_in_the_pod(cluster, api, worker):
    await worker.run_pods()
    in_list, by_name = await read_annotations_as_board(cluster)
    assert in_list[MODULE_KEY] == ""
    assert b64decode(by_name[MODULE_KEY]) == MODULE
    assert MODULE_KEY not in (await api("GET", f"{POD_PATH}/hello")).json()["metadata"]["annotations"]


@only_baseline
async def test_script_gets_only_the_digest(cluster, worker):
    await worker.run_pods_as_script()
    in_list, by_name = await read_annotations_as_board(cluster)
    assert in_list.keys() == by_name.keys() == {"kube32.io/wasm-sha256", "kube32.io/wasm-size"}


@only_releases
async def test_released_kubelet_gets_only_the_digest(cluster, worker):
    await worker.run_pods()
    in_list, by_name = await read_annotations_as_board(cluster)
    assert in_list.keys() == by_name.keys() == {"kube32.io/wasm-sha256", "kube32.io/wasm-size"}


@only_releases
async def test_unidentified_chip_gets_no_device(cluster, worker):
    await worker.replay("join")
    assert (await cluster.client.get(NODES, "", NODE))["metadata"]["labels"]["i2c.kube32.io/0x76"] == "bus-0"
    assert (await cluster.client.list(DEVICES, "default")).items == []


@only_releases
async def test_identified_chip_gets_a_device(cluster, worker):
    await worker.replay("join")
    chips = json.dumps([{"bus": 0, "address": "0x76", "chip": "BME688", "driver": "bme688"}])
    await cluster.client.patch(NODES, "", NODE, {"metadata": {"annotations": {"kube32.io/i2c-devices": chips}}})
    await cluster.settle()
    (device,) = (await cluster.client.list(DEVICES, "default")).items
    assert device["metadata"]["name"] == "bme688-bench-b0-76"


@pytest.mark.parametrize(("firmware", "port"), [("baseline", 8080), ("0.1", 7100), ("0.2", 7100)])
async def test_endpoints_have_the_pod_port_of_a_released_kubelet(cluster, worker, port):
    await worker.run_pods()
    (subset,) = (await cluster.client.get(ENDPOINTS, "default", "web"))["subsets"]
    assert subset["ports"][0]["port"] == port
    (endpoint_slice,) = (
        await cluster.client.list(ENDPOINT_SLICES, "default", label_selector="kubernetes.io/service-name=web")
    ).items
    assert endpoint_slice["ports"][0]["port"] == port


@only_latest
async def test_endpoints_keep_the_target_port_for_a_script(cluster, worker):
    await worker.run_pods_as_script()
    (subset,) = (await cluster.client.get(ENDPOINTS, "default", "web"))["subsets"]
    assert subset["ports"][0]["port"] == 8080


@only_baseline
async def test_other_clients_are_still_told_that_endpoints_are_deprecated(api):
    assert "deprecated" in (await api("GET", "/api/v1/namespaces/default/endpoints")).header("Warning")


async def test_top_does_not_call_uploaded_usage_simulated(api, worker):
    await worker.run_pods()
    response = await api("GET", f"{METRICS}/namespaces/default/pods", Kubectl_Command="kubectl top pod")
    assert response.json()["items"] != []
    assert "simulated" not in response.header("Warning")


@only_baseline
async def test_top_explains_zeros_in_an_upload_without_cpu(cluster, api, worker):
    await worker.replay("join")
    upload = {"node": NODE, "window_ms": 0, "usage": {"memory_bytes": 4096}, "pods": []}
    await send_as_board(cluster.port, "POST", f"{METRICS}/nodes/{NODE}", upload)
    response = await api("GET", f"{METRICS}/nodes", Kubectl_Command="kubectl top node")
    assert response.header("Warning").startswith('299 - "kubectl top shows less than 1Mi as 0Mi')


async def test_kubelet_is_not_blamed_for_the_log_of_a_pod_without_an_image(cluster, api, worker):
    await worker.run_pods()
    assert (await cluster.client.get(PODS, "default", "missing"))["status"]["reason"] == "ErrImagePull"
    assert (await api("GET", f"{POD_PATH}/missing/log")).header("Warning") == ""


async def is_upload_due_after_report(cluster, worker, phase, **states):
    await worker.replay("join")
    await worker.create_pods()
    container = (await cluster.client.get(PODS, "default", "hello"))["spec"]["containers"][0]["name"]
    status = {"phase": phase, "containerStatuses": [{"name": container, **states}]}
    response = await send_as_board(cluster.port, "PATCH", f"{POD_PATH}/hello/status", {"status": status})
    assert response.status == 200
    return logs.is_upload_due(cluster.registry, response.json(), container)


@only_latest
async def test_log_is_expected_of_a_module_that_has_crashed_and_waits_for_its_restart(cluster, worker):
    waiting = {"waiting": {"reason": "CrashLoopBackOff"}}
    crashed = {"terminated": {"exitCode": 134, "reason": "Error"}}
    assert await is_upload_due_after_report(cluster, worker, "Running", state=waiting, lastState=crashed)


@only_latest
async def test_no_log_is_expected_of_a_module_that_could_not_be_loaded(cluster, api, worker):
    state = {"terminated": {"exitCode": 128, "reason": "StartError"}}
    assert not await is_upload_due_after_report(cluster, worker, "Failed", state=state)
    assert (await api("GET", f"{POD_PATH}/hello/log")).header("Warning") == ""


@only_latest
async def test_refused_push_does_not_call_the_node_simulated(api, worker):
    await worker.replay("join")
    response = await api("PUT", f"/api/v1/nodes/{NODE}/proxy/storage/a.txt", b"a")
    assert response.status == 501
    assert "the simulator does not connect to node bench, whose kubelet is external" in response.json()["message"]
