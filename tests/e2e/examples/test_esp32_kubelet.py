"""Run the example kubelet as a separate process that kubectl observes, and step by step."""

import runpy
import subprocess
import sys
from contextlib import closing
from unittest.mock import Mock

import pytest

from kube32_sim import Cluster
from kube32_sim.apiserver.endpoints.kube32 import Kube32Handler
from kube32_sim.cluster.python_api.handle import get_running_cluster
from tests.support.handles import get_engine
from tests.support.kubectl import Kubectl
from tests.support.objects import pod, with_kind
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
        assert "WARNING" not in server.log.read_text(encoding="utf-8")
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


def join_example_kubelet(kube32):
    script = runpy.run_path(str(CLONE / "examples/esp32_kubelet.py"))["Kubelet"](f"127.0.0.1:{kube32.port}", "desk")
    script.register()
    script.heartbeat()
    return script


@pytest.mark.parametrize(("resource", "code"), [("pods", 503), ("configmaps/missing", 404)])
def test_example_kubelet_does_not_register_again_after_a_failed_read(resource, code, capsys):
    with Cluster(nodes=0, clock="virtual") as kube32:
        script = runpy.run_path(str(CLONE / "examples/esp32_kubelet.py"))["Kubelet"](f"127.0.0.1:{kube32.port}", "desk")

        def fail_and_then_stop():
            script.sync = Mock(side_effect=SystemExit)
            script.heartbeat()
            script.send("GET", f"/api/v1/namespaces/default/{resource}")

        script.sync = fail_and_then_stop
        kube32.api_fault("list", "pods", 503)
        with pytest.raises(SystemExit):
            script.run(interval=0)
        assert f"{resource}: {code}" in capsys.readouterr().err
        kube32.assert_object("node/desk", {"status": {"conditions": [{"type": "Ready", "status": "True"}]}})


def test_example_kubelet_gets_no_warning_after_a_partition_that_evicts_its_new_pod():
    with Cluster(nodes=0, clock="virtual") as kube32:
        script = join_example_kubelet(kube32)
        kube32.create(with_kind("Pod", pod("led")))
        script.sync()
        kube32.fault("desk", "partitioned")
        kube32.advance("6m")
        kube32.heal("desk")
        script.heartbeat()
        kube32.wait_for("pod/led", "jsonpath={.spec.nodeName}=desk")
        script.sync()
        script.heartbeat()
        assert [text for request in kube32.requests() for text in request.warnings] == []


@pytest.mark.parametrize(
    ("policy", "exit_code", "phase"),
    [("Never", 1, "Failed"), ("OnFailure", 0, "Succeeded"), ("OnFailure", 1, "Running"), ("Always", 0, "Running")],
)
def test_example_kubelet_ends_a_pod_according_to_its_restart_policy(policy, exit_code, phase):
    with Cluster(nodes=0, clock="virtual") as kube32:
        script = join_example_kubelet(kube32)
        script.get_exit_code = lambda pod: exit_code
        kube32.create(with_kind("Pod", pod("led", spec={"restartPolicy": policy})))
        script.sync()
        script.sync()
        assert kube32.get("pod/led")["status"]["phase"] == phase


def start_rollout(cluster, image):
    """Return the example kubelet, once a rollout of `image` has assigned that to its node."""
    kubelet = runpy.run_path(str(CLONE / "examples/esp32_kubelet.py"))["Kubelet"](f"127.0.0.1:{cluster.port}", "desk")
    kubelet.register()
    digest = get_running_cluster(cluster).run(Kube32Handler(get_engine(cluster).registry).stage_firmware(image))
    cluster.create(
        {
            "apiVersion": "kube32.io/v1",
            "kind": "FirmwareRollout",
            "metadata": {"name": "v2"},
            "spec": {"sha256": digest},
        }
    )
    cluster.settle()
    kubelet.heartbeat()
    return kubelet


def test_example_kubelet_installs_an_image_of_many_ranges():
    with Cluster(nodes=0, strict=True) as cluster:
        kubelet = start_rollout(cluster, b"kube32-version:v2\0".ljust(300_000, b"\xff"))
        kubelet.sync()
        kubelet.heartbeat()
        cluster.assert_object("node/desk", {"metadata": {"annotations": {"kube32.io/firmware-state": "Verifying"}}})
        kubelet.heartbeat()
        cluster.wait_for("firmwarerollout/v2", "jsonpath={.status.phase}=Complete", timeout="1s")
        cluster.assert_object("node/desk", {"metadata": {"annotations": {"kube32.io/firmware-version": "v2"}}})


def test_example_kubelet_fails_the_rollout_of_a_corrupt_download_and_later_forgets_that():
    with Cluster(nodes=0) as cluster:
        kubelet = start_rollout(cluster, b"image")
        send = kubelet.send
        kubelet.send = lambda method, path, *args, **options: (
            b"noise" if "/image?" in path else send(method, path, *args, **options)
        )
        kubelet.sync()
        kubelet.heartbeat()
        cluster.wait_for("firmwarerollout/v2", "jsonpath={.status.phase}=Failed", timeout="1s")
        cluster.delete("firmwarerollout/v2")
        cluster.settle()
        kubelet.heartbeat()
        kubelet.heartbeat()
        assert "kube32.io/firmware-failed" not in cluster.get("node/desk")["metadata"]["annotations"]
