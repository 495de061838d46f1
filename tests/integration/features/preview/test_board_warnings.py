"""What previews say about oversized pods, the runtime's overhead and pushed modules."""

import json

import pytest

from kube32_sim.cluster.engine import Engine
from tests.support import objects
from tests.support.kube32_api import WORKER, wasm_pod

PREVIEWS = "/apis/sim.kube32.io/v1alpha1/schedulingpreviews"
ON_WORKER = {"nodeSelector": {"kubernetes.io/hostname": WORKER}}


@pytest.fixture
async def cluster(request):
    async with Engine(clock="virtual", strict=getattr(request, "param", False)) as cluster:
        yield cluster


async def preview(api, kind, pod, replicas=1, **spec):
    template = {"metadata": {"labels": {"app": "d"}}, "spec": pod["spec"]}
    obj = pod if kind == "Pod" else objects.deployment("d", replicas, template=template)
    response = await api("POST", PREVIEWS, {"spec": {"objects": [objects.with_kind(kind, obj)], **spec}})
    assert response.status == 201, response
    return response.json()["status"]


@pytest.mark.sample(2)
@pytest.mark.parametrize("kind", ["Pod", "Deployment"])
@pytest.mark.parametrize(
    ("memory", "expected"), [("128Mi", ["more than any board has"]), ("100Ki", ["20Ki more"]), ("80Ki", [])]
)
async def test_preview_warns_about_size_and_overhead(api, kind, memory, expected):
    status = await preview(api, kind, wasm_pod(requests={"memory": memory}, spec=ON_WORKER))
    warnings = status.get("warnings", [])
    assert len(warnings) == len(expected), warnings
    assert all(text in warning for text, warning in zip(expected, warnings, strict=True))


@pytest.mark.parametrize("cluster", [True, False], indirect=True)
async def test_preview_sees_pushed_modules(api):
    pod = wasm_pod(container={"image": "wasm://sd/app"}, spec=ON_WORKER)
    assert "ErrImagePull" in str(await preview(api, "Deployment", pod))
    module = b"\0asm\1\0\0\0\7\x0c\1\x08k32_tick\0\0"
    await api("PUT", f"/api/v1/nodes/{WORKER}/proxy/storage/images/app.wasm", module)
    assert "Err" not in str(await preview(api, "Deployment", pod))


@pytest.mark.parametrize(("memory", "is_noted"), [("50Ki", True), ("60Ki", False)])
def test_how_many_notes_if_the_overhead_would_lower_the_count(tmp_path, run_cli, memory, is_noted):
    pod = objects.with_kind("Pod", wasm_pod(requests={"memory": memory}, spec=ON_WORKER))
    (tmp_path / "pod.json").write_text(json.dumps(pod))
    result = run_cli("preview", "-f", tmp_path / "pod.json", "--nodes", "2", "--how-many")
    assert result.exit_code == 0
    assert ("20Ki more" in result.stderr) == is_noted


async def test_request_can_ask_for_a_strict_preview(api):
    status = await preview(api, "Pod", wasm_pod(requests={"memory": "100Ki"}, spec=ON_WORKER), strict=True)
    assert "OutOfmemory" in status["placements"][0]["note"]
