"""Test `serve` and `kubelet` as separate processes, including signals and reconnection."""

import re
import signal
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from kube32_sim import Cluster
from kube32_sim.apis.core.node_state import is_node_ready
from tests.support import objects
from tests.support.http import Http
from tests.support.ports import reserve_port
from tests.support.release_app import APP, wait_for_app
from tests.support.servers import run_python, running_server, start_command
from tests.support.waiting import WAIT_TIMEOUT, until

PODS = "/api/v1/namespaces/default/pods"


@pytest.mark.sample(1)
@pytest.mark.parametrize("signum", [signal.SIGTERM, signal.SIGINT])
def test_serve_exits_cleanly_on_signal(tmp_path: Path, signum: signal.Signals) -> None:
    log, kubeconfig = tmp_path / "log", tmp_path / "kubeconfig"
    process = start_command(["serve", "--port", "0", "--kubeconfig", "./kubeconfig"], log)
    assert process.stdout is not None
    with process.stdout as stdout:
        first = stdout.readline()
        assert kubeconfig.exists(), "the kubeconfig must be written before the ready line"
        process.send_signal(signum)
        rest = stdout.read()
        assert process.wait(timeout=WAIT_TIMEOUT) == 0
    assert first.startswith("kube32-sim is serving on http://127.0.0.1:")
    kubectl_hint, ui_hint, profile, clock_hint = rest.splitlines()
    assert clock_hint.startswith("The clock is ticking")
    assert profile.startswith("Profile: kube32")
    assert profile.endswith("as nodes, by type: 1 generic, 1 cardputer")
    assert kubectl_hint == f"kubectl: export KUBECONFIG={kubeconfig} && kubectl get nodes"
    assert re.fullmatch(r"Web UI:  http://127\.0\.0\.1:\d+/ui/  in a browser", ui_hint)
    (line,) = log.read_text().splitlines()
    assert line.endswith(": stopped")


@pytest.mark.slow
@pytest.mark.parametrize(("controllers", "can_nodes_fail"), [("*", True), ("*,-node-lifecycle", False)])
def test_serve_prints_the_failure_timeline_if_nodes_can_fail(
    tmp_path: Path, controllers: str, can_nodes_fail: bool
) -> None:
    options = ["--nodes", "0", "--not-ready-timeout", "2s", "--eviction-timeout", "5s", "--controllers", controllers]
    process = start_command(["serve", "--port", "0", "--kubeconfig", "./kubeconfig", *options], tmp_path / "log")
    assert process.stdout is not None
    with process.stdout as stdout:
        stdout.readline()
        process.send_signal(signal.SIGTERM)
        banner = stdout.read()
        assert process.wait(timeout=WAIT_TIMEOUT) == 0
    assert ("evicted after 305s" in banner) == can_nodes_fail


@pytest.mark.slow
def test_second_serve_leaves_the_kubeconfig_of_the_first_alone(tmp_path: Path) -> None:
    path = tmp_path / "shared"
    options = ("--nodes", "0", "--tls-self-signed", "--kubeconfig", str(path))
    with running_server(tmp_path, *options) as first:
        content = path.read_bytes()
        second = run_python("-m", "kube32_sim", "serve", "--port", "0", *options)
        assert second.returncode == 1
        assert f"belongs to the simulator at {first.url}" in second.stderr
        assert "--kubeconfig" in second.stderr
        assert path.read_bytes() == content
    with running_server(tmp_path, *options) as third:
        assert third.url in path.read_text()


@pytest.mark.slow
def test_serve_says_that_it_ignores_kube32s_token(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("KUBE32_API_TOKEN", "hunter2")
    with running_server(tmp_path, "--nodes", "0") as server:
        (line,) = server.log.read_text().splitlines()
    assert line.endswith("KUBE32_API_TOKEN is set, but only kube32 uses it; to require a token here, use --token-file")


@contextmanager
def running_kubelets(directory: Path, *options: str) -> Iterator[subprocess.Popen[str]]:
    """Run `kube32-sim kubelet` for the duration of the block, and check that it exits cleanly."""
    log = directory / "kubelet.log"
    process = start_command(["kubelet", *options], log)
    assert process.stdout is not None
    with process.stdout:
        try:
            yield process
        finally:
            process.send_signal(signal.SIGTERM)
            code = process.wait(timeout=WAIT_TIMEOUT)
    assert code == 0
    assert "Traceback" not in log.read_text()


def ready_nodes(http: Http) -> set[str]:
    return {node["metadata"]["name"] for node in http.get("/api/v1/nodes")["items"] if is_node_ready(node)}


def test_kubelet_process_registers_nodes_and_runs_pods(tmp_path: Path) -> None:
    names = {"bench-0", "bench-1", "bench-2"}
    with running_server(tmp_path, "--nodes", "0") as server, closing(server.http()) as http:
        options = ("--name", "bench", "--count", "3", "--board", "esp32-c6", "--kubeconfig", str(server.kubeconfig))
        with running_kubelets(tmp_path, *options):
            until(lambda: ready_nodes(http) == names, "three boards are Ready")
            http.post(PODS, objects.pod("a"))
            until(lambda: http.get(f"{PODS}/a")["status"]["phase"] == "Running", "the pod runs")
            http("DELETE", f"{PODS}/a")
            until(lambda: http.request("GET", f"{PODS}/a")[0] == 404, "the pod is deleted")


@pytest.mark.slow
def test_kubelet_profile_selects_node_type_lease_and_volume_checks(tmp_path: Path) -> None:
    with (
        running_server(tmp_path, "--profile", "kubernetes", "--nodes", "0") as server,
        closing(server.http()) as http,
        running_kubelets(tmp_path, "--profile", "kubernetes", "--name", "a", "--kubeconfig", str(server.kubeconfig)),
    ):
        mounts = [{"name": "settings", "mountPath": "/etc/app"}]
        volumes = [{"name": "settings", "configMap": {"name": "missing"}}]
        http.post(PODS, objects.pod_manifest({"volumeMounts": mounts}, volumes=volumes))
        until(lambda: http.get("/api/v1/events?fieldSelector=reason=FailedMount")["items"], "the mount fails")
        assert http.get("/api/v1/nodes/a")["metadata"]["labels"]["kubernetes.io/os"] == "linux"
        lease = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/a"
        until(lambda: http.request("GET", lease)[0] == 200, "the Lease exists")
        assert http.get(lease)["spec"]["leaseDurationSeconds"] == 40


@pytest.mark.slow
def test_kubelet_waits_for_server_and_reconnects_after_restart(tmp_path: Path) -> None:
    port = str(reserve_port())
    with running_kubelets(tmp_path, "--name", "bench", "--server", f"127.0.0.1:{port}"):
        for start in ("first", "second"):
            (tmp_path / start).mkdir()
            with (
                running_server(tmp_path / start, "--nodes", "0", "--port", port) as server,
                closing(server.http()) as http,
            ):
                until(lambda http=http: ready_nodes(http) == {"bench"}, "the board is Ready")  # type: ignore[misc]
    log_text = (tmp_path / "kubelet.log").read_text()
    address = f"http://127.0.0.1:{port}"
    assert f"WARNING kube32_sim.client.http: {address} is unreachable: Connection refused; retrying" in log_text
    assert f"INFO kube32_sim.client.http: {address} is reachable again\n" in log_text
    assert "INFO kube32_sim.kubelet.process: registered: bench\n" in log_text


@pytest.mark.slow
def test_kubelet_warns_about_virtual_server_clock(tmp_path: Path) -> None:
    warning = "WARNING kube32_sim.kubelet.process: the server's clock is virtual"
    log = tmp_path / "kubelet.log"
    with (
        running_server(tmp_path, "--nodes", "0", "--clock", "virtual") as server,
        running_kubelets(tmp_path, "--name", "bench", "--kubeconfig", str(server.kubeconfig)),
    ):
        until(lambda: warning in log.read_text(), "the warning is logged")


@pytest.mark.slow
def test_kubelet_runs_its_own_firmware_and_names_that_of_the_server(tmp_path: Path) -> None:
    with (
        running_server(tmp_path, "--nodes", "0") as server,
        closing(server.http()) as http,
        running_kubelets(tmp_path, "--name", "a", "--firmware", "0.1", "--kubeconfig", str(server.kubeconfig)),
    ):
        until(lambda: ready_nodes(http) == {"a"}, "the board is Ready")
        assert http.get("/api/v1/nodes/a")["status"]["allocatable"]["pods"] == "64"
    assert "to match the server, use --firmware baseline" in (tmp_path / "kubelet.log").read_text()


@pytest.mark.slow
@pytest.mark.parametrize("strict", [False, True])
def test_kubelets_of_release_0_2_run_and_replace_its_workloads(tmp_path: Path, strict: bool) -> None:
    with Cluster(firmware="0.2", strict=strict, nodes=0) as cluster:
        options = ("--name", "board", "--count", "2", "--server", cluster.url)
        with running_kubelets(tmp_path, *options):
            until(lambda: len(cluster.list("nodes")) == 2, "the boards have registered")
            cluster.apply(APP)
            wait_for_app(cluster)
            uid = cluster.get("pod/db-1")["metadata"]["uid"]
            cluster.delete("pod/db-1")
            until(lambda: uid not in [pod["metadata"]["uid"] for pod in cluster.list("pods")], "the pod is gone")
            cluster.wait_for("pod/db-1", "condition=Ready")
    assert "to match the server" not in (tmp_path / "kubelet.log").read_text()


@pytest.mark.slow
@pytest.mark.parametrize("clock", ["ticking", "virtual"])
def test_kubelet_that_was_paused_during_a_restart_registers_again(tmp_path: Path, clock: str) -> None:
    port = str(reserve_port())
    options = ("--nodes", "0", "--port", port, "--clock", clock)
    (tmp_path / "second").mkdir()
    with running_kubelets(tmp_path, "--name", "bench", "--server", f"127.0.0.1:{port}") as kubelet:
        with running_server(tmp_path, *options) as first, closing(first.http()) as http:
            http.post(PODS, objects.pod("a", spec={"nodeName": "bench"}))
            until(lambda: http.get(f"{PODS}/a")["status"]["phase"] == "Running", "the pod runs")
            kubelet.send_signal(signal.SIGSTOP)
        with running_server(tmp_path / "second", *options) as second, closing(second.http()) as http:
            for number in range(100):  # Pass the first cluster's last revision.
                http.post("/api/v1/namespaces/default/configmaps", {"metadata": {"name": f"c{number}"}})
            kubelet.send_signal(signal.SIGCONT)
            until(lambda: ready_nodes(http) == {"bench"}, "the board is Ready")
