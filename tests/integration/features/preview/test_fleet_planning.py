"""Test the answers about a fleet's control plane, the boards to buy, and pods that wait on full boards."""

import pytest

from kube32_sim.features.preview.questions.nodes_needed.search import PlanTrials
from kube32_sim.features.preview.questions.plans.steps import ApplyManifests
from tests.integration.features.preview.acting.scenarios import (
    CONTROL_PLANE,
    WASM_IMAGE,
    ZONE,
    Scenario,
    apply,
    build_node,
    build_workload,
    count_pods,
    list_waiting_pods,
)
from tests.integration.features.preview.exports import workload, write_export
from tests.integration.features.preview.helpers import machine, requesting, status_of
from tests.support.objects import with_metadata

CONTROLLER = with_metadata(build_node("main", "esp32"), labels={ZONE: "a", CONTROL_PLANE: ""})
WORKERS = [build_node("a1", "esp32", "a"), build_node("b1", "esp32", "b")]
STRICT = {"strict": True}


def web(replicas, memory="120Ki"):
    """Build a Deployment. At the default size, a board holds one of its pods."""
    return build_workload("Deployment", "web", memory, replicas)


@pytest.fixture
def preview(run_cli):
    """Return a function that asks a question about a running fleet."""

    def run(nodes, existing, *options):
        with Scenario({}, nodes, existing, []).start() as cluster:
            return run_cli("preview", "--server", cluster.url, *options)

    return run


def test_fleet_does_not_survive_the_loss_of_its_only_control_plane_board(preview):
    result = preview([CONTROLLER, *WORKERS], [], "--survive", "node")
    assert result.exit_code == 1
    assert "does not survive the loss of node main, because the control plane needs it" in result.stdout
    assert "--workers-only" in result.stdout


def test_workers_only_spares_the_control_plane_but_not_the_workers_of_its_zone(preview):
    result = preview([CONTROLLER, *WORKERS], [web(1)], "--survive", "zone", "--workers-only", "-o", "json")
    assert result.exit_code == 0
    assert [loss["nodes"] for loss in status_of(result)["survival"]["losses"]] == [["a1"], ["b1"]]


@pytest.mark.parametrize("busy", [1, 3])
def test_workers_only_says_when_kubernetes_would_not_evict_the_pods_of_a_zone(run_cli, busy):
    """The pods run on the first `busy` nodes. Kubernetes empties a0 only if it misses that one before the others."""
    main = with_metadata(build_node("main", "linux"), labels={ZONE: "a", CONTROL_PLANE: ""})
    nodes = [*(build_node(f"a{number}", "linux", "a") for number in range(3)), main, build_node("b1", "linux", "b")]
    with Scenario({"profile": "kubernetes"}, nodes[:busy], [web(5, "1Gi"), *nodes[busy:]], []).start() as cluster:
        result = run_cli("preview", "--server", cluster.url, "--survive", "zone", "--workers-only")
    assert result.exit_code == 1
    assert "Kubernetes slows or stops its evictions" in result.stderr


@pytest.mark.parametrize(("options", "rounds"), [((), None), (("--workers-only",), 2)])
def test_how_many_pods_survive_depends_on_the_control_plane(preview, tmp_path, options, rounds):
    app = write_export(tmp_path / "app.json", [web(1)])
    result = preview([CONTROLLER, *WORKERS], [], "-f", app, "--how-many", "--survive=node", "-o", "json", *options)
    assert status_of(result)["survival"]["rounds"] == rounds


def test_nodes_needed_names_the_zones_that_need_boards(preview):
    nodes = [*WORKERS, build_node("a2", "esp32", "a")]
    result = preview(nodes, [web(3)], "--nodes-needed", "--survive", "zone", "-o", "json")
    assert result.exit_code == 0
    assert {item["zone"]: item["count"] for item in status_of(result)["nodesNeeded"]["nodes"]} == {"a": 1, "b": 2}


def test_no_number_of_nodes_saves_the_only_control_plane(preview):
    result = preview([CONTROLLER, *WORKERS], [web(3)], "--nodes-needed", "--survive", "zone")
    assert result.exit_code == 1
    assert "No. More nodes do not help. The cluster does not survive the loss of zone a" in result.stdout
    assert "--workers-only" in result.stdout


def test_no_number_of_nodes_saves_the_only_zone(preview):
    result = preview(WORKERS[:1], [web(1)], "--nodes-needed", "--survive", "zone")
    assert result.exit_code == 1
    assert "No. Nodes like the existing ones do not let the cluster survive the loss of any zone" in result.stdout


@pytest.fixture
def full_fleet():
    """Run a board whose scheduler has bound two pods, although their Wasm runtimes leave room for only one."""
    with Scenario(
        STRICT, WORKERS[:1], [build_workload("Deployment", "web", "100Ki", 2, WASM_IMAGE)], []
    ).start() as cluster:
        yield cluster


def test_nodes_needed_includes_the_deletion_of_a_waiting_pod(full_fleet, run_cli):
    (waiting,) = list_waiting_pods(full_fleet)
    result = run_cli("preview", "--server", full_fleet.url, "--nodes-needed")
    assert result.exit_code == 0
    assert "All pods fit with 1 more node." in result.stdout
    assert "Then delete these pods" in result.stdout
    assert result.stdout.endswith(f"  default/{waiting}\n")


def test_explain_includes_the_deletion_of_a_waiting_pod(full_fleet, run_cli):
    (waiting,) = list_waiting_pods(full_fleet)
    result = run_cli("preview", "--server", full_fleet.url, "--explain", waiting)
    assert result.exit_code == 1
    assert f"board in zone a, then delete pod default/{waiting} so that it is replaced" in result.stdout


def test_explain_advises_only_the_deletion_if_another_board_has_room(full_fleet, run_cli):
    (waiting,) = list_waiting_pods(full_fleet)
    apply(full_fleet, WORKERS[1:])
    result = run_cli("preview", "--server", full_fleet.url, "--explain", waiting, "-o", "json")
    assert [change["kind"] for change in status_of(result)["changes"]] == ["move"]


def test_explain_finds_a_request_with_which_all_replicas_fit(run_cli, tmp_path):
    app = write_export(tmp_path / "app.json", [web(7)])
    with Scenario({}, WORKERS, [], []).start() as cluster:
        result = run_cli("preview", "--server", cluster.url, "-f", app, "--explain", "web-6", "-o", "json")
        changes = {change["kind"]: change for change in status_of(result)["changes"]}
        apply(cluster, [web(7, changes["request"]["to"])])
        ready, _ = count_pods(cluster)
    assert ready == {"web": 7}
    assert changes["board"]["helped"] == 1
    assert changes["board"]["stillPending"] == 4


def test_explain_counts_the_waiting_replicas_in_an_export_of_pods(preview_files):
    with Scenario(
        STRICT, WORKERS[:1], [build_workload("Deployment", "web", "100Ki", 3, WASM_IMAGE)], []
    ).start() as fleet:
        export = [*fleet.list("nodes"), *fleet.list("pods")]
        (waiting,) = list_waiting_pods(fleet)
    changes = status_of(preview_files(export, [], "--strict", "--explain", waiting))["changes"]
    (board,) = (change for change in changes if change["kind"] == "board")
    assert board["helped"] == 1
    assert board["stillPending"] == 1


def test_search_tries_only_the_answer_and_the_count_below_it(preview_files, monkeypatch):
    totals = set()
    run = PlanTrials.run

    async def record_total(trials, plan, timing, goal):
        result = await run(trials, plan, timing, goal)
        if isinstance(plan[-1], ApplyManifests):
            totals.add(result.assessment.total)
        return result

    monkeypatch.setattr(PlanTrials, "run", record_total)
    # The sums allow 5 new nodes, but the small pods spread over all nodes, and leave no room for a large one.
    app = [workload("small", 7, containers=requesting("1100m")), workload("large", 4, containers=requesting("3"))]
    needed = status_of(preview_files([machine("a")], app, "--nodes-needed"))["nodesNeeded"]
    assert needed["total"] == 10
    assert totals == {9, 10}
    assert needed["afterManifests"]["total"] == 8
