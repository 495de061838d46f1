"""Both example kubelets take over pods from simulated nodes, and lose pods to them.

A script raises an error if the server refuses one of its reports, which fails the test.
"""

from contextlib import ExitStack

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.meta import get_name, is_condition_true
from kube32_sim.apis.sim.annotations import FAULT, RUNS_AS
from kube32_sim.client import NODES, PODS
from tests.support.fleets import described_node
from tests.support.handles import BlockingClient
from tests.support.objects import sized_deployment

SCRIPT_ADDRESS = "192.168.4.2"
SCRIPT_FIELDS = {"phase", "conditions", "containerStatuses", "hostIP", "podIP", "podIPs", "qosClass"}


class MixedCluster:
    """A cluster on SQLite with a Deployment of one pod, and a script whose node is named desk."""

    def __init__(self, connect, cleanup, store):
        self._connect = connect
        self._cleanup = cleanup
        self._store = store
        self.is_script_running = False

    def start(self, name, node_type="esp32-s3", *, strict=False):
        """Start the server, and run the pod on a simulated node."""
        self._strict = strict
        self.restart()
        self.cluster.apply(described_node(name, node_type))
        deployment = sized_deployment("meter", 1)
        spec = deployment["spec"]["template"]["spec"]
        spec["containers"][0]["image"] = "meter:1" if node_type == "linux" else "wasm://embedded/echo"
        spec["tolerations"] = [{"operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 5}]
        self.cluster.apply(deployment)
        self.wait_for_pod_on(name)

    def restart(self):
        """Restart the server on a free port, and the script with that port."""
        self._cleanup.close()
        cluster = Cluster(nodes=0, clock="virtual", store=self._store, strict=self._strict)
        self.cluster = self._cleanup.enter_context(cluster)
        self.script = self._connect(f"127.0.0.1:{self.cluster.port}")

    def join_script(self):
        self.script.register()
        self.script.heartbeat()
        self.is_script_running = True

    def switch_off(self, name):
        if name == "desk":
            self.is_script_running = False
        else:
            BlockingClient(self.cluster).patch(NODES, "", name, {"metadata": {"annotations": {FAULT: "stopped"}}})

    def delete_node(self, name):
        self.switch_off(name)
        BlockingClient(self.cluster).delete(NODES, "", name)

    def drain(self, name):
        BlockingClient(self.cluster).patch(NODES, "", name, {"spec": {"unschedulable": True}})
        (pod,) = map(get_name, self.cluster.list("pods"))
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}}
        BlockingClient(self.cluster).create(PODS, "default", eviction, subresource="eviction", name=pod)

    def wait_for_pod_on(self, name):
        """Run the script and the clock until the only pod is Ready on a node, and return that pod."""
        for _ in range(30):
            if self.is_script_running:
                self.script.sync()
                self.script.heartbeat()
            self.cluster.advance("5s")
            pods = self.cluster.list("pods")
            if [pod["spec"].get("nodeName") for pod in pods] == [name] and is_condition_true(pods[0], "Ready"):
                return pods[0]
        raise AssertionError(f"no pod became Ready on {name}: {pods}")


@pytest.fixture
def mixed(connect_kubelet, tmp_path):
    with ExitStack() as cleanup:
        yield MixedCluster(connect_kubelet, cleanup, f"sqlite:{tmp_path}/state.db")


@pytest.mark.parametrize("restarts", [False, pytest.param(True, marks=pytest.mark.slow)], ids=["running", "restarted"])
@pytest.mark.parametrize("vacate", [MixedCluster.switch_off, MixedCluster.delete_node, MixedCluster.drain])
def test_pod_moves_to_the_script_and_back_to_a_simulated_board(mixed, vacate, restarts):
    mixed.start("bay")
    mixed.join_script()
    vacate(mixed, "bay")
    if restarts:
        mixed.restart()
    pod = mixed.wait_for_pod_on("desk")
    assert pod["status"]["hostIP"] == SCRIPT_ADDRESS
    assert pod["status"].keys() - {"startTime"} == SCRIPT_FIELDS
    assert mixed.cluster.logs(get_name(pod)) == "hello from desk\n"

    mixed.cluster.apply(described_node("pump", "esp32-s3"))
    if restarts:
        mixed.restart()
    vacate(mixed, "desk")
    pod = mixed.wait_for_pod_on("pump")
    address = mixed.cluster.get("node/pump")["status"]["addresses"][0]["address"]
    assert pod["status"]["hostIPs"] == [{"ip": address}]
    assert pod["status"]["podIPs"] == [{"ip": address}]
    assert "hello from desk" not in mixed.cluster.logs(get_name(pod))


@pytest.mark.parametrize(("node_type", "strict"), [("linux", False), ("esp32-s3", True)])
def test_moved_pod_keeps_only_the_start_time_from_its_old_kubelet(mixed, node_type, strict):
    mixed.start("bay", node_type, strict=strict)
    mixed.join_script()
    mixed.delete_node("bay")
    assert mixed.wait_for_pod_on("desk")["status"].keys() - SCRIPT_FIELDS == {"startTime"}


def test_script_takes_over_the_name_and_the_pod_of_a_simulated_board(mixed):
    mixed.start("desk")
    BlockingClient(mixed.cluster).patch(NODES, "", "desk", {"metadata": {"annotations": {RUNS_AS: None}}})
    mixed.restart()
    mixed.join_script()
    status = mixed.wait_for_pod_on("desk")["status"]
    assert status["hostIP"] == SCRIPT_ADDRESS
    assert "hostIPs" not in status


def test_report_with_host_addresses_that_disagree_is_still_refused(mixed):
    mixed.start("bay")
    (name,) = map(get_name, mixed.cluster.list("pods"))
    status = {"hostIP": SCRIPT_ADDRESS, "hostIPs": [{"ip": "192.168.4.3"}]}
    with pytest.raises(ApiError, match="must be equal to `hostIP`"):
        BlockingClient(mixed.cluster).patch(PODS, "default", name, {"status": status}, subresource="status")
