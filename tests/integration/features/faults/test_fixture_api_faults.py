"""Test the fixture's `api_fault` with an HTTP client."""

from collections.abc import Iterator
from typing import Any

import httpx
import pytest

from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.testing import Kube32
from tests.support.faults import rule, scenario
from tests.support.objects import named_pod
from tests.support.scripts import script

pytestmark = pytest.mark.kube32(profile="kubernetes", clock="virtual")


@pytest.fixture
def http(kube32: Kube32) -> Iterator[httpx.Client]:
    with httpx.Client(base_url=f"{kube32.url}/api/v1/namespaces/default", timeout=60, trust_env=False) as client:
        yield client


@pytest.fixture
def running_pod(kube32: Kube32) -> None:
    kube32.create(named_pod("long", containers=[script("while true; do date; sleep 1; done")]))
    kube32.wait_for("pod/long", "condition=Ready")


@pytest.mark.parametrize(
    ("options", "codes"),
    [
        ({}, [500, 200, 200]),
        ({"nth": 2}, [200, 500, 200, 200]),
        ({"times": 2}, [500, 500, 200]),
        ({"times": None}, [500, 500, 500]),
    ],
)
def test_api_fault_selects_requests(
    kube32: Kube32, http: httpx.Client, options: dict[str, Any], codes: list[int]
) -> None:
    kube32.api_fault("list", "pods", 500, **options)
    assert http.get("/secrets").status_code == 200
    assert [http.get("/pods").status_code for _ in codes] == codes
    kube32.clear_api_faults()
    assert http.get("/pods").status_code == 200


def test_api_fault_does_not_rearm_earlier_rules(kube32: Kube32, http: httpx.Client) -> None:
    kube32.apply(scenario(rule("fault-1", times=1)))
    assert http.get("/pods").status_code == 503
    kube32.api_fault("create", "secrets", "lost-response")
    assert http.get("/pods").status_code == 200
    with pytest.raises(httpx.TransportError):
        http.post("/secrets", json={"metadata": {"name": "a"}})
    kube32.get("secret/a")
    assert [rule["hit"] for rule in kube32.get("faultscenario/cluster")["status"]["rules"]] == [1, 1]


def test_404_says_that_an_object_is_gone(kube32: Kube32, http: httpx.Client) -> None:
    kube32.create(named_pod("p"))
    kube32.api_fault("delete", "pods", 404)
    status = http.delete("/pods/p").json()
    assert (status["code"], status["reason"]) == (404, "NotFound")
    assert status["message"] == 'pods "p" not found'
    assert http.delete("/pods/p").status_code == 200


def test_404_applies_to_a_create_only_if_it_names_an_object(kube32: Kube32, http: httpx.Client) -> None:
    with pytest.raises(ApiError, match="the possible verbs are: delete, get, patch, update"):
        kube32.api_fault("create", "pods", 404)
    kube32.create(named_pod("p"))
    kube32.api_fault("create", "pods/eviction", 404)
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "p"}}
    assert http.post("/pods/p/eviction", json=eviction).json()["message"] == 'pods "p" not found'


def test_create_conflicts_over_the_quota_and_stores_nothing(kube32: Kube32, http: httpx.Client) -> None:
    """In Kubernetes, a create fails with a conflict if concurrent requests update the same ResourceQuota."""
    http.post("/resourcequotas", json={"metadata": {"name": "team"}, "spec": {"hard": {"pods": "1000"}}})
    kube32.api_fault("create", "pods", 409)
    pod = named_pod("task")
    status = http.post("/pods", json=pod).json()
    assert (status["code"], status["reason"]) == (409, "Conflict")
    assert status["details"] == {"name": "team", "kind": "resourcequotas"}
    assert status["message"].startswith('Operation cannot be fulfilled on resourcequotas "team": the object has been')
    assert kube32.list("pods") == []
    assert http.post("/pods", json=pod).status_code == 201


def test_quota_conflict_needs_a_namespace_but_no_quota(kube32: Kube32, http: httpx.Client) -> None:
    with pytest.raises(ApiError, match="the resource is cluster-scoped"):
        kube32.api_fault("create", "namespaces", "conflict")
    kube32.api_fault("create", "*", "conflict")
    named = {"metadata": {"name": "a"}}
    assert http.post(f"{kube32.url}/api/v1/namespaces", json=named).status_code == 201
    assert http.post("/secrets", json=named).json()["details"]["name"] == "injected-quota"


def test_invalid_api_fault_changes_nothing(kube32: Kube32) -> None:
    with pytest.raises(ValueError, match="invalid fault 'lost': must be an HTTP status"):
        kube32.api_fault("create", "pods", "lost")
    with pytest.raises(ApiError, match="use the plural name, pods"):
        kube32.api_fault("create", "pod", 500)
    with pytest.raises(ApiError, match="invalid duration"):
        kube32.api_fault("watch", "pods", "late:soon")
    assert kube32.list("faultscenarios") == []


@pytest.mark.usefixtures("running_pod")
def test_rule_ends_followed_log_while_container_runs(kube32: Kube32, http: httpx.Client) -> None:
    """In Kubernetes, a followed log can end while its container runs, so a client must not take that for an exit."""
    kube32.apply(scenario(rule("cut", {"watch": {"after": "50ms"}}, {"resources": ["pods/log"]}, times=1)))
    log = http.get("/pods/long/log").text  # A log that is not followed does not use up the rule.
    assert http.get("/pods/long/log?follow=true").text == log != ""
    assert kube32.get("pod/long")["status"]["phase"] == "Running"


@pytest.mark.usefixtures("running_pod")
def test_api_fault_resets_followed_log(kube32: Kube32, http: httpx.Client) -> None:
    kube32.api_fault("get", "pods/log", "reset:50ms")
    with pytest.raises(httpx.ReadError):
        http.get("/pods/long/log?follow=true")


@pytest.mark.filterwarnings("ignore:.*injected nothing")
@pytest.mark.usefixtures("running_pod")
def test_watch_fault_for_all_resources_spares_logs(kube32: Kube32, http: httpx.Client) -> None:
    kube32.api_fault("*", "*", "close")
    with http.stream("GET", "/pods/long/log?follow=true") as response:
        next(response.iter_lines())
    assert kube32.get("faultscenario/cluster")["status"]["rules"][0]["matched"] == 0


@pytest.mark.usefixtures("running_pod")
def test_followed_log_ends_when_its_node_is_lost(kube32: Kube32, http: httpx.Client) -> None:
    with http.stream("GET", "/pods/long/log?follow=true") as response:
        kube32.fault(kube32.get("pod/long")["spec"]["nodeName"], "stopped")
        kube32.advance("1m")  # A wait would be paced for the open stream.
        kube32.wait_for("pod/long", "condition=Ready=False")
        assert response.read()


@pytest.mark.parametrize(
    ("resource", "advice"),
    [
        ("nodes.metrics.k8s.io", 'nodes, but it matches several API groups ("", "metrics.k8s.io")'),
        ("pods.metrics.k8s.io", 'pods, but it matches several API groups ("", "metrics.k8s.io")'),
        ("events.events.k8s.io", 'events, but it matches several API groups ("", "events.k8s.io")'),
    ],
)
def test_advice_for_a_shared_resource_name_lists_its_groups(kube32: Kube32, resource: str, advice: str) -> None:
    with pytest.raises(ApiError, match=r"match\.groups") as raised:
        kube32.api_fault("list", resource, 503)
    assert advice in raised.value.message


@pytest.mark.parametrize("resource", ["deployments.apps", "horizontalpodautoscalers.autoscaling", "pod"])
def test_advice_omits_groups_for_a_unique_or_unqualified_name(kube32: Kube32, resource: str) -> None:
    with pytest.raises(ApiError, match="use the plural name") as raised:
        kube32.api_fault("list", resource, 503)
    assert "groups" not in raised.value.message


def test_advised_rule_for_node_metrics_spares_nodes(kube32: Kube32, http: httpx.Client) -> None:
    match = {"resources": ["nodes"], "groups": ["metrics.k8s.io"]}
    kube32.apply(scenario({"name": "no-metrics", "match": match, "effect": {"status": 503}}))
    assert http.get(f"{kube32.url}/api/v1/nodes").status_code == 200
    assert http.get(f"{kube32.url}/apis/metrics.k8s.io/v1beta1/nodes").status_code == 503
