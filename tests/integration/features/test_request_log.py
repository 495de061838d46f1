"""Test what the log of clients' requests records."""

from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection

import pytest
from kubernetes import client, config

from kube32_sim.apimachinery.serializer import protobuf
from kube32_sim.testing import Kube32, matching
from tests.support.objects import config_map_manifest

PROTOBUF = "application/vnd.kubernetes.protobuf"

pytestmark = pytest.mark.kube32(clock="virtual")


@pytest.fixture
def api(kube32: Kube32) -> Iterator[client.CoreV1Api]:
    with config.new_client_from_config() as api_client:
        yield client.CoreV1Api(api_client)


def test_requests_hold_the_body_and_outcome_of_reads_and_writes(kube32: Kube32, api: client.CoreV1Api) -> None:
    kube32.create(config_map_manifest("by-fixture"))
    api.create_namespaced_config_map("default", config_map_manifest("a", color="red"))
    api.patch_namespaced_config_map("a", "default", {"data": {"color": "blue"}})
    with pytest.raises(client.ApiException):
        api.read_namespaced_pod_status("gone", "kube-system")

    create, patch, get = kube32.requests()
    assert str(create) == "create configmaps/a in default"
    assert create.code == 201
    assert create.body == config_map_manifest("a", color="red")
    assert patch.body == {"data": {"color": "blue"}}
    assert (get.subresource, get.code, get.message) == ("status", 404, 'pods "gone" not found')


def send(kube32: Kube32, method: str, path: str, body: bytes, content_type: str) -> int:
    """Send a body as it is, and return the status code."""
    with closing(HTTPConnection("127.0.0.1", kube32.port)) as connection:
        headers = {"Content-Type": content_type, "User-Agent": "not-utf-8-\xff"}
        connection.request(method, f"/api/v1/namespaces/default/{path}", body, headers)
        return connection.getresponse().status


@pytest.mark.kube32(profile="kubernetes")
def test_protobuf_and_yaml_bodies_are_logged_as_json(kube32: Kube32) -> None:
    token = protobuf.encode("authentication.k8s.io/v1", "TokenRequest", {"spec": {"expirationSeconds": 700}})
    options = protobuf.encode("v1", "DeleteOptions", {"gracePeriodSeconds": 7})
    assert send(kube32, "POST", "serviceaccounts/default/token", token, PROTOBUF) == 201
    assert send(kube32, "POST", "configmaps", b"metadata: {name: a}", "application/yaml") == 201
    assert send(kube32, "DELETE", "configmaps/a", options, PROTOBUF) == 200
    assert [request.body for request in kube32.requests()] == [
        matching({"kind": "TokenRequest", "spec": {"expirationSeconds": 700}}),
        {"metadata": {"name": "a"}},
        matching({"gracePeriodSeconds": 7}),
    ]


@pytest.mark.parametrize("body", [b"\xff", b"a: [", b"[" * 5000], ids=["binary", "unclosed", "deep"])
def test_malformed_patch_is_rejected_and_logged_without_a_body(kube32: Kube32, body: bytes) -> None:
    kube32.create(config_map_manifest("a", color="red"))
    assert send(kube32, "PATCH", "configmaps/a", body, "application/merge-patch+json") == 400
    assert [(request.code, request.body) for request in kube32.requests()] == [(400, None)]


@pytest.mark.kube32(authorization_mode="RBAC")
def test_forbidden_request_is_logged(kube32: Kube32, api: client.CoreV1Api) -> None:
    api.api_client.set_default_header("Impersonate-User", "robot")
    with pytest.raises(client.ApiException):
        api.list_node()
    (request,) = kube32.requests()
    assert request.code == 403
    assert 'User "robot" cannot list resource "nodes"' in request.message
