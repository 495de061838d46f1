"""Test the answers that need experiments: --survive, --drain, --nodes-needed, --how-many and --explain."""

import pytest

from kube32_sim import Cluster
from tests.integration.features.preview.exports import (
    default_storage_class,
    job,
    owned_by,
    running,
    updated,
    workload,
    write_export,
)
from tests.integration.features.preview.helpers import (
    HOSTNAME,
    NODES,
    SURVIVE,
    WEB,
    actions_of,
    autoscaler,
    budget,
    machine,
    quota,
    requesting,
    status_of,
    web,
)
from tests.support import objects
from tests.support.objects import named_pod

AGENT = workload("agent", kind="DaemonSet", containers=requesting("1"))
BUDGET_NAME = "PodDisruptionBudget default/web"
TWO_CPU_POD = named_pod("p", containers=requesting("2"))
ONE_FREE_CPU = [machine("a"), named_pod("resident", nodeName="a", containers=requesting("3"))]


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("app", "survives", "exit_code"),
    [
        (web(2, containers=requesting("2")), True, 0),
        (web(2, containers=requesting("3")), False, 1),
        (web(2, tolerations=[{"operator": "Exists"}]), False, 1),
        # The failed node still counts as a domain, so the other may not get two pods more than it.
        (web(2, topologySpreadConstraints=[{**WEB, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}]), False, 1),
        (objects.pod_manifest(), False, 1),
        (AGENT, True, 0),
    ],
)
def test_survive_fails_nodes_as_they_really_fail(preview_files, app, survives, exit_code):
    result = preview_files(NODES, [app], "--survive", "node")
    assert status_of(result)["survival"]["survives"] == survives
    assert result.exit_code == exit_code


@pytest.mark.parametrize("app", [objects.pod_manifest(), web(1)])
def test_running_pod_survives_on_kube32_because_it_is_moved(run_cli, app):
    with Cluster(nodes=2, clock="virtual") as cluster:
        cluster.apply(app)
        cluster.advance(10)
        result = run_cli("preview", "--server", cluster.url, "--survive", "node", "--workers-only", "-o", "json")
        (before,) = cluster.list("pods", fields="status.phase=Running")
        cluster.fault(before["spec"]["nodeName"])
        cluster.advance(400)
        (after,) = cluster.list("pods", fields="status.phase=Running")
    assert after["spec"]["nodeName"] != before["spec"]["nodeName"]
    assert status_of(result)["survival"]["survives"]


@pytest.mark.parametrize(
    "app", [workload("db", 1, "StatefulSet"), updated(job("j"), "spec", podReplacementPolicy="Failed")]
)
def test_controller_that_awaits_deletion_survives_only_with_a_warning_about_fencing(preview_files, app):
    result = preview_files(NODES, [app], "--survive", "node")
    assert status_of(result)["survival"]["survives"] is True
    assert "out-of-service" in result.stderr


def test_pod_of_an_unknown_controller_is_assumed_to_be_replaced(preview_files):
    pod = owned_by(objects.pod_manifest(nodeName="a"), "Database", "db")
    result = preview_files([*NODES, pod], [], "--survive", "node")
    assert status_of(result)["survival"]["survives"] is True
    assert "replaced by Database/db" in result.stderr


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("manifests", "blocker", "stranded", "exit_code", "completes"),
    [
        ([web(4), budget(maxUnavailable=1)], None, 0, 0, True),
        ([web(2), budget(minAvailable=2)], BUDGET_NAME, 0, 1, False),
        ([web(2, containers=requesting("3"))], None, 1, 1, True),
        ([web(4, containers=requesting("2")), budget(maxUnavailable=1)], BUDGET_NAME, 1, 1, False),
        ([objects.pod_manifest()], "no controller", 0, 1, False),
        ([AGENT], None, 0, 0, True),
    ],
)
def test_drain_reports_what_blocks_it(preview_files, manifests, blocker, stranded, exit_code, completes):
    result = preview_files(NODES, manifests, "--drain", "a")
    drain = status_of(result)["drain"]
    assert result.exit_code == exit_code
    assert drain["completes"] == completes
    assert len(drain["stranded"]) == stranded
    assert all(blocker in item["message"] for item in drain["blocked"])


def test_drain_accepts_a_selector(preview_files):
    assert status_of(preview_files(NODES, [], "--drain", f"{HOSTNAME} in (a, b)"))["drain"]["nodes"] == ["a", "b"]
    result = preview_files(NODES, [], "--drain", "c")
    assert result.exit_code == 1
    assert 'no node has the name or labels "c"' in result.stderr


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("manifests", "total", "fits"),
    [
        ([web(2)], 0, True),
        ([web(10, containers=requesting("2"))], 3, True),
        ([AGENT, {**web(3, containers=requesting("2")), "kind": "StatefulSet"}], 1, True),
        ([web(1, containers=requesting("5"))], 0, False),
        ([quota(pods="1"), web(2)], 0, False),
    ],
)
def test_nodes_needed_counts_daemon_set_pods(preview_files, manifests, total, fits):
    needed = status_of(preview_files(NODES, manifests, "--nodes-needed"))["nodesNeeded"]
    assert (needed["total"], needed["fits"]) == (total, fits)


def test_nodes_needed_selects_the_node_that_pods_can_use(preview_files):
    fast = machine("fast", {"disk": "ssd"})
    app = web(3, containers=requesting("3"), nodeSelector={"disk": "ssd"})
    needed = status_of(preview_files([*NODES, fast], [app], "--nodes-needed"))["nodesNeeded"]
    assert needed["nodes"] == [{"like": "fast", "count": 2, "daemonSetPods": 0, "labels": {"disk": "ssd"}}]


def test_how_many_is_limited_by_a_storage_quota(preview_files):
    stateful = updated(workload("web", 1, "StatefulSet"), "spec", volumeClaimTemplates=[objects.claim_manifest("data")])
    storage_class = default_storage_class("ebs.csi.aws.com")
    result = preview_files([*NODES, storage_class, quota(persistentvolumeclaims="3")], [stateful], "--how-many")
    capacity = status_of(result)["capacity"]
    assert capacity["rounds"] == 3
    assert "exceeded quota" in capacity["stop"]["first"]


def test_how_many_shares_a_quota_between_workloads(preview_files):
    manifests = [web(2), objects.pod_manifest()]
    assert status_of(preview_files([*NODES, quota(pods="7")], manifests, "--how-many"))["capacity"]["rounds"] == 2


def test_how_many_fits_only_the_requested_pods_that_a_quota_admits(preview_files):
    manifests = [updated(job("task"), "spec", suspend=True), job("migrate", hook="pre-install")]
    result = preview_files([*NODES, quota(pods="2")], manifests, "--how-many", "--count", "task=3")
    assert status_of(result)["capacity"]["templates"] == [
        {"name": "Job/task", "namespace": "default", "wanted": 3, "fit": 2, "perRound": 1, "more": 2}
    ]


def test_how_many_leaves_room_for_a_daemonset(preview_files):
    def count(*manifests):
        return status_of(preview_files([machine("a"), machine("b")], manifests, "--how-many"))["capacity"]["rounds"]

    assert (count(TWO_CPU_POD), count(AGENT, TWO_CPU_POD)) == (4, 2)


def test_how_many_warns_about_a_daemonset_that_does_not_fit(preview_files):
    oversized = workload("agent", kind="DaemonSet", containers=requesting("9"))
    result = preview_files([machine("a")], [oversized, TWO_CPU_POD], "--how-many")
    assert "DaemonSet/agent" in result.stderr
    assert "Insufficient cpu" in result.stderr


UNCOUNTABLE = {
    "contain no Pod or workload": [quota(pods="1")],
    "a DaemonSet runs one pod per node": [AGENT],
    "spec.ports: Required value": [web(1), objects.manifest("Service", "web", spec={})],
    "spec.containers: Required value": [named_pod("p", containers=[])],
}


@pytest.mark.parametrize(("message", "manifests"), UNCOUNTABLE.items(), ids=UNCOUNTABLE)
def test_how_many_rejects_what_it_cannot_count(failing_preview, message, manifests):
    assert message in failing_preview(NODES, manifests, "--how-many")


def test_no_number_of_standalone_pods_survives_although_there_is_room(preview_files):
    result = preview_files(NODES, [TWO_CPU_POD], "--how-many", *SURVIVE)
    assert status_of(result)["survival"]["rounds"] == 0


def test_pod_that_fits_nowhere_does_not_survive(preview_files):
    survival = status_of(preview_files(NODES, [web(1, containers=requesting("5"))], *SURVIVE))["survival"]
    assert survival["survives"] is False


def test_explain_omits_a_reduction_that_admission_rejects(preview_files):
    minimum = objects.manifest("LimitRange", "l", spec={"limits": [{"type": "Container", "min": {"cpu": "2"}}]})
    for existing, is_suggested in (([], True), ([minimum], False)):
        changes = status_of(preview_files([*ONE_FREE_CPU, *existing], [TWO_CPU_POD], "--explain", "p"))["changes"]
        assert any(change["kind"] == "request" for change in changes) == is_suggested


def test_explain_does_not_suggest_giving_up_nearly_all_of_a_request(preview_files):
    pod = objects.pod_manifest(containers=requesting("64"))
    status = status_of(preview_files(NODES, [pod], "--explain", "p"))
    assert status["fits"] is False
    assert status["changes"] == []


def test_explain_does_not_suggest_scaling_below_an_autoscalers_minimum(preview_files):
    existing = [*NODES, web(2, containers=requesting("3")), {**autoscaler(2, 2), "status": {"desiredReplicas": 2}}]
    changes = status_of(preview_files(existing, [TWO_CPU_POD], "--explain", "p"))["changes"]
    assert "delete" not in [change["kind"] for change in changes]


def test_explain_suggests_deleting_only_the_last_pod_of_a_stateful_set(preview_files):
    stateful = {**web(2, containers=requesting("3")), "kind": "StatefulSet"}
    changes = status_of(preview_files([*NODES, stateful], [TWO_CPU_POD], "--explain", "p"))["changes"]
    assert [change["from"] for change in changes if change["kind"] == "delete"] == ["web-1"]


def test_explain_admits_that_it_tried_nothing_for_a_denied_pod(preview_files):
    out = preview_files([*NODES, quota(pods="0")], [web(1)], "--explain", "web-0", output="table").stdout
    assert "No changes were tried" in out


def test_nodes_needed_continues_after_a_hook_that_needs_a_node(preview_files):
    hook = named_pod("migrate", restartPolicy="Never", containers=requesting("3"))
    hook["metadata"]["annotations"] = {"helm.sh/hook": "pre-install"}
    result = preview_files(ONE_FREE_CPU, [hook, web(3, containers=requesting("3"))], "--nodes-needed")
    needed = status_of(result)["nodesNeeded"]
    assert needed["total"] == 3
    assert needed["fits"] is True


def test_how_many_names_the_maximum_of_an_autoscaler(passing_preview):
    err = passing_preview(NODES, [web(1, containers=requesting("2")), autoscaler(1, 3)], "--how-many")
    assert "limits Deployment/web to 3 replicas" in err


def test_quota_stops_counting_the_pods_of_a_failed_node(passing_preview):
    err = passing_preview(NODES, [quota(pods="2"), web(2)], "--survive", "node")
    assert "Deployment/web exceeds a quota until other pods are gone" in err


@pytest.mark.parametrize("question", [["--survive", "node"], ["--drain", "a"]])
def test_stranded_pod_gets_a_reason(failing_preview, question):
    err = failing_preview(NODES, [web(2, containers=requesting("3"))], *question)
    assert "a pod of Deployment/web would not run: 0/2 nodes are available: 1 Insufficient cpu" in err


def test_nodes_needed_names_the_missing_pods_of_an_existing_workload(preview_files):
    result = preview_files([*NODES, quota(pods="1"), web(2)], [], "--nodes-needed")
    assert status_of(result)["nodesNeeded"]["fits"] is False
    assert "exceeded quota" in result.stderr


def sized(name, cpu):
    return machine(name, amounts={"cpu": cpu, "memory": f"{cpu}Gi", "pods": "10"})


@pytest.mark.parametrize(("replicas", "like"), [(4, "small"), (5, "big")])
def test_nodes_needed_prefers_the_fewest_nodes_and_then_the_smallest(preview_files, replicas, like):
    existing = [sized("big", "4"), sized("small", "2")]
    result = preview_files(existing, [web(replicas, containers=requesting("2"))], "--nodes-needed")
    assert result.exit_code == 0
    assert status_of(result)["nodesNeeded"]["nodes"] == [{"like": like, "count": 1, "daemonSetPods": 0}]


SPREAD_APART = [(3, 20, 1, 18, 1), (2, 8, 2, 8, 2)]


@pytest.mark.parametrize(("nodes", "small", "large", "first", "last"), SPREAD_APART)
def test_nodes_needed_gives_a_second_plan_if_fewer_suffice_after_the_manifests(
    run_cli, tmp_path, nodes, small, large, first, last
):
    manifests = [
        workload("small", small, containers=requesting("500m")),
        workload("large", large, containers=requesting("3600m")),
    ]
    app = write_export(tmp_path / "app.json", manifests)
    result = run_cli("preview", "--nodes", f"linux={nodes}", "-f", app, "--nodes-needed", "-o", "json")
    needed = status_of(result)["nodesNeeded"]
    assert result.exit_code == 0
    assert needed["total"] == first
    assert needed["afterManifests"]["steps"] == [
        {"action": "applyManifests"},
        {"action": "addNodes", "nodes": [{"type": "linux", "zone": None, "count": last}]},
    ]


@pytest.mark.parametrize(
    ("manifests", "is_shown"),
    [([web(1, containers=requesting("5"))], True), ([web(1, schedulerName="volcano")], False)],
)
def test_nodes_needed_rules_out_more_nodes_only_after_trying_them(preview_files, manifests, is_shown):
    result = preview_files(NODES, manifests, "--nodes-needed", output="table")
    assert result.exit_code == 1
    assert ("would not help" in result.stdout) == is_shown
    assert "default/web-0" in result.stdout


def test_nodes_needed_notices_pods_that_do_not_start_on_the_new_nodes(failing_preview):
    pod = named_pod("p", containers=requesting("3", command=["sh", "-c", "exit 1"]))
    assert "keep restarting" in failing_preview(ONE_FREE_CPU, [pod], "--nodes-needed")


def test_explain_suggests_a_node_like_the_existing_ones(preview_files):
    existing = [sized("big", "64"), named_pod("resident", nodeName="big", containers=requesting("60"))]
    result = preview_files(existing, [named_pod("p", containers=requesting("50"))], "--explain", "p")
    assert result.exit_code == 1
    assert status_of(result)["changes"][-1]["text"] == "add one node like big"


def test_drain_evicts_nothing_from_a_node_with_a_bare_pod(preview_files):
    manifests = [named_pod("bare", nodeName="a"), web(4), budget(minAvailable=4)]
    drain = status_of(preview_files(NODES, manifests, "--drain", "a"))["drain"]
    assert {item["podDisruptionBudget"] for item in drain["blocked"]} == {None, "default/web"}
    assert status_of(preview_files(NODES, manifests[:2], "--drain", "a"))["drain"]["evicted"] == []


def test_drain_refuses_a_pod_whose_owner_is_not_a_controller(preview_files):
    pod = owned_by(named_pod("owned", nodeName="a"), "Run", "r", controller=False)
    result = preview_files([*NODES, pod], [], "--drain", "a")
    assert result.exit_code == 1
    assert len(status_of(result)["drain"]["blocked"]) == 1
    assert status_of(result)["drain"]["evicted"] == []


def test_drain_evicts_finished_pods_whoever_owns_them(preview_files):
    pods = [running("agent", "a", "DaemonSet")[1], named_pod("bare", nodeName="a")]
    result = preview_files([*NODES, *(pod | {"status": {"phase": "Failed"}} for pod in pods)], [], "--drain", "a")
    assert status_of(result)["drain"]["evicted"] == ["default/agent-0", "default/bare"]


def test_drain_waits_for_a_long_grace_period(preview_files):
    lingering = [objects.container(lifecycle={"preStop": {"sleep": {"seconds": 1500}}})]
    result = preview_files(NODES, [web(2, containers=lingering, terminationGracePeriodSeconds=1800)], "--drain", "a")
    assert result.exit_code == 0


def test_how_many_exits_with_1_if_no_pod_fits(preview_files):
    assert preview_files(NODES, [web(1, containers=requesting("5"))], "--how-many").exit_code == 1


@pytest.mark.parametrize(
    ("spec", "code", "warning"),
    [({"podReplacementPolicy": "Failed"}, 0, ""), ({"backoffLimit": 0}, 1, "would fail with BackoffLimitExceeded")],
)
def test_drain_interrupts_a_running_job(preview_files, spec, code, warning):
    result = preview_files(NODES, [updated(job("task"), "spec", **spec)], "--drain", "a")
    assert result.exit_code == code
    assert warning in result.stderr


@pytest.mark.parametrize(("cpu", "total"), [("4", 4), ("2", 1)])
def test_nodes_needed_counts_for_a_user_who_adds_the_nodes_first(preview_files, cpu, total):
    # The small pods spread over all nodes, and a pod that needs a whole one finds it only if there are five.
    manifests = [*(named_pod(f"small-{n}", containers=requesting("1")) for n in range(4))]
    manifests.append(named_pod("large", containers=requesting(cpu)))
    result = preview_files([machine("a")], manifests, "--nodes-needed")
    assert status_of(result)["nodesNeeded"]["total"] == total


@pytest.mark.parametrize("has_owner", [True, False])
def test_drain_leaves_a_mirror_pod_alone(preview_files, has_owner):
    mirror = updated(named_pod("static-a", nodeName="a"), "metadata", annotations={"kubernetes.io/config.mirror": "1"})
    result = preview_files(
        [*NODES, owned_by(mirror, "Node", "a", "v1") if has_owner else mirror], [web(2)], "--drain", "a"
    )
    drain = status_of(result)["drain"]
    assert result.exit_code == 0
    assert drain["evicted"] == ["default/web-1"]
    assert drain["blocked"] == []
    assert drain["stranded"] == []


def test_nodes_needed_finds_that_fewer_suffice_if_they_come_first(preview_files):
    # Two small pods leave no room for a large one on the existing node, but spread out if the new nodes exist.
    small = [named_pod(f"small-{n}", containers=requesting("1")) for n in range(3)]
    large = [named_pod(f"large-{n}", containers=requesting("3")) for n in range(3)]
    result = preview_files([machine("a")], [*small, *large], "--nodes-needed")
    assert result.exit_code == 0
    assert status_of(result)["nodesNeeded"]["total"] == 2
    assert actions_of(result) == ["addNodes", "applyManifests"]
    assert "afterManifests" not in status_of(result)["nodesNeeded"]


def test_nodes_needed_finds_a_node_for_pods_that_must_share_one(preview_files):
    affinity = {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [WEB]}}
    app = web(3, containers=requesting("1"), affinity=affinity)
    result = preview_files(ONE_FREE_CPU, [app], "--nodes-needed")
    assert result.exit_code == 0
    assert status_of(result)["nodesNeeded"]["total"] == 1
    assert actions_of(result) == ["addNodes", "applyManifests"]


def test_nodes_needed_warns_only_about_the_cluster_with_the_new_nodes(preview_files):
    urgent = {"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": "urgent"}, "value": 9}
    existing = [machine("a"), urgent, web(1, containers=requesting("3"))]
    pod = named_pod("p", containers=requesting("3"), priorityClassName="urgent")
    assert "preempted pods would get no new node" in preview_files(existing, [pod]).stderr
    result = preview_files(existing, [pod], "--nodes-needed")
    assert result.exit_code == 0
    assert status_of(result)["nodesNeeded"]["total"] == 1
    assert "no new node" not in result.stderr


@pytest.mark.parametrize(("name", "exit_code"), [("web", 0), ("web-legacy", 1)])
def test_errors_of_a_controller_count_only_for_its_own_workload(preview_simulator, name, exit_code):
    legacy = workload("web-legacy", serviceAccountName="missing")
    assert preview_simulator([legacy], [legacy if name == "web-legacy" else web(1)]).exit_code == exit_code
