"""Generating a pod's status from its state, and restoring the state from a status."""

import re
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.kubelet.board.restore import restore_board_state
from kube32_sim.kubelet.linux.images import build_image_status
from kube32_sim.kubelet.linux.restore import restore_pod_state
from kube32_sim.kubelet.linux.status import generate_pod_status
from kube32_sim.kubelet.pods.status import build_status_patch, format_image_id
from kube32_sim.kubelet.pods.transitions import reject_pod
from kube32_sim.kubelet.state.pod import PodState, create_pod_state
from kube32_sim.kubelet.state.rejection import Rejection
from tests.unit.kubelet.pods import T0, advance, deleted, pending_pod, simulate, start

HOST, IP = "172.16.0.1", "10.128.0.1"
SIDECAR = {"name": "log", "image": "log:1", "restartPolicy": "Always"}


def status_of(obj: dict[str, Any], state: PodState) -> dict[str, Any]:
    return generate_pod_status(obj, state, HOST, IP)


def conditions(status: dict[str, Any]) -> dict[str, tuple[str, str]]:
    return {c["type"]: (c["status"], c.get("reason", "")) for c in status["conditions"]}


def test_running_pod_has_complete_status() -> None:
    obj = pending_pod()
    obj["metadata"]["generation"] = 1
    scheduled = {"type": "PodScheduled", "status": "True", "lastTransitionTime": "2025-12-31T23:59:59Z"}
    obj["status"] |= {"qosClass": "BestEffort", "conditions": [scheduled]}
    status = status_of(obj, simulate(obj, 1).state)
    (container,) = status.pop("containerStatuses")
    assert re.fullmatch("kube32-sim://[0-9a-f]{64}", container.pop("containerID"))
    assert container.pop("imageID").startswith("docker.io/library/app@sha256:")
    assert container == {
        "name": "app",
        "image": "docker.io/library/app:1",
        "ready": True,
        "restartCount": 0,
        "started": True,
        "state": {"running": {"startedAt": "2026-01-01T00:00:00Z"}},
        "lastState": {},
        "resources": {},
    }
    moment = {"lastTransitionTime": "2026-01-01T00:00:01Z", "observedGeneration": 1}
    assert status == {
        "phase": "Running",
        "qosClass": "BestEffort",
        "startTime": "2026-01-01T00:00:00Z",
        "hostIP": HOST,
        "hostIPs": [{"ip": HOST}],
        "podIP": IP,
        "podIPs": [{"ip": IP}],
        "observedGeneration": 1,
        "conditions": [
            {"type": "PodReadyToStartContainers", "status": "True", **moment},
            {"type": "Initialized", "status": "True", **moment},
            {"type": "Ready", "status": "True", **moment},
            {"type": "ContainersReady", "status": "True", **moment},
            scheduled | {"observedGeneration": 1},
        ],
    }


def test_ready_condition_lists_unready_containers() -> None:
    obj = pending_pod("a", "b", annotations={"ready-after-seconds": "5"})
    status = status_of(obj, simulate(obj, 1).state)
    assert [container["ready"] for container in status["containerStatuses"]] == [False, False]
    assert conditions(status)["Ready"] == conditions(status)["ContainersReady"] == ("False", "ContainersNotReady")
    assert status["conditions"][2]["message"] == "containers with unready status: [a b]"
    obj["status"] = status
    status = status_of(obj, simulate(obj, 5).state)
    times = {c["type"]: c["lastTransitionTime"] for c in status["conditions"]}
    assert times["Ready"] == "2026-01-01T00:00:05Z"
    assert times["Initialized"] == "2026-01-01T00:00:01Z"


def test_readiness_gate_blocks_ready_condition() -> None:
    obj = pending_pod(readinessGates=[{"conditionType": "example.com/lit"}])
    status = status_of(obj, simulate(obj, 1).state)
    assert conditions(status)["Ready"] == ("False", "ReadinessGatesNotReady")
    assert status["conditions"][2]["message"].endswith('readiness gate "example.com/lit" does not exist.')
    assert conditions(status)["ContainersReady"] == ("True", "")
    obj["status"]["conditions"] = [{"type": "example.com/lit", "status": "False"}]
    assert conditions(status_of(obj, simulate(obj, 1).state))["Ready"] == ("False", "ReadinessGatesNotReady")
    obj["status"]["conditions"] = [{"type": "example.com/lit", "status": "True"}]
    status = status_of(obj, simulate(obj, 1).state)
    assert conditions(status)["Ready"] == ("True", "")
    assert {"type": "example.com/lit", "status": "True"} in status["conditions"]


@pytest.mark.parametrize(("code", "phase", "reason"), [("0", "Succeeded", "Completed"), ("2", "Failed", "Error")])
def test_finished_pod_reports_phase_and_termination(code: str, phase: str, reason: str) -> None:
    obj = pending_pod(policy="Never", annotations={"run-seconds": "3", "exit-code": code})
    status = status_of(obj, simulate(obj, 10).state)
    assert status["phase"] == phase
    terminated = status["containerStatuses"][0]["state"]["terminated"]
    assert terminated["containerID"] == status["containerStatuses"][0]["containerID"]
    assert (terminated["exitCode"], terminated["reason"]) == (int(code), reason)
    assert (terminated["startedAt"], terminated["finishedAt"]) == (format_rfc3339(T0), format_rfc3339(T0 + 3))
    ready_reason = "PodCompleted" if phase == "Succeeded" else "PodFailed"
    assert conditions(status)["Ready"] == conditions(status)["ContainersReady"] == ("False", ready_reason)
    assert conditions(status)["PodReadyToStartContainers"] == ("False", "")


def test_container_in_backoff_reports_crash_loop_backoff() -> None:
    obj = pending_pod(annotations={"run-seconds": "1", "exit-code": "1"})
    status = status_of(obj, simulate(obj, 3).state)
    (container,) = status["containerStatuses"]
    assert status["phase"] == "Running"
    assert container["state"] == {
        "waiting": {
            "reason": "CrashLoopBackOff",
            "message": "back-off 10s restarting failed container=app pod=p_n(u)",
        }
    }
    assert container["restartCount"] == 1
    assert container["lastState"]["terminated"]["exitCode"] == 1
    assert container["lastState"]["terminated"]["containerID"] == container["containerID"]


@pytest.mark.parametrize("image", ["registry:5000/app", "registry:5000/app:1"])
def test_image_id_keeps_the_port_of_the_registry(image: str) -> None:
    assert format_image_id(image).startswith("registry:5000/app@sha256:")


def test_restarted_container_gets_new_id() -> None:
    obj = pending_pod(annotations={"run-seconds": "1"})
    (container,) = status_of(obj, simulate(obj, 1.5).state)["containerStatuses"]
    assert container["restartCount"] == 1
    assert container["lastState"]["terminated"]["containerID"] != container["containerID"]


def test_rejected_pod_reports_failure_reason() -> None:
    state = reject_pod(
        create_pod_state(pending_pod(), T0), Rejection("OutOfmemory", "Pod was rejected: too big"), T0
    ).state
    assert generate_pod_status(pending_pod(), state, HOST, pod_ip="") == {
        "phase": "Failed",
        "reason": "OutOfmemory",
        "message": "Pod was rejected: too big",
        "startTime": "2026-01-01T00:00:00Z",
    }


def test_init_container_is_completed_and_sidecar_is_running() -> None:
    obj = pending_pod(init=({"name": "prepare", "image": "i:1"}, SIDECAR))
    done, sidecar = status_of(obj, simulate(obj, 1).state)["initContainerStatuses"]
    assert done["state"]["terminated"]["reason"] == "Completed"
    assert (done["ready"], done["started"]) == (True, False)
    assert "running" in sidecar["state"]
    assert (sidecar["ready"], sidecar["started"]) == (True, True)


def test_status_patch_contains_only_changed_fields() -> None:
    old = {"phase": "Pending", "qosClass": "x"}
    new = {"phase": "Running", "qosClass": "x", "podIP": "y"}
    assert build_status_patch(old, new) == {"phase": "Running", "podIP": "y"}


@pytest.mark.parametrize(
    "status", [None, {}, {"phase": "Pending"}, {"phase": "Pending", "startTime": format_rfc3339(T0)}]
)
def test_unstarted_pod_has_no_state_to_restore(status: dict[str, Any] | None) -> None:
    assert restore_pod_state({**pending_pod(), "status": status}, T0) is None


def test_finished_pod_is_restored_as_terminal() -> None:
    for phase in ("Succeeded", "Failed"):
        state = restore_pod_state({**pending_pod(), "status": {"phase": phase}}, T0)
        assert state is not None
        assert state.is_terminal


@given(
    st.sampled_from(["Always", "OnFailure", "Never"]),
    st.fixed_dictionaries({}, optional={"run-seconds": st.sampled_from(["0", "2", "30"]), "exit-code": st.just("1")}),
    st.integers(0, 900),
    st.booleans(),
)
def test_restored_state_behaves_like_original(
    policy: str, annotations: dict[str, str], age: int, stopping: bool
) -> None:
    obj = pending_pod("a", "b", policy=policy, annotations=annotations, init=({"name": "i", "image": "i:1"},))
    step = simulate(obj, age)
    obj["status"] = status_of(obj, step.state)
    state = restore_pod_state(obj, T0 + age)
    assert state is not None
    if stopping:
        deleted(obj)
    before, after = advance(obj, step.state, T0 + age), advance(obj, state, T0 + age)
    assert after.events == before.events
    assert after.requeue_at == before.requeue_at
    assert after.can_delete == before.can_delete
    assert status_of(obj, after.state) == status_of(obj, before.state)


def test_conditions_from_other_components_are_preserved() -> None:
    obj = pending_pod()
    target = {"type": "DisruptionTarget", "status": "True", "reason": "DeletionByTaintManager"}
    obj["status"]["conditions"] = [{"type": "Ready", "status": "False", "reason": "x"}, target]
    state = start(obj).state
    status = status_of(obj, state)
    assert target in status["conditions"]
    assert conditions(status)["Ready"] == ("True", "")
    assert conditions(status)["PodScheduled"] == ("True", "")


def test_container_restarts_if_its_state_is_restored_from_the_status_of_its_exit() -> None:
    obj = pending_pod(annotations={"run-seconds": "3", "exit-code": "1"})
    (exited,) = simulate(obj, 3).checkpoints
    obj["status"] = status_of(obj, exited)
    assert "terminated" in obj["status"]["containerStatuses"][0]["state"]
    restored = restore_pod_state(obj, T0 + 3)
    assert restored is not None
    assert [attempt.restart_count for attempt in advance(obj, restored, T0 + 3).starts] == [1]


def test_stopped_sidecar_does_not_restart_if_a_pod_that_is_done_is_restored() -> None:
    obj = pending_pod(policy="Never", init=(SIDECAR,), annotations={"run-seconds": "3"})
    obj["status"] = status_of(obj, simulate(obj, 3).checkpoints[-1])
    assert "terminated" in obj["status"]["initContainerStatuses"][0]["state"]
    restored = restore_pod_state(obj, T0 + 3)
    assert restored is not None
    step = advance(obj, restored, T0 + 3)
    assert (step.starts, step.state.is_terminal) == ((), True)


def test_restored_pull_counts_from_the_start_of_the_pod() -> None:
    obj = pending_pod("pulling", "running")
    obj["status"] |= {
        "startTime": format_rfc3339(T0),
        "containerStatuses": [
            {"name": "pulling", "state": {"waiting": {"reason": "ContainerCreating"}}},
            {"name": "running", "state": {"running": {"startedAt": format_rfc3339(T0)}}},
        ],
    }
    state = restore_pod_state(obj, T0 + 5)
    assert state is not None
    pulling, running = state.containers
    assert pulling.waiting is not None
    assert (pulling.waiting.pulling_since, running.waiting) == (T0, None)


@pytest.mark.parametrize(
    ("image", "reported", "repository"),
    [
        ("nginx", "docker.io/library/nginx:latest", "docker.io/library/nginx"),
        ("index.docker.io/nginx:1", "docker.io/library/nginx:1", "docker.io/library/nginx"),
        ("team/app:1", "docker.io/team/app:1", "docker.io/team/app"),
        ("localhost:5000/app", "localhost:5000/app:latest", "localhost:5000/app"),
        ("localhost/app", "localhost/app:latest", "localhost/app"),
        (f"example.com/app:1@sha256:{'a' * 64}", "sha256:[0-9a-f]{64}", "example.com/app"),
    ],
)
def test_image_is_reported_as_by_containerd(image: str, reported: str, repository: str) -> None:
    status = build_image_status(image)
    assert re.fullmatch(reported, status["image"])
    assert status["imageID"].startswith(f"{repository}@sha256:")


@pytest.mark.parametrize(
    ("reported", "blocked", "admit_at"),
    [
        ({"waiting": {"reason": "ContainerCreating"}}, Rejection("ContainerCreating", ""), T0),
        ({"waiting": {"reason": "PodInitializing"}}, None, T0),
        ({"terminated": {"exitCode": 0}}, None, None),
    ],
)
def test_board_admits_a_restored_pod_again_only_if_it_is_waiting(
    reported: dict[str, Any], blocked: Rejection | None, admit_at: float | None
) -> None:
    obj = pending_pod(policy="Never")
    obj["status"]["containerStatuses"] = [{"name": "app", "state": reported}]
    state = restore_board_state(obj, T0)
    assert state is not None
    assert state.blocked == blocked
    assert state.admit_at == admit_at
