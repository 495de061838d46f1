"""Test a controller that reacts in real time, without sleeping or polling. Run with `pytest examples/testing`."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from threading import Event
from typing import Any

import pytest
from kubernetes import client, config, watch
from urllib3.exceptions import HTTPError

from kube32_sim.testing import Kube32


def add_quotas(api: client.CoreV1Api, stopped: Event) -> None:
    """Give every namespace with the label `team` a quota. This is the code under test."""
    while not stopped.wait(0.1):
        with suppress(client.ApiException, HTTPError):  # A new watch begins with all existing namespaces.
            for event in watch.Watch().stream(api.list_namespace, label_selector="team", timeout_seconds=600):
                namespace = event["object"].metadata.name
                if event["type"] == "ADDED" and not api.list_namespaced_resource_quota(namespace).items:
                    quota: Any = {"metadata": {"name": "team"}, "spec": {"hard": {"pods": "10"}}}
                    api.create_namespaced_resource_quota(namespace, quota)


@pytest.fixture
def controller(kube32: Kube32) -> Iterator[None]:
    """Run the controller in a thread until the cluster stops."""
    stopped = Event()
    with config.new_client_from_config() as api_client, ThreadPoolExecutor() as pool:
        running = pool.submit(add_quotas, client.CoreV1Api(api_client), stopped)
        try:
            kube32.wait_for_watch("namespaces")
            yield
        finally:
            stopped.set()
            kube32.close()  # This ends the watch.
        running.result()


@pytest.mark.kube32(profile="kubernetes")
@pytest.mark.usefixtures("controller")
def test_only_team_namespaces_get_a_quota(kube32: Kube32) -> None:
    kube32.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "scratch"}})
    kube32.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "shop", "labels": {"team": "a"}}})

    kube32.settle(quiet="500ms")

    assert kube32.get("resourcequota/team", namespace="shop")["status"]["used"] == {"pods": "0"}
    assert [request.namespace for request in kube32.requests("create", "resourcequotas")] == ["shop"]
