"""Inline Wasm modules are stored by digest."""

import json
import re
from base64 import b64encode, encodebytes, urlsafe_b64encode
from hashlib import sha256

import pytest

from kube32_sim.client import BLOBS, DEPLOYMENTS, PODS
from kube32_sim.cluster.engine import Engine
from kube32_sim.options import CommandError
from tests.support import objects
from tests.support.apiserver import list_names
from tests.support.kube32_api import GROUP, WORKER, also_strict, read_manifest, wasm_pod
from tests.support.snapshots import load_objects, save_all
from tests.support.wire import connected

BASE64, LAST_APPLIED = "kube32.io/wasm-base64", "kubectl.kubernetes.io/last-applied-configuration"
POD_PATH, DEPLOYMENT_PATH = "/api/v1/namespaces/default/pods", "/apis/apps/v1/namespaces/default/deployments"
RMT_TX = "kube32.io/rmt-tx"
MODULE = bytes(range(256))
MERGE = {"Content_Type": "application/strategic-merge-patch+json"}


@pytest.fixture
async def cluster(request):
    """The two reference boards on a virtual clock. An indirect parameter sets `strict`."""
    async with Engine(clock="virtual", strict=getattr(request, "param", False)) as cluster:
        yield cluster


def digest(module):
    return sha256(module).hexdigest()


def inline(module):
    return {BASE64: b64encode(module).decode()}


def reference(module):
    return {"kube32.io/wasm-sha256": digest(module), "kube32.io/wasm-size": str(len(module))}


def wasm_deployment(module, name="web", replicas=1):
    template = wasm_pod("", labels={"app": name}, annotations=inline(module))
    return objects.deployment_manifest(name, replicas, template=template)


async def download(cluster, module):
    async with connected(cluster.port) as api:
        return (await api("GET", f"{GROUP}/images/{digest(module)}")).body


@also_strict
async def test_inline_module_manifest_runs_and_is_served_by_digest(cluster, api):
    expected = "136014c31fbcf3ccdba4b7ace2c8bbfd6833e3f9e72edec06c96ba40ecd00525"
    assert (await api("GET", f"{GROUP}/images/{expected}")).status == 404
    await api("POST", POD_PATH, read_manifest("08-inline-module.yaml"))
    await cluster.advance(5)
    (pod,) = (await api("GET", "/api/v1/pods?inlineImages=omit")).json()["items"]
    assert pod["metadata"]["annotations"] == {"kube32.io/wasm-sha256": expected, "kube32.io/wasm-size": "41"}
    assert pod["status"]["phase"] == "Running"
    image = await api("GET", f"{GROUP}/images/{expected}")
    assert (image.header("content-type"), digest(image.body)) == ("application/wasm", expected)


@also_strict
async def test_client_side_apply_of_large_module_is_idempotent(cluster, api):
    module = MODULE * 1200
    body = wasm_deployment(module)
    body["metadata"]["annotations"] = {LAST_APPLIED: json.dumps(body)}
    assert (await api("POST", DEPLOYMENT_PATH, body)).status == 201
    await cluster.advance(5)
    before = (await api("GET", f"{DEPLOYMENT_PATH}/web")).json()
    applied = json.loads(before["metadata"]["annotations"][LAST_APPLIED])
    assert applied["spec"]["template"]["metadata"]["annotations"] == {BASE64: f"sha256:{digest(module)}"}
    for patch in (body, applied):
        assert (await api("PATCH", f"{DEPLOYMENT_PATH}/web", patch, **MERGE)).json() == before
    (pod,) = (await cluster.client.list(PODS)).items
    assert pod["metadata"]["annotations"] == reference(module)
    assert await download(cluster, module) == module


async def test_server_side_apply_stores_modules_and_is_idempotent(cluster, api):
    path, media = f"{DEPLOYMENT_PATH}/web?fieldManager=test", "application/apply-patch+yaml"
    for module in (MODULE, b"second"):
        first = (await api("PATCH", path, wasm_deployment(module), Content_Type=media)).json()
        assert first["spec"]["template"]["metadata"]["annotations"] == reference(module)
        assert await download(cluster, module) == module
    assert (await api("PATCH", path, wasm_deployment(module), Content_Type=media)).json() == first


async def test_wrapped_unpadded_and_url_safe_base64_is_accepted(api):
    for text in (encodebytes(MODULE), urlsafe_b64encode(MODULE).rstrip(b"=")):
        pod = (await api("POST", f"{POD_PATH}?dryRun=All", wasm_pod(annotations={BASE64: text.decode()}))).json()
        assert pod["metadata"]["annotations"] == reference(MODULE)


async def test_invalid_module_error_names_the_annotation(cluster, api):
    invalid = dict.fromkeys(
        ("not base64!", "not-base64", "é", "==", "AA=A", "sha256:firmware", f"sha256:{'0' * 64}"), 422
    )
    for text, code in (invalid | {"A" * 1_600_000: 413}).items():
        status = (await api("POST", POD_PATH, wasm_pod(annotations={BASE64: text}))).json()
        assert status["code"] == code
        assert f"metadata.annotations[{BASE64}]" in status["message"]
    assert await list_names(cluster, BLOBS) == await list_names(cluster, PODS) == []


@also_strict
async def test_status_write_cannot_set_malformed_annotations(cluster, api):
    await api("POST", POD_PATH, wasm_pod())
    for name in (BASE64, RMT_TX):
        status = (await api("PATCH", f"{POD_PATH}/p/status", {"metadata": {"annotations": {name: "!"}}})).json()
        assert status.get("code") == 422
        assert f"metadata.annotations[{name}]" in status["message"]
    assert not (await api("GET", f"{POD_PATH}/p")).json()["metadata"].get("annotations")


@also_strict
async def test_workload_status_write_cannot_set_a_module(api):
    await api("POST", DEPLOYMENT_PATH, wasm_deployment(MODULE))
    patch = {"metadata": {"annotations": {BASE64: "!"}}}
    status = (await api("PATCH", f"{DEPLOYMENT_PATH}/web/status", patch, **MERGE)).json()
    assert (status.get("code"), f"metadata.annotations[{BASE64}]" in status["message"]) == (422, True)
    assert BASE64 not in (await api("GET", f"{DEPLOYMENT_PATH}/web")).json()["metadata"].get("annotations", {})


@pytest.mark.parametrize("path", [f"{POD_PATH}/p/binding", "/api/v1/namespaces/default/bindings"])
async def test_binding_cannot_set_malformed_annotations(api, path):
    async def bind(annotations):
        binding = {"metadata": {"name": "p", "annotations": annotations}, "target": {"name": WORKER}}
        return (await api("POST", path, binding)).json()

    await api("POST", POD_PATH, wasm_pod(spec={"nodeSelector": {"no": "node"}}))
    for name in (BASE64, RMT_TX):
        status = await bind({name: "!"})
        assert (status["code"], f"metadata.annotations[{name}]" in status.get("message", "")) == (422, True)
    assert (await bind({RMT_TX: "pin=2"}))["code"] == 201
    assert (await api("GET", f"{POD_PATH}/p")).json()["metadata"]["annotations"] == {RMT_TX: "pin=2"}


async def test_pod_template_and_replication_controller_reject_invalid_base64(api):
    template = wasm_pod("", labels={"app": "a"}, annotations={BASE64: "!"})
    for plural, fields in (
        ("podtemplates", {"template": template}),
        ("replicationcontrollers", {"spec": {"template": template}}),
    ):
        response = await api("POST", f"/api/v1/namespaces/default/{plural}", {"metadata": {"name": "a"}, **fields})
        assert response.status == 422
        assert f"template.metadata.annotations[{BASE64}]" in response.json()["message"]


@pytest.mark.parametrize("name", [BASE64, RMT_TX])
async def test_malformed_annotation_in_snapshot_is_reported_and_does_not_block_updates(cluster, name):
    pod = objects.with_kind("Pod", wasm_pod(namespace="default", annotations={name: "!"}))
    message = f"Pod default/p: metadata.annotations[{name}]: Invalid value"
    with pytest.raises(CommandError, match=re.escape(message)):
        await load_objects(cluster, [pod], strict=True)
    assert await list_names(cluster, PODS) == []
    assert any(message in note for note in (await load_objects(cluster, [pod])).notes)
    await cluster.client.patch(PODS, "default", "p", {"metadata": {"labels": {"a": "b"}}})


async def test_dry_runs_and_rejected_writes_store_no_module(cluster, api):
    await api("POST", POD_PATH, wasm_pod())
    module = {"annotations": inline(MODULE)}
    responses = [
        await api("POST", f"{POD_PATH}?dryRun=All", wasm_pod("q", **module)),
        await api("POST", POD_PATH, wasm_pod("p", **module)),
        await api("POST", POD_PATH, wasm_pod("Q", **module)),
        await api("PATCH", f"{POD_PATH}/p?dryRun=All", {"metadata": module}, **MERGE),
        await api("PATCH", f"{POD_PATH}/p", {"metadata": {**module, "labels": {"?": ""}}}, **MERGE),
    ]
    assert [response.status for response in responses] == [201, 409, 422, 200, 422]
    assert await list_names(cluster, BLOBS) == []


async def test_strict_store_counts_each_referenced_module_once():
    first, second = inline(MODULE * 1200), inline(MODULE * 1000)
    async with Engine(clock="virtual", strict=True, nodes=0) as cluster, connected(cluster.port) as api:
        for name, module, code in (("a", first, 201), ("b", first, 201), ("c", second, 500)):
            assert (await api("POST", POD_PATH, wasm_pod(name, annotations=module))).status == code
        assert len(await list_names(cluster, BLOBS)) == 1
        for name in "ab":
            await api("DELETE", f"{POD_PATH}/{name}")
        assert (await api("POST", POD_PATH, wasm_pod(annotations=second))).status == 201


async def test_only_referenced_and_recent_modules_are_retained(cluster):
    await cluster.client.create(DEPLOYMENTS, "default", wasm_deployment(MODULE, replicas=0))
    await cluster.client.create(PODS, "default", wasm_pod())
    modules = [bytes([number]) for number in range(20)]
    for module in modules:
        await cluster.client.patch(PODS, "default", "p", {"metadata": {"annotations": inline(module)}})
    assert await list_names(cluster, BLOBS) == sorted(map(digest, [MODULE, *modules[-9:]]))


@pytest.mark.slow
async def test_module_survives_restart_copy_and_snapshot(cluster, tmp_path):
    options = {"clock": "virtual", "store": f"sqlite:{tmp_path}/state.db"}
    async with Engine(**options) as first:
        for name, module in (("a", MODULE), ("b", b"shared")):
            await first.client.create(PODS, "default", wasm_pod(name, annotations=inline(module)))
    async with Engine(**options) as second, second.copy() as copy:
        assert await download(second, MODULE) == await download(copy, MODULE) == MODULE
        header, *saved = await save_all(second)
    await cluster.client.create(PODS, "default", wasm_pod(annotations=inline(b"shared")))
    await load_objects(cluster, saved, header)
    assert await download(cluster, MODULE) == MODULE


async def test_kubernetes_profile_has_no_kube32_group():
    async with Engine(profile="kubernetes", clock="virtual") as cluster, connected(cluster.port) as api:
        pod = await cluster.client.create(PODS, "default", wasm_pod(annotations=inline(MODULE)))
        assert pod["metadata"]["annotations"] == inline(MODULE)
        for path in ("", "/devices", "/firmware"):
            assert (await api("GET", GROUP + path)).status == 404


@also_strict
async def test_discovery_and_openapi_list_kube32_kinds(api):
    resources = (await api("GET", GROUP)).json()["resources"]
    short_names = {entry["name"]: entry["shortNames"] for entry in resources if "/" not in entry["name"]}
    assert short_names == {"checkpoints": ["ckpt"], "devices": ["dev"], "firmwarerollouts": ["fwr"]}
    assert f"{GROUP}/firmwarerollouts/{{name}}" in (await api("GET", f"/openapi/v3{GROUP}")).json()["paths"]


async def test_wrong_digest_or_size_is_accepted_with_a_warning(api):
    for path in (f"{POD_PATH}?dryRun=All", POD_PATH):
        assert not (await api("POST", path, wasm_pod("p", annotations=inline(MODULE)))).header("warning")
    for annotations, expected in (
        ({"kube32.io/wasm-size": "-1"}, "kube32.io/wasm-size should be 256"),
        ({"kube32.io/wasm-sha256": "xyz"}, "names no stored module"),
        (reference(b"other"), "names no stored module"),
    ):
        response = await api("PATCH", f"{POD_PATH}/p", {"metadata": {"annotations": annotations}}, **MERGE)
        assert response.status == 200
        assert expected in response.header("warning")
