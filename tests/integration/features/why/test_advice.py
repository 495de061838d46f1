"""Follow the advice of `why`, and check that it works."""

from kube32_sim.cluster.cluster import Cluster
from tests.support import objects
from tests.support.explanations import explain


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
