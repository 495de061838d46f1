"""Test the errors and warnings for kubectl commands that would otherwise hang or print nothing."""

import pytest

from kube32_sim import Cluster
from kube32_sim.cli.arguments import PROGRAM_ENV_VAR
from tests.support.objects import container, named_pod, node, sized_pod, with_kind
from tests.support.wire import request_once

PODS = "/api/v1/namespaces/default/pods"
METRICS = "/apis/metrics.k8s.io/v1beta1/namespaces/default/pods"
FIRST_ONLY = "runs only a pod's first container"


@pytest.fixture(scope="module")
def port():
    """Serve a cluster that no test changes."""
    with Cluster(clock="virtual") as cluster:
        cluster.create(sized_pod("silent", "80Ki", nodeName="esp32-node-02"))
        cluster.create(sized_pod("large", "1Mi"))
        cluster.create(named_pod("two", containers=[container(command=["sleep", "1h"]), container(name="second")]))
        cluster.advance(30)
        yield cluster.port


@pytest.mark.parametrize(
    ("command", "path", "warning"),
    [
        ("logs", f"{PODS}/silent/log", "container c prints nothing"),
        ("logs", f"{PODS}/two/log?container=c", ""),
        ("logs", PODS, ""),
        ("attach", f"{PODS}/silent", "container c prints nothing"),
        ("attach", f"{PODS}/two", ""),
        ("debug", "/api/v1/nodes/esp32-node-01", ""),
        ("top pod", f"{METRICS}/silent", "shows less than 1Mi as 0Mi"),
        ("top pod", METRICS, ""),
        ("top pod", f"{METRICS}?labelSelector=absent", ""),
        ("top node", "/api/v1/nodes", ""),
        ("rollout history", "/apis/apps/v1/replicasets", "kube32 before 0.2 keeps no rollout history"),
        ("describe", "/apis/apps/v1/replicasets", ""),
        ("rollout status", "/apis/apps/v1/statefulsets", "kube32 before 0.2 has no StatefulSet controller"),
    ],
)
async def test_read_gets_a_warning_only_if_its_answer_would_be_empty(port, command, path, warning):
    response = await request_once(port, "GET", path, Kubectl_Command=f"kubectl {command}")
    assert response.status == 200
    assert warning in response.header("Warning")
    assert bool(response.header("Warning")) == bool(warning)


@pytest.mark.parametrize(
    ("command", "path", "hint"),
    [
        ("logs", f"{PODS}/silent/log", "`python3 run.py why pod/silent -n default --server http://"),
        ("top pod", f"{METRICS}/silent", "`python3 run.py kubectl --kubeconfig "),
    ],
)
async def test_hint_can_be_pasted_by_a_user_of_run_py(port, command, path, hint, monkeypatch):
    monkeypatch.setenv(PROGRAM_ENV_VAR, "python3 run.py")
    response = await request_once(port, "GET", path, Kubectl_Command=f"kubectl {command}")
    assert hint in response.header("Warning")


@pytest.mark.parametrize(
    ("command", "method", "path", "body", "message"),
    [
        ("exec", "POST", f"{PODS}/two/exec?container=second", None, FIRST_ONLY),
        ("debug", "PATCH", f"{PODS}/silent/ephemeralcontainers", {}, FIRST_ONLY),
        ("debug", "POST", PODS, named_pod("copy", containers=[container(), container(stdin=True)]), FIRST_ONLY),
        ("debug", "GET", "/api/v1/nodes/esp32-node-02", None, "a debugging pod needs 64Ki of memory"),
    ],
)
async def test_command_that_would_hang_on_a_board_is_rejected(port, command, method, path, body, message):
    response = await request_once(port, method, path, body, Kubectl_Command=f"kubectl {command}")
    assert response.status == 400
    assert message in response.json()["message"]


async def read_deleted_pod(cluster, path=f"{PODS}/p", command="delete"):
    """Delete the pod `p`, and return the warning of the read that follows."""
    cluster.delete("pod/p")
    headers = {"Kubectl_Command": f"kubectl {command}"} if command else {}
    response = await request_once(cluster.port, "GET", path, **headers)
    assert b"deletionTimestamp" in response.body
    return response.header("Warning")


@pytest.mark.parametrize("command", ["delete", "drain"])
@pytest.mark.parametrize(
    ("options", "duration"), [({}, "31s"), ({"pod_stop_latency": "1m"}, "90s"), ({"profile": "kubernetes"}, "31s")]
)
async def test_wait_for_a_terminating_pod_ends_after_the_advised_advance(command, options, duration):
    with Cluster(clock="virtual", **options) as cluster:
        cluster.set_behavior(image="*", stop_after="1h")
        cluster.create(named_pod("p"))
        cluster.wait_for("pod/p", "condition=Ready")
        assert f" clock advance {duration} --server " in await read_deleted_pod(cluster, command=command)
        cluster.advance(duration)
        assert cluster.list("pods") == []


@pytest.mark.parametrize("profile", ["kube32", "kubernetes"])
@pytest.mark.parametrize("fault", ["stopped", "partitioned"])
async def test_wait_for_a_pod_of_a_failed_node_ends_after_the_advised_steps(profile, fault):
    with Cluster(profile=profile, clock="virtual") as cluster:
        cluster.create(named_pod("p"))
        (pod,) = cluster.wait_for("pod/p", "condition=Ready")
        name = pod["spec"]["nodeName"]
        cluster.fault(name, fault)
        assert f"clear the fault of node {name}, and then run" in await read_deleted_pod(cluster)
        cluster.heal(name)
        cluster.advance("31s")
        assert cluster.list("pods") == []


@pytest.mark.parametrize(
    ("clock", "command", "path"),
    [
        ("ticking", "delete", f"{PODS}/p"),
        ("virtual", "", f"{PODS}/p"),
        ("virtual", "get", f"{PODS}/p"),
        ("virtual", "delete", PODS),
    ],
)
async def test_other_read_of_a_terminating_pod_gets_no_warning(clock, command, path):
    with Cluster(clock=clock, pod_stop_latency="1h") as cluster:
        cluster.create(named_pod("p"))
        cluster.wait_for("pod/p", "condition=Ready")
        assert await read_deleted_pod(cluster, path, command) == ""


async def test_no_advance_is_advised_for_a_pod_that_only_a_finalizer_holds():
    with Cluster(clock="virtual") as cluster:
        cluster.create(named_pod("p"))
        cluster.patch("pod/p", {"metadata": {"finalizers": ["example.com/hold"]}})
        cluster.delete("pod/p")
        cluster.advance("1m")
        assert await read_deleted_pod(cluster) == ""


async def test_no_advance_is_advised_for_a_pod_of_an_external_kubelet():
    with Cluster(profile="kubernetes", clock="virtual") as cluster:
        cluster.create(with_kind("Node", node("desk")))
        cluster.create(named_pod("p", nodeName="desk"))
        assert await read_deleted_pod(cluster) == ""
