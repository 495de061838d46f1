"""Test what depends on the operating system: files, sockets, signals, encodings, line endings and paths.

These tests run on Linux, under Wine, and on macOS and Windows in the GitHub workflow.
"""

import socket
import struct
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, datetime
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest
from kubernetes import client, config

from kube32_sim import Cluster
from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.testing import Kube32

pytestmark = pytest.mark.filterwarnings("ignore::kube32_sim.testing.ApiWarning")

# Python warns wherever the simulator would use the locale's encoding, which on Windows is not UTF-8.
PROGRAM = [sys.executable, "-X", "warn_default_encoding", "-m", "kube32_sim"]
TEXT = "größe-名前"
DEPLOYMENT = """\
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 2
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      containers:
      - name: main
        image: busybox
        command:
        - sh
        - -c
        - |
          echo größe-名前
          sleep infinity
---
apiVersion: v1
kind: ConfigMap
metadata: {name: second}
"""


def run_command(*arguments: object) -> subprocess.CompletedProcess[bytes]:
    command = [*PROGRAM, *map(str, arguments)]
    result = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False, timeout=300)
    assert b"Traceback" not in result.stderr, result.stderr.decode()
    assert b"EncodingWarning" not in result.stderr, result.stderr.decode()
    return result


@contextmanager
def start_command(*arguments: object, program: list[str] = PROGRAM) -> Iterator[subprocess.Popen[str]]:
    """Start a command, and kill it after the block."""
    streams: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen([*program, *map(str, arguments)], encoding="utf-8", **streams) as process:
        try:
            yield process
        finally:
            process.kill()


def wait_until_serving(server: subprocess.Popen[str]) -> None:
    assert "is serving on" in server.stdout.readline(), server.stderr.read()


def build_pod(script: str) -> dict[str, Any]:
    containers = [{"name": "main", "image": "busybox", "command": ["sh", "-c", script]}]
    spec = {"restartPolicy": "Never", "containers": containers}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"}, "spec": spec}


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """Return a directory whose name has a space, and letters that no single Windows code page has."""
    (tmp_path / f"my {TEXT}").mkdir()
    return tmp_path / f"my {TEXT}"


def test_client_reaches_a_tls_server_with_a_sqlite_store_before_and_after_a_restart(folder: Path) -> None:
    kubeconfig = folder / "kubeconfig"
    serve = ("serve", "--port=0", "--tls-self-signed", f"--store=sqlite:{folder / 'db'}", f"--kubeconfig={kubeconfig}")
    with start_command(*serve) as server:
        wait_until_serving(server)
        assert str(kubeconfig) in server.stdout.readline()
        with config.new_client_from_config(str(kubeconfig)) as connection:
            created = {"metadata": {"name": "kept"}, "data": {"text": TEXT}}
            client.CoreV1Api(connection).create_namespaced_config_map("default", created)
        assert b"which is still running" in run_command(*serve).stderr
        assert b"is in use by another process" in run_command(*serve[:-1], f"--kubeconfig={folder / 'other'}").stderr
        server.kill()
        log = server.stderr.read()
    assert [word for word in ("Traceback", "Warning", "ERROR") if word in log] == [], log

    with start_command(*serve) as server:
        wait_until_serving(server)
        with config.new_client_from_config(str(kubeconfig)) as connection:
            assert client.CoreV1Api(connection).read_namespaced_config_map("kept", "default").data == {"text": TEXT}


def test_server_reads_a_token_file_with_crlf_and_stops_cleanly_on_a_signal(folder: Path) -> None:
    tokens = folder / "tokens.csv"
    tokens.write_bytes(b'secret,admin,1,"system:masters"\r\n')
    tokens.chmod(0o600)
    # Windows sends Ctrl-C only through a console, so the server signals itself when its input ends.
    code = (
        "import signal, sys, threading; from kube32_sim.cli.main import main;"
        "threading.Thread(target=lambda: (sys.stdin.read(), signal.raise_signal(signal.SIGINT)), daemon=True).start();"
        "main()"
    )
    options = ("--port=0", f"--token-file={tokens}", f"--kubeconfig={folder / 'kubeconfig'}")
    with start_command("serve", *options, program=[sys.executable, "-c", code]) as server:
        wait_until_serving(server)
        _, log = server.communicate(timeout=300)
    assert server.returncode == 0
    assert log.endswith(" stopped\n")
    assert "world-readable" not in log


def test_server_with_tokens_serves_tls_and_plain_http_despite_a_silent_client(folder: Path) -> None:
    (tokens := folder / "tokens.csv").touch(0o600)
    tokens.write_text("secret,admin,1,system:masters\n")
    with Cluster(nodes=0, token_file=tokens) as cluster, socket.create_connection(("127.0.0.1", cluster.port)) as late:
        with config.new_client_from_config(cluster.kubeconfig) as connection:
            assert connection.configuration.host.startswith("https://")
            assert client.CoreV1Api(connection).list_node().items == []
        late.sendall(b"GET /api HTTP/1.0\r\nAuthorization: Bearer secret\r\n\r\n")
        assert late.recv(12) == b"HTTP/1.0 200"
        silent = socket.create_connection(("127.0.0.1", cluster.port))
    silent.close()


def test_second_server_cannot_take_a_port_that_is_in_use(kube32: Kube32, folder: Path) -> None:
    with start_command("serve", f"--port={kube32.port}", f"--kubeconfig={folder / 'kubeconfig'}") as server:
        assert server.stdout.readline() == ""
        assert "Address already in use; choose another port" in server.stderr.read()


def test_refused_connection_is_described_in_words() -> None:
    assert b"Connection refused" in run_command("why", "pod/p", "--server=http://127.0.0.1:1").stderr


def test_server_survives_clients_that_reset_their_connections(kube32: Kube32, caplog: pytest.LogCaptureFixture) -> None:
    for _ in range(100):
        with socket.create_connection(("127.0.0.1", kube32.port)) as connection:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    with urlopen(f"{kube32.url}/healthz", timeout=300) as response:
        assert response.read() == b"ok"
    assert [record.getMessage() for record in caplog.records if record.name == "asyncio"] == []


@pytest.mark.kube32(profile="kubernetes")
@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])  # Notepad and Windows PowerShell write these.
def test_manifest_with_crlf_runs_its_script(kube32: Kube32, folder: Path, encoding: str) -> None:
    (folder / "web.yaml").write_text(DEPLOYMENT, encoding=encoding, newline="\r\n")
    kube32.apply(folder / "web.yaml")
    kube32.wait_for("deployment/web", "condition=Available")
    assert kube32.logs("deployment/web") == f"{TEXT}\n"
    assert kube32.get("configmap/second")


@pytest.mark.kube32(profile="kubernetes")
def test_shell_has_the_errors_signals_paths_and_dates_of_linux(kube32: Kube32) -> None:
    script = """
        mkdir -p /tmp/a/b; touch /tmp/a/X /tmp/a/x; echo /tmp/a/*
        rmdir /tmp/a 2>&1 | grep -o 'Directory.*'
        sleep 9 & kill -USR1 $!; wait $! 2>/dev/null; echo $?
        date -d @99999999999 +%F
    """
    kube32.create(build_pod(script))
    kube32.wait_for("pod/p", "jsonpath={.status.phase}=Succeeded")
    expected = ["/tmp/a/X /tmp/a/b /tmp/a/x", "Directory not empty", "138", "5138-11-16"]
    assert kube32.logs("pod/p").splitlines() == expected


@pytest.mark.parametrize("year", [1900, 9000])
def test_times_outside_the_range_of_the_c_library_are_formatted(year: int) -> None:
    assert format_rfc3339(datetime(year, 1, 1, tzinfo=UTC).timestamp()) == f"{year}-01-01T00:00:00Z"


@pytest.mark.kube32(profile="kubernetes", clock="real")
def test_timers_fire_on_the_real_clock(kube32: Kube32) -> None:
    kube32.create(build_pod("sleep 0.1"))
    kube32.wait_for("pod/p", "jsonpath={.status.phase}=Succeeded", timeout="5m")


@pytest.mark.parametrize("content_type", ["application/json", "application/yaml"])
def test_deeply_nested_body_does_not_overflow_the_stack(kube32: Kube32, content_type: str) -> None:
    connection = HTTPConnection("127.0.0.1", kube32.port, timeout=300)
    body = '{"data": ' + "[" * 100_000 + "]" * 100_000 + "}"
    connection.request("POST", "/api/v1/namespaces/default/configmaps", body, {"Content-Type": content_type})
    assert connection.getresponse().status == 400
    connection.close()


@pytest.mark.kube32(profile="kubernetes")
def test_snapshot_is_saved_and_previewed(kube32: Kube32, folder: Path) -> None:
    snapshot, manifest = folder / "cluster.json.gz", folder / "web.yaml"
    manifest.write_text(DEPLOYMENT, encoding="utf-8", newline="\r\n")
    assert run_command("snapshot", "save", manifest).returncode == 1, "only a snapshot may be replaced"
    for _ in range(2):
        assert run_command("snapshot", "save", snapshot).returncode == 0
    result = run_command("preview", "--nodes", snapshot, "-f", manifest)
    assert result.returncode == 0, result.stderr.decode()
    assert b"linux-1" in result.stdout
    assert b"\r" not in result.stdout


def test_check_kubelet_kills_and_restarts_a_script() -> None:
    command = [sys.executable, Path(__file__).with_name("esp32_kubelet.py"), "--server={url}", "--name={name}"]
    result = run_command("check-kubelet", "--only=reboot", "--timeout=2m", "--", *command)
    assert b"reboot   Passed" in result.stdout, result.stderr.decode()


@pytest.mark.kube32(nodes=0)
def test_kubelet_script_of_the_readme_joins_the_cluster(kube32: Kube32) -> None:
    with start_command(Path(__file__).with_name("kubelet.py"), kube32.url, program=[sys.executable]):
        kube32.wait_for("node/desk", "condition=Ready", timeout="5m")


@pytest.mark.skipif(sys.platform != "win32", reason="these features work on this platform")
def test_unavailable_features_are_refused_in_one_sentence(kube32: Kube32, folder: Path) -> None:
    with pytest.raises(ValueError, match="local programs cannot run on Windows"):
        kube32.run_locally(image="operator")
    assert b"cannot run on Windows" in run_command("envtest", "--bin-dir", folder).stderr


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no local programs")
@pytest.mark.kube32(profile="kubernetes", tls_self_signed=True)
def test_local_program_reports_its_output(kube32: Kube32) -> None:
    kube32.run_locally(image="busybox", command=[sys.executable, "-c", "print(6 * 7)"])
    kube32.create(build_pod("exit 1"))
    kube32.wait_for("pod/p", "jsonpath={.status.phase}=Succeeded", timeout="5m")
    assert kube32.logs("pod/p") == "42\n"


POLLER = """
import json, sys, time, urllib.request
while time.process_time() < 0.5:
    pass
while "taints" not in json.load(urllib.request.urlopen(sys.argv[1]))["spec"]:
    time.sleep(0.2)
"""


# Without /proc, a process that waits for a CPU on a loaded machine looks idle, so allow more time than by default.
@pytest.mark.kube32(reaction_time="5s")
def test_advance_lets_a_child_process_see_an_outage(kube32: Kube32) -> None:
    kube32.fault("esp32-node-02", "partitioned:25s")
    with subprocess.Popen([sys.executable, "-c", POLLER, f"{kube32.url}/api/v1/nodes/esp32-node-02"]) as poller:
        try:
            kube32.advance("1m")
            assert poller.wait(timeout=60) == 0
        finally:
            poller.kill()
