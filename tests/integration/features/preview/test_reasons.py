"""Test that an answer says why it is what it is, and what to do."""

import pytest

from tests.integration.features.preview.acting.scenarios import (
    CONTROL_PLANE,
    HOSTNAME,
    ZONE,
    Scenario,
    build_node,
    build_workload,
)
from tests.integration.features.preview.exports import running, write_export
from tests.integration.features.preview.helpers import DRAIN, SURVIVE, machine, requesting, status_of, web
from tests.support import objects

TAINT = {"key": "dedicated", "value": "db", "effect": "NoSchedule"}


def claiming(resource):
    return [objects.container(resources={"limits": {f"esp32.io/{resource}": "1"}})]


def labeled(node, labels):
    return objects.with_metadata(node, labels={**node["metadata"]["labels"], **labels})


@pytest.mark.parametrize(
    ("selector", "needed"), [({"site": "lab"}, {"site": "lab"}), ({"kube32.io/board": "esp32-s3"}, None)]
)
def test_purchase_names_the_labels_that_a_board_does_not_bring(preview_files, selector, needed):
    boards = [labeled(build_node(name, "esp32-s3"), {"site": "lab", "owner": "kim"}) for name in ("t1", "t2")]
    question = (
        boards,
        [build_workload("Deployment", "web", "200Ki", 2, nodeSelector=selector)],
        *SURVIVE,
        "--nodes-needed",
    )
    (purchase,) = status_of(preview_files(*question))["nodesNeeded"]["nodes"]
    assert purchase.get("labels") == needed
    text = preview_files(*question, output="table").stdout
    assert ("site=lab" in text) == bool(needed)
    assert ("LABELS" in text) == bool(needed)
    assert "Without new nodes, the cluster would not survive the loss of node t1: 1 of its 1 pod" in text


def test_purchase_names_its_taints_and_the_labels_of_an_affinity(preview_files):
    terms = [{"matchExpressions": [{"key": "disk", "operator": "Exists"}]}]
    affinity = {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}}}
    app = web(2, containers=requesting("3"), affinity=affinity, tolerations=[TAINT])
    question = [machine("a", {"disk": "ssd", "app": "any"}, taints=[TAINT])], [app], "--nodes-needed"
    (purchase,) = status_of(preview_files(*question))["nodesNeeded"]["nodes"]
    assert purchase["labels"] == {"disk": "ssd"}
    assert purchase["taints"] == [TAINT]
    assert "disk=ssd   dedicated=db:NoSchedule" in preview_files(*question, output="table").stdout


def test_purchase_says_what_fails_without_it_and_explain_offers_a_cordon(run_cli, tmp_path):
    app = write_export(tmp_path / "app.json", [web(6, containers=claiming("uart"))])
    question = ("preview", "--nodes", "generic=1,esp32-c3=6", "-f", app)
    text = run_cli(*question, "--nodes-needed").stdout
    assert "Without new nodes, default/web-1 would not run: generic-0 rejects the pod" in text
    assert "For other remedies, ask --explain default/web-1." in text
    changes = status_of(run_cli(*question, "--explain", "default/web-1", "-o", "json"))["changes"]
    (cordon,) = (change for change in changes if change["kind"] == "cordon")
    assert cordon["text"] == "cordon node generic-0"
    assert "stillPending" not in cordon


def test_lack_of_room_is_the_reason_for_a_purchase_and_needs_no_cordon(preview_files):
    question = [machine("a")], [web(2, containers=requesting("3"))]
    without = status_of(preview_files(*question, "--nodes-needed"))["nodesNeeded"]["without"]
    assert without["pods"] == ["default/web-1"]
    assert without["reason"].startswith("default/web-1 would not run: 0/1 nodes are available: 1 Insufficient cpu")
    changes = status_of(preview_files(*question, "--explain", "web-1"))["changes"]
    assert "cordon" not in [change["kind"] for change in changes]


@pytest.mark.parametrize(
    ("containers", "reason"),
    [
        (claiming("i2c"), "rejects the pod"),
        (build_workload("Pod", "p", "150Ki")["spec"]["containers"], "Insufficient memory"),
    ],
)
def test_pod_that_is_bound_again_has_its_real_state(preview_files, containers, reason):
    boards = [build_node(name, "esp32") for name in "ab"]
    result = preview_files(boards, [web(2, containers=containers)], *SURVIVE, output="table")
    assert result.stdout.startswith("No. 2 of 2 node failures would strand pods.")
    assert "1 of its 1 pod would not run elsewhere" in result.stdout
    assert "Reason: a pod of Deployment/web would not run: " in result.stderr
    assert reason in result.stderr


@pytest.mark.parametrize(("memory", "stranded"), [("3Gi", 1), ("4Gi", 0)])
def test_race_strands_only_as_many_pods_as_the_worst_order(preview_files, memory, stranded):
    def with_memory(name, amount):
        return machine(name, amounts={"cpu": "4", "memory": amount, "pods": "20"})

    def requesting_memory(amount):
        return [objects.container(resources={"requests": {"memory": amount}})]

    nodes = [with_memory("a", "16Gi"), with_memory("b", "4Gi"), with_memory("c", "4Gi"), with_memory("d", memory)]
    large = running("large", "aa", containers=requesting_memory("4Gi"))
    small = running("small", "a", containers=requesting_memory("1Gi"))
    drain = status_of(preview_files([*nodes, *large, *small], [], *DRAIN))["drain"]
    assert len(drain["stranded"]) == stranded


@pytest.mark.parametrize(("taken", "stranded"), [("100Ki", 1), ("4Ki", 0)])
def test_ten_pods_that_move_to_nine_places_on_boards_strand_one(run_cli, taken, stranded):
    """Each board has two places of 96Ki, unless a resident takes one."""
    zone_a, zone_b = ([build_node(f"{zone}{number}", "esp32", zone) for number in range(5)] for zone in "ab")
    moving = [build_workload("Deployment", "large", "96Ki", 9), build_workload("Deployment", "small", "64Ki")]
    resident = build_workload("Deployment", "resident", taken, nodeSelector={HOSTNAME: "b0"})
    with Scenario({}, zone_a, [*moving, *zone_b, resident], []).start() as cluster:
        result = run_cli("preview", "--server", cluster.url, "--survive", "zone", "-o", "json")
    loss_of_a = status_of(result)["survival"]["losses"][0]
    assert loss_of_a["moved"] == 10
    assert len(loss_of_a["stranded"]) == stranded


@pytest.mark.parametrize(
    ("cpu", "start"), [("3", "No. 1 pod would not run elsewhere: "), ("1", "The drain of node a finishes")]
)
def test_drain_whose_pods_find_no_room_begins_with_no(preview_files, cpu, start):
    cluster = [machine("a"), machine("b"), *running("web", "ab", containers=requesting(cpu))]
    assert preview_files(cluster, [], *DRAIN, output="table").stdout.startswith(start)


def test_purchase_that_does_not_suffice_begins_with_no(preview_files):
    app = [web(2, containers=requesting("3")), objects.named_pod("huge", containers=requesting("9"))]
    text = preview_files([machine("a")], app, "--nodes-needed", output="table").stdout
    assert text.startswith("No. More nodes like the existing ones would not help these pods: default/huge.")
    assert "To get that far, which is not enough, add these nodes:" in text
    enough = preview_files([machine("a")], app[:1], "--nodes-needed", output="table").stdout
    assert enough.startswith("All pods fit with 1 more node.")
    assert "\nAdd these nodes:" in enough


def test_problem_of_the_manifests_begins_a_no(preview_files):
    crashing = web(1, containers=[objects.container(command=["sh", "-c", "exit 1"])])
    result = preview_files([machine("a"), machine("b")], [crashing], *SURVIVE, output="table")
    assert result.stdout.startswith("No, because of the problems at the end.")


@pytest.mark.parametrize(("workers", "stops"), [("abc", True), ("ab", False)])
def test_count_that_stopped_evictions_limit_names_them(preview_files, workers, stops):
    nodes = [machine("hub", {ZONE: "one", CONTROL_PLANE: ""}), machine("z", {ZONE: "two"})]
    nodes += (machine(name, {ZONE: "one"}) for name in workers)
    app = [web(1, containers=requesting("3"))]
    result = preview_files(nodes, app, "--how-many", "--survive", "zone", "--workers-only", output="table")
    assert result.stdout.startswith("No more pods would survive a failure.") == stops
    assert "Limiting factor without a failure: insufficient cpu" in result.stdout
    assert ("because Kubernetes would stop evicting pods" in result.stdout) == stops
    assert ("Kubernetes slows or stops its evictions" in result.stderr) == stops


@pytest.mark.parametrize(
    "stranded",
    [build_workload("Deployment", "pinned", "1Gi", nodeSelector={ZONE: "two"}), build_workload("Pod", "bare", "1Gi")],
    ids=["selector", "no controller"],
)
def test_refusal_does_not_blame_a_limited_zone_for_another_cause(preview_files, stranded):
    nodes = [machine("hub", {ZONE: "one", CONTROL_PLANE: ""}), machine("a", {ZONE: "one"}), machine("b", {ZONE: "two"})]
    nodes[0]["spec"]["taints"] = [TAINT]
    result = preview_files(nodes, [stranded], "--nodes-needed", "--survive", "zone", "--workers-only")
    assert result.exit_code == 1
    assert "limits the number of workers" not in result.stderr
