"""Run the example kubelet as a separate process, and observe it with kubectl."""

import subprocess
import sys
from contextlib import closing

import pytest

from tests.support.kubectl import Kubectl
from tests.support.objects import pod
from tests.support.servers import CLONE
from tests.support.waiting import until

PODS = "/api/v1/namespaces/default/pods"


@pytest.mark.slow
@pytest.mark.parametrize("flags", [(), pytest.param(("--strict",), marks=pytest.mark.slow)], ids=["default", "strict"])
def test_pod_is_rescheduled_when_example_kubelet_is_killed(start_server, tmp_path, flags):
    with start_server("--nodes", "1", "--clock", "virtual", *flags) as server, closing(server.http()) as http:
        kubectl = Kubectl(server.kubeconfig, tmp_path)
        kubectl("cordon", "esp32-node-01")
        command = [sys.executable, "-I", "-S", CLONE / "examples/esp32_kubelet.py", "--server", server.url]
        with subprocess.Popen([*command, "--name", "desk", "--interval", "0.05"]) as process:
            try:
                until(lambda: http.request("GET", "/apis/metrics.k8s.io/v1beta1/nodes/desk")[0] == 200, "it joins")
                kubectl("apply", "-f", str(CLONE / "examples/echo-pod.yaml"))
                http.post(PODS, pod("deleted", spec={"containers": [{"name": "c", "image": "wasm://embedded/echo"}]}))
                http("DELETE", f"{PODS}/deleted")
                until(lambda: http.request("GET", f"{PODS}/deleted")[0] == 404, "it finishes the deletion")
                until(lambda: http.get("/apis/metrics.k8s.io/v1beta1/pods")["items"], "it reports usage")
            finally:
                process.kill()
        assert kubectl("get", "pods", "--no-headers").split()[:3] == ["echo", "1/1", "Running"]
        assert kubectl("logs", "echo") == "hello from desk\n"
        assert kubectl("top", "pods", "--no-headers").split()[:2] == ["echo", "50m"]
        assert kubectl("top", "nodes", "--no-headers").split()[::5] == ["desk", "esp32-node-01"]
        http.post(f"{PODS}/echo/log", {"epoch": 0, "seq": 1, "u": 2000, "m": "rebooted"})
        assert kubectl("logs", "echo", "--previous", "--tail=1") == "hello from desk\n"
        assert kubectl("logs", "echo", "-f", "--timestamps", "--limit-bytes=16").strip() == "+2.000s rebooted"
        kubectl("uncordon", "esp32-node-01")
        http.post("/apis/sim.kube32.io/v1alpha1/clocks/cluster/advance", {"spec": {"duration": "340s"}})
        moved = http.get(f"{PODS}/echo")
        assert (moved["spec"]["nodeName"], moved["status"]["phase"]) == ("esp32-node-01", "Running")
        assert http.get(f"{PODS}/echo/log") == ""
