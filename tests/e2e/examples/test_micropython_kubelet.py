"""Run the MicroPython kubelet on that interpreter's Unix port, with the heap of a small board."""

import re
import runpy
import sys
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from kube32_sim import Cluster
from tests.e2e.examples.helpers import CALL_METHODS, SOURCE, build_proxy
from tests.support.objects import pod, with_kind
from tests.support.ports import reserve_port
from tests.support.servers import CLONE
from tests.support.waiting import until

pytestmark = pytest.mark.slow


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


def test_script_measures_time_across_the_wrap_of_its_ticks(start_script):
    code = """
import time
last_tick = time.ticks_add(0, -1)
script.read_ticks = lambda: time.ticks_add(last_tick, 5000)
print(script.has_elapsed(5000, last_tick), script.has_elapsed(5001, last_tick))
"""
    assert start_script("127.0.0.1:1", code).stdout.read() == "True False\n"


@pytest.mark.parametrize(("renews", "strict"), [(True, False), (True, True), (False, False)])
def test_script_passes_the_test_in_the_guide_only_if_it_renews(start_script, monkeypatch, renews, strict):
    def create_proxy(server, name):
        process = start_script(server, CALL_METHODS, SOURCE if renews else re.sub(r'.*send\("PUT".*', "", SOURCE))
        return build_proxy(process)

    monkeypatch.setitem(sys.modules, "esp32_kubelet", SimpleNamespace(Kubelet=create_proxy))
    guide = runpy.run_path(str(CLONE / "examples/testing/test_kubelet_script.py"))
    with (
        Cluster(nodes=1, clock="virtual", strict=strict) as kube32,
        nullcontext() if renews else pytest.raises(AssertionError) as failure,
    ):
        guide["test_pod_moves_when_the_script_stops"](kube32)
    assert renews or "NodeNotReady" in str(failure.traceback[-1].statement)


def test_script_runs_a_full_node_and_rejoins_a_restarted_server(start_script, caplog):
    def wait_until_ready(kube32):
        until(lambda: any(node["status"].get("conditions") for node in kube32.list("nodes")), "the node reports")

    port = reserve_port()
    with Cluster(nodes=0, clock="virtual", port=port) as kube32:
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
    assert [record.message for record in caplog.records if record.name == "kube32_sim.warnings"] == []
