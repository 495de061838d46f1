"""Test the warnings that only `--strict` gives."""

from base64 import b64encode

import pytest

from kube32_sim import Cluster
from kube32_sim.cluster.engine import Engine
from tests.support import objects
from tests.support.kube32_api import WORKER, wasm_pod
from tests.support.servers import CLONE
from tests.support.wasm import build_module

PREVIEWS = "/apis/sim.kube32.io/v1alpha1/schedulingpreviews"
NODE = f"/api/v1/nodes/{WORKER}"
without_strict = pytest.mark.parametrize("cluster", [False], indirect=True)


@pytest.fixture
async def cluster(request):
    async with Engine(clock="virtual", firmware="0.1", strict=getattr(request, "param", True)) as cluster:
        yield cluster


def echo_workload(kind, name, **spec):
    return objects.with_kind(kind, objects.workload(name, template=wasm_pod(labels={"app": name}), **spec))


def module_job(name, image="wasm://inline/app", module=b"", **spec):
    annotations = {"kube32.io/wasm-base64": b64encode(module).decode()} if module else {}
    template = wasm_pod(container={"image": image}, spec={"restartPolicy": "Never", **spec}, annotations=annotations)
    return objects.with_kind("Job", objects.job(name, template))


MISTAKES = [
    (echo_workload("Deployment", "a"), "spec.replicas: kube32 sets no default, so on a real board, `kubectl describe`"),
    (echo_workload("DaemonSet", "b"), "spec.updateStrategy.type: kube32 before 0.2 sets no default, so "),
    (echo_workload("DaemonSet", "c", updateStrategy={"rollingUpdate": {"maxUnavailable": 2}}), "spec.updateStrategy"),
    (objects.manifest("Secret", "d", stringData={"key": "value"}), "stringData"),
    (objects.manifest("Service", "h", spec={"selector": {"app": "a"}, "ports": [{"port": 80}]}), "name the port"),
    (module_job("e", "wasm://embedded/echo"), "echo: the module has no entry point"),
    (module_job("f", module=build_module()), "app: the module has no entry point"),
    (module_job("g", module=build_module(["env.k32_log", "env.k32_need"], ["main"])), "imports k32_need, which"),
]


async def create_and_get_warning(api, obj):
    prefix = "api" if obj["apiVersion"] == "v1" else "apis"
    response = await api("POST", f"/{prefix}/{obj['apiVersion']}/namespaces/default/{obj['kind'].lower()}s", obj)
    assert response.status == 201, response
    return response.header("Warning")


async def test_manifest_that_behaves_differently_on_a_board_gets_a_warning(api):
    for obj, text in MISTAKES:
        assert text in await create_and_get_warning(api, obj)


@without_strict
async def test_manifests_get_no_warning_without_strict(api):
    for obj, text in MISTAKES:
        if "no entry point" not in text:  # A release warns about that in either mode.
            assert await create_and_get_warning(api, obj) == ""


@without_strict
async def test_strict_preview_shows_the_warnings(api):
    response = await api("POST", PREVIEWS, {"spec": {"strict": True, "objects": [obj for obj, _ in MISTAKES]}})
    for _, text in MISTAKES:
        assert text in "\n".join(response.json()["status"]["warnings"])


async def test_corrected_manifests_get_no_warning(api):
    for obj in (
        echo_workload("Deployment", "a", replicas=0),
        echo_workload("DaemonSet", "b", updateStrategy={"type": "RollingUpdate"}),
        objects.manifest("Secret", "c", data={"key": "dg=="}),
        objects.manifest("Service", "named", spec={"selector": {"app": "a"}, "ports": [{"name": "http", "port": 80}]}),
        objects.manifest("Service", "without-endpoints", spec={"ports": [{"port": 80}]}),
        module_job("d", "wasm://embedded/i2cscan"),
        module_job("e", module=build_module(["env.k32_log"], ["main"])),
    ):
        assert await create_and_get_warning(api, obj) == ""


async def test_patch_gets_a_warning_only_if_it_removes_replicas(api):
    await create_and_get_warning(api, echo_workload("Deployment", "a", replicas=0))
    path = "/apis/apps/v1/namespaces/default/deployments/a"
    assert (await api.merge_patch(path, {"metadata": {"labels": {"a": "b"}}})).header("Warning") == ""
    assert "spec.replicas" in (await api.merge_patch(path, {"spec": {"replicas": None}})).header("Warning")


async def test_module_on_a_card_gets_the_warnings_too(api):
    await api("PUT", f"{NODE}/proxy/storage/images/app.wasm", build_module(["env.k32_led_set"]))
    warning = await create_and_get_warning(api, module_job("a", "wasm://sd/app"))
    assert "k32_led_set" in warning
    assert "no entry point" in warning


async def test_node_status_gets_a_warning_only_for_a_partial_put(api):
    node = (await api("GET", NODE)).json()
    partial = {"metadata": {"name": WORKER}, "status": node["status"]}
    assert (await api("PUT", f"{NODE}/status", node)).header("Warning") == ""
    assert (await api.merge_patch(f"{NODE}/status", partial)).header("Warning") == ""
    assert "replaces the whole Node" in (await api("PUT", f"{NODE}/status", partial)).header("Warning")


@pytest.mark.parametrize("body", [{}, {"metadata": {}}])
async def test_put_of_a_node_status_without_metadata_gets_the_warning_and_keeps_the_metadata(api, body):
    node = (await api("GET", NODE)).json()
    response = await api("PUT", f"{NODE}/status", body | {"status": node["status"]})
    assert "replaces the whole Node" in response.header("Warning")
    assert response.json()["metadata"]["uid"] == node["metadata"]["uid"]
    assert response.json()["metadata"]["labels"] == node["metadata"]["labels"]


@pytest.mark.parametrize("path", ["manifests", "examples/agent.yaml"])
def test_shipped_manifests_get_no_warning(path, caplog):
    with Cluster(clock="virtual", firmware="0.1", strict=True) as cluster:
        cluster.apply(CLONE / path)
        cluster.advance(30)
        phases = {pod["status"]["phase"] for pod in cluster.list("pods", fields="metadata.name!=oversized-pod")}
    assert phases <= {"Running", "Succeeded"}
    assert [text for text in caplog.messages if "oversized-pod" not in text] == []


def test_fixture_reports_the_warnings(caplog):
    with Cluster(clock="virtual", strict=True) as cluster:
        cluster.apply([obj for obj, _ in MISTAKES])
    for _, text in MISTAKES:
        assert text in caplog.text
