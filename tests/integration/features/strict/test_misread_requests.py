"""Test the warnings about requests that a board takes for something else."""

import threading

import pytest
import yaml

from kube32_sim.apimachinery import errors
from kube32_sim.apimachinery.serializer import protobuf
from kube32_sim.apimachinery.util.offload import LARGE_INPUT_BYTES
from kube32_sim.apiserver.endpoints import bodies
from kube32_sim.cluster.engine import Engine
from tests.support.kube32_api import WORKER, wasm_pod
from tests.support.objects import workload

PODS = "/api/v1/namespaces/default/pods"
POD = f"{PODS}/meter"
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
PROTOBUF = "application/vnd.kubernetes.protobuf"
METER = {"metadata": {"name": "meter"}}
DRY_RUN = {**METER, "deleteOptions": {"dryRun": ["All"]}}
IN_DEFAULT = {"metadata": {"name": "meter", "namespace": "default"}}
TYPE = {"apiVersion": "v1", "kind": "ConfigMap"}


def with_options(*options):
    return pytest.mark.parametrize("cluster", options, indirect=True, ids=str)


@pytest.fixture
async def cluster(request):
    async with Engine(clock="virtual", **getattr(request, "param", {"strict": True})) as cluster:
        yield cluster


@pytest.fixture(autouse=True)
async def meter(cluster, api):
    """Create a ConfigMap and a running pod, both called `meter`."""
    await api("POST", CONFIG_MAPS, METER)
    await api("POST", PODS, wasm_pod() | METER)
    await cluster.clock.advance(10)


@with_options({}, {"strict": True}, {"firmware": "0.1"})
async def test_eviction_with_dry_run_only_in_its_body_gets_a_warning(api):
    response = await api("POST", f"{POD}/eviction", DRY_RUN)
    assert response.status == 201
    assert "--dry-run=client" in response.header("Warning")
    assert "deletionTimestamp" not in (await api("GET", POD)).json()["metadata"]


@with_options({})
async def test_dry_run_is_found_in_yaml_and_protobuf(api):
    encoded = {
        "application/yaml": yaml.dump(DRY_RUN).encode(),
        PROTOBUF: protobuf.encode("policy/v1", "Eviction", DRY_RUN),
    }
    for content_type, body in encoded.items():
        response = await api("POST", f"{POD}/eviction", body, Content_Type=content_type)
        assert "--dry-run=client" in " ".join(response.headers["warning"])


@with_options({})
async def test_large_eviction_is_not_decoded_on_the_event_loop(api, monkeypatch):
    threads = []
    decode = bodies.decode_untyped

    def record_thread(*arguments):
        threads.append(threading.current_thread())
        return decode(*arguments)

    monkeypatch.setattr(bodies, "decode_untyped", record_thread)
    body = yaml.dump(DRY_RUN).encode().ljust(LARGE_INPUT_BYTES)
    await api("POST", f"{POD}/eviction", body, Content_Type="application/yaml")
    assert threads
    assert threading.current_thread() not in threads


@with_options({})
async def test_eviction_that_a_budget_refuses_gets_the_warning_only_for_a_dry_run(api):
    budget = {**METER, "spec": {"minAvailable": 1, "selector": {}}}
    await api("POST", "/apis/policy/v1/namespaces/default/poddisruptionbudgets", budget)
    response = await api("POST", f"{POD}/eviction", DRY_RUN)
    assert response.status == 429
    assert "--dry-run=client" in response.header("Warning")
    assert not (await api("POST", f"{POD}/eviction", METER)).header("Warning")


@pytest.mark.parametrize(
    ("query", "body"), [("?dryRun=All", DRY_RUN), ("", METER), ("", {**METER, "deleteOptions": {"dryRun": []}})]
)
async def test_eviction_that_a_board_understands_gets_no_warning(api, query, body):
    response = await api("POST", f"{POD}/eviction{query}", body)
    assert response.status == 201
    assert not response.header("Warning")


@with_options({"profile": "kubernetes"})
async def test_kubernetes_profile_does_not_warn_about_a_dry_run(api):
    response = await api("POST", f"{POD}/eviction", DRY_RUN)
    assert response.status == 201
    assert not response.header("Warning")


@pytest.mark.parametrize("body", [b"", b"{", b"[]", b"null", b"k8s\0x", b'{"metadata":1,"deleteOptions":1}'])
async def test_malformed_body_gets_its_usual_error(api, body):
    assert (await api("POST", f"{POD}/eviction", body)).status == 400
    assert (await api("PUT", f"{CONFIG_MAPS}/meter", body)).status == 400


async def test_busy_server_refuses_an_eviction_without_decoding_it(api, monkeypatch):
    async def refuse(*arguments):
        raise errors.too_many_requests("the server is busy")

    monkeypatch.setattr("kube32_sim.apiserver.endpoints.verbs.read_body", refuse)
    assert (await api("POST", f"{POD}/eviction", b"{")).status == 429


async def read_warnings(api, path, **headers):
    """Return the warnings of a successful GET, without waiting for the end of a stream."""
    await api.send_request("GET", path, **headers)
    response = await api.read_head()
    assert response.status == 200
    return response.headers.get("warning", [])


@pytest.mark.parametrize("value", ["True", "yes", ""])
@pytest.mark.parametrize(("path", "parameter"), [(PODS, "watch"), (f"{POD}/log", "follow")])
async def test_stream_that_a_board_would_not_open_gets_one_warning(api, path, parameter, value):
    (warning,) = await read_warnings(api, f"{path}?{parameter}={value}")
    assert f"kube32 understands only {parameter}=true and {parameter}=1" in warning
    assert "version 37" in warning


@pytest.mark.parametrize("value", ["true", "1", "False"])
@pytest.mark.parametrize("path", [f"{PODS}?watch", f"{POD}/log?follow"])
async def test_value_that_means_the_same_on_a_board_gets_no_warning(api, path, value):
    assert await read_warnings(api, f"{path}={value}") == []


@pytest.mark.parametrize(
    ("body", "missing"),
    [
        (METER, "apiVersion, kind, metadata.namespace"),
        (TYPE | METER, "metadata.namespace"),
        (TYPE | IN_DEFAULT | {"kind": ""}, "kind"),
        (TYPE | IN_DEFAULT | {"apiVersion": None}, "apiVersion"),
    ],
)
async def test_put_is_told_which_fields_it_lacks(api, body, missing):
    response = await api("PUT", f"{CONFIG_MAPS}/meter", body)
    assert response.status == 200
    assert f"the ConfigMap would lose these fields: {missing}; set them" in response.header("Warning")


@pytest.mark.parametrize(
    ("path", "body"),
    [
        (f"{CONFIG_MAPS}/meter", TYPE | IN_DEFAULT),
        ("/api/v1/namespaces/default", {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "default"}}),
        (f"{POD}/status", {**METER, "status": {"phase": "Running"}}),
        ("/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/meter", METER),
    ],
)
async def test_put_that_loses_nothing_on_a_board_gets_no_warning(api, path, body):
    response = await api("PUT", path, body)
    assert response.status in (200, 201)
    assert "would lose" not in " ".join(response.headers.get("warning", []))


async def test_put_in_protobuf_has_its_kind_in_the_envelope(api):
    body = protobuf.encode("v1", "ConfigMap", IN_DEFAULT)
    response = await api("PUT", f"{CONFIG_MAPS}/meter", body, Content_Type=PROTOBUF)
    assert response.status == 200
    assert not response.header("Warning")


async def test_put_of_a_new_object_with_the_stored_metadata_gets_the_warning(api):
    stored = (await api("GET", f"{CONFIG_MAPS}/meter")).json()
    response = await api("PUT", f"{CONFIG_MAPS}/meter", {"metadata": stored["metadata"]})
    assert "would lose these fields: apiVersion, kind;" in response.header("Warning")


async def test_put_of_a_deployment_status_gets_the_warning_but_its_scale_does_not(api):
    deployment = workload("meter", template=wasm_pod(labels={"app": "meter"}), replicas=0)
    await api("POST", DEPLOYMENTS, deployment)
    assert "would lose" in (await api("PUT", f"{DEPLOYMENTS}/meter/status", deployment)).header("Warning")
    response = await api("PUT", f"{DEPLOYMENTS}/meter/scale", {**METER, "spec": {"replicas": 1}})
    assert response.status == 200
    assert not response.header("Warning")


async def test_put_of_a_node_status_without_its_kind_gets_the_warning(api):
    node = (await api("GET", f"/api/v1/nodes/{WORKER}")).json()
    del node["kind"]
    response = await api("PUT", f"/api/v1/nodes/{WORKER}/status", node)
    assert "would lose these fields: kind;" in response.header("Warning")


@with_options({}, {"profile": "kubernetes"})
async def test_only_strict_mode_warns_about_puts_and_streams(api):
    assert not (await api("PUT", f"{CONFIG_MAPS}/meter", METER)).header("Warning")
    assert await read_warnings(api, f"{PODS}?watch=True") == []


async def test_own_clients_get_no_warning(api):
    own = {"Sim_Kube32_Client": "dashboard"}
    assert not (await api("POST", f"{POD}/eviction", DRY_RUN, **own)).header("Warning")
    assert not (await api("PUT", f"{CONFIG_MAPS}/meter", METER, **own)).header("Warning")
    assert await read_warnings(api, f"{PODS}?watch=True", **own) == []
