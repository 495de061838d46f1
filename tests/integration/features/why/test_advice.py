"""Follow the advice of `why`, and check that it works."""

import re

import pytest

from kube32_sim import Cluster
from kube32_sim.client import DEVICES
from tests.support import objects
from tests.support.commands import RunCommand
from tests.support.explanations import explain
from tests.support.handles import BlockingClient


def test_pods_that_overfill_a_board_by_their_default_size_run_once_they_request_memory() -> None:
    with Cluster(clock="virtual") as cluster:
        cluster.patch("node/esp32-node-01", {"spec": {"unschedulable": True}})
        manifest = objects.deployment_manifest("web", 5)
        cluster.apply(manifest)
        cluster.advance(10)
        cluster.patch("node/esp32-node-01", {"spec": {"unschedulable": False}})
        hint = explain(cluster, "Deployment", "web")["hints"][0]
        assert "scheduler assumes 16Ki, but the kubelet needs its own default of 64Ki" in hint
        assert "resources.requests.memory" in hint

        manifest["spec"]["template"]["spec"]["containers"][0]["resources"] = {"requests": {"memory": "16Ki"}}
        cluster.apply(manifest)
        cluster.wait_for("deployment/web", "rollout")


def test_recommended_preview_command_explains_the_pending_pod(run_cli: RunCommand) -> None:
    with Cluster(clock="virtual") as cluster:
        cluster.apply(objects.sized_pod("big", "2Mi"), namespace="kube-system")
        output = run_cli("why", "big", "-n", "kube-system", "--server", cluster.url).stdout
        (command,) = re.findall(r"`kube32-sim (preview .*?)`", output)
        assert "memory" in run_cli(*command.split(), "--server", cluster.url).stdout


def test_device_has_no_problem_once_it_is_activated_as_advised(run_cli: RunCommand) -> None:
    with Cluster(clock="virtual") as cluster:
        spec = {"driver": "chip-temp", "nodeName": "esp32-node-01"}
        BlockingClient(cluster).create(DEVICES, "default", {"metadata": {"name": "probe"}, "spec": spec})
        cluster.advance(2)
        output = run_cli("why", "device/probe", "--server", cluster.url).stdout
        assert output.startswith("device/probe in default: Idle")
        assert "set its spec.activation to Always" in output

        cluster.patch("device/probe", {"spec": {"activation": "Always"}})
        cluster.advance(5)
        assert "problems" not in explain(cluster, "Device", "probe")


@pytest.mark.parametrize("elapsed", ["10s", "6m"])
def test_slow_eviction_names_the_default_toleration(elapsed: str) -> None:
    with Cluster(clock="virtual", board="generic", not_ready_timeout="3s", eviction_timeout="6s") as cluster:
        toleration = {"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 200}
        cluster.apply(objects.named_pod("plain", nodeName="esp32-node-01"))
        cluster.apply(objects.named_pod("own", nodeName="esp32-node-01", tolerations=[toleration]))
        assert "toleration" not in str(explain(cluster, "Pod", "plain").get("hints"))

        cluster.fault("esp32-node-01", "stopped")
        cluster.advance(elapsed)
        assert "for 300s after the node is tainted" in explain(cluster, "Pod", "plain")["hints"][-1]
        assert "--default-toleration-seconds" in explain(cluster, "Pod", "plain")["hints"][-1]
        assert "toleration" not in str(explain(cluster, "Pod", "own").get("hints"))


def test_eviction_from_a_healthy_node_does_not_name_the_default_toleration() -> None:
    with Cluster(clock="virtual", profile="kubernetes") as cluster:
        toleration = {"key": "repair", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 25}
        cluster.apply(objects.named_pod("web", nodeName="linux-0", tolerations=[toleration]))
        cluster.patch("node/linux-0", {"spec": {"taints": [{"key": "repair", "effect": "NoExecute"}]}})
        status = explain(cluster, "Pod", "web")
        assert "will be evicted" in status["upcoming"][0]
        assert "toleration" not in str(status.get("hints"))


def test_short_help_of_serve_lists_the_default_toleration(run_cli: RunCommand) -> None:
    assert "--default-toleration-seconds N" in run_cli("serve", "--help").stdout


def test_default_memory_hint_says_what_kestrel_counts() -> None:
    with Cluster(clock="virtual", profile="kestrel") as cluster:
        cluster.patch("node/esp32-node-01", {"spec": {"unschedulable": True}})
        cluster.apply(objects.deployment_manifest("web", 5))
        cluster.advance(10)
        hint = explain(cluster, "Deployment", "web")["hints"][0]
        assert "so the kestrel scheduler assumes 0, but the kubelet needs its own default of 64Ki" in hint
