"""Test that explanations say why a Service has no ready endpoints."""

from contextlib import closing

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DEVICES, ENDPOINT_SLICES, NODES, PODS, SERVICES
from kube32_sim.testing import Kube32
from tests.support.commands import RunCommand
from tests.support.explanations import explain, format_kubectl
from tests.support.handles import BlockingClient
from tests.support.http import Http
from tests.support.objects import node, pod, service

WEB = {"app": "web"}
READY = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}
ADDRESS = {"podIP": "192.0.2.1"}


def explain_service(cluster: Kube32, body: JsonObject, pod_status: JsonObject = READY | ADDRESS) -> JsonObject:
    """Explain a new Service after a script has reported the status of a pod with the label app=web."""
    BlockingClient(cluster).create(NODES, "", node("desk"))
    BlockingClient(cluster).create(PODS, "default", pod("p", labels=WEB, spec={"nodeName": "desk"}))
    BlockingClient(cluster).patch(PODS, "default", "p", {"status": pod_status}, subresource="status")
    BlockingClient(cluster).create(SERVICES, "default", body)
    cluster.advance(2)
    return explain(cluster, "Service", "web")


def test_service_with_a_ready_pod_has_no_problems(fleet: Kube32) -> None:
    status = explain_service(fleet, service("web", WEB))
    assert status["summary"] == "1 ready endpoint"
    assert "problems" not in status


CAUSES = {
    "selector": (
        service("web", {"app": "wbe"}),
        READY | ADDRESS,
        "the selector app=wbe matches no pod in namespace default; the pods have app=web",
    ),
    "no-selector": (service("web", None), READY | ADDRESS, "the Service has no selector"),
    "unready": (service("web", WEB), {"phase": "Running"} | ADDRESS, "1 of 1 selected pod is not ready: p"),
    "address": (service("web", WEB), READY, "pod p: no IP for the Service; the kubelet must report an IPv4 address"),
    "port": (
        service("web", WEB, ports=[{"port": 80, "targetPort": "http"}]),
        READY | ADDRESS,
        "pod p: no container has a TCP port named http, the targetPort of port 80",
    ),
}


@pytest.mark.parametrize(("body", "pod_status", "expected"), CAUSES.values(), ids=CAUSES)
def test_service_without_endpoints_leads_with_the_cause(
    fleet: Kube32, body: JsonObject, pod_status: JsonObject, expected: str
) -> None:
    status = explain_service(fleet, body, pod_status)
    assert status["summary"] == "no ready endpoints"
    assert status["problems"][0].startswith(expected)


def test_external_name_service_has_no_problems(fleet: Kube32) -> None:
    alias = service("web", None, type="ExternalName", externalName="example.com")
    status = explain_service(fleet, alias)
    assert status["summary"] == "an alias for example.com, which needs no endpoints"
    assert "problems" not in status


def test_service_with_endpoints_but_no_selector_has_no_problems() -> None:
    with Cluster(clock="virtual", nodes=0) as cluster:
        assert "problems" not in explain(cluster, "Service", "kubernetes")


def test_ready_pods_are_not_counted_without_the_endpointslice_controller() -> None:
    with Cluster(clock="virtual", profile="kubernetes", controllers="serviceaccount", nodes=0) as cluster:
        status = explain_service(cluster, service("web", WEB))
    assert status["summary"] == "no ready endpoints"
    assert "--controllers" in status["problems"][0]


def test_command_shows_the_change_that_broke_the_selector(fleet: Kube32, run_cli: RunCommand) -> None:
    explain_service(fleet, service("web", WEB))
    BlockingClient(fleet).patch(SERVICES, "default", "web", {"spec": {"selector": {"app": "api"}}})
    output = run_cli("why", "svc/web", "--server", fleet.url).stdout
    assert output.startswith("service/web in default: no ready endpoints")
    assert "spec.selector.app web -> api" in output


def test_endpoint_without_conditions_counts_as_ready() -> None:
    endpoint_slice = {
        "metadata": {"name": "manual", "labels": {"kubernetes.io/service-name": "web"}},
        "addressType": "IPv4",
        "ports": [{"port": 80}],
        "endpoints": [{"addresses": ["192.0.2.2"]}],
    }
    with Cluster(clock="virtual", profile="kubernetes", nodes=0) as cluster:
        BlockingClient(cluster).create(ENDPOINT_SLICES, "default", endpoint_slice)
        assert explain_service(cluster, service("web", None))["summary"] == "1 ready endpoint"


@pytest.mark.parametrize("fleet", [{}, {"strict": True}], indirect=True, ids=["kube32", "strict"])
def test_service_of_an_idle_device_gets_an_endpoint_when_it_is_activated_as_advised(fleet: Kube32) -> None:
    spec = {"driver": "chip-temp", "nodeName": "esp32-node-02"}
    BlockingClient(fleet).create(DEVICES, "default", {"metadata": {"name": "probe"}, "spec": spec})
    fleet.advance(2)
    cause, remedy, _ = explain(fleet, "Service", "probe")["problems"]
    assert cause == "Device probe is idle: its driver pod runs only while the Device is in use"
    path = "/apis/kube32.io/v1/namespaces/default/devices/probe/activate"
    assert remedy == f"to activate it, run `{format_kubectl(fleet)} create --raw {path} -f /dev/null`"
    with closing(Http(fleet.url)) as http:
        http.post(path, {})
    fleet.advance(5)
    assert explain(fleet, "Service", "probe")["summary"] == "1 ready endpoint"


@pytest.mark.parametrize("fleet", [{}], indirect=True, ids=["kube32"])
@pytest.mark.parametrize(
    ("board", "expected"),
    [
        ("typo", "Device probe is Pending: node typo not found"),
        ("esp32-node-02", "its node esp32-node-02 is not ready, so the driver cannot start"),
    ],
)
def test_service_of_a_device_says_what_keeps_its_driver_from_starting(fleet: Kube32, board: str, expected: str) -> None:
    spec = {"driver": "chip-temp", "nodeName": board}
    BlockingClient(fleet).create(DEVICES, "default", {"metadata": {"name": "probe"}, "spec": spec})
    fleet.fault("esp32-node-02", "stopped")
    fleet.advance(20)
    assert explain(fleet, "Service", "probe")["problems"][-1] == expected
