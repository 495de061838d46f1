"""`kubectl drain` with unmanaged pods, disruption budgets and unreachable nodes."""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from tests.support import objects
from tests.support.kubectl import Kubectl
from tests.support.servers import Server, running_server
from tests.support.waiting import NEVER, until

pytestmark = pytest.mark.slow

SHORT_TIMEOUTS = (
    "--reconcile-interval", "100ms", "--lease-check-interval", "50ms",
    "--node-lease-duration-seconds", str(NEVER), "--eviction-timeout", "15500", "--default-toleration-seconds", "2",
)  # fmt: skip

RETRIES = 'error when evicting pods/"{}" -n "{}" (will retry after 5s): '
VIOLATES = "Cannot evict pod as it would violate the pod's disruption budget."
TWO_BUDGETS = "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support."


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """Start a dedicated server, because draining affects entire nodes."""
    with running_server(tmp_path_factory.mktemp("drain"), "--board", "esp32-c6", *SHORT_TIMEOUTS) as server:
        yield server


@pytest.fixture
def kubectl(server: Server, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Kubectl]:
    """Yield kubectl in a temporary namespace, and restore both nodes afterwards."""
    home = tmp_path_factory.mktemp("home-")
    kubectl = Kubectl(server.kubeconfig, home, home.name)
    kubectl("create", "namespace", kubectl.namespace)
    yield kubectl
    kubectl("annotate", "nodes", "--all", "sim.kube32.io/fault-")
    kubectl("uncordon", "esp32-node-01", "esp32-node-02")
    kubectl("wait", "--for=condition=Ready", "nodes", "--all")
    kubectl("delete", "namespace", kubectl.namespace)


def workload(kind: str, **spec: Any) -> dict[str, Any]:
    """Build a Deployment or DaemonSet whose name and `app` label are its lowercase kind."""
    return objects.with_kind(kind, objects.workload(kind.lower(), **spec))


def create(kubectl: Kubectl, *objects: dict[str, Any]) -> None:
    items = {"apiVersion": "v1", "kind": "List", "items": list(objects)}
    kubectl("create", "-f", "-", stdin=json.dumps(items))


def pod_nodes(kubectl: Kubectl, app: str) -> dict[str, str]:
    """Return the node of each pod with the given `app` label, by pod name."""
    pods = kubectl.json("get", "pods", "-l", f"app={app}")["items"]
    return {pod["metadata"]["name"]: pod["spec"].get("nodeName", "") for pod in pods}


def test_drain_requires_flags_for_bare_daemonset_and_local_storage_pods(kubectl: Kubectl) -> None:
    scratch = {"name": "scratch", "emptyDir": {}}
    create(
        kubectl,
        workload("DaemonSet"),
        objects.named_pod("bare", nodeName="esp32-node-01"),
        objects.named_pod("scratch", nodeName="esp32-node-01", volumes=[scratch]),
        objects.named_pod("done", nodeName="esp32-node-01", restartPolicy="Never"),
        objects.named_pod("elsewhere", nodeName="esp32-node-02"),
    )
    kubectl("annotate", "pod", "done", "sim.kube32.io/run-seconds=0")
    kubectl("rollout", "status", "daemonset/daemonset")
    kubectl("wait", "--for=condition=Ready", "pod/bare", "pod/scratch")
    kubectl("wait", "--for=jsonpath={.status.phase}=Succeeded", "pod/done")
    namespace = kubectl.namespace
    (daemon,) = [name for name, node in pod_nodes(kubectl, "daemonset").items() if node == "esp32-node-01"]

    error = kubectl.fails("drain", "esp32-node-01")
    assert f"cannot delete Pods that declare no controller (use --force to override): {namespace}/bare" in error
    assert f"cannot delete DaemonSet-managed Pods (use --ignore-daemonsets to ignore): {namespace}/{daemon}" in error
    assert (
        f"cannot delete Pods with local storage (use --delete-emptydir-data to override): {namespace}/scratch" in error
    )

    flags = ("--ignore-daemonsets", "--force", "--delete-emptydir-data")
    dry_run = kubectl("drain", "esp32-node-01", *flags, "--dry-run=server")
    assert f"evicting pod {namespace}/bare (server dry run)\n" in dry_run
    assert len(kubectl.json("get", "pods")["items"]) == 6

    drained = kubectl("drain", "esp32-node-01", *flags).splitlines()
    assert {"pod/bare evicted", "pod/scratch evicted", "pod/done evicted"} <= set(drained)
    assert drained[-1] == "node/esp32-node-01 drained"
    remaining = {pod["metadata"]["name"] for pod in kubectl.json("get", "pods")["items"]}
    assert remaining == {"elsewhere", *pod_nodes(kubectl, "daemonset")}
    assert sorted(pod_nodes(kubectl, "daemonset").values()) == ["esp32-node-01", "esp32-node-02"]


def test_drain_retries_until_disruption_budget_allows_eviction(kubectl: Kubectl) -> None:
    kubectl("cordon", "esp32-node-02")
    create(kubectl, workload("Deployment", replicas=1))
    kubectl("create", "pdb", "one", "--selector=app=deployment", "--min-available=1")
    kubectl("rollout", "status", "deployment/deployment")
    kubectl("wait", "--for=jsonpath={.status.currentHealthy}=1", "pdb/one")
    kubectl("uncordon", "esp32-node-02")
    (name,) = pod_nodes(kubectl, "deployment")
    with kubectl.streaming("drain", "esp32-node-01") as output:
        error = output.wait_for(lambda line: "will retry" in line, "rejected eviction")
        assert error == RETRIES.format(name, kubectl.namespace) + VIOLATES
        assert list(pod_nodes(kubectl, "deployment")) == [name]
        kubectl("patch", "pdb", "one", "--patch", '{"spec":{"minAvailable":0}}')
        output.wait_for(lambda line: line == f"pod/{name} evicted", "eviction")
        output.wait_for(lambda line: line == "node/esp32-node-01 drained", "end")
    until(
        lambda: set(pod_nodes(kubectl, "deployment").values()) == {"esp32-node-02"},
        "the pod is replaced on the other node",
    )


def test_drain_fails_for_pod_with_two_disruption_budgets(kubectl: Kubectl) -> None:
    create(kubectl, workload("Deployment", replicas=1))
    for name in ("one", "two"):
        kubectl("create", "pdb", name, "--selector=app=deployment", "--min-available=0")
    kubectl("rollout", "status", "deployment/deployment")
    ((name, node),) = pod_nodes(kubectl, "deployment").items()
    error = kubectl.fails("drain", node)
    assert f'error when evicting pods/"{name}" -n "{kubectl.namespace}": {TWO_BUDGETS}' in error
    assert list(pod_nodes(kubectl, "deployment")) == [name]
    kubectl("drain", node, "--disable-eviction")
    assert name not in pod_nodes(kubectl, "deployment")


def test_unreachable_node_is_drained_after_tolerations_expire(kubectl: Kubectl) -> None:
    """No kubelet confirms the deletions, so the node lifecycle controller must remove the pods."""
    kubectl("cordon", "esp32-node-02")
    create(kubectl, workload("DaemonSet"), workload("Deployment", replicas=2))
    kubectl("rollout", "status", "deployment/deployment")
    kubectl("uncordon", "esp32-node-02")
    kubectl("rollout", "status", "daemonset/daemonset")
    lost = pod_nodes(kubectl, "deployment")
    assert set(lost.values()) == {"esp32-node-01"}
    kubectl("annotate", "node", "esp32-node-01", "sim.kube32.io/fault=partitioned")
    with kubectl.streaming("drain", "esp32-node-01", "--ignore-daemonsets") as output:
        kubectl("wait", "--for=jsonpath={.metadata.deletionTimestamp}", "pods", *lost)
        kubectl("patch", "-n", "kube-node-lease", "lease/esp32-node-01", "-p", '{"spec":{"leaseDurationSeconds":1}}')
        output.wait_for(lambda line: line == "node/esp32-node-01 drained", "end of the drain")
    assert {f"pod/{name} evicted" for name in lost} < set(output.seen)
    node = kubectl.json("get", "node", "esp32-node-01")
    assert {taint["effect"] for taint in node["spec"]["taints"]} == {"NoSchedule", "NoExecute"}
    kubectl("rollout", "status", "deployment/deployment")
    moved = pod_nodes(kubectl, "deployment")
    assert set(moved.values()) == {"esp32-node-02"}
    assert not set(moved) & set(lost)
    assert set(pod_nodes(kubectl, "daemonset").values()) == {"esp32-node-01", "esp32-node-02"}
