"""Tests for kubelet failover between API server replicas."""

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.support.etcd import Etcd, fresh_prefix
from tests.support.http import Http
from tests.support.objects import pod
from tests.support.replicas import STABLE, Replica, expire_lease, running_replicas
from tests.support.servers import clean_up_process, start_command
from tests.support.waiting import WAIT_TIMEOUT, until

NODES = "/api/v1/nodes"
PODS = "/api/v1/namespaces/default/pods"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
COUNT = 5


@contextmanager
def running_boards(log: Path, *options: str) -> Iterator[None]:
    """Run `COUNT` boards in a subprocess and assert that it exits cleanly."""
    process = start_command(["kubelet", "--name", "board", "--count", str(COUNT), *options], log)
    try:
        yield
        process.send_signal(signal.SIGTERM)
        assert process.wait(timeout=WAIT_TIMEOUT) == 0
        assert "Traceback" not in log.read_text()
    finally:
        clean_up_process(process)


def is_running(client: Http, name: str) -> bool:
    return bool(client.get(f"{PODS}/{name}")["status"].get("phase") == "Running")


def ready_since(client: Http) -> dict[str, str]:
    """Return the time at which each Ready node became Ready."""
    return {
        node["metadata"]["name"]: condition["lastTransitionTime"]
        for node in client.get(NODES)["items"]
        for condition in node["status"]["conditions"]
        if (condition["type"], condition["status"]) == ("Ready", "True")
    }


def containers(client: Http) -> dict[str, Any]:
    return {item["metadata"]["name"]: item["status"]["containerStatuses"] for item in client.get(PODS)["items"]}


def renewals(client: Http) -> dict[str, str]:
    return {lease["metadata"]["name"]: lease["spec"]["renewTime"] for lease in client.get(LEASES)["items"]}


@pytest.mark.slow
@pytest.mark.parametrize("signum", [signal.SIGKILL, signal.SIGSTOP])
def test_boards_fail_over_without_restarting_pods(tmp_path: Path, etcd: Etcd, signum: signal.Signals) -> None:
    with running_replicas(tmp_path, etcd.url + fresh_prefix(), 2, *STABLE, "--nodes", "0") as replicas:
        primary, other = replicas
        log = tmp_path / "boards.log"
        with running_boards(log, "--server", f"{primary.url},{other.url}"):
            try:
                _assert_failover(primary, other, log, signum, replicas.leader())
            finally:
                if signum == signal.SIGSTOP:
                    primary.signal(signal.SIGCONT)


def _assert_failover(primary: Replica, other: Replica, log: Path, signum: signal.Signals, leader: Replica) -> None:
    client = other.http()
    until(lambda: len(ready_since(client)) == COUNT, "the boards are Ready")
    client.post(PODS, pod("early"))
    until(lambda: is_running(client, "early"), "a pod runs")
    nodes, before = ready_since(client), containers(client)

    primary.signal(signum)
    if leader is primary:
        expire_lease(client)
    until(lambda: f"failing over to {other.url}" in log.read_text(), "the boards fail over")
    client.post(PODS, pod("late"))
    until(lambda: is_running(client, "late"), "a new pod runs")
    renewed = renewals(client)
    until(lambda: all(renewals(client)[name] > renewed.get(name, "") for name in nodes), "all leases are renewed")
    until(lambda: other.has_logged("became leader"), "the other replica leads")
    assert ready_since(client) == nodes
    assert containers(client)["early"] == before["early"]
    assert client.get("/api/v1/events?fieldSelector=reason%3DNodeNotReady")["items"] == []
    assert log.read_text().count("WARNING") == 1


@pytest.mark.slow
def test_kubelet_skips_unavailable_server_among_tls_kubeconfigs(tmp_path: Path, etcd: Etcd) -> None:
    with running_replicas(tmp_path, etcd.url + fresh_prefix(), 2, "--nodes", "0", "--tls-self-signed") as replicas:
        first = replicas[0]
        first.kill()
        arguments = [argument for item in replicas for argument in ("--kubeconfig", str(item.kubeconfig))]
        log = tmp_path / "boards.log"
        with running_boards(log, *arguments):
            until(lambda: "registered: board-0" in log.read_text(), "all are registered")
        assert f"{first.url} is unavailable: " in log.read_text()
