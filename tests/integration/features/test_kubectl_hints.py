"""Test the errors and warnings for kubectl commands that would otherwise hang or print nothing."""

import pytest

from kube32_sim import Cluster
from kube32_sim.cli.arguments import PROGRAM_ENV_VAR
from tests.support.objects import container, named_pod, sized_pod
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
        ("rollout history", "/apis/apps/v1/replicasets", "kube32 keeps no rollout history"),
        ("describe", "/apis/apps/v1/replicasets", ""),
        ("rollout status", "/apis/apps/v1/statefulsets", "kube32 has no StatefulSet controller"),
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
        ("logs", f"{PODS}/silent/log", "`python3 run.py why pod/silent -n default`"),
        ("top pod", f"{METRICS}/silent", "`python3 run.py kubectl get podmetrics`"),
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
