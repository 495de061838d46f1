"""Test the answers that need experiments: --survive, --drain, --nodes-needed, --how-many and --explain."""

import json

import pytest

from kube32_sim import Cluster
from kube32_sim.cli import main
from tests.integration.features.preview.helpers import HOSTNAME, WEB, autoscaler, budget, machine, requesting, web
from tests.support import objects
from tests.support.objects import named_pod

MACHINES = [machine("a"), machine("b")]
AGENT = {**web(1, containers=requesting("1")), "kind": "DaemonSet", "metadata": {"name": "agent"}}
del AGENT["spec"]["replicas"]


def quota(**hard):
    return objects.manifest("ResourceQuota", "q", spec={"hard": hard})


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("app", "survives"),
    [
        (web(2, containers=requesting("2")), True),
        (web(2, containers=requesting("3")), False),
        (web(2, tolerations=[{"operator": "Exists"}]), False),
        # The failed node still counts as a domain, so the other may not get two pods more than it.
        (web(2, topologySpreadConstraints=[{**WEB, "maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"}]), False),
        (objects.pod_manifest(), False),
        (AGENT, True),
    ],
)
def test_survive_fails_nodes_as_they_really_fail(preview_files, app, survives):
    code, status, _ = preview_files(MACHINES, [app], "--survive", "node")
    assert (status["survival"]["survives"], code) == (survives, 0 if survives else 1)


@pytest.mark.parametrize("workload", [objects.pod_manifest(), web(1)])
def test_running_pod_survives_on_kube32_because_it_is_moved(capsys, workload):
    with Cluster(nodes=2, clock="virtual") as cluster:
        cluster.apply(workload)
        cluster.advance(10)
        main.run(["preview", "--server", cluster.url, "--survive", "node", "-o", "json"])
        (before,) = cluster.list("pods", fields="status.phase=Running")
        cluster.fault(before["spec"]["nodeName"])
        cluster.advance(400)
        (after,) = cluster.list("pods", fields="status.phase=Running")
    assert after["spec"]["nodeName"] != before["spec"]["nodeName"]
    assert json.loads(capsys.readouterr().out)["status"]["survival"]["survives"]


def test_stateful_set_survives_only_with_a_warning_about_fencing(preview_files):
    _, status, err = preview_files(MACHINES, [{**web(1), "kind": "StatefulSet"}], "--survive", "node")
    assert (status["survival"]["survives"], "out-of-service" in err) == (True, True)


def test_pod_of_an_unknown_controller_is_assumed_to_be_replaced(preview_files):
    pod = objects.pod_manifest(nodeName="a")
    owner = {"apiVersion": "example.com/v1", "kind": "Database", "name": "db", "uid": "1", "controller": True}
    pod["metadata"]["ownerReferences"] = [owner]
    _, status, err = preview_files([*MACHINES, pod], [], "--survive", "node")
    assert (status["survival"]["survives"], "replaced by Database/db" in err) == (True, True)


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("manifests", "blocker", "stranded"),
    [
        ([web(4), budget(maxUnavailable=1)], None, 0),
        ([web(2), budget(minAvailable=2)], "PodDisruptionBudget default/web", 0),
        ([web(2, containers=requesting("3"))], None, 1),
        ([web(4, containers=requesting("2")), budget(maxUnavailable=1)], "PodDisruptionBudget default/web", 1),
        ([objects.pod_manifest()], "no controller", 0),
        ([AGENT], None, 0),
    ],
)
def test_drain_reports_what_blocks_it(preview_files, manifests, blocker, stranded):
    code, status, _ = preview_files(MACHINES, manifests, "--drain", "a")
    drain = status["drain"]
    assert code == (1 if blocker or stranded else 0)
    assert (drain["completes"], len(drain["stranded"])) == (blocker is None, stranded)
    assert all(blocker in item["message"] for item in drain["blocked"])


def test_drain_accepts_a_selector(preview_files):
    assert preview_files(MACHINES, [], "--drain", f"{HOSTNAME} in (a, b)")[1]["drain"]["nodes"] == ["a", "b"]
    code, _, err = preview_files(MACHINES, [], "--drain", "c")
    assert (code, 'no node has the name or labels "c"' in err) == (1, True)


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
    needed = preview_files(MACHINES, manifests, "--nodes-needed")[1]["nodesNeeded"]
    assert (needed["total"], needed["fits"]) == (total, fits)


def test_nodes_needed_selects_the_node_that_pods_can_use(preview_files):
    fast = machine("fast")
    fast["metadata"]["labels"]["disk"] = "ssd"
    app = web(3, containers=requesting("3"), nodeSelector={"disk": "ssd"})
    needed = preview_files([*MACHINES, fast], [app], "--nodes-needed")[1]["nodesNeeded"]
    assert needed["nodes"] == [{"like": "fast", "count": 2, "daemonSetPods": 0}]


def test_how_many_is_limited_by_a_storage_quota(preview_files):
    stateful = {**web(1), "kind": "StatefulSet"}
    stateful["spec"]["volumeClaimTemplates"] = [objects.claim_manifest("data")]
    storage_class = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "ebs.csi.aws.com"}
    storage_class["metadata"] = {
        "name": "standard",
        "annotations": {"storageclass.kubernetes.io/is-default-class": "true"},
    }
    capacity = preview_files([*MACHINES, storage_class, quota(persistentvolumeclaims="3")], [stateful], "--how-many")[
        1
    ]["capacity"]
    assert (capacity["rounds"], "exceeded quota" in capacity["stop"]["first"]) == (3, True)


def test_how_many_shares_a_quota_between_workloads(preview_files):
    manifests = [web(2), objects.pod_manifest()]
    assert preview_files([*MACHINES, quota(pods="7")], manifests, "--how-many")[1]["capacity"]["rounds"] == 2


def test_explain_omits_a_reduction_that_admission_rejects(preview_files):
    resident = named_pod("resident", nodeName="a", containers=requesting("3"))
    minimum = objects.manifest("LimitRange", "l", spec={"limits": [{"type": "Container", "min": {"cpu": "2"}}]})
    for existing, is_suggested in (([], True), ([minimum], False)):
        pod = objects.pod_manifest(containers=requesting("2"))
        changes = preview_files([machine("a"), resident, *existing], [pod], "--explain", "p")[1]["changes"]
        assert any(change["kind"] == "request" for change in changes) == is_suggested


def test_explain_does_not_suggest_giving_up_nearly_all_of_a_request(preview_files):
    pod = objects.pod_manifest(containers=requesting("64"))
    status = preview_files(MACHINES, [pod], "--explain", "p")[1]
    assert (status["fits"], status["changes"]) == (False, [])


def test_explain_does_not_suggest_scaling_below_an_autoscalers_minimum(preview_files):
    existing = [*MACHINES, web(2, containers=requesting("3")), {**autoscaler(2, 2), "status": {"desiredReplicas": 2}}]
    pod = objects.pod_manifest(containers=requesting("2"))
    changes = preview_files(existing, [pod], "--explain", "p")[1]["changes"]
    assert "delete" not in [change["kind"] for change in changes]


def test_explain_suggests_deleting_only_the_last_pod_of_a_stateful_set(preview_files):
    stateful = {**web(2, containers=requesting("3")), "kind": "StatefulSet"}
    pod = objects.pod_manifest(containers=requesting("2"))
    changes = preview_files([*MACHINES, stateful], [pod], "--explain", "p")[1]["changes"]
    assert [change["from"] for change in changes if change["kind"] == "delete"] == ["web-1"]


def test_explain_admits_that_it_tried_nothing_for_a_denied_pod(preview_files):
    out = preview_files([*MACHINES, quota(pods="0")], [web(1)], "--explain", "web-0", output="table")[1]
    assert "No changes were tried" in out


def test_nodes_needed_continues_after_a_hook_that_needs_a_node(preview_files):
    hook = named_pod("migrate", restartPolicy="Never", containers=requesting("3"))
    hook["metadata"]["annotations"] = {"helm.sh/hook": "pre-install"}
    existing = [machine("a"), named_pod("resident", nodeName="a", containers=requesting("3"))]
    needed = preview_files(existing, [hook, web(3, containers=requesting("3"))], "--nodes-needed")[1]["nodesNeeded"]
    assert (needed["total"], needed["fits"]) == (3, True)


def test_how_many_names_the_maximum_of_an_autoscaler(preview_files):
    err = preview_files(MACHINES, [web(1, containers=requesting("2")), autoscaler(1, 3)], "--how-many")[2]
    assert "limits Deployment/web to 3 replicas" in err


def test_quota_stops_counting_the_pods_of_a_failed_node(preview_files):
    code, _, err = preview_files(MACHINES, [quota(pods="2"), web(2)], "--survive", "node")
    assert (code, "Deployment/web exceeds a quota until other pods are gone" in err) == (0, True)


@pytest.mark.parametrize("question", [["--survive", "node"], ["--drain", "a"]])
def test_stranded_pod_gets_a_reason(preview_files, question):
    err = preview_files(MACHINES, [web(2, containers=requesting("3"))], *question)[2]
    assert "a pod of Deployment/web would not run: 0/2 nodes are available: 1 Insufficient cpu" in err


def test_nodes_needed_names_the_missing_pods_of_an_existing_workload(preview_files):
    _, status, err = preview_files([*MACHINES, quota(pods="1"), web(2)], [], "--nodes-needed")
    assert (status["nodesNeeded"]["fits"], "exceeded quota" in err) == (False, True)


def sized(name, cpu, zone="a"):
    node = machine(name)
    node["metadata"]["labels"]["topology.kubernetes.io/zone"] = zone
    amounts = {"cpu": cpu, "memory": f"{cpu}Gi", "pods": "10"}
    return {**node, "status": {**node["status"], "capacity": amounts, "allocatable": amounts}}


@pytest.mark.parametrize(("cpu", "like"), [("2", "small"), ("3", "big")])
def test_nodes_needed_prefers_the_smallest_node_that_works(preview_files, cpu, like):
    existing = [sized("big", "4"), sized("small", "2")]
    code, status, _ = preview_files(existing, [web(5, containers=requesting(cpu))], "--nodes-needed")
    assert (code, [item["like"] for item in status["nodesNeeded"]["nodes"]]) == (0, [like])


@pytest.mark.parametrize(
    ("manifests", "is_shown"),
    [([web(1, containers=requesting("5"))], True), ([web(1, schedulerName="volcano")], False)],
)
def test_nodes_needed_rules_out_more_nodes_only_after_trying_them(preview_files, manifests, is_shown):
    code, out, _ = preview_files(MACHINES, manifests, "--nodes-needed", output="table")
    assert (code, "would not help" in out, "default/web-0" in out) == (1, is_shown, True)


def test_nodes_needed_notices_pods_that_do_not_start_on_the_new_nodes(preview_files):
    resident = named_pod("resident", nodeName="a", containers=requesting("3"))
    pod = named_pod("p", containers=requesting("3", command=["sh", "-c", "exit 1"]))
    code, _, err = preview_files([machine("a"), resident], [pod], "--nodes-needed")
    assert (code, "keep restarting" in err) == (1, True)


def test_explain_suggests_a_node_like_the_existing_ones(preview_files):
    existing = [sized("big", "64"), named_pod("resident", nodeName="big", containers=requesting("60"))]
    code, status, _ = preview_files(existing, [named_pod("p", containers=requesting("50"))], "--explain", "p")
    assert (code, status["changes"][-1]["text"]) == (1, "add one node like big")


def test_drain_evicts_nothing_from_a_node_with_a_bare_pod(preview_files):
    manifests = [named_pod("bare", nodeName="a"), web(4), budget(minAvailable=4)]
    drain = preview_files(MACHINES, manifests, "--drain", "a")[1]["drain"]
    assert {item["podDisruptionBudget"] for item in drain["blocked"]} == {None, "default/web"}
    assert preview_files(MACHINES, manifests[:2], "--drain", "a")[1]["drain"]["evicted"] == []


def test_drain_refuses_a_pod_whose_owner_is_not_a_controller(preview_files):
    pod = named_pod("owned", nodeName="a")
    pod["metadata"]["ownerReferences"] = [{"apiVersion": "example.com/v1", "kind": "Run", "name": "r", "uid": "1"}]
    code, result = preview_files([*MACHINES, pod], [], "--drain", "a")[:2]
    assert (code, len(result["drain"]["blocked"]), result["drain"]["evicted"]) == (1, 1, [])


def test_drain_waits_for_a_long_grace_period(preview_files):
    lingering = [objects.container(lifecycle={"preStop": {"sleep": {"seconds": 1500}}})]
    assert (
        preview_files(MACHINES, [web(2, containers=lingering, terminationGracePeriodSeconds=1800)], "--drain", "a")[0]
        == 0
    )


def test_how_many_exits_with_1_if_no_pod_fits(preview_files):
    assert preview_files(MACHINES, [web(1, containers=requesting("5"))], "--how-many")[0] == 1


@pytest.mark.parametrize(
    ("spec", "code", "warning"),
    [({"podReplacementPolicy": "Failed"}, 0, ""), ({"backoffLimit": 0}, 1, "would fail with BackoffLimitExceeded")],
)
def test_drain_interrupts_a_running_job(preview_files, spec, code, warning):
    template = objects.pod_template("task", restartPolicy="Never")
    job = objects.with_kind("Job", {"metadata": {"name": "task"}, "spec": {"template": template, **spec}})
    actual, _, err = preview_files(MACHINES, [job], "--drain", "a")
    assert (actual, warning in err) == (code, True)


@pytest.mark.parametrize(("cpu", "is_warned"), [("4", True), ("2", False)])
def test_nodes_needed_warns_if_the_nodes_must_come_after_the_pods(preview_files, cpu, is_warned):
    manifests = [*(named_pod(f"small-{n}", containers=requesting("1")) for n in range(4))]
    manifests.append(named_pod("large", containers=requesting(cpu)))
    _, status, err = preview_files([machine("a")], manifests, "--nodes-needed")
    assert (status["nodesNeeded"]["total"], "no room for default/large" in err) == (1, is_warned)


@pytest.mark.parametrize("has_owner", [True, False])
def test_drain_leaves_a_mirror_pod_alone(preview_files, has_owner):
    mirror = named_pod("static-a", nodeName="a")
    mirror["metadata"]["annotations"] = {"kubernetes.io/config.mirror": "1"}
    owner = {"apiVersion": "v1", "kind": "Node", "name": "a", "uid": "node-a", "controller": True}
    mirror["metadata"]["ownerReferences"] = [owner] if has_owner else []
    code, status, _ = preview_files([*MACHINES, mirror], [web(2)], "--drain", "a")
    drain = status["drain"]
    assert (code, drain["evicted"], drain["blocked"], drain["stranded"]) == (0, ["default/web-1"], [], [])


def test_nodes_needed_finds_that_fewer_suffice_if_they_come_first(preview_files):
    # Two small pods leave no room for a large one on the existing node, but spread out if the new nodes exist.
    small = [named_pod(f"small-{n}", containers=requesting("1")) for n in range(3)]
    large = [named_pod(f"large-{n}", containers=requesting("3")) for n in range(3)]
    code, status, err = preview_files([machine("a")], [*small, *large], "--nodes-needed")
    assert (code, status["nodesNeeded"]["total"]) == (0, 2)
    assert "add the nodes before applying the manifests" in err
    assert "you need 3" in err


def test_nodes_needed_finds_a_node_for_pods_that_must_share_one(preview_files):
    resident = named_pod("resident", nodeName="a", containers=requesting("3"))
    affinity = {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [WEB]}}
    app = web(3, containers=requesting("1"), affinity=affinity)
    code, status, err = preview_files([machine("a"), resident], [app], "--nodes-needed")
    assert (code, status["nodesNeeded"]["total"], "add the nodes before" in err) == (0, 1, True)


def test_nodes_needed_warns_only_about_the_cluster_with_the_new_nodes(preview_files):
    urgent = {"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": "urgent"}, "value": 9}
    existing = [machine("a"), urgent, web(1, containers=requesting("3"))]
    pod = named_pod("p", containers=requesting("3"), priorityClassName="urgent")
    assert "preempted pods would get no new node" in preview_files(existing, [pod])[2]
    code, status, err = preview_files(existing, [pod], "--nodes-needed")
    assert (code, status["nodesNeeded"]["total"], "no new node" in err) == (0, 1, False)
