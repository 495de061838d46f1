"""Tests for manifests that the kube32 profile accepts and the kubernetes profile rejects."""

import json

import pytest

from kube32_sim.cluster.engine import Engine
from tests.support.objects import container, deployment_manifest, pod
from tests.support.wire import connected

PODS = "/api/v1/namespaces/default/pods"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"
MODULE = {"kube32.io/wasm-base64": "AGFzbQEAAAAA" + "A" * 300_000}
BURSTABLE = {"requests": {"esp32.io/psram": "1Mi"}, "limits": {"esp32.io/psram": "2Mi"}}
PROBED = container(image="wasm://embedded/echo", livenessProbe={"periodSeconds": 2})
CARD = {"name": "card", "kube32.io/sd": {"claim": "diary"}}


@pytest.fixture
async def lenient():
    async with Engine(nodes=0, clock="virtual") as cluster, connected(cluster.port) as connection:
        yield connection


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("fields", "upstream_code"),
    [
        pytest.param({"requests": {"esp32.io/gpio": "1", "hardware.kube32.io/ipc": "1"}}, 422, id="requests only"),
        pytest.param({"spec": {"containers": [container(resources=BURSTABLE)]}}, 422, id="limit above request"),
        pytest.param({"spec": {"containers": [PROBED]}}, 422, id="probe without handler"),
        pytest.param({"spec": {"volumes": [CARD]}}, 400, id="SD volume"),
        pytest.param({"annotations": {**MODULE, LAST_APPLIED: json.dumps(MODULE)}}, 422, id="large module"),
        pytest.param({"requests": {"memory": "64KB"}}, 400, id="unknown suffix"),
    ],
)
async def test_only_kube32_accepts_its_extensions_in_pods_and_templates(lenient, wire, fields, upstream_code):
    template = pod("p", labels={"app": "d"}, **fields)
    workload = deployment_manifest("d", template=template)
    for send, code in ((lenient, 201), (wire, upstream_code)):
        assert (await send("POST", f"{PODS}?fieldValidation=Strict", template)).status == code
        applied = await send(
            "PATCH", f"{DEPLOYMENTS}/d?fieldManager=m", workload, Content_Type="application/apply-patch+yaml"
        )
        assert applied.status == code
    patch = {"metadata": {"labels": {"a": "b"}}}
    patched = await lenient("PATCH", f"{PODS}/p", patch, Content_Type="application/strategic-merge-patch+json")
    assert patched.status == 200
    await lenient("POST", "/apis/sim.kube32.io/v1alpha1/clocks/cluster/advance", {"spec": {"duration": "2s"}})
    pods = (await lenient("GET", PODS)).json()["items"]
    assert [CARD in item["spec"].get("volumes", ()) for item in pods] == ["volumes" in template["spec"]] * 2


async def test_only_kube32_publishes_the_sd_volume_source(lenient, wire):
    assert b'"kube32.io/sd"' in (await lenient("GET", "/openapi/v3/apis/batch/v1")).body
    assert b'"kube32.io/sd"' not in (await wire("GET", "/openapi/v3/apis/batch/v1")).body


@pytest.mark.parametrize("strict", [False, True])
async def test_wasm_pod_with_probe_without_handler_runs_with_a_warning(strict):
    async with Engine(nodes=1, clock="virtual", strict=strict) as cluster, connected(cluster.port) as send:
        response = await send("POST", PODS, pod("p", spec={"containers": [PROBED]}))
        assert "livenessProbe: before 0.2, a board runs no probes" in response.header("warning")
        await cluster.advance(2)
        assert (await send("GET", f"{PODS}/p")).json()["status"]["phase"] == "Running"


LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"


@pytest.mark.parametrize(
    ("sent", "stored"),
    [
        ("2000-01-01T00:00:01Z", "2000-01-01T00:00:01.000000Z"),
        ("2000-01-01t00:00:01.5z", "2000-01-01T00:00:01.500000Z"),
        ("2000-01-01T02:00:01.123456789+02:00", "2000-01-01T00:00:01.123456Z"),
        ("2000-01-01T00:00:01", None),
        ("soon", None),
    ],
)
async def test_only_kube32_accepts_any_rfc3339_time_in_a_lease(lenient, wire, sent, stored):
    lease = {"metadata": {"name": "desk"}, "spec": {"acquireTime": sent, "renewTime": sent}}
    assert (await wire("POST", LEASES, lease)).status == 400
    for method, path in (("POST", LEASES), ("PUT", f"{LEASES}/desk"), ("PATCH", f"{LEASES}/desk")):
        response = await lenient(method, path, lease, Content_Type="application/json")
        assert response.json().get("spec") == (stored and {"acquireTime": stored, "renewTime": stored})
        assert ("renewTime is unchanged" in str(response.headers.get("warning"))) == bool(stored and method != "POST")


async def test_renewal_that_the_server_dates_gets_no_warning_on_a_frozen_clock(lenient):
    for _ in range(2):
        response = await lenient("PUT", f"{LEASES}/desk", {"metadata": {"name": "desk"}, "spec": {}})
        assert (response.status, response.headers.get("warning")) == (200, None)
