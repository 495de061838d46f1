"""Module checks and the runtime's memory."""

from base64 import b64encode
from collections import Counter

import pytest

from kube32_sim.client import NODES, PODS
from tests.support import objects
from tests.support.kube32_api import CONTROL_PLANE, WORKER, also_strict, wasm_pod
from tests.support.wasm import build_module

POD_PATH = "/api/v1/namespaces/default/pods"
STORAGE = f"/api/v1/nodes/{WORKER}/proxy/storage"
strict = pytest.mark.parametrize("cluster", [True], indirect=True)


def image_pod(image, name="p", module=b"", **spec):
    annotations = {"kube32.io/wasm-base64": b64encode(module).decode()} if module else {}
    return wasm_pod(name, container={"image": image}, spec={"nodeName": WORKER, **spec}, annotations=annotations)


async def run_pod(cluster, api, pod):
    response = await api("POST", POD_PATH, pod)
    assert response.status == 201, response
    await cluster.advance(1)
    return response.header("Warning"), (await cluster.client.get(PODS, "default", pod["metadata"]["name"]))["status"]


@also_strict
@pytest.mark.parametrize(
    ("image", "remedy"), [("wasm://embedded/ecoh", "wasm://embedded/echo?"), ("wasm://sd/app", "push command")]
)
async def test_missing_module_warns_and_fails_only_in_strict_mode(cluster, api, image, remedy):
    warning, status = await run_pod(cluster, api, image_pod(image))
    assert remedy in warning
    expected = ("Failed", "ErrImagePull") if cluster.options.strict else ("Running", None)
    assert (status["phase"], status.get("reason")) == expected
    assert ("which only strict mode (--strict) simulates" in warning) == (not cluster.options.strict)


async def test_warning_about_an_invalid_module_says_that_only_strict_mode_fails_it(cluster, api):
    warning, status = await run_pod(cluster, api, image_pod("wasm://inline/a", module=b"no"))
    assert "StartError, which only strict mode (--strict) simulates" in warning
    assert status["phase"] == "Running"


@also_strict
async def test_suggested_module_runs_without_a_warning(cluster, api):
    warning, _ = await run_pod(cluster, api, image_pod("wasm://embedded/echo2"))
    assert "did you mean wasm://embedded/echo?" in warning
    warning, status = await run_pod(cluster, api, image_pod("wasm://embedded/echo", "fixed", nodeName=CONTROL_PLANE))
    assert warning == ""
    assert status["phase"] == "Running"


@strict
async def test_invalid_module_is_a_start_error_that_follows_the_restart_policy(cluster, api):
    warning, status = await run_pod(cluster, api, image_pod("wasm://inline/a", module=b"no", restartPolicy="Never"))
    terminated = status["containerStatuses"][0]["state"]["terminated"]
    assert "StartError" in warning
    assert (status["phase"], terminated["reason"], terminated["exitCode"]) == ("Failed", "StartError", 128)

    await run_pod(cluster, api, image_pod("wasm://inline/a", "again", module=b"no"))
    await cluster.advance(35)
    (container,) = (await cluster.client.get(PODS, "default", "again"))["status"]["containerStatuses"]
    assert (container["state"]["waiting"]["reason"], container["restartCount"]) == ("CrashLoopBackOff", 2)


@also_strict
async def test_pushed_module_runs_only_on_the_node_that_has_it(cluster, api):
    module = build_module()
    await api.send_request("PUT", f"{STORAGE}/images/app-v2.wasm", Transfer_Encoding="chunked")
    await api.send(b"%x\r\n%s\r\n0\r\n\r\n" % (len(module), module))
    pushed = await api.read_response()
    assert (pushed.status, pushed.json()["bytes"]) == (201, len(module))
    warning, status = await run_pod(cluster, api, image_pod("wasm://sd/app:v2"))
    assert (warning, status["phase"]) == ("", "Running")
    warning, _ = await run_pod(cluster, api, image_pod("wasm://sd/app:v2", "other", nodeName=CONTROL_PLANE))
    assert "ErrImagePull" in warning


async def test_module_warning_considers_the_boards_that_the_pod_can_run_on(cluster, api):
    async def get_warning(pod):
        return (await api("POST", f"{POD_PATH}?dryRun=All", pod)).header("Warning")

    await api("PUT", f"{STORAGE}/images/app.wasm", build_module())
    unbound = wasm_pod(container={"image": "wasm://sd/app"})
    assert f"on node {CONTROL_PLANE}, this pod fails with ErrImagePull" in await get_warning(unbound)
    unbound["spec"]["nodeSelector"] = {"kube32.io/board": "cardputer"}
    assert not await get_warning(unbound)

    await api("PUT", f"{STORAGE}/images/app.wasm", build_module(exports=[]))
    assert f"on node {WORKER}, this pod fails with StartError" in await get_warning(unbound)

    entry_point = build_module(exports=["_start"])
    assert "PSRAM" in await get_warning(image_pod("wasm://inline/a", module=entry_point))
    assert not await get_warning(image_pod("wasm://inline/a", module=entry_point, nodeName=CONTROL_PLANE))
    assert "PSRAM" not in await get_warning(image_pod("wasm://inline/a", module=entry_point, nodeName="ghost"))

    await cluster.client.create(NODES, "", objects.node("desk", capacity={"memory": "300Ki"}))
    assert not await get_warning(image_pod("wasm://sd/other", nodeName="desk"))  # Its card is unknown.


@also_strict
async def test_runtime_overhead_counts_only_in_strict_mode(cluster):
    small = {"image": "wasm://embedded/tessera-web"}  # echo does not start in 3Ki.
    for index in range(6):
        pod = wasm_pod(f"p{index}", requests={"memory": "3Ki"}, container=small, spec={"nodeName": WORKER})
        await cluster.client.create(PODS, "default", pod)
    await cluster.advance(1)
    phases = Counter(pod["status"]["phase"] for pod in (await cluster.client.list(PODS)).items)
    assert phases == ({"Running": 4, "Pending": 2} if cluster.options.strict else {"Running": 6})
