"""Test that the suggestions and causes in an answer lead the user to the right action."""

import pytest

from tests.integration.features.preview.exports import bound_claim, failing, mounting, running, workload
from tests.integration.features.preview.helpers import HOSTNAME, NODES, machine, quota, requesting, status_of
from tests.support.objects import config_map_manifest, named_pod, pod_manifest, sized_pod


@pytest.mark.parametrize(("build", "deleted"), [(running, ["api-0 on a", "api-1 on b"]), (failing, ["api-1 on b"])])
def test_deletion_is_suggested_only_if_scaling_down_can_remove_that_pod(preview_files, build, deleted):
    existing = [*NODES, *build("api", "ab", containers=requesting("3"))]
    status = status_of(preview_files(existing, [named_pod("p", containers=requesting("3"))], "--explain", "p"))
    assert [change["text"] for change in status["changes"] if change["kind"] == "delete"] == [
        f"delete pod default/{pod} (lower its pod-deletion-cost, then scale down Deployment api)" for pod in deleted
    ]


def test_unknown_pod_name_lists_unplaced_pods_first(failing_preview):
    err = failing_preview(NODES, [workload("web", 9, containers=requesting("1"))], "--explain", "web")
    assert "(new pods: default/web-8, default/web-0" in err


def test_uncordoning_is_suggested_before_tolerating_the_cordon(preview_files):
    status = status_of(preview_files([machine("a", unschedulable=True)], [named_pod("p")], "--explain", "p"))
    assert [change["kind"] for change in status["changes"]][:2] == ["uncordon", "toleration"]


@pytest.mark.parametrize(("operator", "is_named"), [("In", True), ("NotIn", False)])
def test_nodes_needed_names_a_local_volume_as_the_cause(failing_preview, operator, is_named):
    terms = [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": operator, "values": ["a"]}]}]
    claim = bound_claim(local={"path": "/data"}, nodeAffinity={"required": {"nodeSelectorTerms": terms}})
    pod = named_pod("p", volumes=mounting()["volumes"], containers=requesting("5"))
    err = failing_preview([*NODES, *claim], [pod], "--nodes-needed")
    assert ("a node-local volume ties these pods to an existing node: default/p" in err) == is_named


def test_admitted_pod_that_waits_is_not_called_rejected(preview_files):
    pod = named_pod("p", containers=requesting("1", envFrom=[{"configMapRef": {"name": "typo"}}]))
    note = status_of(preview_files([*NODES, config_map_manifest()], [pod]))["placements"][0]["note"]
    assert note.startswith("the pod does not start on a: CreateContainerConfigError")


SUGGESTIONS = {
    "tolerate room=lab:NoSchedule": named_pod("p", nodeSelector={"kubernetes.io/hostname": "b"}),
    "remove the scheduling gates": named_pod("p", schedulingGates=[{"name": "queue"}]),
    "remove example.com/gpu": pod_manifest({"resources": {"limits": {"example.com/gpu": "1"}}}),
    "request 1 less cpu in container big": named_pod("p", containers=requesting("2") + requesting("3", name="big")),
    "request 71Mi less memory": sized_pod("p", "1Gi"),  # 1G is 953.7Mi.
}


@pytest.mark.parametrize(("text", "pod"), SUGGESTIONS.items(), ids=SUGGESTIONS)
def test_explain_suggests_the_change_that_removes_the_obstacle(preview_files, text, pod):
    small = machine("a", amounts={"cpu": "4", "memory": "1G", "pods": "10"})
    tainted = machine("b", taints=[{"key": "room", "value": "lab", "effect": "NoSchedule"}])
    # The changed pod must get the quota that the pending one holds.
    changes = status_of(preview_files([small, tainted, quota(pods="1")], [pod], "--explain", "p"))["changes"]
    assert text in [change["text"] for change in changes]


NEAR_CACHE = {"topologyKey": HOSTNAME, "labelSelector": {"matchLabels": {"app": "cache"}}}
ONLY_ON_A = {
    "label": {"nodeSelector": {"rack": "1"}},
    "name": {"nodeSelector": {HOSTNAME: "a"}},
    "neighbor": {"affinity": {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [NEAR_CACHE]}}},
}


@pytest.mark.parametrize("constraint", ONLY_ON_A)
def test_deletion_whose_room_another_pod_takes_does_not_hide_one_on_a_node_that_this_pod_cannot_use(
    preview_files, constraint
):
    nodes = [machine("a", {"rack": "1" if constraint == "label" else "2"}), machine("b", {"rack": "2"})]
    neighbors = [*running("cache", "a"), *running("queue", "b")] if constraint == "neighbor" else []
    existing = [*nodes, *neighbors, *running("api", "ab", containers=requesting("3"))]
    first = named_pod("first", containers=requesting("3"), **ONLY_ON_A[constraint])
    status = status_of(preview_files(existing, [first, named_pod("p", containers=requesting("3"))], "--explain", "p"))
    assert [change["object"] for change in status["changes"] if change["kind"] == "delete"] == ["pod/default/api-1"]
