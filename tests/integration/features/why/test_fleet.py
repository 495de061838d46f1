"""Test that explanations name the cause of stalled rollouts, unscheduled pods and silent kubelets."""

from typing import Any

import pytest

from kube32_sim import Cluster
from kube32_sim.apimachinery.errors import ApiError
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import DAEMONSETS, DEPLOYMENTS, JOBS, LEASES, NODES, PODS, SERVICES, STATEFUL_SETS, Resource
from kube32_sim.features.why.unknown_nodes import describe_missing_ready_report
from kube32_sim.options import KUBE32_TRAITS
from kube32_sim.testing import Kube32
from tests.support.explanations import explain, format_kubectl
from tests.support.handles import BlockingClient
from tests.support.objects import container, job, node, pod, pod_template, service, with_kind, workload

HOSTNAME = "kubernetes.io/hostname"
TOO_LARGE = "8Mi"
WORKER = "esp32-node-02"
only_kube32 = pytest.mark.parametrize("fleet", [{}], indirect=True, ids=["kube32"])
only_kubernetes = pytest.mark.parametrize("fleet", [{"profile": "kubernetes"}], indirect=True, ids=["kubernetes"])


def wasm_template(memory: str = "16Ki", **spec: Any) -> JsonObject:
    echo = container(image="wasm://embedded/echo", resources={"requests": {"memory": memory}})
    return pod_template("app", containers=[echo], **spec)


def start(cluster: Kube32, resource: Resource, **spec: Any) -> None:
    BlockingClient(cluster).create(resource, "default", workload("app", **{"template": wasm_template(), **spec}))
    cluster.advance(10)


def roll_out(cluster: Kube32, resource: Resource, memory: str = "32Ki", **spec: Any) -> None:
    BlockingClient(cluster).patch(resource, "default", "app", {"spec": {"template": wasm_template(memory), **spec}})
    cluster.advance(120)


def test_stalled_rollout_names_the_dead_board_until_it_is_deleted_as_advised(fleet: Kube32) -> None:
    start(fleet, DAEMONSETS)
    fleet.fault(WORKER, "stopped")
    roll_out(fleet, DAEMONSETS)
    status = explain(fleet, "DaemonSet", "app")
    assert status["summary"].endswith(", 1 up to date")
    assert status["problems"][0].endswith(
        "it is waiting for node esp32-node-02 (NotReady), and maxUnavailable is 1, so the other nodes wait too; "
        "reconnect or delete each NotReady node"
    )
    assert "being deleted: waiting for the kubelet of node esp32-node-02 to stop it" in status["problems"][1]
    with pytest.raises(TimeoutError, match="waiting for node esp32-node-02"):
        fleet.wait_for("daemonset/app", "rollout", timeout="1s")

    fleet.delete("node/esp32-node-02")
    fleet.advance(180)
    status = explain(fleet, "DaemonSet", "app")
    assert status["summary"] == "2 of 2 pods ready, 2 up to date"
    assert "problems" not in status


def test_rollout_of_a_pod_that_does_not_fit_blames_only_its_own_node(fleet: Kube32) -> None:
    start(fleet, DAEMONSETS)
    roll_out(fleet, DAEMONSETS, TOO_LARGE)
    rollout, pending = explain(fleet, "DaemonSet", "app")["problems"]
    assert rollout.startswith("the rollout has updated 1 of 3 pods; it is waiting for node esp32-node-01,")
    assert pending.endswith("Pending: it must run on node esp32-node-01: Insufficient memory")


def test_daemon_pods_that_are_rejected_for_one_reason_are_one_problem(fleet: Kube32) -> None:
    start(fleet, DAEMONSETS, template=wasm_template(TOO_LARGE))
    (problem,) = explain(fleet, "DaemonSet", "app")["problems"]
    assert "Insufficient memory; likewise pods app-" in problem
    assert "8Mi is more than any board has" in explain(fleet, "DaemonSet", "app")["hints"][0]
    assert "likewise" not in explain(fleet, "Node", WORKER)["problems"][0]


def test_rollout_names_the_on_delete_strategy(fleet: Kube32) -> None:
    start(fleet, DAEMONSETS, updateStrategy={"type": "OnDelete"})
    roll_out(fleet, DAEMONSETS)
    assert "0 of 3 pods; updateStrategy is OnDelete" in explain(fleet, "DaemonSet", "app")["problems"][0]


SURGE = {"updateStrategy": {"rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}}
PARTITION = {"updateStrategy": {"rollingUpdate": {"partition": 1}}}


@pytest.mark.parametrize(
    ("kind", "resource", "spec", "expected"),
    [
        ("DaemonSet", DAEMONSETS, SURGE, "it is waiting for node esp32-node-01, and maxSurge is 1"),
        ("Deployment", DEPLOYMENTS, {}, "the rollout has updated 1 of 2 pods; it is waiting for pod app-"),
        ("Deployment", DEPLOYMENTS, {"paused": True}, " rollout resume deployment/"),
        ("StatefulSet", STATEFUL_SETS, PARTITION, "the partition is 1"),
    ],
    ids=["surge", "new-pod", "paused", "partition"],
)
@only_kubernetes
def test_kubernetes_rollout_says_what_holds_it_up(
    fleet: Kube32, kind: str, resource: Resource, spec: JsonObject, expected: str
) -> None:
    start(fleet, resource)
    roll_out(fleet, resource, TOO_LARGE, **spec)
    assert expected in explain(fleet, kind, "app")["problems"][0]


def test_evicted_pod_that_fits_nowhere_shows_the_schedulers_reason(fleet: Kube32) -> None:
    start(fleet, DEPLOYMENTS, replicas=3, template=wasm_template("1Mi"))
    fleet.fault(WORKER, "stopped")
    fleet.advance("7m")
    assert "2 Insufficient memory" in "\n".join(explain(fleet, "Deployment", "app")["problems"])


def test_daemonset_names_the_selector_that_matches_no_node(fleet: Kube32) -> None:
    start(fleet, DAEMONSETS, template=wasm_template(nodeSelector={"room": "attic"}))
    assert explain(fleet, "DaemonSet", "app")["problems"] == [
        "the nodeSelector room=attic matches no node; no node has the label room"
    ]


def test_taint_is_shown_with_its_value(fleet: Kube32) -> None:
    fleet.patch(f"node/{WORKER}", {"spec": {"taints": [{"key": "room", "value": "attic", "effect": "NoSchedule"}]}})
    assert explain(fleet, "Node", WORKER)["problems"] == ["tainted room=attic:NoSchedule"]


def test_failed_node_and_its_pods_are_explained_until_it_recovers(fleet: Kube32) -> None:
    BlockingClient(fleet).create(PODS, "default", pod("p", spec=wasm_template(nodeName=WORKER)["spec"]))
    fleet.fault(WORKER, "partitioned")
    fleet.patch(f"node/{WORKER}", {"spec": {"unschedulable": True}})
    fleet.advance(70)
    status = explain(fleet, "Node", WORKER)
    assert status["summary"] == "NotReady, cordoned, injected fault partitioned, type generic"
    assert "pod p: the status is stale, because esp32-node-02 is unreachable" in status["problems"]
    assert "tainted node.kubernetes.io/unreachable:NoExecute" in status["problems"]
    assert any(problem.startswith("Ready is Unknown") for problem in status["problems"])
    (hint,) = status["hints"]
    assert "--default-toleration-seconds" in hint
    fleet.heal(WORKER)
    fleet.patch(f"node/{WORKER}", {"spec": {"unschedulable": False}})
    fleet.advance(30)
    assert "problems" not in explain(fleet, "Node", WORKER)
    assert "hints" not in explain(fleet, "Node", WORKER)


def test_completed_job_has_no_problems(fleet: Kube32) -> None:
    fleet.set_behavior(duration="1s", exit_code=0)
    BlockingClient(fleet).create(JOBS, "default", job("app", wasm_template(restartPolicy="Never"), completions=2))
    fleet.advance(30)
    status = explain(fleet, "Job", "app")
    assert status["summary"] == "Complete, 2 of 2 completions, 0 active, 0 failed"
    assert "problems" not in status


IN_ANY_ROOM = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "room", "operator": "Exists"}]}]}
ROOM_AFFINITY = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": IN_ANY_ROOM}}
UNMATCHED = {
    "no node is eligible: the pods do not tolerate the taint lab:NoSchedule": {"nodeSelector": {HOSTNAME: WORKER}},
    "the required node affinity matches no node": {"affinity": ROOM_AFFINITY},
    "the nodeName desk matches no node": {"nodeName": "desk"},
}


@pytest.mark.parametrize(("problem", "spec"), UNMATCHED.items(), ids=UNMATCHED)
@only_kubernetes
def test_daemonset_names_the_constraint_that_leaves_no_node(fleet: Kube32, problem: str, spec: JsonObject) -> None:
    taints = {"lab": "NoSchedule", "tolerated": "NoSchedule", "soft": "PreferNoSchedule"}
    fleet.patch(f"node/{WORKER}", {"spec": {"taints": [{"key": key, "effect": taints[key]} for key in taints]}})
    start(fleet, DAEMONSETS, template=wasm_template(tolerations=[{"key": "tolerated"}], **spec))
    assert explain(fleet, "DaemonSet", "app")["problems"] == [problem]


@pytest.mark.parametrize("strict", [False, True])
@pytest.mark.parametrize(
    ("labels", "expected"),
    [({}, f"node desk has no label {HOSTNAME}"), ({HOSTNAME: "pc"}, f"node desk has the label {HOSTNAME}=pc")],
    ids=["missing", "different"],
)
def test_daemonset_pod_and_node_all_name_the_hostname_label(strict: bool, labels: JsonObject, expected: str) -> None:
    with Cluster(clock="virtual", nodes=0, strict=strict) as cluster:
        BlockingClient(cluster).create(NODES, "", node("desk", metadata={"labels": labels}))
        start(cluster, DAEMONSETS)
        (pending,) = cluster.list("pods")
        for kind, name in [("DaemonSet", "app"), ("Pod", pending["metadata"]["name"]), ("Node", "desk")]:
            status = explain(cluster, kind, name)
            assert expected in status["problems"][0]
            assert "nodes" not in status


def test_pod_of_a_script_says_what_its_kubelet_has_to_do_next(fleet: Kube32) -> None:
    BlockingClient(fleet).create(NODES, "", node("desk"))
    BlockingClient(fleet).create(PODS, "default", pod("p", spec={"nodeName": "desk"}, finalizers=["example.com/keep"]))
    (problem,) = explain(fleet, "Pod", "p")["problems"]
    assert problem.startswith("Pending: the kubelet of node desk has not reported the pod's status; it must list ")

    fleet.patch("pod/p", {"status": {"phase": "Running"}}, subresource="status")
    assert "has not reported the pod's Ready condition" in explain(fleet, "Pod", "p")["problems"][0]

    fleet.patch("pod/p", {"status": {"conditions": [{"type": "Ready", "status": "True"}]}}, subresource="status")
    assert "status.containerStatuses needs an entry" in explain(fleet, "Pod", "p")["problems"][0]
    assert "status.containerStatuses needs an entry" in str(explain(fleet, "Node", "desk")["problems"])

    container = {"name": fleet.get("pod/p")["spec"]["containers"][0]["name"], "ready": True, "state": {"running": {}}}
    fleet.patch("pod/p", {"status": {"containerStatuses": [container]}}, subresource="status")
    assert "problems" not in explain(fleet, "Pod", "p")

    BlockingClient(fleet).delete(PODS, "default", "p")
    assert "waiting for the kubelet of node desk to stop it" in explain(fleet, "Pod", "p")["problems"][0]


@only_kubernetes
def test_pod_on_a_missing_node_names_that_node_and_then_its_finalizer(fleet: Kube32) -> None:
    BlockingClient(fleet).create(PODS, "default", pod("p", spec={"nodeName": "desk"}, finalizers=["example.com/keep"]))
    assert "node desk does not exist" in explain(fleet, "Pod", "p")["problems"][0]
    BlockingClient(fleet).delete(PODS, "default", "p", options={"gracePeriodSeconds": 0})
    assert explain(fleet, "Pod", "p")["problems"] == ["being deleted: waiting for finalizer example.com/keep"]


@only_kube32
def test_container_images_and_unreachable_nodes_are_revealed(fleet: Kube32) -> None:
    start(fleet, DEPLOYMENTS, template=pod_template("app", nodeSelector={HOSTNAME: WORKER}))
    assert "fail the image i with ErrImagePull" in explain(fleet, "Deployment", "app")["hints"][0]
    fleet.fault(WORKER, "stopped")
    fleet.advance(20)
    (name,) = (item["metadata"]["name"] for item in fleet.list("pods"))
    for status in (explain(fleet, "Deployment", "app"), explain(fleet, "Pod", name)):
        assert status["problems"] == [f"pod {name}: the status is stale, because {WORKER} is unreachable"]
        (hint,) = status["hints"]
        assert "--default-toleration-seconds" in hint

    fleet.heal(WORKER)
    fleet.advance(20)
    assert "hints" not in explain(fleet, "Node", WORKER)
    assert "problems" not in explain(fleet, "Node", WORKER)
    with pytest.raises(ApiError) as raised:
        explain(fleet, "Pod", WORKER)
    assert f"did you mean node/{WORKER}" in raised.value.message


def test_not_ready_timeout_applies_to_simulated_boards_and_why_names_the_fault():
    with Cluster(clock="virtual", not_ready_timeout="3s") as cluster:
        cluster.advance(20)
        assert explain(cluster, "Node", WORKER)["summary"] == "Ready, type cardputer"
        cluster.fault(WORKER, "stopped")
        cluster.advance(3.5)
        status = explain(cluster, "Node", WORKER)
        assert status["summary"] == "NotReady, injected fault stopped, type cardputer"
        assert {"FaultChanged", "LeaseExpired"} <= {cause["reason"] for cause in status["causes"]}
        cluster.advance(27)
        status = explain(cluster, "Node", WORKER)
        assert "tainted node.kubernetes.io/unreachable:NoExecute" in status["problems"]


@only_kube32
def test_board_that_only_renews_its_lease_is_told_to_report_ready(fleet: Kube32) -> None:
    BlockingClient(fleet).create(NODES, "", node("desk"))
    fleet.advance(20)
    assert "hints" not in explain(fleet, "Node", "desk")
    lease = {"metadata": {"name": "desk"}, "spec": {"renewTime": "2026-01-01T00:00:20.000000Z"}}
    BlockingClient(fleet).create(LEASES, "kube-node-lease", lease)
    fleet.advance(1)
    assert "report Ready=True" in explain(fleet, "Node", "desk")["hints"][0]
    fleet.advance(20)
    second_outage = explain(fleet, "Node", "desk")["causes"][-1]
    assert second_outage["reason"] == "Tainted"
    assert "because" not in second_outage


def renew_lease_after_an_outage(cluster: Kube32) -> None:
    """Let a script's node that is no board fail while it has a pod, and then renew only its Lease."""
    client = BlockingClient(cluster)
    conditions = [{"type": "Ready", "status": "True"}]
    client.create(NODES, "", {"metadata": {"name": "desk"}, "status": {"conditions": conditions}})
    spec = {"leaseDurationSeconds": 15, "renewTime": "2026-01-01T00:00:00.000000Z"}
    client.create(LEASES, "kube-node-lease", {"metadata": {"name": "desk"}, "spec": spec})
    client.create(PODS, "default", pod("p", spec={"nodeName": "desk"}))
    cluster.advance(60)
    client.patch(LEASES, "kube-node-lease", "desk", {"spec": {"renewTime": "2026-01-01T00:01:00.000000Z"}})
    cluster.advance(1)


@only_kube32
def test_any_node_of_a_script_is_told_to_report_ready_while_its_lease_is_fresh(fleet: Kube32) -> None:
    renew_lease_after_an_outage(fleet)
    assert "must also report Ready=True" in explain(fleet, "Node", "desk")["hints"][0]
    fleet.advance(15)
    assert "Ready=True" not in str(explain(fleet, "Node", "desk"))


@only_kube32
def test_wait_for_a_node_asks_for_a_ready_report_while_its_lease_is_fresh(fleet: Kube32) -> None:
    renew_lease_after_an_outage(fleet)
    with pytest.raises(TimeoutError, match=r"hint: .* must also report Ready=True"):
        fleet.wait_for("node/desk", "condition=Ready", timeout="5s")
    with pytest.raises(TimeoutError, match="hint: node desk failed because its Lease was not renewed") as raised:
        fleet.wait_for("node/desk", "condition=Ready", timeout="15s")
    assert "Ready=True" not in str(raised.value)


@pytest.mark.parametrize("conditions", [[], [{"type": "DiskPressure", "status": "false"}]], ids=["none", "other"])
def test_wait_for_a_node_without_a_ready_condition_asks_for_it(fleet: Kube32, conditions: list[JsonObject]) -> None:
    client = BlockingClient(fleet)
    client.create(NODES, "", {"metadata": {"name": "desk"}, "status": {"conditions": conditions}})
    spec = {"leaseDurationSeconds": 15, "renewTime": "2026-01-01T00:00:00.000000Z"}
    client.create(LEASES, "kube-node-lease", {"metadata": {"name": "desk"}, "spec": spec})
    with pytest.raises(TimeoutError, match=r"hint: node desk: the node has no Ready condition.* kubelet must report"):
        fleet.wait_for("node/desk", "condition=Ready", timeout="5s")
    # The hint explains neither a wait for something else, nor one during which the Lease has expired.
    for condition, timeout in [("jsonpath={.metadata.labels.gpu}=yes", "1s"), ("condition=Ready", "2m")]:
        with pytest.raises(TimeoutError) as raised:
            fleet.wait_for("node/desk", condition, timeout=timeout)
        assert "must report" not in str(raised.value)


@only_kube32
def test_server_that_is_not_the_leader_tells_a_fresh_lease_by_the_taints(fleet: Kube32) -> None:
    renew_lease_after_an_outage(fleet)
    assert describe_missing_ready_report(fleet.get("node/desk"), forecast=None, traits=KUBE32_TRAITS) != []
    fleet.advance(15)
    assert describe_missing_ready_report(fleet.get("node/desk"), forecast=None, traits=KUBE32_TRAITS) == []


def test_node_is_unreachable_only_while_its_lease_is_expired(fleet: Kube32) -> None:
    renew_lease_after_an_outage(fleet)
    assert "desk is unreachable" not in str(explain(fleet, "Node", "desk"))
    assert "desk is unreachable" not in str(explain(fleet, "Pod", "p"))
    fleet.advance(60)
    assert "pod p: the status is stale, because desk is unreachable" in explain(fleet, "Pod", "p")["problems"]


def test_failed_job_is_explained_even_after_its_deletion(fleet: Kube32) -> None:
    fleet.set_behavior(duration="1s", exit_code=3)
    BlockingClient(fleet).create(JOBS, "default", job("app", wasm_template(restartPolicy="Never"), backoffLimit=0))
    fleet.advance(60)
    status = explain(fleet, "Job", "app")
    assert status["summary"] == "Failed, 0 of 1 completion, 0 active, 1 failed"
    assert "exited with code 3" in status["problems"][0]
    assert any(problem.startswith("Failed is True: BackoffLimitExceeded") for problem in status["problems"])
    fleet.delete("job/app")
    assert explain(fleet, "Job", "app")["summary"] == "deleted"


@only_kube32
@pytest.mark.parametrize(("resource", "kind"), [(DEPLOYMENTS, "Deployment"), (DAEMONSETS, "DaemonSet")])
def test_rejected_pod_is_replaced_only_when_it_is_deleted_as_advised(
    fleet: Kube32, resource: Resource, kind: str
) -> None:
    limited = container(
        image="wasm://embedded/echo", resources={"requests": {"memory": "16Ki"}, "limits": {"memory": TOO_LARGE}}
    )
    start(fleet, resource, template=pod_template("app", containers=[limited], nodeSelector={HOSTNAME: WORKER}))
    fleet.advance(600)
    (name,) = (item["metadata"]["name"] for item in fleet.list("pods"))
    for status in (explain(fleet, kind, "app"), explain(fleet, "Pod", name)):
        assert status["hints"][0] == (
            f"kube32 before 0.2 never replaces a failed pod of an unchanged {kind}; "
            "use --firmware 0.2 for newer boards, or fix the cause, and then delete the pod: "
            f"`{format_kubectl(fleet)} delete pod -n default {name}`"
        )

    fleet.delete(f"pod/{name}")
    fleet.advance(10)
    assert len(fleet.list("pods")) == 1


def test_rejected_pod_without_an_owner_must_be_created_again(fleet: Kube32) -> None:
    BlockingClient(fleet).create(PODS, "default", pod("app", spec=wasm_template(TOO_LARGE, nodeName=WORKER)["spec"]))
    fleet.advance(10)
    hint = explain(fleet, "Pod", "app")["hints"][0]
    assert hint.endswith(f"delete the pod, and create it again: `{format_kubectl(fleet)} delete pod -n default app`")


@only_kubernetes
def test_rejected_pod_needs_no_remedy_if_kubernetes_replaces_it(fleet: Kube32) -> None:
    limited = container(
        image="wasm://embedded/echo", resources={"requests": {"memory": "16Ki"}, "limits": {"memory": TOO_LARGE}}
    )
    start(fleet, DAEMONSETS, template=pod_template("app", containers=[limited]))
    status = explain(fleet, "DaemonSet", "app")
    assert "OutOfmemory" in str(status["problems"])
    assert "kubectl" not in status


@only_kube32
@pytest.mark.parametrize("kind", ["Pod", "DaemonSet"])
def test_name_of_another_kind_suggests_that_object(fleet: Kube32, kind: str) -> None:
    start(fleet, DEPLOYMENTS)
    BlockingClient(fleet).create(SERVICES, "default", service("app", {"app": "app"}))
    with pytest.raises(ApiError) as raised:
        explain(fleet, kind, "app")
    assert raised.value.message.endswith("; did you mean deployment/app or service/app?")


@only_kubernetes
def test_history_of_a_node_collapses_only_outages_with_the_same_cause(fleet: Kube32) -> None:
    for fault in ("stopped:2m", "flapping:2m"):
        fleet.fault(WORKER, fault)
        fleet.advance("19m")
    causes = explain(fleet, "Node", WORKER)["causes"]
    expiries = [cause for cause in causes if cause["reason"] == "LeaseExpired"]
    assert len(expiries) == 6
    assert [cause.get("count") for cause in expiries if not cause.get("collapsed")] == [None, 5]


def test_unmatched_selector_is_shown_beside_the_values_that_nodes_have(fleet: Kube32) -> None:
    fleet.patch(f"node/{WORKER}", {"metadata": {"labels": {"room": "cellar"}}})
    start(fleet, DEPLOYMENTS, template=wasm_template(nodeSelector={"room": "attic"}))
    (pending,) = fleet.list("pods")
    expected = "the nodeSelector room=attic matches no node; the nodes have room=cellar"
    assert explain(fleet, "Pod", pending["metadata"]["name"])["problems"] == [expected]
    assert explain(fleet, "Deployment", "app")["problems"][0].endswith(expected)


@only_kube32
def test_pod_that_selects_one_board_gets_the_reason_of_that_board(fleet: Kube32) -> None:
    start(fleet, DEPLOYMENTS, template=wasm_template(TOO_LARGE, nodeSelector={HOSTNAME: WORKER}))
    problem = explain(fleet, "Deployment", "app")["problems"][0]
    assert problem.endswith("it must run on node esp32-node-02: Insufficient memory")


@only_kube32
def test_object_in_another_namespace_is_named(fleet: Kube32) -> None:
    BlockingClient(fleet).create(DEPLOYMENTS, "kube-system", workload("app"))
    with pytest.raises(ApiError) as raised:
        explain(fleet, "Deployment", "app")
    assert raised.value.message.endswith("; a deployment with this name exists in namespace kube-system")


@only_kube32
def test_workload_without_a_controller_says_so(fleet: Kube32) -> None:
    start(fleet, STATEFUL_SETS)
    assert "runs no controller" in explain(fleet, "StatefulSet", "app")["problems"][0]


TWO_CONTAINERS = {"containers": [container(), container(name="logger")]}


@only_kube32
def test_second_container_on_a_board_gets_a_warning_and_is_explained(
    fleet: Kube32, caplog: pytest.LogCaptureFixture
) -> None:
    fleet.apply(with_kind("Pod", pod("p", spec=TWO_CONTAINERS)))
    (warning,) = caplog.messages
    assert "a board runs only a pod's first container, and ignores container logger" in warning
    fleet.advance(10)
    (problem,) = explain(fleet, "Pod", "p")["problems"]
    assert "has not started container logger, so kubectl shows 1/2 ready" in problem


def test_second_container_on_a_linux_node_is_no_problem(caplog: pytest.LogCaptureFixture) -> None:
    with Cluster(clock="virtual", board="linux") as cluster:
        cluster.apply(with_kind("Pod", pod("p", spec=TWO_CONTAINERS)))
        cluster.advance(10)
        assert "problems" not in explain(cluster, "Pod", "p")
    assert "first container" not in caplog.text


@only_kube32
def test_module_without_a_command_is_not_said_to_lack_a_shell(fleet: Kube32) -> None:
    BlockingClient(fleet).create(PODS, "default", pod("echo", spec=wasm_template()["spec"]))
    fleet.advance(10)
    (entry,) = explain(fleet, "Pod", "echo")["containers"]
    assert "is not run: the simulator does not execute WebAssembly;" in entry["message"]
