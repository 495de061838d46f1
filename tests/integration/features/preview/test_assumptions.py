"""Test that each assumption of a preview gets a warning if it can change the answer, and otherwise none."""

import json

import pytest

from tests.integration.features.preview.exports import (
    LAST_WEEK,
    bound_claim,
    build_object,
    control_plane,
    failing,
    mounting,
    namespace,
    owned_by,
    restarted,
    running,
    shell,
    updated,
    workload,
)
from tests.integration.features.preview.helpers import (
    DRAIN,
    NODES,
    NOW,
    POD_RULE,
    SURVIVE,
    budget,
    machine,
    named,
    nodes_of,
    requesting,
    status_of,
    unready_machine,
)
from tests.support import objects
from tests.support.objects import named_pod

LARGE = {"containers": requesting("3")}
EVICTING_NODE = machine("a", taints=[{"key": "retired", "effect": "NoExecute"}])
GATED = named_pod("later", schedulingGates=[{"name": "queue"}], **LARGE)


def on_tainted_node(key):
    return [machine("c", taints=[{"key": key, "effect": "NoSchedule"}]), *running("later", "c", **LARGE)]


# Pods that may need room later

DOWN_NODE = unready_machine("c")
TOLERANT = {"tolerations": [{"effect": "NoExecute", "operator": "Exists", "tolerationSeconds": 300}]}
JOB_SPEC = {"template": objects.pod_template("task", restartPolicy="Never", **LARGE)}
FUTURE_PODS = {
    "the next run of a CronJob: default/later": [
        build_object("batch/v1", "CronJob", "later", schedule="@daily", jobTemplate={"spec": JOB_SPEC})
    ],
    "the pods of a suspended Job: default/later": [build_object("batch/v1", "Job", "later", suspend=True, **JOB_SPEC)],
    "wait for their turn in a StatefulSet: default/db": [
        machine("c"),
        workload("db", 2, "StatefulSet", **LARGE),
        failing("db", "c", "StatefulSet", **LARGE)[1],
    ],
    "with a long grace period: default/old": [
        updated(
            named_pod("old", nodeName="a", **LARGE),
            "metadata",
            deletionTimestamp="2026-03-01T13:00:00Z",
            deletionGracePeriodSeconds=3600,
        )
    ],
    "not Ready may soon need room on the others: default/later-0": [
        DOWN_NODE,
        *running("later", "c", **TOLERANT, **LARGE),
    ],
    "node was not found may soon need room on the others: default/later-0": running("later", "z", **LARGE),
    "wait for a scheduling gate: default/later": [GATED],
    "wait for another scheduler: default/later": [named_pod("later", schedulerName="volcano", **LARGE)],
    "are being removed: default/later-0": on_tainted_node("ToBeDeletedByClusterAutoscaler"),
    "under pressure may evict: default/later-0": on_tainted_node("node.kubernetes.io/disk-pressure"),
    "wait for a volume: default/later": [named_pod("later", volumes=mounting()["volumes"], **LARGE)],
    "already cordoned: default/later-0": [machine("c", unschedulable=True), *running("later", "c", **LARGE)],
}


@pytest.mark.parametrize(("warning", "existing"), FUTURE_PODS.items(), ids=FUTURE_PODS)
def test_future_pod_is_named_only_if_the_change_takes_its_room(preview_files, warning, existing):
    on_a = {"nodeSelector": {"kubernetes.io/hostname": "a"}}
    result = preview_files([machine("a"), *existing], [named_pod("p", containers=requesting("2"), **on_a)])
    assert result.exit_code == 0
    (text,) = status_of(result)["warnings"]
    assert text.endswith(warning)
    assert "warnings" not in status_of(preview_files([machine("a"), *existing], [named_pod("p", **on_a)]))


@pytest.mark.parametrize("question", [DRAIN, SURVIVE, ("--how-many",), ("--nodes-needed",), ("--explain", "app-0")])
def test_every_question_names_a_future_pod_without_room(passing_preview, question):
    replicas = 1 if question in (DRAIN, SURVIVE) else 2
    err = passing_preview([*NODES, GATED], [workload("app", replicas, **LARGE)], *question)
    assert "scheduling gate: default/later" in err


@pytest.mark.parametrize("phase", ["Succeeded", "Failed"])
def test_finished_pod_of_a_cordoned_node_needs_no_room(preview_files, phase):
    owner, finished = running("done", "c", **LARGE)
    owner["spec"]["replicas"] = 0
    finished["status"] = {"phase": phase}
    existing = [machine("a"), machine("c", unschedulable=True), owner, finished]
    assert "warnings" not in status_of(preview_files(existing, [named_pod("p", **LARGE)]))


def test_future_pod_that_never_had_room_is_not_named(passing_preview):
    assert "Warning" not in passing_preview([machine("a"), *running("app", "a", **LARGE), GATED], [named_pod("p")])


@pytest.mark.parametrize(("priority", "cpu", "is_named"), [(9, "2", True), (9, "1", False), (0, "2", False)])
def test_pod_without_room_is_named_if_it_would_preempt_the_new_pod(passing_preview, priority, cpu, is_named):
    later = running("later", "c", priority=priority, **TOLERANT, **LARGE)
    existing = [machine("a"), DOWN_NODE, *later, *running("low", "a", containers=requesting("2"))]
    err = passing_preview(existing, [named_pod("p", containers=requesting(cpu))])
    assert ("may soon need room" in err) == is_named


def test_future_pod_that_preempts_another_is_not_blamed_on_the_change(passing_preview):
    existing = [machine("a"), *running("first", "z", **LARGE), *running("second", "z", priority=9, **LARGE)]
    assert "Warning" not in passing_preview(existing, [named_pod("p")])


def test_pod_does_not_block_its_own_replacement(passing_preview):
    term = {"topologyKey": "zone", "labelSelector": {"matchLabels": {"app": "later"}}}
    affinity = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
    nodes = [machine("a", {"zone": "1"}), machine("c", {"zone": "1"}, unschedulable=True)]
    existing = [*nodes, *running("later", "c", affinity=affinity, **LARGE)]
    assert "already cordoned" in passing_preview(existing, [named_pod("p", **LARGE)])


def test_future_pods_that_compete_with_each_other_are_not_blamed_on_the_change(passing_preview):
    existing = [machine("a"), DOWN_NODE, *failing("later", "cc", **TOLERANT, **LARGE)]
    assert "Warning" not in passing_preview(existing, [objects.config_map_manifest()])


# The states of existing pods


def test_pod_whose_node_is_missing_is_named_if_its_workload_loses_another_pod(passing_preview):
    assert "node was not found" in passing_preview([*NODES, *running("app", "az")], [], *DRAIN)


def test_pod_whose_node_is_missing_is_named_if_the_count_uses_up_all_room(passing_preview):
    assert "node was not found" in passing_preview([*NODES, *running("app", "z")], [named_pod("p")], "--how-many")


def test_pod_of_a_down_node_is_named_if_its_room_was_not_checked(passing_preview, monkeypatch):
    monkeypatch.setattr("kube32_sim.features.preview.accounting.room.MAX_FUTURE_PODS", 1)
    existing = [*NODES, DOWN_NODE, *running("app", "cc", **TOLERANT)]
    assert "may soon need room on the others: default/app-1" in passing_preview(existing, [named_pod("p")])
    assert "Warning" not in passing_preview(existing, [objects.config_map_manifest()])


def test_pod_that_tolerates_a_new_taint_only_for_a_while_is_named(passing_preview):
    existing = running("app", "a", tolerations=[{"key": "retired", "operator": "Exists", "tolerationSeconds": 3600}])
    assert "NoExecute taint ends: default/app-0" in passing_preview([*NODES, *existing], [EVICTING_NODE])


@pytest.mark.parametrize(
    ("existing", "warning"),
    [
        (running("app", "a"), "these pods would also be replaced: default/app-0"),
        (running("app", "ab", "DaemonSet"), "other pods would be deleted for good: default/app-0"),
        ([named_pod("app", nodeName="a")], "pods without a controller would be deleted for good: default/app"),
    ],
)
def test_pod_that_a_change_evicts_is_named(passing_preview, existing, warning):
    assert warning in passing_preview([*NODES, *existing], [EVICTING_NODE])


@pytest.mark.parametrize(("cpu", "code", "is_warning"), [("2", 1, True), ("1", 0, False)])
@pytest.mark.parametrize(
    ("metadata", "spec", "warning"),
    [
        ({"deletionTimestamp": LAST_WEEK, "deletionGracePeriodSeconds": 30}, {}, "stuck in Terminating"),
        ({}, {"restartPolicy": "Never"}, "although they may finish: default/old"),
    ],
)
def test_pod_that_holds_room_is_a_warning_only_if_room_is_lacking(
    preview_files, metadata, spec, warning, cpu, code, is_warning
):
    old = objects.with_metadata(named_pod("old", nodeName="a", **LARGE, **spec), **metadata)
    result = preview_files([machine("a"), old], [named_pod("p", containers=requesting(cpu))], output="table")
    assert result.exit_code == code
    assert warning in result.stderr
    assert ("Warning" in result.stderr) == is_warning


@pytest.mark.parametrize(("created", "code", "is_assumed", "doubts"), [(LAST_WEEK, 1, False, 1), (NOW, 0, True, 0)])
def test_starting_pod_counts_for_a_budget_only_if_it_is_young(preview_files, created, code, is_assumed, doubts):
    web = failing("web", "ab", reason="ContainerCreating")
    web[2]["metadata"]["creationTimestamp"] = created
    result = preview_files([*NODES, *web, budget(minAvailable=1)], [], *DRAIN)
    assert result.exit_code == code
    assert ("have not started yet become ready: default/web-1" in result.stderr) == is_assumed
    # Only a pod that has been starting for a long time casts doubt on its node.
    err = preview_files([*NODES, *web], [named_pod("p")]).stderr
    assert err.count("Warning") == doubts
    assert err.count("stuck in ContainerCreating on b") == doubts


def test_stuck_pod_starts_if_a_manifest_provides_what_it_waits_for(passing_preview):
    web = failing("web", "a", reason="ContainerCreating", **mounting(configMap={"name": "c"}))
    existing = [*NODES, objects.config_map_manifest("other"), *web]
    assert "keeps pods that are not ready" in passing_preview(existing, web[:1])
    assert "keeps pods that are not ready" not in passing_preview(existing, [objects.config_map_manifest(), web[0]])


@pytest.mark.parametrize("reason", ["ImagePullBackOff", "CrashLoopBackOff"])
def test_failing_pod_is_named_if_its_replacement_has_the_same_image(passing_preview, reason):
    deployment, pod = failing("web", "a", reason=reason)
    existing = [*NODES, deployment, pod]
    warning = "becomes ready, unlike default/web-0"
    assert warning in passing_preview(existing, [], *DRAIN)
    assert warning in passing_preview(existing, [restarted(deployment)])
    assert warning not in passing_preview(existing, [workload("web", containers=[objects.container(image="fixed")])])


def test_explain_says_that_the_real_scheduler_disagrees(preview_files, tmp_path, run_cli):
    condition = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}
    pending = {**named_pod("p"), "status": {"phase": "Pending", "conditions": [condition]}}
    assert "scheduled first: default/p" in preview_files([*NODES, pending], [workload("web", 20)]).stderr
    assert "Note: pending or missing pods" in preview_files([*NODES, pending], [named_pod("q")], output="table").stderr
    result = run_cli("preview", "--nodes", tmp_path / "state.json", "--explain", "p")
    assert result.exit_code == 0
    assert "scheduler found no node for pods that fit in the preview: default/p" in result.stderr


# Operators


def test_change_to_the_workload_of_an_operator_is_named(passing_preview):
    deployment, pod = running("web", "a")
    update = restarted(workload("web"))
    shop = named("example.com/v1", "Shop", "second", spec={"size": 3})
    err = passing_preview([*NODES, owned_by(deployment, "Shop", "main"), pod], [update, shop])
    assert "its controller Shop/main may undo the change" in err
    assert "any pods that it creates are ignored" in err


def test_replacement_by_an_operator_passes_admission(passing_preview):
    pod = owned_by(running("mq", "a")[1], "Broker", "mq")
    restricted = namespace("default", labels={"pod-security.kubernetes.io/enforce": "restricted"})
    assert "may fail" not in passing_preview([*NODES, pod], [], *DRAIN)
    assert "a replacement may fail: default/mq-0" in passing_preview([*NODES, pod, restricted], [], *DRAIN)


# Admission


@pytest.mark.parametrize(
    ("question", "code"),
    [(DRAIN, 1), (SURVIVE, 1), (("--how-many",), 0), (("--nodes-needed",), 0), (("--explain", "web-0"), 0)],
)
def test_every_question_applies_the_node_selector_of_a_namespace(preview_files, question, code):
    team = namespace("default", {"scheduler.alpha.kubernetes.io/node-selector": "pool=team"})
    result = preview_files([machine("a", {"pool": "team"}), machine("b"), team], [workload("web", **LARGE)], *question)
    assert result.exit_code == code
    assert "node-selector of namespace default" in result.stderr
    assert status_of(result).get("capacity", {"rounds": 1})["rounds"] == 1


def test_tolerations_of_a_namespace_are_applied(passing_preview):
    tolerations = json.dumps([{"key": "team", "operator": "Exists"}])
    team = namespace("default", {"scheduler.alpha.kubernetes.io/defaultTolerations": tolerations})
    err = passing_preview([machine("a", taints=[{"key": "team", "effect": "NoSchedule"}]), team], [named_pod("p")])
    assert "PodTolerationRestriction applies" in err


@pytest.mark.parametrize(
    ("plugins", "nodes", "is_off"), [("PodNodeSelector", ["b"], False), ("NodeRestriction", ["a"], True)]
)
def test_flags_of_the_api_server_decide_about_a_plugin(preview_files, plugins, nodes, is_off):
    server = control_plane("c", "kube-apiserver", "--etcd-servers=x", f"--enable-admission-plugins={plugins}")
    team = namespace("default", {"scheduler.alpha.kubernetes.io/node-selector": "kubernetes.io/hostname=b"})
    result = preview_files([*NODES, server, team], [named_pod("p")])
    assert nodes_of(status_of(result)) == nodes
    assert ("is not enabled" in result.stderr) == is_off
    assert "assuming" not in result.stderr


def test_simulator_without_the_plugin_gets_a_warning_about_the_annotation(preview_simulator):
    team = namespace("team", {"scheduler.alpha.kubernetes.io/node-selector": "pool=team"})
    result = preview_simulator([team], [named_pod("p")], "-n", "team")
    assert result.exit_code == 0
    assert "PodNodeSelector is not enabled" in result.stderr


def node_selecting_policy(version):
    """Build a MutatingAdmissionPolicy that makes pods select a node that does not exist, and its binding."""
    expression = '[JSONPatch{op: "add", path: "/spec/nodeSelector", value: {"pool": "none"}}]'
    spec = {
        "matchConstraints": {"resourceRules": [POD_RULE]},
        "reinvocationPolicy": "Never",
        "mutations": [{"patchType": "JSONPatch", "jsonPatch": {"expression": expression}}],
    }
    api_version = f"admissionregistration.k8s.io/{version}"
    binding = named(api_version, "MutatingAdmissionPolicyBinding", "pool", spec={"policyName": "pool"})
    return [named(api_version, "MutatingAdmissionPolicy", "pool", spec=spec), binding]


def test_exported_beta_mutating_admission_policy_is_applied(preview_files):
    assert nodes_of(status_of(preview_files([*NODES, *node_selecting_policy("v1beta1")], [named_pod("p")]))) == [None]


def test_mutating_admission_policy_of_a_simulator_is_applied(preview_simulator):
    result = preview_simulator(node_selecting_policy("v1"), [named_pod("p")])
    assert "didn't match Pod's node affinity/selector" in result.stdout


def api_server(flag):
    return control_plane("a", "kube-apiserver", "--etcd-servers=x", flag)


@pytest.mark.parametrize(
    ("existing", "spec", "warning"),
    [
        (api_server("--enable-admission-plugins=ImagePolicyWebhook"), {}, "ImagePolicyWebhook is not simulated"),
        (control_plane("a", "kube-scheduler", "--config=f"), {}, "kube-scheduler's --config file"),
        (objects.manifest("Secret", "other"), {"imagePullSecrets": [{"name": "key"}]}, "image pull secret default/key"),
    ],
)
def test_doubt_about_a_new_pod_is_named(preview_files, existing, spec, warning):
    result = preview_files([*NODES, existing], [named_pod("p", **spec)])
    assert result.exit_code == 0
    (text,) = status_of(result)["warnings"]
    assert warning in text


def test_pull_secret_that_exists_is_not_named(passing_preview):
    pod = named_pod("p", imagePullSecrets=[{"name": "key"}])
    assert "Warning" not in passing_preview([*NODES, objects.manifest("Secret", "key")], [pod])


@pytest.mark.parametrize(("has_evidence", "exit_code"), [(True, 0), (False, 1)])
def test_extended_resource_toleration_is_inferred_from_a_running_pod(preview_files, has_evidence, exit_code):
    gpu = machine("a", taints=[{"key": "example.com/gpu", "effect": "NoSchedule"}])
    gpu["status"]["allocatable"] |= {"example.com/gpu": "2"}
    spec = {"containers": [objects.container(resources={"limits": {"example.com/gpu": "1"}})]}
    deployment, pod = running("train", "a", **spec)
    if has_evidence:
        pod["spec"]["tolerations"] = [{"key": "example.com/gpu", "operator": "Exists", "effect": "NoSchedule"}]
    result = preview_files([gpu, deployment, pod], [named_pod("p", **spec)])
    assert result.exit_code == exit_code


# Nodes


def test_image_that_is_never_pulled_is_not_named_if_the_node_lists_it(passing_preview):
    other = machine("b")
    other["status"]["images"] = [{"names": ["docker.io/library/local:1"]}]
    web = running("web", "a", containers=[objects.container(image="local:1", imagePullPolicy="Never")])
    assert "Warning" not in passing_preview([machine("a"), other, *web], [], *DRAIN)


@pytest.mark.parametrize(("cpu", "is_named"), [("2", True), ("4", False)])
def test_rollout_that_needs_the_old_pods_node_by_chance_is_named(passing_preview, cpu, is_named):
    spec = mounting()
    spec["containers"][0]["resources"] = {"requests": {"cpu": "100m"}}
    database = running("db", "a", **spec)
    busy = named_pod("busy", nodeName="b", containers=requesting(cpu))
    err = passing_preview([*NODES, busy, *bound_claim(), *database], [restarted(database[0])])
    assert ("a ReadWriteOnce volume cannot be attached" in err) == is_named


# Scripts

ONLY_FIRST = shell('[ "$(hostname)" = db-0 ] || exit 1; sleep infinity')


def test_stateful_set_whose_later_replicas_crash_fails(failing_preview):
    err = failing_preview(NODES, [workload("db", 3, "StatefulSet", containers=ONLY_FIRST)])
    assert "would exit with code 1 and keep restarting (in db-1, db-2)" in err


def test_how_many_names_the_replicas_that_crash(passing_preview):
    stateful = workload("db", 1, "StatefulSet", containers=[{**ONLY_FIRST[0], **requesting("2")[0]}])
    assert "keep restarting (in db-1" in passing_preview([machine("a")], [stateful], "--how-many")


def test_daemon_set_that_crashes_on_one_node_fails(preview_files):
    variable = {"name": "NODE", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}
    containers = shell('[ "$NODE" = a ] || exit 1; sleep infinity', env=[variable])
    assert preview_files(NODES, [workload("agent", kind="DaemonSet", containers=containers)]).exit_code == 1


def test_replicas_whose_scripts_were_not_run_are_named(passing_preview, monkeypatch):
    monkeypatch.setattr("kube32_sim.features.preview.questions.apply.containers.MAX_WATCHED_PODS", 1)
    err = passing_preview(NODES, [workload("db", 2, "StatefulSet", containers=ONLY_FIRST)])
    assert "default/db-1: not checked, because only 1 pods of a workload run their scripts" in err


@pytest.mark.parametrize("question", [DRAIN, SURVIVE])
def test_replacement_whose_script_fails_is_named(passing_preview, question):
    containers = shell('[ "$MODE" = good ] || exit 1; sleep infinity', envFrom=[{"configMapRef": {"name": "c"}}])
    existing = [*NODES, *running("web", "a", containers=containers)]
    warning = "a replacement may fail: Deployment/web"
    assert warning in passing_preview([*existing, objects.config_map_manifest(MODE="bad")], [], *question)
    assert warning not in passing_preview(existing, [], *question)  # The ConfigMap's content is unknown.
