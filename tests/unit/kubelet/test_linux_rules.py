"""Test a Linux node's rules for admission, eviction and probes."""

import pytest

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.kubelet.linux.eviction import rank_for_eviction
from kube32_sim.kubelet.linux.predicates import PredicateLedger
from kube32_sim.kubelet.node_types import get_builtin_node_types
from kube32_sim.kubelet.state.grant import ResourceGrant
from tests.support import objects
from tests.unit.kubelet.pods import pending_pod, simulate


@pytest.fixture
def ledger() -> PredicateLedger:
    return PredicateLedger(get_builtin_node_types()["linux"])


def with_host_port(ip: str, port: int = 80) -> JsonObject:
    return pending_pod(containers=[objects.container(ports=[{"containerPort": 80, "hostPort": port, "hostIP": ip}])])


@pytest.mark.parametrize(("address", "is_admitted"), [("10.0.0.1", False), ("10.0.0.2", True), ("0.0.0.0", False)])
def test_host_ports_conflict_only_on_the_same_address(ledger: PredicateLedger, address: str, is_admitted: bool) -> None:
    ledger.add(ledger.restore(with_host_port("10.0.0.1")))
    ledger.add(ledger.restore(with_host_port("0.0.0.0", port=81)))
    result = ledger.check(with_host_port(address), {"metadata": {"name": "n"}})
    assert isinstance(result, ResourceGrant) == is_admitted


def test_allowed_sysctls_can_be_written_with_slashes(ledger: PredicateLedger) -> None:
    node = {"metadata": {"name": "n", "annotations": {"sim.kube32.io/allowed-unsafe-sysctls": "net/core/*"}}}
    obj = pending_pod(securityContext={"sysctls": [{"name": "net.core.somaxconn", "value": "1024"}]})
    assert isinstance(ledger.check(obj, node), ResourceGrant)


@pytest.mark.parametrize(
    ("obj", "reason"),
    [
        (objects.stored_pod("b", requests={"cpu": "1001m"}), "OutOfcpu"),
        (objects.stored_pod("b", spec={"nodeSelector": {"disk": "hdd"}}), "NodeAffinity"),
    ],
)
def test_node_repeats_the_checks_of_the_scheduler(ledger: PredicateLedger, obj: JsonObject, reason: str) -> None:
    node = objects.node("n", metadata={"labels": {"disk": "ssd"}}, allocatable={"cpu": "2"})
    half = objects.stored_pod("a", requests={"cpu": "1"}, spec={"nodeSelector": {"disk": "ssd"}})
    ledger.add(ledger.restore(half))
    assert isinstance(ledger.check(half, node), ResourceGrant)
    assert ledger.check(obj, node).reason == reason


def test_pod_above_its_request_is_evicted_before_a_larger_pod_within_its_request() -> None:
    small = objects.pod("small", requests={"memory": "100"}, spec={"priority": 10})
    large = objects.pod("large", requests={"memory": "1000"})
    assert rank_for_eviction(small, "memory", 101) < rank_for_eviction(large, "memory", 1000)


def test_container_keeps_all_its_probes_after_they_have_run() -> None:
    probe = {"tcpSocket": {"port": 80}}
    obj = pending_pod(containers=[objects.container(startupProbe=probe, readinessProbe=probe, livenessProbe=probe)])
    (container,) = simulate(obj, 30).state.containers
    assert [state.kind for state in container.probes if state.passing] == ["startup", "readiness", "liveness"]
