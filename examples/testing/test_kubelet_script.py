"""Test a kubelet script, examples/esp32_kubelet.py, with the `kube32` fixture. Run with `pytest examples/testing`."""

import pytest
from esp32_kubelet import Kubelet


@pytest.mark.kube32(nodes=1, clock="virtual")
def test_pod_moves_when_the_script_stops(kube32):
    script = Kubelet(f"127.0.0.1:{kube32.port}", "desk")
    script.register()
    script.heartbeat()
    spec = {"nodeName": "desk", "containers": [{"name": "led", "image": "led:1"}]}
    kube32.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "led"}, "spec": spec})

    for _ in range(12):  # The script runs for a minute, and its Lease lasts 15 seconds.
        script.sync()
        script.heartbeat()
        kube32.advance("5s")
    assert "NodeNotReady" not in [event["reason"] for event in kube32.events("node/desk")]
    kube32.assert_object("pod/led", {"spec": {"nodeName": "desk"}, "status": {"phase": "Running"}})

    kube32.advance("330s")  # The script stops.
    kube32.assert_object("node/desk", {"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}})
    kube32.assert_object("pod/led", {"spec": {"nodeName": "esp32-node-01"}})

    script.register()  # The script starts again.
    script.heartbeat()
    kube32.wait_for("node/desk", "condition=Ready")
