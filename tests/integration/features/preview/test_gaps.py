"""Test how the copy of a cluster makes up for what only the real cluster has."""

import pytest

from kube32_sim import Cluster
from tests.integration.features.preview.exports import mounting, owned_by, webhook
from tests.integration.features.preview.helpers import (
    NODES,
    NOW,
    budget,
    machine,
    nodes_of,
    requesting,
    status_of,
    unready_machine,
    web,
)
from tests.support import objects
from tests.support.objects import named_pod

READY = {"type": "Ready", "status": "True"}
EXTERNAL = {"url": "https://injector.example.com"}
SMALL_SIDECAR = requesting("1", name="proxy", restartPolicy="Always")
LARGE_SIDECAR = requesting("2", name="proxy", restartPolicy="Always")
INJECTOR = webhook("inject", kind="Mutating", clientConfig=EXTERNAL)
SWITCHED_OFF = webhook("inject", kind="Mutating", clientConfig=EXTERNAL, objectSelector={"matchLabels": {"mesh": "on"}})


def owned_pod(name, node, kind="Broker", api_version="example.com/v1", conditions=(READY,), **spec):
    pod = owned_by(named_pod(name, nodeName=node, **spec), kind, "web", api_version)
    pod["metadata"] |= {"labels": {"app": "web"}, "creationTimestamp": NOW}
    return {**pod, "status": {"phase": "Running", "conditions": list(conditions)}}


def replicas(template, *nodes, **fields):
    """Build a ReplicaSet with this pod spec, and a running pod on each node that has `fields` in addition."""
    replica_set = {**web(len(nodes), **template), "kind": "ReplicaSet"}
    pods = [owned_pod(f"old-{n}", node, "ReplicaSet", "apps/v1", **(template | fields)) for n, node in enumerate(nodes)]
    return [replica_set, *pods]


def drain(preview_files, *existing):
    return preview_files([*NODES, *existing], [], "--drain", "a")


@pytest.mark.parametrize(
    ("status", "code", "warning"),
    [
        ({}, 0, "assuming 2 replicas"),
        ({"expectedPods": 2}, 0, "replaced by Broker/web"),
        ({"expectedPods": 3}, 1, ""),
        ({"conditions": [{**READY, "reason": "SyncFailed", "message": "no scale"}]}, 1, "allows no eviction: no scale"),
    ],
)
def test_budget_works_without_the_owner_of_its_pods(preview_files, status, code, warning):
    pods = [owned_pod("mq-0", "a"), owned_pod("mq-1", "b")]
    result = drain(preview_files, *pods, {**budget(maxUnavailable=1), "status": status})
    assert result.exit_code == code
    assert warning in result.stderr


def test_replacement_of_a_custom_owner_has_what_the_running_pod_needs(preview_files):
    assert drain(preview_files, owned_pod("mq-0", "a", **mounting(configMap={"name": "not-exported"}))).exit_code == 0


@pytest.mark.parametrize(
    ("deadline", "code", "blocked"), [("2026-03-01T12:00:20Z", 0, 0), ("2026-02-20T00:00:00Z", 1, 1)]
)
def test_pod_that_is_long_overdue_stays_terminating(preview_files, deadline, code, blocked):
    pod = owned_pod("mq-0", "a")
    pod["metadata"] |= {"deletionTimestamp": deadline, "deletionGracePeriodSeconds": 30}
    result = drain(preview_files, pod)
    assert result.exit_code == code
    assert len(status_of(result)["drain"]["blocked"]) == blocked


@pytest.mark.parametrize(
    ("phase", "finalizer", "code", "evicted"),
    [
        ("Running", "batch.kubernetes.io/job-tracking", 0, ["default/task"]),
        ("Succeeded", "example.com/logs", 1, []),
        ("Succeeded", "", 0, ["default/task"]),
    ],
)
def test_drain_waits_for_finalizers_that_no_controller_removes(preview_files, phase, finalizer, code, evicted):
    pod = owned_pod("task", "a", "Job", "batch/v1", restartPolicy="Never")
    pod["metadata"]["finalizers"] = [finalizer] if finalizer else []
    pod["status"]["phase"] = phase
    result = drain(preview_files, pod)
    assert result.exit_code == code
    assert status_of(result)["drain"]["evicted"] == evicted


@pytest.mark.parametrize(("webhooks", "code"), [([INJECTOR], 1), ([], 1), ([SWITCHED_OFF], 0)])
@pytest.mark.parametrize(
    "injected",
    [
        {"initContainers": LARGE_SIDECAR},
        {"containers": requesting("3")},
        {"nodeSelector": {"kubernetes.io/hostname": "a"}},
        {"runtimeClassName": "kata", "overhead": {"cpu": "2"}},
        {"resources": {"requests": {"cpu": "3"}}},
    ],
    ids=["sidecar", "requests", "selector", "runtime class", "pod requests"],
)
def test_replacement_gets_what_a_matching_or_unknown_webhook_added(preview_files, injected, webhooks, code):
    resident = named_pod("resident", nodeName="b", containers=requesting("2"))
    existing = replicas({"containers": requesting("1")}, "a", **injected)
    assert drain(preview_files, *existing, resident, *webhooks).exit_code == code


def test_repeated_injection_is_named(preview_files):
    existing = replicas({}, "a", initContainers=SMALL_SIDECAR)
    result = drain(preview_files, *existing)
    assert "adds the same as to the running pods to the pods of ReplicaSet/web" in result.stderr


def test_new_template_gets_the_sidecar_but_keeps_its_own_requests(preview_files):
    existing = replicas(
        {"containers": requesting("500m")}, "a", initContainers=SMALL_SIDECAR, containers=requesting("100m")
    )
    larger = {**web(3, containers=requesting("2")), "kind": "ReplicaSet"}
    assert nodes_of(status_of(preview_files([*NODES, INJECTOR, *existing], [larger]))) == ["b", None]


def test_replacement_runs_with_an_injected_runtime_class_that_was_not_exported(preview_files):
    assert drain(preview_files, *replicas({}, "a", runtimeClassName="gvisor")).exit_code == 0


def test_replacement_gets_an_injected_toleration(passing_preview):
    nodes = [machine("a"), machine("b", taints=[{"key": "spot", "effect": "NoSchedule"}])]
    existing = replicas({}, "a", tolerations=[{"key": "spot", "operator": "Exists"}])
    assert "admission adds the same" in passing_preview([*nodes, *existing], [], "--drain", "a")


def test_how_many_counts_the_sidecar_of_an_existing_workload(preview_files):
    existing = replicas({"containers": requesting("1")}, "a", initContainers=LARGE_SIDECAR)
    out = preview_files([*NODES, INJECTOR, *existing], existing[:1], "--how-many", output="table").stdout
    assert out.splitlines()[1].split() == ["ReplicaSet/web", "1"]


@pytest.mark.parametrize("ready", ["False", "Unknown"])
def test_handwritten_node_that_is_not_ready_gets_no_pods(preview_files, ready):
    result = preview_files([unready_machine("a", ready), machine("b")], [web(2)])
    assert result.exit_code == 0
    assert nodes_of(status_of(result)) == ["b", "b"]


@pytest.mark.parametrize(("value", "code"), [("True", 0), ("False", 1)])
def test_readiness_gate_is_set_if_it_is_on_a_running_pod(preview_files, value, code):
    gated = {"readinessGates": [{"conditionType": "example.com/registered"}]}
    conditions = (READY, {"type": "example.com/registered", "status": value})
    result = drain(preview_files, *replicas(gated, "a", "a", conditions=conditions), budget(minAvailable=1))
    assert result.exit_code == code
    assert "readiness gate" in result.stderr


@pytest.mark.parametrize(
    ("template", "running", "warning"),
    [
        ({"schedulerName": "volcano"}, {}, "acts as the scheduler volcano"),
        ({"schedulingGates": [{"name": "queue"}]}, {"schedulingGates": []}, "removes the scheduling gates queue"),
        ({}, {"conditions": [{**READY, "status": "False"}]}, "becomes ready, unlike default/old-0"),
        ({"nodeName": "a"}, {}, "would return to the same nodes"),
    ],
)
def test_doubt_about_a_replacement_is_named(preview_files, template, running, warning):
    replica_set = {**web(1, **template), "kind": "ReplicaSet"}
    spec = {name: value for name, value in (template | running).items() if name != "nodeName"}
    assert warning in drain(preview_files, replica_set, owned_pod("old-0", "a", "ReplicaSet", "apps/v1", **spec)).stderr


def test_pods_on_a_node_that_is_not_ready_are_named(passing_preview):
    large = {"containers": requesting("3")}
    err = passing_preview(
        [machine("a"), unready_machine("c"), owned_pod("mq-0", "c", **large)], [named_pod("p", **large)]
    )
    assert "may soon need room on the others: default/mq-0" in err


def test_new_node_runs_the_pod_of_a_daemon_set_that_was_not_exported(preview_files):
    retiring = machine("a", taints=[{"key": "ToBeDeletedByClusterAutoscaler", "effect": "NoSchedule"}])
    agent = owned_pod("agent", "a", "DaemonSet", "apps/v1", containers=requesting("1"))
    app = web(2, containers=requesting("2"))
    needed = status_of(preview_files([retiring, agent], [app], "--nodes-needed"))["nodesNeeded"]
    assert needed["nodes"] == [{"like": "a", "count": 2, "daemonSetPods": 2}]


def test_replacement_does_not_start_without_a_secret_that_was_deleted(run_cli):
    with Cluster(profile="kubernetes", clock="virtual") as cluster:
        cluster.apply(objects.manifest("Secret", "password"))
        cluster.apply(web(2, containers=[objects.container(envFrom=[{"secretRef": {"name": "password"}}])]))
        cluster.advance(5)
        cluster.delete("secret/password")
        result = run_cli("preview", "--server", cluster.url, "--drain", "linux-0", "-o", "json")
    assert result.exit_code == 1
    assert len(status_of(result)["drain"]["stranded"]) == 1
    assert '"password" not found' in result.stderr


def test_new_node_runs_the_pod_of_a_custom_daemon_set(preview_files):
    agent = owned_pod("agent", "a", "DaemonSet", "apps.kruise.io/v1alpha1", containers=requesting("1"))
    result = preview_files([machine("a"), agent], [web(7, containers=requesting("1"))], "--nodes-needed")
    assert status_of(result)["nodesNeeded"]["total"] == 2
    assert "each new node runs a pod like agent" in result.stderr


def test_operator_of_a_blocking_budget_is_named(preview_files):
    blocking = owned_by(budget(minAvailable=1), "Broker", "web")
    (blocked,) = status_of(drain(preview_files, owned_pod("db-1", "a"), blocking))["drain"]["blocked"]
    assert "its controller Broker/web is not simulated" in blocked["message"]


def test_pod_that_was_never_ready_is_not_stranded_by_an_unready_replacement(preview_files):
    gated = {"readinessGates": [{"conditionType": "example.com/never"}]}
    result = drain(preview_files, *replicas(gated, "a", conditions=({**READY, "status": "False"},)))
    assert result.exit_code == 0
    assert status_of(result)["drain"]["stranded"] == []
