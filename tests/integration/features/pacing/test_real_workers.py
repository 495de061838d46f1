"""Test how waits and faults treat kube32's own kubelet, whose pods take real time."""

from collections.abc import Iterator

import pytest

from kube32_sim.apimachinery.clock.driver import ClockDriver
from kube32_sim.features.pacing import waits
from kube32_sim.testing import Kube32
from tests.support.handles import get_engine
from tests.support.kubelet_script import Script
from tests.support.objects import job, named_pod, pod_template, with_kind
from tests.support.pacing import build_cluster

READY = {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}


@pytest.fixture
def runtime() -> str:
    return "wasm3://0.5.0"


@pytest.fixture
def cluster(runtime: str) -> Iterator[Kube32]:
    """A cluster whose only node, `desk`, has just sent a heartbeat."""
    with build_cluster(nodes=0, firmware="0.2") as cluster:
        Script(cluster.port, lease_seconds=3600).register()
        status = {"nodeInfo": {"containerRuntimeVersion": runtime}}
        cluster.patch("node/desk", {"status": status}, subresource="status")
        yield cluster


def read_wait_speed(cluster: Kube32, monkeypatch: pytest.MonkeyPatch) -> float:
    """Return the simulated seconds per real second at which a wait begins to skip time."""
    speeds: list[float] = []
    monkeypatch.setattr(ClockDriver, "set_speed", lambda _, speed: speeds.append(speed))
    cluster.wait_for("node/desk", lambda _: speeds)
    return speeds[0]


def add_pod(cluster: Kube32, status: object = None) -> None:
    cluster.create(named_pod("p", nodeName="desk"))
    if status:
        cluster.patch("pod/p", {"status": status}, subresource="status")


def test_wait_goes_at_real_speed_while_a_pod_starts(cluster: Kube32, monkeypatch) -> None:
    add_pod(cluster)
    assert read_wait_speed(cluster, monkeypatch) == 1


def test_wait_goes_at_real_speed_while_a_pod_terminates(cluster: Kube32, monkeypatch) -> None:
    add_pod(cluster, READY)
    cluster.delete("pod/p")
    assert read_wait_speed(cluster, monkeypatch) == 1


@pytest.mark.parametrize(("status", "speed"), [(READY, 1), ({"phase": "Succeeded"}, 20)], ids=["running", "complete"])
def test_wait_goes_at_real_speed_until_a_job_has_finished(cluster: Kube32, monkeypatch, status, speed) -> None:
    cluster.create(with_kind("Job", job("scan", pod_template("scan", nodeName="desk", restartPolicy="Never"))))
    cluster.advance(2)
    (pod,) = cluster.list("pods")
    cluster.patch(f"pod/{pod['metadata']['name']}", {"status": status}, subresource="status")
    cluster.advance(2)
    assert read_wait_speed(cluster, monkeypatch) == speed


@pytest.mark.parametrize("status", [READY, {"phase": "Failed"}], ids=["ready", "failed"])
def test_wait_skips_beside_a_settled_pod(cluster: Kube32, monkeypatch, status) -> None:
    add_pod(cluster, status)
    assert read_wait_speed(cluster, monkeypatch) == 20


@pytest.mark.parametrize("runtime", ["micropython://1.24"])
def test_wait_skips_while_the_pod_of_a_script_starts(cluster: Kube32, monkeypatch) -> None:
    add_pod(cluster)
    assert read_wait_speed(cluster, monkeypatch) == 20


def test_wait_skips_for_the_pod_of_a_lost_worker(cluster: Kube32, monkeypatch) -> None:
    add_pod(cluster)
    cluster.fault("desk", "partitioned")
    assert read_wait_speed(cluster, monkeypatch) == 20


def test_worker_holds_a_wait_only_for_a_while(cluster: Kube32, monkeypatch) -> None:
    monkeypatch.setattr(waits, "MAX_WORKER_SECONDS", 1e-9)
    add_pod(cluster)
    speeds: list[float] = []
    monkeypatch.setattr(ClockDriver, "set_speed", lambda _, speed: speeds.append(speed))
    cluster.wait_for("node/desk", lambda _: len(speeds) >= 2)
    assert speeds[:2] == [1, 20]


def pop_warnings(cluster: Kube32) -> str:
    return "\n".join(map(str, get_engine(cluster).history.log_requests().pop_warnings()))


@pytest.mark.parametrize("duration", [None, "2m"])
def test_fault_stopped_warns_that_a_worker_keeps_running(cluster: Kube32, duration: str | None) -> None:
    pop_warnings(cluster)
    cluster.fault("desk", "stopped", duration)
    assert "will not restart; for a power cut, kill its program and start it again" in pop_warnings(cluster)


@pytest.mark.parametrize(("runtime", "fault"), [("wasm3://0.5.0", "partitioned"), ("micropython://1.24", "stopped")])
def test_other_faults_and_kubelets_get_no_warning(cluster: Kube32, fault) -> None:
    pop_warnings(cluster)
    cluster.fault("desk", fault)
    assert pop_warnings(cluster) == ""
