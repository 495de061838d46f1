"""Test how the web UI summarizes workloads, pods and nodes by running its modules in Node.js."""

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.kubelet.state.pod import CRASH_LOOP_BACK_OFF
from kube32_sim.kubelet.state.rejection import CONTAINER_CREATING, IMAGE_ERROR, RETRY_SECONDS
from tests.e2e.ui.helpers import watched_node
from tests.e2e.ui.module_proxy import Modules
from tests.support.objects import pod
from tests.support.servers import CLONE
from tests.support.summaries import with_summary

pytestmark = pytest.mark.slow

STALLED = {"type": "Progressing", "status": "False", "reason": "ProgressDeadlineExceeded"}
JOB_FAILED = {"type": "Failed", "status": "True", "reason": "BackoffLimitExceeded"}
THREE = {"replicas": 3}
OUTDATED_DAEMONS = {"desiredNumberScheduled": 500, "currentNumberScheduled": 500, "numberReady": 498}
PARTITIONED = {"replicas": 3, "updateStrategy": {"rollingUpdate": {"partition": 2}}}


def read_record(modules: Modules, kind: str, obj: JsonObject) -> JsonObject:
    return dict(modules("objects.js", f"{kind.lower()}Record", with_summary(kind, obj)))


def counts(current: int, updated: int, available: int) -> JsonObject:
    return {"replicas": current, "updatedReplicas": updated, "readyReplicas": available, "availableReplicas": available}


@pytest.mark.parametrize(
    ("kind", "spec", "status", "expected"),
    [
        ("Deployment", THREE, counts(3, 3, 3), "3/3 good: Available"),
        ("Deployment", THREE, counts(3, 3, 1), "1/3 waiting: Waiting for 2 to be available"),
        ("Deployment", THREE, counts(4, 1, 3), "3/3 waiting: Rolling out"),
        ("Deployment", THREE, counts(4, 3, 3), "3/3 waiting: Rolling out: 1 old pod left"),
        ("Deployment", THREE, {**counts(4, 1, 3), "conditions": [STALLED]}, "3/3 bad: ProgressDeadlineExceeded"),
        ("Deployment", THREE, {"observedGeneration": 1}, "0/3 waiting: Waiting for the controller"),
        ("Deployment", {"replicas": 0}, {"observedGeneration": 2}, "0/0 good: No pods desired"),
        ("StatefulSet", PARTITIONED, counts(3, 1, 3), "3/3 good: Available"),
        ("DaemonSet", {}, {"desiredNumberScheduled": 2}, "0/2 waiting: Waiting for 2 to be available"),
        ("DaemonSet", {}, OUTDATED_DAEMONS, "498/500 waiting: Rolling out"),
        ("Job", {"completions": 4}, {"succeeded": 1, "active": 2, "failed": 1}, "1/4 waiting: 2 active, 1 failed"),
        ("Job", {}, {"conditions": [JOB_FAILED]}, "0/1 bad: BackoffLimitExceeded"),
    ],
)
def test_rollout_progress_counts_ready_pods_as_kubectl_does(
    modules: Modules, kind: str, spec: JsonObject, status: JsonObject, expected: str
) -> None:
    workload = {"metadata": {"generation": 2}, "spec": spec, "status": status}
    assert (
        "{done}/{total} {tone}: {text}".format(**modules("rollouts.js", "rolloutProgress", kind, workload)) == expected
    )


@pytest.mark.parametrize(
    ("field", "state", "shown"),
    [
        ("containerStatuses", {"waiting": {"reason": "ErrImagePull"}}, "ErrImagePull"),
        ("containerStatuses", {"terminated": {"reason": "Error", "exitCode": 1}}, "Error"),
        ("initContainerStatuses", {"waiting": {"reason": "CrashLoopBackOff"}}, "Init:CrashLoopBackOff"),
    ],
)
def test_failing_container_degrades_its_node(modules: Modules, field: str, state: JsonObject, shown: str) -> None:
    record = read_record(modules, "Pod", pod("p", status={field: [{"state": state}]}))
    assert record["shown"] == shown
    health = modules("health.js", "nodeHealth", read_record(modules, "Node", watched_node("n")), [record])
    assert health == {"state": "degraded", "text": "Ready, 1 pod failing"}


@pytest.mark.parametrize(("reason", "text"), [("NodeStatusNeverUpdated", "Ready"), ("Other", "Ready, DiskPressure")])
def test_condition_that_was_never_reported_does_not_degrade_a_node(modules: Modules, reason: str, text: str) -> None:
    node = watched_node("n")
    unknown = {"type": "DiskPressure", "status": "Unknown", "reason": reason}
    node["status"]["conditions"] = [{"type": "Ready", "status": "True"}, unknown]
    assert modules("health.js", "nodeHealth", read_record(modules, "Node", node), [])["text"] == text


def test_pod_that_node_controller_marked_unready_is_not_healthy(modules: Modules) -> None:
    conditions = [{"type": "Ready", "status": "False"}]
    status = {
        "phase": "Running",
        "conditions": conditions,
        "containerStatuses": [{"ready": True, "state": {"running": {}}}],
    }
    assert read_record(modules, "Pod", pod("p", status=status))["tone"] == "waiting"


def read_waiting_pod(modules: Modules, reason: str) -> JsonObject:
    status = {"phase": "Pending", "containerStatuses": [{"state": {"waiting": {"reason": reason}}}]}
    return read_record(modules, "Pod", pod("p", spec={"nodeName": "n"}, status=status))


@pytest.mark.parametrize("reason", [*RETRY_SECONDS, IMAGE_ERROR, CRASH_LOOP_BACK_OFF])
def test_pod_that_its_kubelet_holds_back_counts_as_failing(modules: Modules, reason: str) -> None:
    record = read_waiting_pod(modules, reason)
    assert record["tone"] == "bad"
    assert not record["pending"]


@pytest.mark.parametrize("reason", [CONTAINER_CREATING, "PodInitializing"])
def test_pod_that_is_starting_counts_as_pending(modules: Modules, reason: str) -> None:
    record = read_waiting_pod(modules, reason)
    assert record["tone"] == "waiting"
    assert record["pending"]
    assert record["message"] == f"{reason} on node n"


def test_waiting_victim_of_kestrel_counts_as_pending(modules: Modules) -> None:
    with Cluster(profile="kestrel", clock="virtual", nodes="cardputer=1") as cluster:
        for example in ("bus-logger.yaml", "bus-alarm.yaml"):
            cluster.apply(CLONE / "examples" / example)
            cluster.advance("10s")
        record = read_record(modules, "Pod", cluster.get("pod/logger"))
    assert record["pending"]
    assert record["shown"] == "Pending"


def test_bound_pod_that_its_board_has_not_seen_yet_counts_as_pending(modules: Modules) -> None:
    record = read_record(modules, "Pod", pod("p", spec={"nodeName": "n"}, status={"phase": "Pending"}))
    assert record["pending"]
    assert record["message"] == "Pending on node n"
