"""Test three_boards.py on the shared clock. Run with `pytest examples/aiohttp_kubelet`."""

import pytest

from kube32_sim.testing import matching

BOARDS = {"desk", "hall", "shed"}
LED = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "led"},
    "spec": {"containers": [{"name": "led", "image": "led:1"}]},
}
NOT_READY = matching({"status": {"conditions": [{"type": "Ready", "status": "False"}]}})


@pytest.mark.kube32(nodes=0)
def test_pod_leaves_a_board_that_is_cut_off(kube32):
    kube32.start("three_boards.py", kube32.url)
    kube32.apply(LED)
    [pod] = kube32.wait_for("pod/led", "condition=Ready")
    lost = pod["spec"]["nodeName"]
    for name in BOARDS:
        kube32.wait_for(f"node/{name}", "condition=Ready")
    kube32.clear_requests()  # A board may report NotReady while it starts.

    kube32.fault(lost, "partitioned")
    kube32.advance("6m")  # Pods are evicted 330 seconds after a board's last heartbeat.
    [pod] = kube32.wait_for("pod/led", "condition=Ready", timeout="10s")
    assert pod["spec"]["nodeName"] != lost

    kube32.heal(lost)
    kube32.wait_for(f"node/{lost}", "condition=Ready", timeout="10s")
    for other in BOARDS - {lost}:
        assert "NodeNotReady" not in [event["reason"] for event in kube32.events(f"node/{other}")]
        accepted = [each.body for each in kube32.requests(reference=f"node/{other}") if each.code in (200, 201)]
        assert NOT_READY not in accepted  # A board's own report records no Event.
