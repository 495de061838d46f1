"""Run the MicroPython kubelet on that interpreter's Unix port, with the heap of a small board."""

import re
import runpy
import subprocess
import sys
from contextlib import ExitStack, nullcontext
from functools import partial
from types import SimpleNamespace

import pytest

from kube32_sim import Cluster
from tests.support.objects import pod, with_kind
from tests.support.programs import MICROPYTHON
from tests.support.servers import CLONE
from tests.support.waiting import WAIT_TIMEOUT, until

pytestmark = pytest.mark.slow

SOURCE = (CLONE / "examples/micropython_kubelet.py").read_text(encoding="utf-8")
HEAP = "100K"  # about what an ESP32 without PSRAM has free, although objects are larger on a 64-bit host
CALL_METHODS = "while True:\n getattr(kubelet, sys.stdin.readline().strip())()\n print('done')"


@pytest.fixture
def start_script(tmp_path):
    """Return a function that runs `code` in MicroPython, with the script's object as `kubelet`."""

    def start(server, code, source=SOURCE):
        # A loaded machine must not make a request time out.
        (tmp_path / "script.py").write_text(
            source.replace("TIMEOUT = 5", f"TIMEOUT = {WAIT_TIMEOUT}"), encoding="utf-8"
        )
        program = f"import script, sys\nkubelet = script.Kubelet({server!r}, 'desk')\n{code}"
        command = [MICROPYTHON.path(), "-X", f"heapsize={HEAP}", "-c", program]
        process = subprocess.Popen(command, cwd=tmp_path, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        cleanup.enter_context(process)
        cleanup.callback(process.kill)
        return process

    with ExitStack() as cleanup:
        yield start


def call(process, method):
    print(method, file=process.stdin, flush=True)
    if "done\n" not in process.stdout:
        pytest.fail(f"the script crashed in {method}()")


def test_script_imports_only_modules_of_the_esp32_port():
    imported = set(re.findall(r"^ *(?:import|from) (\w+)", SOURCE, re.MULTILINE))
    assert imported == {"gc", "json", "os", "re", "socket", "sys", "time"}


def test_script_reads_the_chunks_that_the_requests_module_of_its_interpreter_cannot(start_script):
    code = """
import requests
try:
    requests.get(f"http://{kubelet.server}/api/v1/pods")
except ValueError as error:
    print(error)
print([pod["metadata"]["name"] for pod in kubelet.list_pods()])
"""
    with Cluster(nodes=0, clock="virtual", strict=True) as kube32:
        kube32.apply([with_kind("Pod", pod(name, spec={"nodeName": "desk"})) for name in ("a", "b")])
        error, *_, names = start_script(kube32.url, code).stdout
    assert "Transfer-Encoding: chunked" in error
    assert names == "['a', 'b']\n"


@pytest.mark.parametrize(("renews", "strict"), [(True, False), (True, True), (False, False)])
def test_script_passes_the_test_in_the_guide_only_if_it_renews(start_script, monkeypatch, renews, strict):
    def create_proxy(server, name):
        process = start_script(server, CALL_METHODS, SOURCE if renews else re.sub(r'.*send\("PUT".*', "", SOURCE))
        return SimpleNamespace(**{each: partial(call, process, each) for each in ("register", "heartbeat", "sync")})

    monkeypatch.setitem(sys.modules, "esp32_kubelet", SimpleNamespace(Kubelet=create_proxy))
    guide = runpy.run_path(str(CLONE / "examples/testing/test_kubelet_script.py"))
    with (
        Cluster(nodes=1, clock="virtual", strict=strict) as kube32,
        nullcontext() if renews else pytest.raises(AssertionError) as failure,
    ):
        guide["test_pod_moves_when_the_script_stops"](kube32)
    assert renews or "NodeNotReady" in str(failure.traceback[-1].statement)


def test_script_runs_a_full_node_and_rejoins_a_restarted_server(start_script):
    def wait_until_ready(kube32):
        until(lambda: any(node["status"].get("conditions") for node in kube32.list("nodes")), "the node reports")

    with Cluster(nodes=0, clock="virtual") as kube32:
        port = kube32.port
        process = start_script(kube32.url, "kubelet.run(0.05)")
        wait_until_ready(kube32)
    assert any(line.startswith("retrying") for line in process.stdout)

    with Cluster(nodes=0, clock="virtual", port=port) as kube32:
        wait_until_ready(kube32)
        kube32.apply([with_kind("Pod", pod(f"p{number}")) for number in range(16)])
        until(lambda: len(kube32.list("pods", fields="status.phase=Running")) == 16, "all pods run")
        assert kube32.logs("p0") == "hello from desk\n"
        kube32.delete("pod/p0")
        until(lambda: len(kube32.list("pods")) == 15, "the deletion finishes")
        until(lambda: kube32.get("node/desk")["status"]["allocatable"]["memory"] == "16384", "its memory is free")
