"""Do what the answers of previews say in a running cluster, and check that they hold."""

import random
from dataclasses import replace

import pytest

from tests.integration.features.preview.acting.fleets import MODEL, build_machine
from tests.integration.features.preview.acting.questions import (
    QUESTIONS,
    Answer,
    ask,
    check_apply,
    check_explain,
    check_nodes_needed,
    check_nodes_to_survive,
    check_purchase,
    check_random_question,
    has_all_pods,
)
from tests.integration.features.preview.acting.scenarios import (
    CONTROL_PLANE,
    HOSTNAME,
    RELEASES_0_2,
    SETUPS,
    WASM_IMAGE,
    ZONE,
    Scenario,
    apply,
    build_node,
    build_workload,
    generate_scenario,
    get_pod_spec,
)

KUBERNETES = {"profile": "kubernetes"}
BOARD = build_node("n0", "esp32")
MACHINE = build_node("n0", "linux")


@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in range(1, 4))])
@pytest.mark.parametrize(
    "scheduler", [pytest.param(name, marks=pytest.mark.slow if name in RELEASES_0_2 else ()) for name in SETUPS]
)
@pytest.mark.parametrize(
    "question",
    [pytest.param(name, marks=pytest.mark.slow if item.is_fleet else ()) for name, item in QUESTIONS.items()],
)
def test_answer_to_a_random_question_holds(question, scheduler, seed):
    verdict, scenario = check_random_question(question, scheduler, seed)
    assert not verdict.startswith("wrong"), scenario


def ask_about(scenario: Scenario, *options: str) -> Answer:
    with scenario.start() as cluster:
        return ask(cluster, scenario.manifests, *options)


def list_remedies(answer: Answer) -> list[str]:
    return [change["kind"] for change in answer.status["changes"]]


def with_limit(workload, memory):
    get_pod_spec(workload)["containers"][0]["resources"]["limits"] = {"memory": memory}
    return workload


def explain_new_pod(*existing) -> Answer:
    return ask_about(Scenario({}, [BOARD], existing, [build_workload("Pod", "new", "120Ki")]), "--explain", "new")


def test_explain_advises_deleting_a_pod_whose_room_stays_free():
    assert "delete" in list_remedies(explain_new_pod(build_workload("Pod", "old", "120Ki")))


def test_explain_does_not_advise_deleting_a_pod_that_its_job_replaces():
    assert "delete" not in list_remedies(explain_new_pod(build_workload("Job", "old", "120Ki")))


def test_explain_does_not_advise_freeing_room_that_a_pending_pod_takes():
    answer = explain_new_pod(build_workload("Pod", "old", "120Ki"), build_workload("Pod", "pending", "120Ki"))
    assert "delete" not in list_remedies(answer)


def test_explain_does_not_advise_freeing_room_that_a_pod_on_the_board_waits_for():
    waiting = with_limit(build_workload("Pod", "waiting", "10Ki"), "120Ki")
    answer = explain_new_pod(build_workload("Pod", "old", "120Ki"), waiting)
    assert "delete" not in list_remedies(answer)


def test_explain_does_not_advise_freeing_room_for_which_a_waiting_pod_races_with_a_pending_one():
    waiting = with_limit(build_workload("Pod", "waiting", "10Ki"), "120Ki")
    existing = [build_workload("Pod", "old", "120Ki"), waiting, build_workload("Pod", "pending", "120Ki")]
    scenario = Scenario({}, [BOARD], existing, [])
    assert "delete" not in list_remedies(ask_about(scenario, "--explain", "waiting"))
    assert "delete" not in list_remedies(ask_about(scenario, "--explain", "pending"))


def test_explain_does_not_advise_a_node_with_which_a_preempted_pod_is_still_lost():
    manifests = [
        build_workload("Deployment", "urgent", "12Gi", 2, priorityClassName="urgent"),
        build_workload("Pod", "new", "12Gi"),
    ]
    scenario = Scenario(KUBERNETES, [MACHINE], [build_workload("Pod", "old", "12Gi")], manifests)
    changes = ask_about(scenario, "--explain", "urgent-1").status["changes"]
    assert "add one linux node like n0" not in [change["text"] for change in changes]


def test_explain_advises_a_node_although_a_daemon_set_of_the_file_fails_with_or_without_it():
    manifests = [build_workload("Deployment", "web", "4800Mi"), build_workload("DaemonSet", "agent", "1280Mi")]
    existing = [build_workload("Deployment", "old", "14400Mi")]
    scenario = Scenario({**KUBERNETES, "scheduler_profile": "kestrel"}, [MACHINE], existing, manifests)
    assert "board" in list_remedies(ask_about(scenario, "--explain", "web-0"))
    assert check_explain(scenario) == "yes"


def test_explain_does_not_advise_a_node_that_earlier_workloads_of_the_file_may_fill():
    manifests = [build_workload("Deployment", "web", "4Gi"), build_workload("Pod", "new", "13Gi")]
    scenario = Scenario(KUBERNETES, [MACHINE], [build_workload("Pod", "old", "10Gi")], manifests)
    answer = ask_about(scenario, "--explain", "new")
    assert "add one linux node like n0" not in [change["text"] for change in answer.status["changes"]]
    assert "the workloads of the manifests race for the nodes" in answer.stderr


def test_preview_names_the_race_between_a_pod_and_an_earlier_deployment():
    web = build_workload("Deployment", "web", "4Gi")
    pinned = build_workload("Pod", "pinned", "13Gi", nodeSelector={HOSTNAME: "n0"})
    nodes = [MACHINE, build_node("n1", "linux")]
    answer = ask_about(Scenario(KUBERNETES, nodes, [], [web, pinned]))
    assert not answer.is_yes
    assert "the pods of Pod/pinned race for room" in answer.stderr
    assert check_apply(Scenario(KUBERNETES, nodes, [], [pinned, web])) == "yes"


def test_preview_names_the_race_between_a_deployment_and_a_later_pod():
    manifests = [
        build_workload("Deployment", "pinned", "4Gi", nodeSelector={HOSTNAME: "n0"}),
        build_workload("Pod", "large", "13Gi"),
    ]
    answer = ask_about(Scenario(KUBERNETES, [MACHINE, build_node("n1", "linux")], [], manifests))
    assert not answer.is_yes
    assert "the workloads of the manifests race for room" in answer.stderr


def test_preview_names_no_race_if_a_pod_lacks_room_in_either_order():
    manifests = [build_workload("Deployment", "web", "4Gi"), build_workload("Pod", "large", "13Gi")]
    answer = ask_about(Scenario(KUBERNETES, [MACHINE], [], manifests))
    assert not answer.is_yes
    assert " race " not in answer.stderr


@pytest.mark.parametrize("node", ["n0", "n1"])
def test_drain_names_the_race_that_decides_where_a_new_bare_pod_runs(node):
    manifests = [build_workload("Deployment", "web", "4Gi"), build_workload("Pod", "bare", "4Gi")]
    answer = ask_about(Scenario(KUBERNETES, [MACHINE, build_node("n1", "linux")], [], manifests), "--drain", node)
    assert not answer.is_yes
    assert "the workloads of the manifests race for the nodes" in answer.stderr


def test_explain_does_not_advise_taking_the_room_that_the_file_frees_for_a_pending_pod():
    existing = [build_workload("Deployment", "old", "7200Mi", 2), build_workload("Pod", "pending", "4800Mi")]
    urgent = build_workload("Deployment", "urgent", "1600Mi", priorityClassName="urgent")
    scenario = Scenario(KUBERNETES, [MACHINE], existing, [build_workload("Pod", "new", "4800Mi"), urgent])
    assert list_remedies(ask_about(scenario, "--explain", "new")) == ["request", "board"]


def test_explain_names_a_victim_that_exists_only_if_the_controllers_keep_up_with_kubectl():
    manifests = [
        build_workload("Deployment", "web", "12Gi"),
        build_workload("Pod", "small", "1Gi"),
        build_workload("Job", "batch", "9Gi", 2),
    ]
    scenario = Scenario(
        KUBERNETES, [MACHINE, build_node("n1", "linux")], [build_workload("Job", "old", "9Gi")], manifests
    )
    changes = ask_about(scenario, "--explain", "batch-1").status["changes"]
    (priority,) = (change for change in changes if change["kind"] == "priority")
    assert "default/web-0" in priority["victims"]


def test_explain_advises_a_node_for_a_pod_that_a_later_one_of_the_file_preempts():
    manifests = [
        build_workload("Pod", "new", "9Gi"),
        build_workload("Deployment", "urgent", "9Gi", priorityClassName="urgent"),
    ]
    assert "board" in list_remedies(ask_about(Scenario(KUBERNETES, [MACHINE], [], manifests), "--explain", "new"))


def test_nodes_to_survive_is_no_if_only_a_race_keeps_a_bare_pod_off_the_workers():
    main = build_node("n0", "linux")
    main["metadata"]["labels"][CONTROL_PLANE] = ""
    manifests = [build_workload("Deployment", "web", "3Gi"), build_workload("Pod", "bare", "3Gi")]
    scenario = Scenario(KUBERNETES, [main, build_node("n1", "linux", "b")], [], manifests)
    assert check_nodes_to_survive(["node", "--workers-only"], scenario) == "race"


def test_nodes_to_survive_is_no_if_a_preempted_pod_fits_on_no_new_node():
    nodes = [MACHINE, build_node("n1", "linux")]
    agent = build_workload("DaemonSet", "agent", "4Gi", priorityClassName="urgent")
    scenario = Scenario(KUBERNETES, nodes, [build_workload("Deployment", "large", "13Gi")], [agent])
    answer = ask_about(scenario, "--nodes-needed", "--survive", "node")
    assert not answer.is_yes
    assert len(answer.status["nodesNeeded"]["unplaced"]) == 1


def test_explain_names_the_race_between_pending_pods_for_a_new_node():
    sizes = {"old": "12Gi", "small": "7Gi", "large": "12Gi"}
    existing = [build_workload("Pod", name, size) for name, size in sizes.items()]
    answer = ask_about(Scenario(KUBERNETES, [MACHINE], existing, []), "--explain", "small")
    assert "board" not in list_remedies(answer)
    assert "the pods of several workloads race for their room" in answer.stderr


@pytest.mark.parametrize(
    "sizes",
    [{"own": "9Gi", "rival": "9Gi"}, {"own": "5Gi", "small": "4Gi", "large": "9Gi"}],
    ids=["equal", "between"],
)
def test_explain_names_the_race_that_a_pod_loses_only_by_coming_last(sizes):
    existing = [build_workload("Pod", name, size) for name, size in {"old": "14Gi", **sizes}.items()]
    answer = ask_about(Scenario(KUBERNETES, [MACHINE], existing, []), "--explain", "own")
    assert "board" not in list_remedies(answer)
    assert "delete" not in list_remedies(answer)
    assert "the pods of several workloads race for their room" in answer.stderr


def test_remedies_hold_beside_a_pod_that_has_preempted_a_daemon():
    existing = [
        build_workload("DaemonSet", "agent", "4Gi"),
        build_workload("Pod", "old", "3Gi", priorityClassName="urgent"),
        build_workload("Pod", "pending", "9Gi", nodeSelector={HOSTNAME: "n0"}),
        build_workload("Deployment", "large", "13Gi", priorityClassName="urgent"),
    ]
    options = {**KUBERNETES, "scheduler_profile": "kestrel"}
    scenario = Scenario(options, [MACHINE, build_node("n1", "linux")], existing, [])
    assert check_explain(scenario) == "yes"


def test_explain_does_not_advise_a_rollout_whose_pods_race_with_another_on_their_board():
    existing = [
        build_workload("Deployment", "web", "90Ki", 3, WASM_IMAGE),
        build_workload("DaemonSet", "agent", "30Ki", image=WASM_IMAGE),
        build_workload("Pod", "pending", "60Ki", image=WASM_IMAGE),
    ]
    assert check_explain(Scenario({"strict": True}, [BOARD], existing, [])) == "yes"


def test_explain_does_not_advise_recreating_a_waiting_pod_whose_room_a_pending_one_takes_meanwhile():
    existing = [
        with_limit(build_workload("DaemonSet", "agent", "30Ki"), "50Ki"),
        build_workload("Pod", "waiting", "160Ki"),
        build_workload("Deployment", "pending", "90Ki"),
    ]
    answer = ask_about(Scenario({"firmware": "0.1"}, [BOARD], existing, []), "--explain", "waiting")
    assert "request 10Ki less memory" not in [change["text"] for change in answer.status["changes"]]


def test_explain_does_not_count_on_an_early_report_of_a_strict_board():
    # Until n1 reports `bare`, n0 scores higher for a request of 10Ki, but has no room for the pod's runtime.
    old = build_workload("Deployment", "old", "40Ki", 3, WASM_IMAGE, nodeSelector={HOSTNAME: "n0"})
    manifests = [
        build_workload("Pod", "bare", "120Ki", image=WASM_IMAGE),
        build_workload("Deployment", "web", "90Ki", 2, WASM_IMAGE),
    ]
    assert check_explain(Scenario({"strict": True}, [BOARD, build_node("n1", "esp32")], [old], manifests)) == "yes"


def test_nodes_needed_does_not_count_on_a_report_of_a_new_board_between_two_controllers():
    # Only once its board has reported the limit of a `web` pod does the scheduler keep `batch` away from it.
    existing = [build_workload("Pod", "old", "130Ki"), build_workload("Pod", "full", "100Ki")]
    manifests = [
        with_limit(build_workload("Deployment", "web", "40Ki", 3), "100Ki"),
        build_workload("Job", "batch", "40Ki", 3),
    ]
    assert check_nodes_needed(Scenario({}, [BOARD, build_node("n1", "cardputer")], existing, manifests)) == "yes"


@pytest.mark.parametrize(
    "options", [{"profile": "kestrel"}, {**KUBERNETES, "scheduler_profile": "kestrel"}, KUBERNETES]
)
def test_explain_does_not_advise_a_rollout_whose_room_a_pending_pod_takes_while_the_old_pods_stop(options):
    existing = [
        build_workload("Pod", "zfirst", "5280Mi"),
        build_workload("Pod", "zsecond", "11680Mi"),
        build_workload("Deployment", "web", "4800Mi", 3),
        build_workload("Pod", "xrival", "4800Mi"),
    ]
    scenario = Scenario(options, [MACHINE, build_node("n1", "linux")], existing, [])
    assert check_explain(scenario) == "yes"


def build_report_race(*later) -> Scenario:
    """Return a scenario in which `small` goes to n1, unless n0 has reported `bare`, which raises its score."""
    old = build_workload("Deployment", "old", "100Ki", nodeSelector={HOSTNAME: "n1"})
    manifests = [build_workload("Pod", "bare", "80Ki"), build_workload("Deployment", "small", "40Ki"), *later]
    return Scenario({}, [BOARD, build_node("n1", "esp32")], [old], manifests)


def holds_at_every_moment(scenario: Scenario) -> bool:
    """Apply the file at each half second of the ten between two reports, and return whether its pods always run."""
    for half_seconds in range(20):
        with scenario.start() as cluster:
            cluster.advance(half_seconds / 2)
            apply(cluster, scenario.manifests)
            if not has_all_pods(cluster, scenario.manifests):
                return False
    return True


PINNED = build_workload("Deployment", "pinned", "100Ki", nodeSelector={HOSTNAME: "n0"})
REPORT_RACE = "the controllers race with the status reports of the boards"


@pytest.mark.slow
def test_report_of_a_board_decides_whether_a_file_fits_in_a_running_cluster():
    assert not holds_at_every_moment(build_report_race(PINNED))


def test_preview_names_the_race_with_the_report_of_a_board():
    answer = ask_about(build_report_race(PINNED))
    assert not answer.is_yes
    assert REPORT_RACE in answer.stderr


def test_preview_is_yes_if_the_report_of_a_board_only_changes_the_node_of_a_pod():
    assert ask_about(build_report_race()).is_yes


def test_preview_names_the_race_with_the_report_of_only_one_of_two_boards():
    # n1 has more room for `small` if both boards report their bare pod, and also if neither does.
    manifests = [
        build_workload("Pod", "first", "80Ki", nodeSelector={HOSTNAME: "n0"}),
        build_workload("Pod", "second", "60Ki", nodeSelector={HOSTNAME: "n1"}),
        build_workload("Deployment", "small", "40Ki"),
        PINNED,
    ]
    answer = ask_about(Scenario({}, [BOARD, build_node("n1", "esp32")], [], manifests))
    assert not answer.is_yes
    assert REPORT_RACE in answer.stderr


def test_nodes_needed_allows_for_an_early_report_of_a_board():
    answer = ask_about(build_report_race(PINNED), "--nodes-needed")
    assert answer.is_yes
    assert answer.status["nodesNeeded"]["total"] == 1


def test_explain_does_not_advise_a_request_that_fits_only_if_no_board_reports_early():
    too_large = build_workload("Deployment", "pinned", "130Ki", nodeSelector={HOSTNAME: "n0"})
    changes = ask_about(build_report_race(too_large), "--explain", "pinned-0").status["changes"]
    assert "request 10Ki less memory" not in [change["text"] for change in changes]


def test_how_many_does_not_count_a_round_that_fits_only_if_no_board_reports_early():
    answer = ask_about(build_report_race(PINNED), "--how-many")
    assert answer.status["capacity"]["rounds"] == 0
    assert REPORT_RACE in str(answer.status)


def test_drain_names_the_race_with_the_report_of_a_board():
    # `small` goes to n1, unless n0 has reported `bare`. It then takes the room that `old` needs to leave n2.
    nodes = [build_node(name, "esp32") for name in ("n0", "n1", "n2")]
    existing = [
        build_workload("Pod", "first", "10Ki", nodeSelector={HOSTNAME: "n0"}),
        build_workload("Pod", "second", "105Ki", nodeSelector={HOSTNAME: "n1"}),
        build_workload("Deployment", "old", "110Ki"),
    ]
    manifests = [build_workload("Pod", "bare", "70Ki"), build_workload("Deployment", "small", "40Ki")]
    answer = ask_about(Scenario({}, nodes, existing, manifests), "--drain", "n2")
    assert not answer.is_yes
    assert REPORT_RACE in answer.stderr


def test_explain_does_not_advise_freeing_room_for_which_pending_pods_race():
    cordoned = {**build_node("n1", "linux"), "spec": {"unschedulable": True}}
    sizes = {"old": "12Gi", "small": "7Gi", "large": "12Gi"}
    existing = [build_workload("Pod", name, size) for name, size in sizes.items()]
    remedies = list_remedies(ask_about(Scenario(KUBERNETES, [MACHINE, cordoned], existing, []), "--explain", "small"))
    assert "toleration" in remedies
    assert "uncordon" not in remedies
    assert "delete" not in remedies


def test_nodes_to_survive_allows_for_a_late_replacement_that_preempts_a_bystander():
    nodes = [
        build_node(f"n{number}", kind, "ab"[number % 2])
        for number, kind in enumerate(("esp32", "cardputer", "esp32", "esp32"))
    ]
    nodes[0]["metadata"]["labels"][CONTROL_PLANE] = ""
    term = {"topologyKey": HOSTNAME, "labelSelector": {"matchLabels": {"app": "urgent"}}}
    affinity = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
    existing = [build_workload("Deployment", "large", "120Ki"), build_workload("Deployment", "small", "60Ki", 3)]
    urgent = build_workload("Deployment", "urgent", "90Ki", 2, priorityClassName="urgent", affinity=affinity)
    scenario = Scenario({"profile": "kestrel"}, nodes, existing, [build_workload("Pod", "bare", "60Ki"), urgent])
    assert check_nodes_to_survive(["zone", "--workers-only"], scenario) == "yes"


def test_nodes_to_survive_tries_other_orders_with_the_scores_that_boards_had_before_the_failure():
    # If the small pods come first, each takes an empty board, and `large` finds none.
    kinds = ("esp32", "cardputer", "esp32", "esp32")
    nodes = [build_node(f"n{number}", kind, "ab"[number % 2]) for number, kind in enumerate(kinds)]
    existing = [build_workload("DaemonSet", "agent", "16Ki"), build_workload("Pod", "first", "90Ki")]
    manifests = [
        build_workload("Pod", "bare", "60Ki"),
        build_workload("Pod", "large", "160Ki"),
        build_workload("Job", "batch", "40Ki", 2),
    ]
    assert check_nodes_to_survive(["zone", "--workers-only"], Scenario({}, nodes, existing, manifests)) == "yes"


def build_priority_race() -> Scenario:
    """Return a scenario in which `urgent` preempts `bare` on n0, unless the scheduler sees both pods at once."""
    old = build_workload("Pod", "old", "8Gi", nodeSelector={HOSTNAME: "n1"}, priorityClassName="urgent")
    manifests = [
        build_workload("Pod", "bare", "4Gi"),
        build_workload("Pod", "urgent", "13Gi", priorityClassName="urgent"),
    ]
    return Scenario(KUBERNETES, [MACHINE, build_node("n1", "linux")], [old], manifests)


def test_preview_names_the_race_in_which_a_later_urgent_pod_preempts_a_bare_one():
    assert check_apply(build_priority_race()) == "race"


def test_nodes_needed_adds_a_node_that_ends_the_race_with_a_later_urgent_pod():
    scenario = build_priority_race()
    assert ask_about(scenario, "--nodes-needed").status["nodesNeeded"]["total"] == 1
    assert check_nodes_needed(scenario) == "yes"


def test_preview_advises_applying_a_pod_last_that_a_later_one_may_preempt():
    scenario = build_priority_race()
    assert "may be preempted; apply it last" in ask_about(scenario).stderr
    bare, urgent = scenario.manifests
    assert check_apply(replace(scenario, manifests=[urgent, bare])) == "yes"


def test_nodes_needed_names_the_race_in_which_an_urgent_pod_preempts_a_pending_bare_one():
    existing = [
        build_workload("Pod", "old", "12Gi", priorityClassName="urgent"),
        build_workload("Pod", "urgent", "7Gi", priorityClassName="urgent"),
        build_workload("Pod", "bare", "9Gi"),
    ]
    answer = ask_about(Scenario(KUBERNETES, [MACHINE], existing, []), "--nodes-needed")
    assert not answer.is_yes
    assert "the pods of several workloads race for their room" in answer.stderr


def test_nodes_needed_names_the_race_between_pending_pods_and_a_daemon_set():
    existing = [build_workload("DaemonSet", "agent", "4Gi"), build_workload("Deployment", "web", "7Gi", 3)]
    answer = ask_about(Scenario(KUBERNETES, [MACHINE], existing, []), "--nodes-needed")
    assert not answer.is_yes
    assert "pending pods race with DaemonSet pods" in answer.stderr


def test_nodes_needed_allows_for_pending_pods_that_fill_the_first_new_node():
    term = {"topologyKey": HOSTNAME, "labelSelector": {"matchLabels": {"app": "spread"}}}
    affinity = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
    existing = [
        build_workload("Pod", "full", "12800Mi"),
        build_workload("Deployment", "web", "4800Mi", 2),
        build_workload("Deployment", "filler", "1600Mi"),
        build_workload("Pod", "large", "9600Mi"),
        build_workload("Deployment", "spread", "1600Mi", 3, affinity=affinity),
    ]
    assert check_nodes_needed(Scenario(KUBERNETES, [MACHINE], existing, [])) == "yes"


def test_bare_pod_does_not_survive_under_kestrel_with_the_controllers_of_kubernetes():
    nodes = [MACHINE, build_node("n1", "linux")]
    scenario = Scenario(
        {**KUBERNETES, "scheduler_profile": "kestrel"}, nodes, [build_workload("Pod", "old", "1Gi")], []
    )
    answer = ask_about(scenario, "--survive", "node")
    assert not answer.is_yes
    assert answer.status["survival"]["worst"]["stranded"] == ["default/old"]


def test_nodes_needed_moves_a_failed_replica_that_kube32_never_replaces():
    existing = [
        with_limit(build_workload("Deployment", "web", "90Ki", 2), "110Ki"),
        build_workload("Deployment", "large", "160Ki"),
    ]
    scenario = Scenario({}, [build_node("n0", "cardputer"), build_node("n1", "esp32")], existing, [])
    assert check_nodes_needed(scenario) == "yes"


def test_nodes_needed_is_no_while_a_board_has_rejected_its_daemon_pod():
    agent = with_limit(build_workload("DaemonSet", "agent", "16Ki"), "110Ki")
    assert (
        check_nodes_needed(Scenario({}, [build_node("n0", "cardputer"), build_node("n1", "esp32")], [agent], []))
        == "no"
    )


@pytest.mark.parametrize("options", [{}, {"profile": "kestrel"}])
def test_survive_names_the_race_between_the_pods_of_a_failed_board(options):
    # Each other board has room for 90Ki, or for twice 45Ki. If the small pods go first, they spread over both.
    existing = [
        build_workload("Deployment", "large", "90Ki", nodeSelector={"disk": "sd"}),
        build_workload("Deployment", "small", "45Ki", 2, nodeSelector={"disk": "sd"}),
    ]
    nodes = [build_node(name, "esp32") for name in ("n0", "n1", "n2")]
    nodes[0]["metadata"]["labels"]["disk"] = "sd"
    for node in nodes[1:]:
        name = node["metadata"]["name"]
        existing.append(build_workload("DaemonSet", f"agent-{name}", "100Ki", nodeSelector={HOSTNAME: name}))
        existing.append({**node, "metadata": {**node["metadata"], "labels": {"disk": "sd"}}})
    answer = ask_about(Scenario(options, nodes, existing, []), "--survive", "node")
    assert not answer.is_yes
    assert "replacements race for the remaining room" in answer.stderr


def build_rollout_with_a_waiting_pod() -> Scenario:
    nodes = [build_node("n0", "cardputer"), build_node("n1", "esp32", "b"), build_node("n2", "cardputer")]
    web = with_limit(build_workload("Deployment", "web", "20Ki", 3, nodeSelector={ZONE: "a"}), "80Ki")
    return Scenario({"profile": "kestrel"}, nodes, [build_workload("Pod", "old", "120Ki"), web], [])


def test_explain_drops_an_edit_that_helps_only_if_a_waiting_pod_starts_during_the_rollout():
    assert check_explain(build_rollout_with_a_waiting_pod()) == "yes"


def test_an_update_is_no_if_a_waiting_pod_can_take_the_room_that_it_frees():
    web = with_limit(build_workload("Deployment", "web", "20Ki"), "100Ki")
    rival = with_limit(build_workload("Pod", "rival", "20Ki"), "160Ki")
    updated = with_limit(build_workload("Deployment", "web", "20Ki", image="app:2"), "100Ki")
    answer = ask_about(Scenario({"firmware": "0.1"}, [BOARD], [web, rival], [updated]))
    assert not answer.is_yes
    assert "race with the rollout" in answer.stderr


def test_an_update_is_no_if_it_leaves_a_replica_waiting_for_room():
    scenario = build_rollout_with_a_waiting_pod()
    answer = ask_about(replace(scenario, manifests=scenario.existing[-1:]))
    assert not answer.is_yes
    assert "Deployment/web would keep pods that got no room on their boards" in answer.stderr


def test_explain_allows_for_a_failed_daemon_that_takes_the_freed_room():
    existing = [
        build_workload("Pod", "old", "6400Mi"),
        build_workload("Job", "task", "7200Mi", 3),
        build_workload("DaemonSet", "agent", "4000Mi"),
    ]
    scenario = Scenario({**KUBERNETES, "scheduler_profile": "kestrel"}, [MACHINE], existing, [])
    assert check_explain(scenario) == "yes"


def test_explain_drops_an_edit_after_which_a_job_reaches_its_backoff_limit():
    nodes = [BOARD, build_node("n1", "esp32"), build_node("n2", "cardputer")]
    existing = [
        with_limit(build_workload("Pod", "first", "20Ki"), "80Ki"),
        with_limit(build_workload("Job", "task", "60Ki", 3, nodeSelector={HOSTNAME: "n0"}), "120Ki"),
        with_limit(build_workload("Pod", "second", "20Ki"), "40Ki"),
    ]
    assert check_explain(Scenario({"profile": "kestrel"}, nodes, existing, [])) == "no"


def test_nodes_needed_is_no_while_a_linux_node_keeps_rejecting_its_daemon_pod():
    existing = [build_workload("Pod", "old", "12800Mi"), build_workload("DaemonSet", "agent", "4000Mi")]
    scenario = Scenario({**KUBERNETES, "scheduler_profile": "kestrel"}, [MACHINE], existing, [])
    assert check_nodes_needed(scenario) == "no"


@pytest.mark.parametrize(("check", "verdict"), [(check_apply, "race"), (check_nodes_needed, "yes")])
def test_answer_allows_for_a_pod_that_is_placed_before_more_urgent_ones(check, verdict):
    nodes = [MACHINE, build_node("n1", "linux", "b"), build_node("n2", "linux")]
    existing = [
        build_workload("DaemonSet", "agent", "1280Mi"),
        build_workload("Pod", "old", "7200Mi"),
        build_workload("Deployment", "web", "4800Mi", 3),
    ]
    manifests = [
        build_workload("Pod", "first", "1600Mi"),
        build_workload("Job", "task", "3200Mi", 3, priorityClassName="urgent"),
        build_workload("Pod", "last", "4800Mi"),
    ]
    assert check(Scenario(KUBERNETES, nodes, existing, manifests)) == verdict


def test_remedies_hold_if_two_replicas_could_preempt_a_daemon():
    nodes = [MACHINE, build_node("n1", "linux")]
    existing = [build_workload("Pod", "old", "12800Mi", nodeSelector={HOSTNAME: "n0"})]
    manifests = [
        build_workload("DaemonSet", "agent", "4000Mi", nodeSelector={HOSTNAME: "n0"}),
        build_workload("Pod", "other", "9600Mi"),
        build_workload("Deployment", "web", "7200Mi", 4),
    ]
    scenario = Scenario({**KUBERNETES, "scheduler_profile": "kestrel"}, nodes, existing, manifests)
    remedies = list_remedies(ask_about(scenario, "--explain", "web-0"))
    assert "board" in remedies
    assert check_explain(scenario) == "yes"


@pytest.mark.parametrize("options", [(), ("node",)])
def test_second_plan_leaves_out_no_pod_that_the_first_one_places(options):
    """With nodes first, two daemons find no room. With two nodes in zone b afterwards, `old` does not instead."""
    nodes = [build_node(f"n{number}", "esp32", zone) for number, zone in enumerate("aba")]
    existing = [
        build_workload("Job", "task", "60Ki", 2, nodeSelector={ZONE: "a"}),
        build_workload("Deployment", "old", "160Ki", 2, nodeSelector={ZONE: "a"}),
        build_workload("DaemonSet", "agent", "16Ki"),
        build_workload("Pod", "bare", "40Ki"),
    ]
    manifests = [
        build_workload("Job", "batch", "60Ki", 3),
        build_workload("Deployment", "web", "90Ki", 2),
        build_workload("DaemonSet", "monitor", "30Ki"),
    ]
    scenario = Scenario({"firmware": "0.1"}, nodes, existing, manifests)
    assert not check_purchase(scenario, options).startswith("wrong")


def test_failure_is_a_race_if_a_larger_pod_can_take_the_room_of_two_small_ones():
    """If `small` comes first, n1 is left with room for another of its pods, but not for one of `large`."""
    places = [("400Gi", "a"), ("200Gi", "b"), ("200Gi", "c"), ("400Gi", "c")]
    nodes = [build_machine(f"n{number}", *place) for number, place in enumerate(places)]
    for node in nodes:
        node["metadata"]["labels"][MODEL] = node["status"]["capacity"]["memory"]
    existing = [build_workload("Deployment", "large", "80Gi", 2)]
    manifests = [build_workload("Deployment", "small", "40Gi", 4, nodeSelector={MODEL: "200Gi"})]
    answer = ask_about(Scenario(KUBERNETES, nodes, existing, manifests), "--survive", "zone")
    assert answer.judge(holds=True) == "race"


def build_boards(**counts: int):
    return [build_node(f"{zone}{number}", "esp32", zone) for zone, count in counts.items() for number in range(count)]


def test_failure_is_a_race_if_a_board_can_report_between_two_displaced_pods():
    """A board that has reported one pod of `small` draws the other too. Then none has room for `large` to start."""
    sizes = {"task": ("60Ki", 2), "small": ("20Ki", 2), "large": ("120Ki", 1), "b0": ("60Ki", 1), "b1": ("120Ki", 1)}
    workloads = [build_workload("Deployment", name, *size, WASM_IMAGE) for name, size in sizes.items()]
    scenario = Scenario({"strict": True}, build_boards(a=5, b=2), [*workloads, *build_boards(c=3)], [])
    answer = ask_about(scenario, "--survive", "zone")
    assert answer.judge(holds=True) == "race"
    assert answer.status["survival"]["worst"]["name"] == "a"


def test_failure_is_a_race_if_kestrel_can_give_one_board_two_pods_with_high_limits():
    """If `urgent` leaves zone b last, both pods of `web` go to the board of `small`, which can start only one."""
    existing = [
        with_limit(build_workload("Deployment", "first", "40Ki"), "100Ki"),
        build_workload("Deployment", "small", "20Ki", priorityClassName="urgent"),
        with_limit(build_workload("Deployment", "web", "40Ki", 2), "100Ki"),
        build_workload("Deployment", "urgent", "20Ki", priorityClassName="urgent"),
    ]
    answer = ask_about(Scenario({"profile": "kestrel"}, build_boards(a=2, b=3), existing, []), "--survive", "zone")
    assert answer.judge(holds=True) == "race"


def with_cpu(workload, cpu):
    get_pod_spec(workload)["containers"][0]["resources"]["requests"]["cpu"] = cpu
    return workload


@pytest.mark.parametrize(
    "others",
    [
        [],
        [with_cpu(build_workload("Pod", "busy", "1Gi"), "4")],
        [build_workload("Deployment", "elsewhere", "130Gi", 2, nodeSelector={"pool": "other"})],
    ],
    ids=["alone", "beside a pod that takes every CPU", "beside pods for other nodes"],
)
def test_no_purchase_helps_a_daemon_that_a_mix_of_pending_pods_can_leave_no_room(others):
    """`large` and both pods of `small` fill a node exactly. No order by size does."""
    existing = [
        build_workload("DaemonSet", "agent", "16Gi"),
        with_cpu(build_workload("Pod", "old", "240Gi"), "1"),
        *others,
        build_workload("Deployment", "large", "140Gi"),
        build_workload("Deployment", "medium", "100Gi"),
        build_workload("Deployment", "small", "60Gi", 2),
    ]
    answer = ask_about(Scenario(KUBERNETES, [build_machine("n0", "260Gi", "a")], existing, []), "--nodes-needed")
    assert "default/agent-0" in answer.status["nodesNeeded"]["unplaced"]


def test_no_purchase_helps_a_daemon_whose_default_request_a_mix_of_pending_pods_can_take():
    limits = [{"type": "Container", "defaultRequest": {"memory": "16Gi"}}]
    agent = build_workload("DaemonSet", "agent", "16Gi")
    del get_pod_spec(agent)["containers"][0]["resources"]
    existing = [
        {"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "defaults"}, "spec": {"limits": limits}},
        agent,
        build_workload("Pod", "old", "240Gi"),
        build_workload("Deployment", "large", "140Gi"),
        build_workload("Deployment", "medium", "100Gi"),
        build_workload("Deployment", "small", "60Gi", 2),
    ]
    answer = ask_about(Scenario(KUBERNETES, [build_machine("n0", "260Gi", "a")], existing, []), "--nodes-needed")
    assert answer.status["nodesNeeded"]["unplaced"] == ["default/agent-0"]


def test_node_is_added_for_a_daemon_whose_rejected_pods_are_deleted():
    manifests = [
        build_workload("Pod", "large", "9600Mi"),
        build_workload("Pod", "small", "4800Mi"),
        build_workload("DaemonSet", "agent", "1280Mi"),
    ]
    scenario = Scenario({**KUBERNETES, "scheduler_profile": "kestrel"}, [MACHINE], [], manifests)
    assert check_nodes_needed(scenario) == "yes"


def test_purchase_keeps_a_zone_with_a_spared_control_plane_small_enough_for_evictions():
    """If three workers fail beside n0, Kubernetes evicts none of their pods. So an even mix of zones does not hold."""
    places = [("400Gi", "a"), ("260Gi", "b"), ("110Gi", "c")]
    nodes = [build_machine(f"n{number}", *place) for number, place in enumerate(places)]
    for node in nodes:
        node["metadata"]["labels"][MODEL] = node["status"]["capacity"]["memory"]
    nodes[0]["metadata"]["labels"][CONTROL_PLANE] = ""
    terms = [{"topologyKey": HOSTNAME, "labelSelector": {"matchLabels": {"app": "spread"}}}]
    affinity = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}
    manifests = [
        build_workload("Deployment", "picky", "80Gi", 5, nodeSelector={MODEL: "400Gi"}),
        build_workload("Deployment", "spread", "140Gi", 5, affinity=affinity),
    ]
    scenario = Scenario(KUBERNETES, nodes, [build_workload("Deployment", "old", "40Gi", 5)], manifests)
    answer = ask_about(scenario, "--nodes-needed", "--survive", "zone", "--workers-only")
    assert answer.is_yes
    assert answer.status["nodesNeeded"]["total"] == 5


def build_control_plane(zone: str):
    node = build_machine(f"main-{zone}", "10Gi", zone)
    node["metadata"]["labels"][CONTROL_PLANE] = ""
    return node


def test_refusal_names_the_zones_that_can_have_no_third_worker():
    workers = [build_machine(f"{zone}{number}", "100Gi", zone) for zone in "ab" for number in range(2)]
    scenario = Scenario(
        KUBERNETES, [*map(build_control_plane, "ab"), *workers], [], [build_workload("Deployment", "web", "60Gi", 3)]
    )
    answer = ask_about(scenario, "--nodes-needed", "--survive", "zone", "--workers-only")
    assert not answer.is_yes
    assert "limits the number of workers beside the control plane in zones a, b" in answer.stderr


def test_control_plane_that_is_down_does_not_limit_its_zone():
    """With its workers, all of zone a is down, so Kubernetes evicts. Zones c and d can have only two workers each."""
    workers = [build_machine(f"{zone}{number}", "100Gi", zone) for zone in "ab" for number in range(2)]
    with Scenario(KUBERNETES, [*map(build_control_plane, "acd"), *workers], [], []).start() as cluster:
        cluster.fault("node/main-a")
        cluster.advance(120)
        manifests = [build_workload("Deployment", "web", "60Gi", 8)]
        answer = ask(cluster, manifests, "--nodes-needed", "--survive", "zone", "--workers-only")
    assert answer.is_yes
    assert answer.status["nodesNeeded"]["total"] == 8


def test_broken_daemon_does_not_hide_that_a_node_helps_other_pods():
    """Each new node places one pod of `web`, and gets one more pod of `agent` that lacks its ConfigMap."""
    agent = build_workload("DaemonSet", "agent", "100Mi")
    get_pod_spec(agent)["containers"][0]["envFrom"] = [{"configMapRef": {"name": "absent"}}]
    manifests = [agent, build_workload("Deployment", "web", "9600Mi", 3)]
    answer = ask_about(Scenario(KUBERNETES, [MACHINE], [], manifests), "--nodes-needed")
    assert answer.status["nodesNeeded"]["total"] == 2


def test_failure_is_a_race_if_small_pods_can_crowd_on_the_nodes_that_the_last_large_one_needs():
    zone_a = [build_node(f"a{number}", "linux", "a") for number in range(12)]
    zone_b = [build_node(f"b{number}", "linux", "b") for number in range(9)]
    sizes = {"large": ("10880Mi", 7), "task": ("4800Mi", 1), "medium": ("3200Mi", 2), "small": ("1600Mi", 2)}
    workloads = [build_workload("Deployment", name, *size) for name, size in sizes.items()]
    answer = ask_about(Scenario({"profile": "kestrel"}, zone_a, [*workloads, *zone_b], []), "--survive", "zone")
    assert answer.judge(holds=True) == "race"


def test_kestrel_ranks_a_former_preemptor_as_its_copy_does():
    assert check_random_question("explain-pending", "kestrel", 9619)[0] in ("yes", "no")


def test_purchase_to_survive_a_node_considers_zones_that_no_pod_selects():
    """Five boards like n1 in zone b are enough. It takes six like n0 in zone a."""
    scenario = generate_scenario(random.Random("nodes-survive kube32 105"), "kube32")
    answer = ask_about(scenario, "--nodes-needed", "--survive", "node")
    assert answer.is_yes
    assert answer.status["nodesNeeded"]["total"] == 5


@pytest.mark.parametrize(("memory", "verdict"), [("3Gi", "race"), ("7Gi", "no")])
def test_preview_names_the_race_between_a_bare_pod_and_the_pod_of_an_earlier_urgent_job(memory, verdict):
    """If the Job's pod comes first, it takes n0, and the bare pod gets n1, which leaves the DaemonSet its room."""
    existing = [build_workload("DaemonSet", "agent", "9Gi")]
    manifests = [
        build_workload("Job", "job", "1Gi", priorityClassName="urgent"),
        build_workload("Pod", "bare", memory),
        build_workload("DaemonSet", "daemon", "4Gi", nodeSelector={HOSTNAME: "n0"}),
    ]
    assert check_apply(Scenario(KUBERNETES, [MACHINE, build_node("n1", "linux")], existing, manifests)) == verdict


@pytest.mark.parametrize(("kind", "is_advised"), [("Deployment", True), ("Pod", False)])
def test_explain_advises_a_node_on_which_a_daemon_preempts_a_pod_that_is_then_pending_as_before(kind, is_advised):
    existing = [
        build_workload("DaemonSet", "agent", "2Gi", priorityClassName="urgent"),
        build_workload("Deployment", "web", "8Gi", 2, priorityClassName="urgent"),
        build_workload(kind, "other", "6Gi"),
    ]
    with Scenario(KUBERNETES, [MACHINE], existing, []).start() as cluster:
        pending = cluster.list("pods", labels="app=web", fields="status.phase=Pending")
        answer = ask(cluster, [], "--explain", pending[0]["metadata"]["name"])
    assert ("board" in list_remedies(answer)) == is_advised


@pytest.mark.slow
def test_purchase_allows_for_a_single_pending_pod_that_takes_the_first_new_node():
    assert check_random_question("fleet-node", "kubernetes", 13015)[0] == "yes"
