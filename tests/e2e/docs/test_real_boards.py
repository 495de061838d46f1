"""Test the guide "Move from the simulator to real boards".

Its examples run on the simulator, and on hand-built responses that have the shape of those in kube32's source.
"""

import importlib.util
import json
import re
import threading
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer
from types import SimpleNamespace

import pytest
import yaml
from kubernetes import client, watch

from kube32_sim import Cluster
from kube32_sim.options.embedded_modules import MODULE_NAMES
from tests.support.documents import Page, blocks, run, user_environment
from tests.support.servers import CLONE

SUITE = """
import logging
from kubernetes import client, config

def list_nodes(kube32, **options):
    with config.new_client_from_config(kube32.kubeconfig) as connection:
        return client.CoreV1Api(connection).list_node(**options)

def test_portable(kube32):
    assert b"esp32-node-01" in list_nodes(kube32, _preload_content=False).data

def test_raises(kube32):
    list_nodes(kube32)

def test_only_logs_the_error(kube32):
    try:
        list_nodes(kube32)
    except ValueError:
        logging.exception("reconciling failed")
    assert kube32.list("pods")
"""
PRINTED = "esp32-node-01 schedulable\nesp32-node-02 cordoned\necho Running ready\ntypo Failed not ready\n"

PODS = "/api/v1/namespaces/default/pods"
# A board starts a watch for `watch=true`, but not for the `watch=True` of clients before version 37.
POD_WATCH = f"{PODS}?timeoutSeconds=60&watch=true"
SERVICE = "/api/v1/namespaces/default/services/meter"
JOB = "/apis/batch/v1/namespaces/default/jobs/calibrate"
TIME = "2026-11-04T12:00:00Z"
POD_SPEC = {"restartPolicy": "Never", "containers": [{"name": "main", "image": "wasm://embedded/echo"}]}
NEW_POD = {"kind": "Pod", "apiVersion": "v1", "metadata": {"name": "task"}, "spec": POD_SPEC}
NEW_JOB = {
    "kind": "Job",
    "apiVersion": "batch/v1",
    "metadata": {"name": "calibrate"},
    "spec": {"template": {"spec": POD_SPEC}},
}
DELETED = {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "code": 200}
NOT_FOUND = DELETED | {"status": "Failure", "reason": "NotFound", "code": 404}
FORBIDDEN = DELETED | {"status": "Failure", "reason": "Forbidden", "code": 403}

NODE_STATUS = {
    "conditions": [{"type": "Ready", "status": "True", "reason": "KubeletReady"}],
    "nodeInfo": {
        "kubeletVersion": "v1.33.0-kube32",
        "osImage": "kube32",
        "kernelVersion": "FreeRTOS",
        "containerRuntimeVersion": "wasm3://0.5.0",
    },
}
NODES = [
    {"kind": "Node", "metadata": {"name": "esp32-node-01"}, "status": NODE_STATUS},
    {"kind": "Node", "metadata": {"name": "esp32-node-02"}, "spec": {"unschedulable": True}, "status": NODE_STATUS},
]


def board_pod(name, phase, container, **status):
    """Return a bound pod whose status has only the given fields, and those that a board always sends."""
    container = {"name": "main", "ready": phase == "Running", "restartCount": 0} | container
    return NEW_POD | {
        "metadata": {"name": name},
        "spec": POD_SPEC | {"nodeName": "esp32-node-01"},
        "status": {"phase": phase, "containerStatuses": [container], **status},
    }


RUNNING_POD = board_pod(
    "echo",
    "Running",
    {"image": "wasm://embedded/echo", "state": {"running": {"startedAt": TIME}}},
    conditions=[{"type": "Ready", "status": "True"}],
)
POD_WITHOUT_MODULE = board_pod("typo", "Failed", {"name": "typo", "state": {"waiting": {"reason": "ErrImagePull"}}})
FINISHED_POD = board_pod(
    "task",
    "Succeeded",
    {"state": {"terminated": {"exitCode": 0, "reason": "Completed", "finishedAt": TIME}}},
    conditions=[{"type": "Ready", "status": "False"}],
)


class BoardHandler(BaseHTTPRequestHandler):
    """Answers a request with the next of the bodies that the server has for it. The last one repeats."""

    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        bodies = self.server.responses[f"{self.command} {self.path}"]
        body = bodies.pop(0) if len(bodies) > 1 else bodies[0]
        self.send_response_only(body.get("code", 200))
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(body).encode() + b"\n")

    def do_DELETE(self):
        self.do_GET()


def connect(url):
    return client.ApiClient(client.Configuration(host=url))


@pytest.fixture
def board():
    """Yield the clients of a fake board, and its `responses`, which a test may change."""
    with HTTPServer(("127.0.0.1", 0), BoardHandler) as server, connect(f"http://127.0.0.1:{server.server_port}") as api:
        server.responses = {
            "GET /api/v1/nodes": [{"kind": "NodeList", "items": NODES}],
            f"GET {PODS}": [{"kind": "PodList", "items": [RUNNING_POD, POD_WITHOUT_MODULE]}],
            f"GET {POD_WATCH}": [{"type": "ADDED", "object": RUNNING_POD}],
            f"GET {JOB}": [NEW_JOB],
            f"DELETE {SERVICE}": [DELETED],
            f"DELETE {PODS}/task": [FINISHED_POD],
            f"GET {PODS}/task": [FINISHED_POD],
        }
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield SimpleNamespace(core=client.CoreV1Api(api), batch=client.BatchV1Api(api), responses=server.responses)
        server.shutdown()


@pytest.fixture
def cluster():
    with Cluster(clock="virtual", strict=True, firmware="0.1") as cluster:
        yield cluster


@pytest.fixture
def simulator(cluster):
    with connect(cluster.url) as api:
        yield SimpleNamespace(core=client.CoreV1Api(api), batch=client.BatchV1Api(api))


def load_example(name, *, sleep=lambda seconds: None):
    """Import an example, and make it call `sleep` instead of waiting."""
    spec = importlib.util.spec_from_file_location(name, CLONE / f"examples/{name}.py")
    example = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(example)
    example.time = SimpleNamespace(sleep=sleep)
    return example


def test_manifest_shows_the_result_of_the_change_in_the_guide():
    [change] = blocks(Page("docs/how-to/real-boards.md").text, "diff")
    result = "".join(re.findall(r"^[ +](.*\n)", change, re.M))
    assert result in (CLONE / "examples/meter.yaml").read_text(encoding="utf-8")


def test_manifest_before_the_change_in_the_guide_gets_warnings(cluster, caplog):
    [change] = blocks(Page("docs/how-to/real-boards.md").text, "diff")
    template = yaml.safe_load("".join(re.findall(r"^[ -](.*\n)", change, re.M)))
    cluster.apply(NEW_POD | template)
    assert "spec.containers[meter].args: " in caplog.text
    assert "spec.volumes[settings].configMap: " in caplog.text


def test_manifest_runs_without_a_warning(cluster, simulator):
    settings, deployment = yaml.safe_load_all((CLONE / "examples/meter.yaml").read_bytes())
    cluster.apply(settings)
    apps = client.AppsV1Api(simulator.core.api_client)
    with apps.create_namespaced_deployment("default", deployment, _preload_content=False) as response:
        assert response.headers.getlist("Warning") == []
    cluster.wait_for("deployment/meter", "condition=Available")


def test_models_reject_the_nodes_of_a_board(board):
    with pytest.raises(ValueError, match="architecture"):
        board.core.list_node()


def test_models_reject_the_started_pods_of_a_board(board):
    with pytest.raises(ValueError, match=r"imageID|image_id"):
        board.core.list_namespaced_pod("default")


def test_ordinary_watch_of_pods_raises_on_a_board_even_without_preloading(board):
    events = watch.Watch().stream(board.core.list_namespaced_pod, "default", timeout_seconds=60, _preload_content=False)
    with pytest.raises(ValueError, match=r"imageID|image_id"):
        next(events)


def test_pods_are_watched_on_a_board(board):
    assert list(load_example("read_boards").watch_pods(board.core)) == [("ADDED", "echo", "Running")]


def test_pods_are_watched_on_the_simulator(cluster, simulator):
    cluster.apply(NEW_POD)
    with closing(load_example("read_boards").watch_pods(simulator.core)) as events:
        assert next(events) == ("ADDED", "task", "Pending")
        cluster.wait_for("pod/task", "condition=Ready")
        assert ("MODIFIED", "task", "Running") in events


def test_nodes_and_pods_are_printed_on_a_board(board, capsys):
    load_example("read_boards").print_nodes_and_pods(board.core)
    assert capsys.readouterr().out == PRINTED


def test_nodes_and_pods_are_printed_on_the_simulator(cluster, simulator, capsys):
    cluster.patch("node/esp32-node-02", {"spec": {"unschedulable": True}})
    cluster.apply(CLONE / "examples/echo-pod.yaml")
    missing_module = {"containers": [{"name": "main", "image": "wasm://embedded/typo"}]}
    cluster.apply(NEW_POD | {"metadata": {"name": "typo"}, "spec": missing_module})
    cluster.advance("5s")
    load_example("read_boards").print_nodes_and_pods(simulator.core)
    assert capsys.readouterr().out == PRINTED


def test_reading_the_status_of_a_new_job_raises_on_a_board(board):
    with pytest.raises(AttributeError, match="succeeded"):
        _ = board.batch.read_namespaced_job("calibrate", "default").status.succeeded


@pytest.mark.parametrize("outcome", ["Complete", "Failed"])
def test_new_job_is_awaited_on_a_board(board, outcome):
    finished = {"conditions": [{"type": outcome, "status": "True"}]}
    board.responses[f"GET {JOB}"] += [NEW_JOB | {"status": {"active": 1}}, NEW_JOB | {"status": finished}]
    assert load_example("wait_and_delete").wait_for_job(board.batch, "calibrate") == outcome


def test_wait_for_a_job_that_never_finishes_times_out(board):
    with pytest.raises(TimeoutError, match="calibrate"):
        load_example("wait_and_delete").wait_for_job(board.batch, "calibrate", seconds=2)


def test_new_job_is_awaited_on_the_simulator(cluster, simulator):
    simulator.batch.create_namespaced_job("default", NEW_JOB)
    example = load_example("wait_and_delete", sleep=cluster.advance)
    assert example.wait_for_job(simulator.batch, "calibrate") == "Complete"


def test_ordinary_deletion_of_a_service_raises_on_a_board(board):
    with pytest.raises(ValueError, match="V1Service"):
        board.core.delete_namespaced_service("meter", "default")


def test_service_is_deleted_on_a_board(board):
    board.responses[f"DELETE {SERVICE}"] = [DELETED, NOT_FOUND]
    example = load_example("wait_and_delete")
    example.delete_service(board.core, "meter")
    with pytest.raises(client.ApiException, match="404"):
        example.delete_service(board.core, "meter")


def test_service_is_deleted_on_the_simulator(cluster, simulator):
    simulator.core.create_namespaced_service(
        "default", {"metadata": {"name": "meter"}, "spec": {"ports": [{"port": 80}]}}
    )
    load_example("wait_and_delete").delete_service(simulator.core, "meter")
    assert cluster.list("services") == []


def test_ordinary_deletion_of_a_finished_pod_raises_on_a_board(board):
    with pytest.raises(ValueError, match="image"):
        board.core.delete_namespaced_pod("task", "default")


def test_deletion_of_a_pod_waits_for_its_name_on_a_board(board):
    board.responses[f"GET {PODS}/task"] = [FINISHED_POD, FINISHED_POD, NOT_FOUND]
    sleeps = []
    load_example("wait_and_delete", sleep=sleeps.append).delete_pod(board.core, "task")
    assert sleeps == [1, 1]


def test_deletion_of_a_pod_does_not_mistake_another_error_for_its_end(board):
    board.responses[f"GET {PODS}/task"] = [FORBIDDEN]
    with pytest.raises(client.ApiException, match="403"):
        load_example("wait_and_delete").delete_pod(board.core, "task")


def test_deletion_of_a_pod_waits_for_its_name_on_the_simulator(cluster, simulator):
    cluster.apply(NEW_POD)
    cluster.wait_for("pod/task", "condition=Ready")
    load_example("wait_and_delete", sleep=cluster.advance).delete_pod(simulator.core, "task")
    assert cluster.list("pods") == []


@pytest.mark.slow
def test_only_code_that_would_fail_on_a_board_fails_and_gets_the_remedy(tmp_path):
    [settings] = blocks(Page("docs/how-to/real-boards.md").text, "ini")
    (tmp_path / "pytest.ini").write_text(settings + "asyncio_default_fixture_loop_scope = function\n")
    (tmp_path / "test_nodes.py").write_text(SUITE)
    command = "cd && python -m pytest -q --basetemp=temp test_nodes.py || true"
    output = run(command, user_environment(tmp_path, tmp_path / "none"))
    assert "2 failed, 1 passed in" in output
    assert output.count("Pass _preload_content=False and parse the JSON") == 2


def test_reference_lists_each_embedded_module() -> None:
    text = Page("docs/reference/boards.md").text
    assert [name for name in MODULE_NAMES if f"`{name.removeprefix('driver-')}`" not in text] == []
