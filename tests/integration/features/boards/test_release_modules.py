"""Test what a release's boards say about placeholder images, endless Jobs, probes and unknown devices."""

from base64 import b64encode

import pytest

from kube32_sim import Cluster
from kube32_sim.client import PODS
from kube32_sim.cluster.engine import Engine
from tests.support import objects
from tests.support.kube32_api import WORKER, wasm_pod
from tests.support.wasm import build_module

POD_PATH = "/api/v1/namespaces/default/pods"
BATCH = "/apis/batch/v1/namespaces/default"
BEHAVIORS = "/apis/sim.kube32.io/v1alpha1/containerbehaviors"
PROBE = {"httpGet": {"port": 80}, "periodSeconds": 1}
TICKER = build_module(exports=["k32_tick"])
SERVER = build_module()


def on(*option_sets):
    return pytest.mark.parametrize("cluster", option_sets, indirect=True, ids=str)


@pytest.fixture
async def cluster(request):
    async with Engine(clock="virtual", **{"firmware": "0.2", **getattr(request, "param", {})}) as cluster:
        yield cluster


def image_pod(name, image, module=b"", *, container=(), **spec):
    annotations = {"kube32.io/wasm-base64": b64encode(module).decode()} if module else {}
    return wasm_pod(name, container={"image": image, **dict(container)}, spec=spec, annotations=annotations)


def image_job(name, image, module=b""):
    return objects.job(name, image_pod("p", image, module, restartPolicy="Never"))


def probed_pod(name, module, field="readinessProbe"):
    return objects.with_kind("Pod", image_pod(name, "wasm://inline/app", module, container={field: PROBE}))


async def get_warning(api, path, body):
    response = await api("POST", path, body)
    assert response.status == 201, response
    return response.header("Warning")


async def describe(api, image, **spec):
    await api("POST", BEHAVIORS, {"metadata": {"name": "b"}, "spec": {"match": {"image": image}, **spec}})


async def get_container_status(cluster, name):
    return (await cluster.client.get(PODS, "default", name))["status"]["containerStatuses"][0]


@on({"firmware": "0.1"}, {"firmware": "0.2"}, {"strict": True})
async def test_container_image_gets_one_warning(api):
    warning = await get_warning(api, POD_PATH, image_pod("a", "nginx"))
    assert "ErrImagePull" in warning
    assert "image nginx: not found, because boards cannot pull from a registry" in warning
    assert await get_warning(api, POD_PATH, image_pod("b", "nginx")) == ""
    assert "image redis" in await get_warning(api, POD_PATH, image_pod("c", "redis"))


async def test_changed_image_of_a_pod_gets_the_warning(api):
    await api("POST", POD_PATH, image_pod("a", "wasm://embedded/echo"))
    change = [{"op": "replace", "path": "/spec/containers/0/image", "value": "nginx"}]
    response = await api("PATCH", f"{POD_PATH}/a", change, Content_Type="application/json-patch+json")
    assert "image nginx: not found" in response.header("Warning")


@pytest.mark.parametrize(("systems", "is_warned"), [(["linux"], False), (["linux", "freertos"], True)])
async def test_pod_whose_affinity_requires_linux_gets_no_warning(api, systems, is_warned):
    terms = [{"matchExpressions": [{"key": "kubernetes.io/os", "operator": "In", "values": [os]}]} for os in systems]
    affinity = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}}
    assert ("nginx" in await get_warning(api, POD_PATH, image_pod("a", "nginx", affinity=affinity))) == is_warned


async def test_dry_run_does_not_use_up_the_warning(api):
    assert "nginx" in await get_warning(api, f"{POD_PATH}?dryRun=All", image_pod("a", "nginx"))
    assert "nginx" in await get_warning(api, POD_PATH, image_pod("a", "nginx"))


@on({"firmware": "0.1"}, {"firmware": "0.2"})
async def test_job_whose_module_never_ends_gets_one_warning(api):
    assert "never completes" in await get_warning(api, f"{BATCH}/jobs", image_job("a", "wasm://embedded/echo"))
    assert await get_warning(api, f"{BATCH}/jobs", image_job("b", "wasm://embedded/echo")) == ""
    assert "never completes" in await get_warning(api, f"{BATCH}/jobs", image_job("c", "wasm://inline/a", TICKER))
    assert await get_warning(api, f"{BATCH}/jobs", image_job("d", "wasm://embedded/i2cscan")) == ""


async def test_each_inline_module_of_one_name_gets_its_own_warning(api):
    assert "never completes" in await get_warning(api, f"{BATCH}/jobs", image_job("a", "wasm://inline", TICKER))
    assert "never completes" in await get_warning(api, f"{BATCH}/jobs", image_job("b", "wasm://inline", SERVER))
    assert await get_warning(api, f"{BATCH}/jobs", image_job("c", "wasm://inline", SERVER)) == ""


async def test_cron_job_whose_module_never_ends_gets_the_warning(api):
    spec = {"schedule": "@daily", "jobTemplate": {"spec": image_job("a", "wasm://embedded/echo")["spec"]}}
    assert "never completes" in await get_warning(api, f"{BATCH}/cronjobs", {"metadata": {"name": "a"}, "spec": spec})


@on({"firmware": "baseline"})
async def test_baseline_is_quiet_about_placeholders_and_probes(api):
    assert await get_warning(api, POD_PATH, image_pod("a", "nginx")) == ""
    assert await get_warning(api, f"{BATCH}/jobs", image_job("b", "wasm://embedded/echo")) == ""
    assert "k32_handle" not in await get_warning(api, POD_PATH, probed_pod("c", TICKER))


async def test_described_container_gets_no_warning(api):
    await describe(api, "*", runs=[{"exitCode": 0}])
    assert await get_warning(api, POD_PATH, image_pod("a", "nginx")) == ""
    assert await get_warning(api, f"{BATCH}/jobs", image_job("b", "wasm://embedded/echo")) == ""


def test_local_program_gets_no_warning(caplog):
    with Cluster(clock="virtual", firmware="0.2", tls_self_signed=True) as cluster:
        cluster.run_locally(image="operator", namespace="default", command=["true"])
        for image in ("operator", "nginx"):
            template = wasm_pod(labels={"app": image}, container={"image": image})
            cluster.create(objects.with_kind("Deployment", objects.workload(image, template=template, replicas=0)))
    assert "image nginx" in caplog.text
    assert "image operator" not in caplog.text


async def test_job_with_a_module_on_a_card_gets_no_warning(api):
    await api("PUT", f"/api/v1/nodes/{WORKER}/proxy/storage/images/app.wasm", TICKER)
    template = image_pod("p", "wasm://sd/app", restartPolicy="Never", nodeSelector={"kubernetes.io/hostname": WORKER})
    assert await get_warning(api, f"{BATCH}/jobs", objects.job("a", template)) == ""


@on({"nodes": "generic=1,linux=1"})
async def test_pod_that_may_run_on_linux_gets_no_warning(api):
    assert await get_warning(api, POD_PATH, image_pod("a", "nginx")) == ""
    assert "nginx" in await get_warning(
        api, POD_PATH, image_pod("b", "nginx", nodeSelector={"kube32.io/board": "generic"})
    )


async def test_module_that_a_node_lists_gets_no_warning(api):
    node = {"metadata": {"name": "custom"}, "status": {"images": [{"names": ["embedded/mine"]}]}}
    await api("POST", "/api/v1/nodes", node)
    assert await get_warning(api, POD_PATH, image_pod("a", "wasm://embedded/mine")) == ""
    assert "stays Pending" in await get_warning(api, POD_PATH, image_pod("b", "embedded/other"))


async def test_probe_of_a_module_without_a_handler_gets_a_warning_and_succeeds(cluster, api):
    assert "does not export k32_handle" in await get_warning(api, POD_PATH, probed_pod("ticker", TICKER))
    assert await get_warning(api, POD_PATH, probed_pod("server", SERVER)) == ""
    assert await get_warning(api, POD_PATH, image_pod("unprobed", "wasm://inline/app", TICKER)) == ""
    await cluster.advance(5)
    assert (await get_container_status(cluster, "ticker"))["ready"]


@on({"strict": True})
async def test_probe_of_a_module_without_a_handler_fails_in_strict_mode(cluster, api):
    for pod in (
        probed_pod("ticker", TICKER),
        probed_pod("server", SERVER),
        probed_pod("killed", TICKER, "livenessProbe"),
    ):
        await api("POST", POD_PATH, pod)
    await cluster.advance(8)
    assert not (await get_container_status(cluster, "ticker"))["ready"]
    assert (await get_container_status(cluster, "server"))["ready"]
    assert (await get_container_status(cluster, "killed"))["lastState"]["terminated"]["reason"] == "LivenessProbeFailed"


@on({"strict": False}, {"strict": True})
async def test_behavior_decides_the_probe_of_a_module_without_a_handler(cluster, api):
    await describe(api, "*", probes={"readiness": True})
    assert await get_warning(api, POD_PATH, probed_pod("ticker", TICKER)) == ""
    await cluster.advance(5)
    assert (await get_container_status(cluster, "ticker"))["ready"]


def test_probe_keeps_failing_in_a_copy():
    with Cluster(clock="virtual", firmware="0.2", strict=True) as cluster:
        cluster.create(probed_pod("ticker", TICKER))
        cluster.advance(5)
        with cluster.copy() as copy:
            copy.advance(60)
            assert not copy.get("pod/ticker")["status"]["containerStatuses"][0]["ready"]


@on({"firmware": "baseline"}, {"firmware": "0.1"}, {"firmware": "0.2"})
async def test_misspelled_device_gets_a_warning(api):
    misspelled = await get_warning(api, POD_PATH, wasm_pod("a", requests={"hardware.kube32.io/display": "1"}))
    assert "did you mean hardware.kube32.io/tft-display?" in misspelled
    unknown = await get_warning(api, POD_PATH, wasm_pod("b", requests={"hardware.kube32.io/wifi": "1"}))
    assert "the devices are sd, ipc," in unknown
    assert await get_warning(api, POD_PATH, wasm_pod("c", requests={"hardware.kube32.io/keyboard": "1"})) == ""


async def test_device_that_a_node_offers_gets_no_warning(api):
    node = {"metadata": {"name": "custom"}, "status": {"capacity": {"hardware.kube32.io/laser": "1"}}}
    await api("POST", "/api/v1/nodes", node)
    assert await get_warning(api, POD_PATH, wasm_pod(requests={"hardware.kube32.io/laser": "1"})) == ""


@on({"strict": True})
async def test_bound_pod_with_another_digest_than_the_embedded_module_fails(cluster, api):
    await api("POST", POD_PATH, image_pod("p", f"embedded/echo@sha256:{'0' * 64}", nodeName=WORKER))
    await cluster.advance(2)
    assert (await cluster.client.get(PODS, "default", "p"))["status"]["reason"] == "ErrImagePull"
