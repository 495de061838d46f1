"""Tests for the requests of kube32's kubelet."""

import base64
import re

import pytest

from kube32_sim.client import NODES, PODS, Resource
from tests.support.board import METRICS, NODE, POD, REGISTRATION, RESOURCES, log_line, pod_status
from tests.support.objects import pod
from tests.support.wire import request_once

LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
EVENTS = "/api/v1/namespaces/default/events"
LEASE = {"metadata": {"name": "n"}, "spec": {"holderIdentity": "n", "leaseDurationSeconds": 15}}
HEARTBEAT = {"status": {"conditions": [{"type": "Ready", "status": "True"}], "allocatable": {"memory": "60Ki"}}}
EVENT = {
    "metadata": {"namespace": "default"},
    "involvedObject": {"kind": "Pod", "namespace": "default", "name": "p", "apiVersion": "v1"},
    "reason": "Started",
    "message": "Started container c",
    "reportingComponent": "kubelet",
    "source": {"component": "kubelet", "host": "n"},
}
# purpose: method, path, body, part of the response, status in kube32, status in Kubernetes
REQUESTS = {
    "register": ("POST", "/api/v1/nodes", REGISTRATION | {"metadata": {"name": "m"}}, b'"Port":7000', 201, 201),
    "register again": ("POST", "/api/v1/nodes", REGISTRATION, b"AlreadyExists", 409, 409),
    "refresh": ("PATCH", NODE, REGISTRATION, b"KubeletNotReady", 200, 415),
    "first lease": ("PUT", f"{LEASES}/m", LEASE | {"metadata": {"name": "m"}}, b'"renewTime":"', 200, 201),
    "repost lease": ("POST", LEASES, LEASE, b'"renewTime":"', 201, 409),
    "renew": ("PUT", f"{LEASES}/n", LEASE, b'"renewTime":"', 200, 422),
    "heartbeat": ("PATCH", NODE, HEARTBEAT, b'"memory":"60Ki"', 200, 415),
    "node status": ("PATCH", f"{NODE}/status", HEARTBEAT, b'"memory":"60Ki"', 200, 415),
    "I2C labels": ("PATCH", NODE, {"metadata": {"labels": {"i2c.kube32.io/0x77": "bus-0"}}}, b"bus-0", 200, 415),
    "read node": ("GET", NODE, b"", b'"kube32.io/board":"cardputer"', 200, 200),
    "sync": ("GET", "/api/v1/pods?fieldSelector=spec.nodeName%3Dn&inlineImages=omit", b"", b'"name":"p"', 200, 200),
    "read pod": ("GET", POD, b"", b'"nodeName":"n"', 200, 200),
    "services": ("GET", "/api/v1/services", b"", b'"items":[', 200, 200),
    "endpoints": ("GET", "/api/v1/endpoints", b"", b'"items":[', 200, 200),
    "policies": ("GET", "/apis/networking.k8s.io/v1/networkpolicies", b"", b'"items":[', 200, 200),
    "pod status": ("PATCH", f"{POD}/status", pod_status(), b'"phase":"Running"', 200, 415),
    "event": ("POST", EVENTS, EVENT, b'"count":1', 201, 422),
    "logs": ("POST", f"{POD}/log", log_line(1, "on"), b'"accepted":1', 200, 405),
    "metrics": ("POST", f"{METRICS}/nodes/n", {"node": "n"}, b"Success", 200, 405),
    "finish deletion": ("DELETE", f"{POD}?gracePeriodSeconds=0", b"", b'"name":"p"', 200, 200),
}


@pytest.mark.sample(10)
@pytest.mark.parametrize("purpose", REQUESTS)
async def test_board_request_gets_the_kube32_response(send, purpose):
    method, path, body, part, code, _ = REQUESTS[purpose]
    await send("POST", LEASES, LEASE)
    response = await send(method, path, body)
    assert response.status == code, response.body
    assert part in response.body, response.body
    assert method == "GET" or not response.header("warning")


@pytest.mark.parametrize("options", [{"profile": "kubernetes"}, {"strict": True}], ids=["kubernetes", "strict"])
async def test_board_request_status_codes_depend_on_profile(send, options):
    await send("POST", LEASES, LEASE)
    for purpose, (method, path, body, _, code, upstream_code) in REQUESTS.items():
        assert (await send(method, path, body)).status == (code if "strict" in options else upstream_code), purpose


async def test_board_reads_a_large_module_by_the_digest_in_its_pod_list(cluster, send):
    module = b"\0asm\1\0\0\0" + bytes(200 * 1024)
    annotations = {"kube32.io/wasm-base64": base64.b64encode(module).decode()}
    await cluster.client.create(PODS, "default", pod("inline", spec={"nodeName": "n"}, annotations=annotations))
    listed = await send(*REQUESTS["sync"][:2])
    assert len(listed.body) < len(module)
    digest = listed.json()["items"][0]["metadata"]["annotations"]["kube32.io/wasm-sha256"]
    response = await send("GET", f"/apis/kube32.io/v1/images/{digest}")
    assert (response.status, response.body) == (200, module)


async def test_non_board_requests_get_upstream_responses(send):
    leases = LEASES.replace("kube-node-lease", "default")
    assert "renewTime" not in (await send("POST", leases, LEASE)).json()["spec"]
    assert (await send("POST", leases, LEASE)).status == 409
    assert (await send("PUT", f"{leases}/n", LEASE)).status == 422
    patched = await send("PATCH", POD, pod_status(), Content_Type="application/merge-patch+json")
    assert patched.json()["status"]["phase"] == "Pending"


async def test_board_without_a_clock_is_ready_while_it_renews_its_lease(cluster, send):
    status = (await send("PATCH", NODE, HEARTBEAT)).json()["status"]
    assert status["allocatable"] == RESOURCES | {"memory": "60Ki"}
    for _ in range(8):
        await send("PUT", f"{LEASES}/n", LEASE)
        await cluster.advance("5s")
    assert (await cluster.client.create(PODS, "default", pod("q")))["spec"]["nodeName"] == "n"
    await cluster.advance("15s")
    assert (await send("GET", NODE)).json()["status"]["conditions"][0]["status"] == "Unknown"
    await cluster.advance("330s")
    assert "nodeName" not in (await cluster.client.get(PODS, "default", "q"))["spec"]


async def read_readiness_and_taints(send):
    node = (await send("GET", NODE)).json()
    return node["status"]["conditions"][0]["status"], [taint["effect"] for taint in node["spec"].get("taints", ())]


@pytest.mark.parametrize("options", [{"strict": True}])
async def test_strict_server_marks_a_node_without_a_lease_only_when_it_adds_a_taint(cluster, send):
    await cluster.advance("16s")
    await send("PATCH", NODE, HEARTBEAT)
    await cluster.advance("10s")
    assert await read_readiness_and_taints(send) == ("True", ["NoSchedule"])
    await cluster.advance("5s")
    assert await read_readiness_and_taints(send) == ("Unknown", ["NoSchedule", "NoExecute"])
    await send("PATCH", NODE, HEARTBEAT)
    await cluster.advance("6m")
    assert await read_readiness_and_taints(send) == ("True", ["NoSchedule", "NoExecute"])
    events = (await send("GET", "/api/v1/events?fieldSelector=reason%3DNodeNotReady")).json()["items"]
    assert [event["count"] for event in events] == [1]
    await send("PUT", f"{LEASES}/n", LEASE)
    await cluster.advance("1s")
    assert await read_readiness_and_taints(send) == ("True", [])


@pytest.mark.parametrize(
    ("node", "query", "seconds"), [("n", "", 30), ("n", "?gracePeriodSeconds=5", 5), ("linux", "", 10)]
)
async def test_board_ignores_the_grace_period_in_a_pods_spec(cluster, send, node, query, seconds):
    await cluster.client.create(NODES, "", {"metadata": {"name": "linux", "labels": {"kubernetes.io/os": "linux"}}})
    await cluster.client.create(PODS, "default", pod("q", spec={"nodeName": node, "terminationGracePeriodSeconds": 10}))
    deleted = await send("DELETE", f"/api/v1/namespaces/default/pods/q{query}")
    assert deleted.json()["metadata"]["deletionGracePeriodSeconds"] == seconds


@pytest.mark.parametrize("method", ["PATCH", "PUT"])
async def test_node_spec_and_status_are_written_atomically(send, method):
    node = REGISTRATION | {"spec": {"unschedulable": True}}
    assert (await send(method, NODE, node | {"status": {"capacity": {"cpu": "-1"}}})).status == 422
    assert "unschedulable" not in (await send("GET", NODE)).json()["spec"]
    written = (await send(method, NODE, node | HEARTBEAT)).json()
    assert written["spec"]["unschedulable"] is True
    assert written["status"]["allocatable"]["memory"] == "60Ki"


async def test_status_update_without_metadata_keeps_the_labels(send):
    written = (await send("PUT", f"{POD}/status", pod_status())).json()
    assert written["status"]["phase"] == "Running"
    assert written["metadata"]["labels"] == {"app": "a"}


async def test_repeated_event_is_counted(cluster, send):
    first = (await send("POST", EVENTS, EVENT)).json()
    assert re.fullmatch(r"p\.[0-9a-f]+", first["metadata"]["name"])
    await cluster.advance("2s")
    response = await send("POST", EVENTS, EVENT)
    second = response.json()
    assert (response.status, second["count"], second["metadata"]["uid"]) == (201, 2, first["metadata"]["uid"])
    assert first["lastTimestamp"] == second["firstTimestamp"] < second["lastTimestamp"]
    assert first["type"] == "Normal"
    generated = (await send("POST", EVENTS, EVENT | {"metadata": {"generateName": "own-"}})).json()
    assert generated["metadata"]["name"].startswith("own-")
    for field in ("reason", "message", "reportingComponent"):
        assert (await send("POST", EVENTS, EVENT | {field: "other"})).json()["count"] == 1
    assert b"involvedObject.name" in (await send("POST", EVENTS, {"reason": "Started"})).body


async def test_warnings_do_not_overflow_the_response_head(send):
    response = await send("PATCH", NODE, {"status": {f"field{number}": 1 for number in range(60)}})
    assert response.status == 200
    assert 0 < len(response.headers["warning"]) < 60


@pytest.mark.parametrize("options", [{"authorization_mode": "RBAC"}])
@pytest.mark.parametrize(
    ("purpose", "verb", "resource"),
    [
        ("logs", "create", "pods/log"),
        ("metrics", "create", "nodes"),
        ("heartbeat", "patch", "nodes/status"),
        ("repost lease", "update", "leases"),
    ],
)
async def test_board_request_requires_its_permission(cluster, send, purpose, verb, resource):
    async def grant(name, verb, resource):
        group, metadata = "rbac.authorization.k8s.io", {"metadata": {"name": name}}
        role = {"rules": [{"apiGroups": ["*"], "verbs": [verb], "resources": [resource]}]}
        binding = {"roleRef": {"kind": "ClusterRole", "name": name}, "subjects": [{"kind": "User", "name": "u"}]}
        await cluster.client.create(Resource(group, "v1", "clusterroles"), "", metadata | role)
        await cluster.client.create(Resource(group, "v1", "clusterrolebindings"), "", metadata | binding)

    await send("POST", LEASES, LEASE)
    for other_verb, other_resource in (("get", "*"), ("patch", "nodes"), ("create", "leases")):
        await grant(other_verb, other_verb, other_resource)
    assert (await send(*REQUESTS[purpose][:3], Impersonate_User="u")).status == 403
    await grant("needed", verb, resource)
    assert (await send(*REQUESTS[purpose][:3], Impersonate_User="u")).status < 300


@pytest.mark.parametrize("options", [{"profile": "kubernetes"}])
async def test_rejected_patch_of_a_board_names_the_profile_that_accepts_it(cluster):
    response = await request_once(cluster.port, "PATCH", NODE, HEARTBEAT)
    assert response.status == 415
    assert "--profile kube32" in response.json()["message"]


@pytest.mark.parametrize("options", [{}, {"strict": True}], ids=["default", "strict"])
async def test_status_in_a_patch_of_the_pod_itself_is_pointed_to_the_subresource(send):
    refused = await send("PATCH", POD, pod_status())
    assert refused.status == 415
    assert refused.json()["message"].endswith("/pods/NAME/status")
    dropped = await send("PATCH", POD, pod_status(), Content_Type="application/merge-patch+json")
    assert dropped.json()["status"]["phase"] == "Pending"
    assert "/pods/NAME/status" in dropped.header("warning")


async def test_pod_that_is_sent_back_whole_gets_no_warning_about_its_status(send):
    whole = (await send("GET", POD)).json()
    response = await send("PATCH", POD, whole, Content_Type="application/merge-patch+json")
    assert response.status == 200
    assert not response.header("warning")


@pytest.mark.parametrize("annotations", [{}, {"sim.kube32.io/log": "led on"}])
async def test_empty_log_has_a_warning_until_the_board_uploads_a_line(cluster, send, annotations):
    await send("PATCH", POD, {"metadata": {"annotations": annotations}}, Content_Type="application/merge-patch+json")
    await send("PATCH", f"{POD}/status", pod_status())
    response = await request_once(cluster.port, "GET", f"{POD}/log")
    assert response.body == b""
    assert "kubelet has uploaded no log" in response.header("Warning")

    await send("POST", f"{POD}/log", log_line(1, "on"))
    assert (await request_once(cluster.port, "GET", f"{POD}/log")).header("Warning") == ""
