"""Module checks, node storage and the runtime's memory."""

from base64 import b64encode
from collections import Counter

import pytest

from kube32_sim import Cluster
from kube32_sim.apiserver.endpoints import node_storage
from kube32_sim.client import BLOBS, NODES, PODS
from tests.integration.controllers.kube32_api.helpers import CONTROL_PLANE, WORKER, also_strict, set_fault, wasm_pod
from tests.support import objects
from tests.support.rbac import grant_to_user, rule
from tests.support.wasm import build_module
from tests.support.wire import connected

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
    ("image", "remedy"), [("wasm://embedded/ecoh", "wasm://embedded/echo?"), ("wasm://sd/app", "kube32 push")]
)
async def test_missing_module_warns_and_fails_only_in_strict_mode(cluster, api, image, remedy):
    warning, status = await run_pod(cluster, api, image_pod(image))
    assert remedy in warning
    expected = ("Failed", "ErrImagePull") if cluster.options.strict else ("Running", None)
    assert (status["phase"], status.get("reason")) == expected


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

    entry_point = build_module(exports=["_start"])
    assert "PSRAM" in await get_warning(image_pod("wasm://inline/a", module=entry_point))
    assert not await get_warning(image_pod("wasm://inline/a", module=entry_point, nodeName=CONTROL_PLANE))

    await cluster.client.create(NODES, "", objects.node("desk", capacity={"memory": "300Ki"}))
    assert not await get_warning(image_pod("wasm://sd/other", nodeName="desk"))  # Its card is unknown.


async def test_storage_requires_permission_for_the_verb_and_the_node(tmp_path):
    (tmp_path / "tokens.csv").write_text('admin,admin,1,"system:masters"\nann,ann,2\n')
    options = {"clock": "virtual", "authorization_mode": "RBAC", "token_file": tmp_path / "tokens.csv"}
    async with Cluster(**options) as cluster, connected(cluster.port) as api:

        async def try_verbs(path):
            methods = ("PUT", "GET", "DELETE")
            return [(await api(method, path, b"x", Authorization="Bearer ann")).status for method in methods]

        assert (await api("GET", STORAGE)).status in (401, 403)
        await grant_to_user(cluster.client, "ann", rule("*", "nodes"))
        assert await try_verbs(f"{STORAGE}/a") == [403, 403, 403]
        await grant_to_user(cluster.client, "ann", rule("update", "nodes/proxy", names=WORKER))
        assert await try_verbs(f"{STORAGE}/a") == [201, 403, 403]
        other = f"{CONTROL_PLANE}/proxy/storage/a"
        assert await try_verbs(f"/api/v1/nodes/{other}") == [403, 403, 403]
        assert await try_verbs(f"{STORAGE}/../../../{other}") == [400, 403, 403]
        blobs = await api("GET", "/apis/sim.kube32.io/v1alpha1/blobs", Authorization="Bearer ann")
        assert blobs.status == 403


async def test_files_can_be_replaced_listed_and_deleted(cluster, api):
    data = bytes(range(256)) * 300
    assert (await api("PUT", f"{STORAGE}/a/b", b"old")).status == 201
    assert (await api("PUT", f"{STORAGE}/a/b", data)).status == 200
    assert (await api("GET", f"{STORAGE}/a/b")).body == data
    assert (await api("GET", f"{STORAGE}/")).json()["entries"] == [{"name": "a", "dir": True}]
    assert (await api("GET", f"{STORAGE}/a")).json()["entries"] == [{"name": "b", "size": len(data)}]
    for method, path in (("PUT", "a"), ("PUT", "a/b/c"), ("DELETE", "a")):
        assert (await api(method, f"{STORAGE}/{path}", b"x")).status == 409
    assert (await api("DELETE", f"{STORAGE}/a/b")).status == 200
    assert (await api("GET", f"{STORAGE}/a/b")).status == 404
    assert not (await cluster.client.list(BLOBS)).items


async def test_storage_rejects_bad_paths_full_disks_and_stopped_nodes(cluster, api, monkeypatch):
    for path in ("../../etc/passwd", "a/%2e%2e/b", "a%00b", "a" * 97):
        assert (await api("PUT", f"{STORAGE}/{path}", b"x")).status == 400, path
    assert (await api("PUT", "/api/v1/nodes/ghost/proxy/storage/a", b"x")).status == 404
    async with connected(cluster.port) as upload:
        await upload.send(f"PUT {STORAGE}/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: {4 << 20}\r\n\r\n".encode())
        assert "--max-request-body-bytes" in (await upload.read_response()).json()["message"]
    monkeypatch.setattr(node_storage, "MAX_TOTAL_BYTES", 4)
    assert (await api("PUT", f"{STORAGE}/a", b"12345")).status == 507
    await set_fault(cluster, WORKER, "stopped")
    assert (await api("PUT", f"{STORAGE}/a", b"x")).status == 503


@also_strict
async def test_runtime_overhead_counts_only_in_strict_mode(cluster):
    for index in range(6):
        pod = wasm_pod(f"p{index}", requests={"memory": "3Ki"}, spec={"nodeName": WORKER})
        await cluster.client.create(PODS, "default", pod)
    await cluster.advance(1)
    phases = Counter(pod["status"]["phase"] for pod in (await cluster.client.list(PODS)).items)
    assert phases == ({"Running": 4, "Pending": 2} if cluster.options.strict else {"Running": 6})
