"""Test where the kube32 profile stops tolerating invalid fields."""

import pytest

from kube32_sim.cluster.engine import Engine
from tests.support.objects import container, node, pod
from tests.support.wire import connected

PODS = "/api/v1/namespaces/default/pods"
PROBED = container(image="wasm://embedded/echo", livenessProbe={"periodSeconds": 2})
CARD = {"name": "card", "kube32.io/sd": {"claim": "diary"}}


@pytest.fixture
async def lenient():
    async with Engine(nodes=0, clock="virtual") as cluster, connected(cluster.port) as connection:
        yield connection


async def test_kube32_rejects_invalid_fields_that_resemble_its_extensions(lenient):
    for fields, code in [
        ({"requests": {"example.com/gpu": "1"}}, 422),
        ({"spec": {"containers": [PROBED | {"image": "nginx"}]}}, 422),
        ({"spec": {"containers": [PROBED | {"livenessProbe": {"exec": {}}}]}}, 422),
        ({"spec": {"containers": [PROBED | {"livenessProbe": {"periodSeconds": -1}}]}}, 422),
        ({"spec": {"containers": [PROBED | {"lifecycle": {"preStop": {}}}]}}, 422),
        ({"requests": {"memory": "lots"}}, 400),
        ({"annotations": {"note": "A" * 300_000}}, 422),
        ({"spec": {"volumes": [{"name": "v", "emptyDir": {"sizeLimit": "64KB"}}]}}, 400),
        ({"spec": {"volumes": [{**CARD, "emptyDir": {}}]}}, 422),
        ({"spec": {"volumes": [{"name": "v", "kube32.io/sd": {"clam": "x"}}]}}, 400),
        ({"spec": {"volumes": [{"name": "v", "kube32.io/sd": "x"}]}}, 400),
    ]:
        assert (await lenient("POST", f"{PODS}?fieldValidation=Strict", pod("p", **fields))).status == code, fields


async def test_unknown_suffix_counts_as_zero_with_a_warning(lenient):
    response = await lenient("POST", PODS, pod("p", requests={"memory": "64KB"}))
    assert response.json()["spec"]["containers"][0]["resources"] == {"requests": {"memory": "0"}}
    assert r"spec.containers[0].resources.requests.memory: quantity \"64KB\"" in response.header("warning")
    response = await lenient("POST", "/api/v1/nodes", node("n", allocatable={"memory": "1K"}))
    assert response.json()["status"]["allocatable"] == {"memory": "0"}
    assert "status.allocatable.memory" in response.header("warning")


async def test_limit_with_unknown_suffix_does_not_invalidate_the_request(lenient):
    resources = {"requests": {"memory": "8Ki"}, "limits": {"memory": "64KB"}}
    response = await lenient("POST", PODS, pod("p", spec={"containers": [container(resources=resources)]}))
    assert response.json()["spec"]["containers"][0]["resources"] == {"requests": {"memory": "8Ki"}}


async def test_kube32_accepts_a_pod_that_combines_its_extensions(lenient):
    burstable = PROBED | {"resources": {"requests": {"esp32.io/gpio": "1"}}}
    response = await lenient("POST", PODS, pod("p", spec={"containers": [burstable], "volumes": [CARD]}))
    assert CARD in response.json()["spec"]["volumes"]
