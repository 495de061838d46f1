"""Test whole stories about boards through the fixture's methods, as a user would write them."""

from functools import partial

import pytest

from kube32_sim import ApiError
from kube32_sim.testing import Kube32, matching
from tests.support.objects import sized_pod
from tests.support.servers import CLONE


@pytest.mark.kube32(nodes=1, board="esp32-c3", clock="virtual")
def test_pod_that_does_not_fit_starts_when_another_is_deleted(kube32: Kube32) -> None:
    for name in ("first", "second"):
        kube32.create(sized_pod(name, "150Ki"))
    kube32.wait_for("pod/first", "jsonpath={.status.phase}=Running")
    unschedulable = {"phase": "Pending", "conditions": [{"type": "PodScheduled", "reason": "Unschedulable"}]}
    assert kube32.get("pod/second") == matching({"status": unschedulable})
    assert [event["reason"] for event in kube32.events("pod/second")] == ["FailedScheduling"]

    kube32.delete("pod/first")
    kube32.wait_for("pod/second", "condition=Ready", timeout="2m")
    assert [pod["metadata"]["name"] for pod in kube32.list("pods")] == ["second"]


@pytest.mark.kube32(nodes=3, board="cardputer", clock="virtual")
def test_pods_leave_a_lost_board_and_do_not_return(kube32: Kube32) -> None:
    def list_placements() -> list[tuple[str, str]]:
        return [(pod["spec"]["nodeName"], pod["status"]["phase"]) for pod in kube32.list("pods", labels="app=blinky")]

    kube32.apply(CLONE / "manifests/blinky.yaml")
    kube32.wait_for("deployment/blinky", "condition=Available")
    kube32.fault("esp32-node-02", "stopped")
    kube32.advance("20s")
    kube32.assert_object("node/esp32-node-02", {"status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}})
    assert "NodeNotReady" in [event["reason"] for event in kube32.events("nodes", namespace="kube-public")]
    assert "esp32-node-02" in dict(list_placements())

    kube32.advance("320s")
    moved = list_placements()
    assert [phase for node, phase in moved if node != "esp32-node-02"] == ["Running"] * 3
    assert [event["reason"] for event in kube32.events()].count("Evicted") == 1

    kube32.heal("esp32-node-02")
    kube32.wait_for("node/esp32-node-02", "condition=Ready", timeout="1m")
    kube32.advance("1m")
    assert list_placements() == moved


@pytest.mark.kube32(strict=True, clock="virtual")
def test_strict_methods_accept_a_missing_namespace_but_not_a_kind_that_kube32_lacks(kube32: Kube32) -> None:
    kube32.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}}, namespace="missing")
    assert len(kube32.list("configmaps", namespace="missing")) == 1
    assert kube32.list("configmaps") == []
    for write in (kube32.apply, kube32.create, partial(kube32.patch, "sa/a")):
        with pytest.raises(ApiError, match=r"kube32 before 0\.2 does not serve serviceaccounts"):
            write({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "a"}})
