"""Test how the web UI shows pods, nodes and logs by running its modules in Node.js."""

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


def read_record(modules: Modules, kind: str, obj: JsonObject) -> JsonObject:
    return dict(modules("objects.js", f"{kind.lower()}Record", with_summary(kind, obj)))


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
    assert health == {"state": "degraded", "text": "Ready, 1 pod failing", "failing": 1, "isStranding": False}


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


@pytest.mark.parametrize(
    ("written", "shown"),
    [
        ("\r1\r2\r3 rows copied\n", "3 rows copied\n"),
        ("loading\rdone\n", "doneing\n"),
        ("loading\r\x1b[Kdone\n", "done\n"),
        ("loading\x1b[2K\rdone\n", "done\n"),
        ("a\r\n\tb\r\n", "a\n\tb\n"),
        ("a\n1%\n\x1b[1A\x1b[2K9%\n", "a\n9%\n"),
        ("\x1b[5Atop", "top"),
        ("ab\b\bc", "cb"),
        ("\x1b[?25l\x1b[38:5:1mred\x1b(B\x1b[m\a", "red"),
        ("\x1b]0;title\aa \x1b]8;;http://x\x1b\\link\x1b]8;;\x1b\\", "a link"),
        ("😀😀\rx", "x😀"),
        ("\x1b[999999999Cx", " " * 200 + "x"),
        ("cut off\x1b[3", "cut off"),
    ],
)
def test_log_is_what_a_terminal_would_leave(modules: Modules, written: str, shown: str) -> None:
    assert modules("terminal.js", "applyControls", written) == shown
