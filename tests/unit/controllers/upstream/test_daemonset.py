"""Test the DaemonSet controller's pod management and status."""

import pytest
from kube32_controllers.common.util.daemons import get_target_node
from kube32_controllers.common.util.pod_control import compute_template_hash
from kube32_controllers.upstream.daemonset.controller import DaemonSetController, NodeBackoff
from kube32_controllers.upstream.daemonset.pods import build_daemon_pod

from kube32_sim.client import DAEMONSETS, NODES
from kube32_sim.client.runtime.controller import Create, Delete, Emit, Patch
from tests.support.workload_objects import (
    NOW,
    FakeLister,
    actions_of,
    make_daemonset,
    make_node,
    owned_pod,
    reconcile_daemonset,
    template,
)


def daemon_pod(node, image="app:1", *, bound=True, name="", **options):
    labels = {"controller-revision-hash": compute_template_hash(template(image))}
    spec = {"affinity": build_daemon_pod(make_daemonset(), node, "")["spec"]["affinity"]} | (
        {"nodeName": node} if bound else {}
    )
    return owned_pod(make_daemonset(), "DaemonSet", labels=labels, name=name or f"web-{node}", **options, **spec)


def nodes(*names):
    return [make_node(name) for name in names]


def created_on(result):
    return [get_target_node(create.obj) for create in actions_of(result, Create)]


def deleted(result):
    return [action.name for action in actions_of(result, Delete)]


def test_default_tolerations_replace_time_limited_ones():
    custom = {"key": "x", "operator": "Exists"}
    short = {
        "key": "node.kubernetes.io/unreachable",
        "operator": "Exists",
        "effect": "NoExecute",
        "tolerationSeconds": 5,
    }
    result = reconcile_daemonset(make_daemonset(tolerations=[custom, short], hostNetwork=True), [], nodes("a"), NOW)
    tolerations = actions_of(result, Create)[0].obj["spec"]["tolerations"]
    assert custom in tolerations
    assert len(tolerations) == 8
    assert all("tolerationSeconds" not in toleration for toleration in tolerations)


def test_only_nodes_matching_selector_get_pods():
    fleet = [make_node("a", labels={"board": "s3"}), make_node("b", labels={"board": "c3"}), make_node("c")]
    result = reconcile_daemonset(make_daemonset(nodeSelector={"board": "s3"}), [], fleet, NOW)
    assert created_on(result) == ["a"]
    assert actions_of(result, Create)[0].obj["spec"]["nodeSelector"]["board"] == "s3"


def test_cordoned_unready_and_unlabeled_nodes_get_pods():
    cordoned, unready, plain = make_node("a"), make_node("b"), make_node("c", hostname=False)
    cordoned["spec"]["unschedulable"] = True
    unready["status"]["conditions"][0]["status"] = "False"
    assert created_on(reconcile_daemonset(make_daemonset(), [], [plain, unready, cordoned], NOW)) == ["a", "b", "c"]


def test_pending_pod_counts_for_its_target_node():
    result = reconcile_daemonset(make_daemonset(), [daemon_pod("a", bound=False)], nodes("a"), NOW)
    assert created_on(result) == []
    assert deleted(result) == []


def test_misscheduled_pods_and_pending_pods_of_deleted_nodes_are_deleted():
    fleet = [make_node("a", labels={"board": "s3"}), make_node("b")]
    pods = [daemon_pod("a"), daemon_pod("b"), daemon_pod("gone"), daemon_pod("also-gone", bound=False)]
    result = reconcile_daemonset(make_daemonset(update="OnDelete", nodeSelector={"board": "s3"}), pods, fleet, NOW)
    assert deleted(result) == ["web-b", "web-also-gone"]
    assert actions_of(result, Delete)[0].success_event.message == "Deleted pod: web-b"


def test_pods_stay_on_unreachable_nodes():
    node = make_node("a")
    node["status"]["conditions"][0]["status"] = "Unknown"
    node["spec"]["taints"] = [{"key": "node.kubernetes.io/unreachable", "effect": "NoExecute"}]
    assert deleted(reconcile_daemonset(make_daemonset(), [daemon_pod("a", ready=True)], [node], NOW)) == []


def test_oldest_duplicate_pod_is_kept():
    pods = [daemon_pod("a", ready=True, age=50), daemon_pod("a", ready=True, age=90), daemon_pod("a", age=99)]
    for number, pod in enumerate(pods):
        pod["metadata"]["name"] = f"pod-{number}"
    assert deleted(reconcile_daemonset(make_daemonset(), pods, nodes("a"), NOW)) == ["pod-1", "pod-0"]


@pytest.mark.parametrize(
    ("on_first_node", "created", "removed"),
    [
        pytest.param([daemon_pod("a", ready=True)], [], ["web-a"], id="outdated"),
        pytest.param([daemon_pod("a", ready=True, deleting=True)], [], [], id="terminating"),
        pytest.param([], ["a"], [], id="gone"),
        pytest.param([daemon_pod("a", "app:2")], [], [], id="starting"),
        pytest.param([daemon_pod("a", "app:2", ready=True)], [], ["web-b"], id="replaced"),
    ],
)
def test_rolling_update_replaces_one_node_at_a_time(on_first_node, created, removed):
    pods = [*on_first_node, daemon_pod("b", ready=True), daemon_pod("c", ready=True)]
    result = reconcile_daemonset(make_daemonset(image="app:2"), pods, nodes(*"abc"), NOW)
    assert created_on(result) == created
    assert deleted(result) == removed


@pytest.mark.parametrize(
    ("on_first_node", "created", "removed"),
    [
        pytest.param([daemon_pod("a", ready=True)], ["a"], [], id="outdated"),
        pytest.param([daemon_pod("a")], ["a", "b"], [], id="unready-pod-needs-no-budget"),
        pytest.param([daemon_pod("a", deleting=True)], ["a", "b"], [], id="terminating"),
        pytest.param([daemon_pod("a", ready=True), daemon_pod("a", "app:2", name="new")], [], [], id="surging"),
        pytest.param([daemon_pod("a"), daemon_pod("a", "app:2", name="new")], [], ["web-a"], id="both-unready"),
    ],
)
def test_surge_is_rounded_up_and_limits_nodes_with_two_pods(on_first_node, created, removed):
    daemonset = make_daemonset(image="app:2", max_unavailable=0)
    daemonset["spec"]["updateStrategy"]["rollingUpdate"]["maxSurge"] = "10%"
    result = reconcile_daemonset(daemonset, [*on_first_node, daemon_pod("b", ready=True)], nodes("a", "b"), NOW)
    assert created_on(result) == created
    assert deleted(result) == removed


def test_not_ready_pods_are_replaced_first():
    pods = [daemon_pod("a", ready=True), daemon_pod("b", ready=True), daemon_pod("c")]
    assert deleted(reconcile_daemonset(make_daemonset(image="app:2"), pods, nodes(*"abc"), NOW)) == ["web-c"]


@pytest.mark.parametrize(("value", "count"), [(2, 2), ("25%", 2), ("10%", 1), (0, 1), ("100%", 5)])
def test_max_unavailable_is_a_number_or_a_percentage_rounded_up(value, count):
    names = "abcde"
    pods = [daemon_pod(name, ready=True) for name in names]
    daemonset = make_daemonset(image="app:2", max_unavailable=value)
    assert len(deleted(reconcile_daemonset(daemonset, pods, nodes(*names), NOW))) == count


def test_min_ready_seconds_delays_rolling_update():
    daemonset = make_daemonset(image="app:2")
    daemonset["spec"]["minReadySeconds"] = 30
    pods = [daemon_pod("a", "app:2", ready=True, age=10), daemon_pod("b", ready=True)]
    result = reconcile_daemonset(daemonset, pods, nodes("a", "b"), NOW)
    assert deleted(result) == []
    assert result.requeue_at == NOW + 20
    assert deleted(reconcile_daemonset(daemonset, pods, nodes("a", "b"), NOW + 20)) == ["web-b"]


def test_on_delete_strategy_does_not_replace_pods():
    daemonset = make_daemonset(image="app:2", update="OnDelete")
    assert deleted(reconcile_daemonset(daemonset, [daemon_pod("a", ready=True)], nodes("a"), NOW)) == []
    result = reconcile_daemonset(daemonset, [], nodes("a"), NOW)
    assert actions_of(result, Create)[0].obj["spec"]["containers"][0]["image"] == "app:2"


def test_failed_pod_is_deleted_after_backoff():
    failed = daemon_pod("a", phase="Failed", age=10)
    backoff = NodeBackoff()
    *earlier, result = (
        reconcile_daemonset(make_daemonset(), [failed], nodes("a"), NOW + n, backoff=backoff) for n in range(4)
    )
    assert [(deleted(item), item.requeue_at) for item in earlier] == [
        (["web-a"], None),
        (["web-a"], None),
        ([], NOW + 3),
    ]
    assert deleted(result) == ["web-a"]
    assert "FailedDaemonPod" in [event.reason for event in actions_of(result, Emit)]


def test_status_reports_pod_counts():
    daemonset = make_daemonset(image="app:2")
    pods = [
        daemon_pod("a", "app:2", ready=True),
        daemon_pod("b", ready=True),
        daemon_pod("c", "app:2"),
        daemon_pod("gone"),
    ]
    (patch,) = actions_of(reconcile_daemonset(daemonset, pods, nodes(*"abcd"), NOW), Patch)
    assert patch.subresource == "status"
    assert patch.patch["status"] == {
        "observedGeneration": 3,
        "desiredNumberScheduled": 4,
        "currentNumberScheduled": 3,
        "numberMisscheduled": 0,
        "numberReady": 2,
        "updatedNumberScheduled": 2,
        "numberAvailable": 2,
        "numberUnavailable": 2,
    }
    daemonset["status"] = patch.patch["status"]
    assert not actions_of(reconcile_daemonset(daemonset, pods, nodes(*"abcd"), NOW), Patch)


def test_pods_on_unmatched_nodes_count_as_misscheduled():
    pods = [daemon_pod("a"), daemon_pod("b", deleting=True), daemon_pod("c", bound=False), daemon_pod("gone")]
    fleet = [make_node("a", labels={"board": "s3"}), *nodes("b", "c", "d")]
    (patch,) = actions_of(reconcile_daemonset(make_daemonset(nodeSelector={"board": "s3"}), pods, fleet, NOW), Patch)
    status = patch.patch["status"]
    assert (status["numberMisscheduled"], status["desiredNumberScheduled"]) == (2, 1)


def test_a_finished_pod_counts_as_scheduled_until_it_is_replaced():
    (patch,) = actions_of(
        reconcile_daemonset(make_daemonset(), [daemon_pod("a", phase="Failed", age=1)], nodes("a"), NOW), Patch
    )
    assert patch.patch["status"]["currentNumberScheduled"] == 1


def test_template_node_name_limits_daemonset_to_that_node():
    daemonset = make_daemonset(nodeName="b")
    result = reconcile_daemonset(daemonset, [], nodes(*"abc"), NOW)
    assert created_on(result) == ["b"]
    assert actions_of(result, Patch)[0].patch["status"]["desiredNumberScheduled"] == 1


def test_only_node_creation_deletion_and_relabeling_enqueue_daemonsets():
    daemonset, node = make_daemonset(), make_node("a")
    objects = {DAEMONSETS: [daemonset], NODES: [node]}
    lister, controller = FakeLister(objects), DaemonSetController()
    assert list(controller.map_to_keys(NODES, node, lister)) == ["default/web"]
    assert list(controller.map_to_keys(NODES, node, lister)) == []
    objects[NODES] = [make_node("a", labels={"board": "s3"})]
    assert list(controller.map_to_keys(NODES, objects[NODES][0], lister)) == ["default/web"]
    removed = objects.pop(NODES)[0]
    assert list(controller.map_to_keys(NODES, removed, lister)) == ["default/web"]


@pytest.mark.parametrize(
    ("effect", "created", "removed"),
    [("PreferNoSchedule", ["b"], []), ("NoSchedule", [], []), ("NoExecute", [], ["web-a"])],
)
def test_untolerated_taints_limit_eligibility(effect, created, removed):
    fleet = [node | {"spec": {"taints": [{"key": "x", "effect": effect}]}} for node in nodes("a", "b")]
    result = reconcile_daemonset(make_daemonset(), [daemon_pod("a")], fleet, NOW)
    assert (created_on(result), deleted(result)) == (created, removed)
    assert created_on(reconcile_daemonset(make_daemonset(tolerations=[{"key": "x"}]), [], fleet, NOW)) == ["a", "b"]


def test_required_node_affinity_limits_eligibility():
    daemonset = make_daemonset(affinity=daemon_pod("b")["spec"]["affinity"])
    assert created_on(reconcile_daemonset(daemonset, [], nodes("a", "b"), NOW)) == ["b"]


def test_creations_on_a_node_are_limited_per_second():
    backoff = NodeBackoff()
    results = [reconcile_daemonset(make_daemonset(), [], nodes("a"), NOW + n // 11, backoff=backoff) for n in range(12)]
    assert [created_on(result) for result in results[9:]] == [["a"], [], ["a"]]
    assert results[10].requeue_at == NOW + 1


@pytest.mark.parametrize(
    ("pods", "reason"),
    [
        ([daemon_pod("a", "app:0", ready=True)], "OldTemplate"),
        ([daemon_pod("a", ready=True), daemon_pod("a")], "TooMany"),
        ([owned_pod(make_daemonset(), "DaemonSet")], "NotWanted"),
        ([daemon_pod("a", phase="Failed")], "Finished"),
    ],
)
def test_daemon_pod_deletions_have_specific_causes(pods, reason):
    (deletion,) = actions_of(reconcile_daemonset(make_daemonset(), pods, nodes("a"), NOW), Delete)
    assert deletion.cause.reason == reason
