"""Run kube32's host simulator as a worker of the simulator, and save its requests for tests/conformance/kube32_worker.

KUBE32_BIN names the program, whose version decides which firmware is recorded. It runs only in a network namespace
that has nothing but loopback, so this tool needs Linux with user namespaces.
"""

import json
import platform
import re
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from threading import Thread

from kube32_sim import Cluster
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.cluster.python_api import Kube32
from tests.conformance.kube32_worker.scenario import MANIFESTS, NODE, POD_PORT, RECORDINGS, list_placeholders
from tools.worker_setup import prepare_recording

KEPT_HEADERS = ("User-Agent", "Accept", "Content-Type", "Prefer")
SETTLE_SECONDS = 3  # for the uploads and reports that follow a pod's status


class Recorder(HTTPServer):
    """A proxy that passes each request on to the cluster, and notes it in the current stage."""

    def __init__(self, cluster_address: str) -> None:
        super().__init__(("127.0.0.1", 0), RecordingHandler)
        self.cluster_address = cluster_address
        self.stages: dict[str, dict[str, JsonObject]] = {}
        self.begin_stage("join")

    def begin_stage(self, name: str) -> None:
        self.requests = self.stages[name] = {}


class RecordingHandler(BaseHTTPRequestHandler):
    """Handles one request for a `Recorder`."""

    server: Recorder

    def forward(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        headers = {name: self.headers[name] for name in KEPT_HEADERS if name in self.headers}
        with closing(HTTPConnection(self.server.cluster_address)) as connection:
            connection.request(self.command, self.path, body.encode(), headers)
            response = connection.getresponse()
            answer = response.read()
        request = {"method": self.command, "path": self.path, "headers": headers, "body": body, "code": response.status}
        # Keep only the first of the polls and heartbeats, which differ in nothing but times and amounts.
        self.server.requests.setdefault(f"{self.command} {self.path} {re.sub(r'[0-9]+', '', body)}", request)
        self.send_response(response.status)
        self.send_header("Content-Length", str(len(answer)))
        self.end_headers()
        self.wfile.write(answer)

    do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = forward  # noqa: N815

    def log_message(self, *_: object) -> None:
        """Print nothing."""


@contextmanager
def run_worker(program: Path, port: int) -> Iterator[None]:
    with tempfile.TemporaryDirectory() as directory:
        command = [str(program), "--role", "worker", "--join", f"http://127.0.0.1:{port}", "--node-name", NODE]
        command += ["--data-dir", directory, "--pod-port", str(POD_PORT), "--psram", "8Mi", "--lease-interval", "1000"]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, env={"HOME": directory}) as worker:
            try:
                yield
            finally:
                worker.kill()


def play(cluster: Kube32, recorder: Recorder) -> dict[str, str]:
    """Lead the worker through the stages, and return the placeholders of its pods."""
    cluster.wait_for(f"node/{NODE}", "condition=Ready")
    time.sleep(SETTLE_SECONDS)

    recorder.begin_stage("run")
    cluster.apply(MANIFESTS)
    cluster.wait_for("deployment/web", "condition=Available")
    cluster.wait_for("pod/hello", "jsonpath={.status.phase}=Succeeded")
    cluster.wait_for("pod/missing", "jsonpath={.status.phase}=Failed")
    time.sleep(SETTLE_SECONDS)
    placeholders = list_placeholders(cluster.list("pods"))

    recorder.begin_stage("drain")
    web = placeholders["<name of web>"]
    cluster.patch(f"node/{NODE}", {"spec": {"unschedulable": True}})
    with closing(HTTPConnection(recorder.cluster_address)) as connection:
        eviction = json.dumps({"metadata": {"name": web}})
        connection.request("POST", f"/api/v1/namespaces/default/pods/{web}/eviction", eviction)
        connection.getresponse().read()
    cluster.wait_for(f"pod/{web}", "delete")
    return placeholders


def main() -> None:
    program, firmware = prepare_recording()
    with (
        Cluster(nodes=0, clock="real", firmware=firmware) as cluster,
        Recorder(cluster.url.removeprefix("http://")) as recorder,
    ):
        Thread(target=recorder.serve_forever, daemon=True).start()
        with run_worker(program, recorder.server_port):
            placeholders = play(cluster, recorder)
            recorder.shutdown()
    text = json.dumps({name: list(stage.values()) for name, stage in recorder.stages.items()}, indent=1)
    for placeholder, value in placeholders.items():
        text = text.replace(value, placeholder)
    text = text.replace(platform.release(), "<kernel>")
    (RECORDINGS / f"{firmware}.json").write_text(f"{text}\n", encoding="utf-8")
    print(f"recorded {sum(map(len, recorder.stages.values()))} requests of firmware {firmware}")


if __name__ == "__main__":
    main()
