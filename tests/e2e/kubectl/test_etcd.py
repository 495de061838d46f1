"""kubectl against an etcd-backed server, through an etcd outage and a server restart."""

import os
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.etcd import Etcd, running_etcd
from tests.support.kubectl import Kubectl
from tests.support.servers import FAST, run_python, running_server
from tests.support.waiting import until


@pytest.fixture
def own_etcd(tmp_path: Path) -> Iterator[Etcd]:
    (tmp_path / "etcd").mkdir()
    with running_etcd(tmp_path / "etcd") as running:
        yield running


@pytest.mark.slow
def test_cluster_survives_etcd_outage_and_server_restart(own_etcd: Etcd, tmp_path: Path) -> None:
    options = ("--store", f"{own_etcd.url}/team/a", *FAST)
    home = tmp_path / "home"
    home.mkdir()
    with running_server(tmp_path, *options) as server:
        kubectl, http = Kubectl(server.kubeconfig, home), server.http()
        kubectl("create", "deployment", "web", "--image=web", "--replicas=2")
        kubectl("rollout", "status", "deployment/web")
        kubectl("expose", "deployment", "web", "--port=80")
        uid = kubectl("get", "deployment", "web", "-o", "jsonpath={.metadata.uid}")
        assert http.get("/readyz") == "ok"

        own_etcd.kill()
        result = kubectl.run("create", "configmap", "x")
        assert result.returncode == 1
        assert f"etcd at 127.0.0.1:{own_etcd.port} cannot be reached" in result.stderr
        assert "ServiceUnavailable" in kubectl.run("get", "deployments").stderr, "a consistent read needs etcd"
        assert "web" in kubectl("get", "--raw=/apis/apps/v1/deployments?resourceVersion=0"), "the cache still serves"
        until(lambda: http.request("GET", "/readyz")[0] == 503, "the server is not ready")

        own_etcd.start()
        until(lambda: http.request("GET", "/readyz")[0] == 200, "the server is ready again")
        kubectl("create", "configmap", "x")
        kubectl("scale", "deployment", "web", "--replicas=3")
        kubectl("rollout", "status", "deployment/web")
        version = int(http.get("/api/v1/pods")["metadata"]["resourceVersion"])
        http.close()
    with running_server(tmp_path, *options) as server:
        kubectl, http = Kubectl(server.kubeconfig, home), server.http()
        assert kubectl("get", "deployment", "web", "-o", "jsonpath={.metadata.uid}") == uid
        assert int(http.get("/api/v1/pods")["metadata"]["resourceVersion"]) > version
        kubectl("rollout", "status", "deployment/web")
        assert len(kubectl("get", "pods", "-o", "name").split()) == 3
        os.kill(own_etcd.pid, signal.SIGTERM)
        http.close()


@pytest.mark.slow
def test_server_exits_with_one_line_error_when_etcd_is_unreachable(tmp_path: Path) -> None:
    options = ("--port", "0", "--store", "etcd://127.0.0.1:1", "--kubeconfig", tmp_path / "kubeconfig")
    result = run_python("-m", "kube32_sim", "serve", *options)
    assert result.returncode == 1
    log = result.stderr
    assert "--store: etcd at 127.0.0.1:1 cannot be reached: " in log
    assert "Traceback" not in log
    assert len(log.strip().splitlines()) == 1
