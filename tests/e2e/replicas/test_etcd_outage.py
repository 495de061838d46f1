"""Tests for replicas during and after an etcd outage."""

import os
import signal
import socket
from pathlib import Path

import pytest

from tests.support.etcd import Etcd, running_etcd
from tests.support.http import Http
from tests.support.objects import workload
from tests.support.replicas import STABLE, running_replicas
from tests.support.waiting import WAIT_TIMEOUT, Stopwatch, until

MAPS = "/api/v1/namespaces/default/configmaps"
PODS = "/api/v1/namespaces/default/pods"
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"


def write_is_rejected(client: Http, name: str) -> bool:
    status, body = client.request("POST", MAPS, {"metadata": {"name": name}})
    if status == 201:
        return False
    assert (status, body["kind"], body["reason"]) == (503, "Status", "ServiceUnavailable")
    assert "etcd at 127.0.0.1:" in body["message"]
    return True


def is_listening(etcd: Etcd) -> bool:
    try:
        with socket.create_connection(etcd.endpoint, timeout=WAIT_TIMEOUT):
            return True
    except OSError:
        return False


@pytest.mark.parametrize(
    ("mode", "seconds"),
    [("stopped", 1.0), ("stopped", 30.0), ("silent", 30.0)],
)
@pytest.mark.slow
def test_replicas_serve_cached_reads_during_outage_and_recover_without_restart(
    tmp_path: Path, mode: str, seconds: float
) -> None:
    options = (*STABLE, "--leader-elect-renew-deadline", "1500ms", "--nodes", "1")  # An early expiry is harmless.
    with running_etcd(tmp_path) as etcd, running_replicas(tmp_path, etcd.url, 2, *options) as replicas:
        first = replicas.leader()
        clients = [item.http() for item in replicas]
        clients[0].post(DEPLOYMENTS, workload("web"))
        until(lambda: len(clients[1].get(PODS)["items"]) == 1, "controllers run")
        if mode == "stopped":  # stop gracefully: etcd 3.5.1 may lose acknowledged writes if killed
            os.kill(etcd.pid, signal.SIGTERM)
            until(lambda: not is_listening(etcd), "etcd has stopped")
            etcd.kill()
        else:
            etcd.pause()
        outage = Stopwatch()
        for number, client in enumerate(clients):
            until(lambda c=client, n=number: write_is_rejected(c, f"lost-{n}"), "a write is rejected")
            assert client.get(f"{PODS}?resourceVersion=0")["items"], "reads from the cache still succeed"
            assert client.request("GET", PODS)[0] == 503, "a consistent read needs etcd"
        until(lambda: first.has_logged("stopped leading"), "the leader steps down")
        until(lambda: outage.reached(seconds), "the outage has lasted long enough", seconds + WAIT_TIMEOUT)
        assert all(write_is_rejected(client, "still-lost") for client in clients)

        if mode == "stopped":
            etcd.start()
        else:
            etcd.resume()
        for number, client in enumerate(clients):
            until(lambda c=client, n=number: not write_is_rejected(c, f"back-{n}"), "writes succeed again")
        replicas.leader()
        clients[1]("PATCH", f"{DEPLOYMENTS}/web", {"spec": {"replicas": 3}})
        until(lambda: len(clients[0].get(PODS)["items"]) == 3, "controllers run again")
        names = {item["metadata"]["name"] for item in clients[0].get(MAPS)["items"]}
        assert names >= {"back-0", "back-1"}
        assert not any(name.startswith("still") for name in names)
