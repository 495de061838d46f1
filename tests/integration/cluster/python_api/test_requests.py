"""Test the methods that select and disrupt the requests of clients, and that wait for clients to be quiet."""

import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress

import pytest
from kubernetes import client, config, watch

from kube32_sim.features.history import request_log
from kube32_sim.testing import Kube32
from tests.support.objects import config_map_manifest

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


def test_requests_are_filtered_and_cleared(kube32: Kube32, api: client.CoreV1Api) -> None:
    api.create_namespaced_config_map("default", config_map_manifest("a", color="red"))
    api.create_namespaced_config_map("kube-system", config_map_manifest("b"))
    api.list_node()
    assert [request.name for request in kube32.requests("create")] == ["a", "b"]
    assert [request.name for request in kube32.requests(reference="cm/b")] == ["b"]
    assert [request.name for request in kube32.requests("create", "configmaps", namespace="default")] == ["a"]
    assert kube32.requests("create", "nodes") == []
    kube32.clear_requests()
    assert kube32.requests() == []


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


def test_api_fault_disrupts_the_selected_requests_until_it_is_cleared(kube32: Kube32, api: client.CoreV1Api) -> None:
    kube32.api_fault("get", "namespaces", 500, name="kube-*", times=None)
    kube32.api_fault("get", "namespaces", 502, name="default", nth=2)
    for name in ("default", "default", "kube-system", "kube-system"):
        with suppress(client.ApiException):
            api.read_namespace(name)
    kube32.clear_api_faults()
    api.read_namespace("kube-system")
    assert [request.code for request in kube32.requests()] == [200, 502, 500, 500, 200]


def test_requests_ignores_the_namespace_of_a_cluster_scoped_type(kube32: Kube32, api: client.CoreV1Api) -> None:
    api.list_node()
    assert len(kube32.requests("list", "nodes", namespace="default")) == 1


def test_requests_finds_a_type_that_is_not_stored(kube32: Kube32, api: client.CoreV1Api) -> None:
    client.AuthenticationV1Api(api.api_client).create_self_subject_review({"kind": "SelfSubjectReview"})
    assert len(kube32.requests("create", "selfsubjectreviews")) == 1
