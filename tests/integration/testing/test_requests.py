"""Test the log of clients' requests, and waiting for clients to be quiet."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.client import HTTPConnection

import pytest
from kubernetes import client, config, watch

from kube32_sim.apimachinery.serializer import protobuf
from kube32_sim.features import request_log
from kube32_sim.testing import Kube32, matching
from tests.support.objects import config_map_manifest

PROTOBUF = "application/vnd.kubernetes.protobuf"

pytestmark = pytest.mark.kube32(clock="virtual")


@pytest.fixture
def api(kube32: Kube32) -> Iterator[client.CoreV1Api]:
    with config.new_client_from_config() as api_client:
        yield client.CoreV1Api(api_client)


@contextmanager
def repeating(send: object) -> Iterator[None]:
    """Call a function in a loop, in another thread."""
    stop = threading.Event()

    def run() -> None:
        while not stop.is_set():
            send()

    with ThreadPoolExecutor() as pool:
        future = pool.submit(run)
        try:
            yield
        finally:
            stop.set()
        future.result()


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


def test_requests_are_filtered_and_cleared(kube32: Kube32, api: client.CoreV1Api) -> None:
    api.create_namespaced_config_map("default", config_map_manifest("a", color="red"))
    api.create_namespaced_config_map("kube-system", config_map_manifest("b"))
    api.list_node()
    assert [request.name for request in kube32.requests("create")] == ["a", "b"]
    assert [request.name for request in kube32.requests(reference="cm/b")] == ["b"]
    assert [request.name for request in kube32.requests("create", "configmaps", "default")] == ["a"]
    assert kube32.requests("create", "nodes") == []
    kube32.clear_requests()
    assert kube32.requests() == []


def test_misspelled_verb_or_type_is_rejected_instead_of_matching_nothing(kube32: Kube32) -> None:
    with pytest.raises(ValueError, match="invalid verb 'POST': must be one of get, list"):
        kube32.requests("POST")
    with pytest.raises(ValueError, match="unknown resource type 'podz'"):
        kube32.requests("create", "podz")


@pytest.mark.kube32(authorization_mode="RBAC")
def test_forbidden_request_is_logged(kube32: Kube32, api: client.CoreV1Api) -> None:
    api.api_client.set_default_header("Impersonate-User", "robot")
    with pytest.raises(client.ApiException):
        api.list_node()
    (request,) = kube32.requests()
    assert request.code == 403
    assert 'User "robot" cannot list resource "nodes"' in request.message


def test_overflow_is_reported_if_it_lost_matching_requests(
    kube32: Kube32, api: client.CoreV1Api, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(request_log, "MAX_REQUESTS", 2)
    api.list_node()
    api.list_node()
    api.create_namespaced_config_map("default", config_map_manifest("a", color="red"))
    assert len(kube32.requests("create")) == 1
    with pytest.raises(RuntimeError, match="overflowed"):
        kube32.requests("list", "nodes")


def test_quiet_settle_waits_for_a_chain_of_reactions(kube32: Kube32, api: client.CoreV1Api) -> None:
    def control() -> None:
        for event in watch.Watch().stream(api.list_namespaced_config_map, "default", timeout_seconds=60):
            name = event["object"].metadata.name
            if len(name) == 20:
                return
            api.create_namespaced_config_map("default", config_map_manifest(f"{name}x"))

    with ThreadPoolExecutor() as pool:
        controller = pool.submit(control)
        kube32.wait_for_watch("configmaps")
        assert [request.code for request in kube32.requests("watch")] == [None]
        kube32.create(config_map_manifest("x"))
        kube32.settle(quiet="1s")
        assert len(kube32.list("configmaps")) == 20
        controller.result()


def test_quiet_settle_names_a_client_that_never_stops(kube32: Kube32, api: client.CoreV1Api) -> None:
    api.list_node()
    expected = "clients were not quiet for 1m0s within 100ms: the last request was list nodes, from OpenAPI-Generator"
    with repeating(api.list_node), pytest.raises(TimeoutError, match=expected):
        kube32.settle(quiet="1m", timeout="100ms")


def test_quiet_settle_ignores_leases(kube32: Kube32, api: client.CoreV1Api) -> None:
    with repeating(client.CoordinationV1Api(api.api_client).list_lease_for_all_namespaces):
        kube32.settle(quiet="200ms")
    assert kube32.requests("list", "leases")


def test_settle_timeout_requires_quiet(kube32: Kube32) -> None:
    with pytest.raises(ValueError, match="requires quiet"):
        kube32.settle(timeout=5)
