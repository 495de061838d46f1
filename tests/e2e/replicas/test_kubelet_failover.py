"""Boards in a process of their own lose the replica that they speak to: they go on with another, and nobody notices."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from kube32_sim.client import failover
from kube32_sim.kubelet.kubelet import RENEWALS_PER_LEASE, HeartbeatConfig
from tests.support.etcd import Etcd, fresh_prefix
from tests.support.http import Http
from tests.support.objects import pod
from tests.support.replicas import STABLE, Replica, expire_lease, running_replicas
from tests.support.servers import put_away, start_command
from tests.support.waiting import PATIENCE, until

NODES = "/api/v1/nodes"
PODS = "/api/v1/namespaces/default/pods"
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
COUNT = 5


@contextmanager
def boards(log: Path, *options: str) -> Iterator[None]:
    """COUNT of them; they must end cleanly."""
    process = start_command(["kubelet", "--name", "board", "--count", str(COUNT), *options], log)
    try:
        yield
        process.send_signal(signal.SIGTERM)
        assert process.wait(timeout=PATIENCE) == 0
        assert "Traceback" not in log.read_text()
    finally:
        put_away(process)


def runs(client: Http, name: str) -> bool:
    return bool(client.get(f"{PODS}/{name}")["status"].get("phase") == "Running")


def ready(client: Http) -> dict[str, str]:
    """Of each node, since when it is Ready."""
    return {
        node["metadata"]["name"]: condition["lastTransitionTime"]
        for node in client.get(NODES)["items"]
        for condition in node["status"]["conditions"]
        if (condition["type"], condition["status"]) == ("Ready", "True")
    }


def containers(client: Http) -> dict[str, Any]:
    return {each["metadata"]["name"]: each["status"]["containerStatuses"] for each in client.get(PODS)["items"]}


def renewals(client: Http) -> dict[str, str]:
    return {lease["metadata"]["name"]: lease["spec"]["renewTime"] for lease in client.get(LEASES)["items"]}


def test_failover_timeout_leaves_time_to_renew_the_default_lease() -> None:
    lease = HeartbeatConfig().lease_seconds
    assert 2 * lease / RENEWALS_PER_LEASE + failover.FAILOVER_TIMEOUT < lease


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGKILL, signal.SIGSTOP])
def test_boards_fail_over_without_restarting_pods(tmp_path: Path, etcd: Etcd, number: signal.Signals) -> None:
    with running_replicas(tmp_path, etcd.url + fresh_prefix(), 2, *STABLE, "--nodes", "0") as replicas:
        used, other = replicas
        log = tmp_path / "boards.log"
        with boards(log, "--server", f"{used.url},{other.url}"):
            try:
                _lose(used, other, log, number, replicas.leader())
            finally:
                if number == signal.SIGSTOP:
                    used.signal(signal.SIGCONT)


def _lose(used: Replica, other: Replica, log: Path, number: signal.Signals, leader: Replica) -> None:
    client = other.http()
    until(lambda: len(ready(client)) == COUNT, "the boards are Ready")
    client.post(PODS, pod("early"))
    until(lambda: runs(client, "early"), "a pod runs")
    nodes, before = ready(client), containers(client)

    used.signal(number)
    if leader is used:
        expire_lease(client)
    until(lambda: f"going on with {other.url}" in log.read_text(), "the boards have turned to the other")
    client.post(PODS, pod("late"))
    until(lambda: runs(client, "late"), "they hear of new pods there")
    renewed = renewals(client)
    until(lambda: all(renewals(client)[name] > renewed.get(name, "") for name in nodes), "all leases are renewed")
    until(lambda: other.says("became leader"), "somebody looks after nodes")
    assert ready(client) == nodes
    assert containers(client)["early"] == before["early"]
    assert client.get("/api/v1/events?fieldSelector=reason%3DNodeNotReady")["items"] == []
    assert log.read_text().count("WARNING") == 1


def test_by_kubeconfigs(tmp_path: Path, etcd: Etcd) -> None:
    """As with TLS, where only they know whom to trust; the first is not there at all."""
    with running_replicas(tmp_path, etcd.url + fresh_prefix(), 2, "--nodes", "0", "--tls-self-signed") as replicas:
        first = replicas[0]
        first.kill()
        named = [argument for each in replicas for argument in ("--kubeconfig", str(each.kubeconfig))]
        log = tmp_path / "boards.log"
        with boards(log, *named):
            until(lambda: "registered: board-0" in log.read_text(), "all are registered")
        assert f"{first.url} is lost: " in log.read_text()
