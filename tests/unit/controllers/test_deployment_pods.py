"""Test which pods the Deployment controller creates and deletes."""

import re

import pytest
from kube32_controllers.daemonset import DaemonSetController
from kube32_controllers.deployment.controller import DeploymentController, reconcile_deployment
from kube32_controllers.job.controller import JobController
from kube32_controllers.util.pod_control import template_hash

from kube32_sim.client import DEPLOYMENTS, NAMESPACES, PODS
from kube32_sim.client.runtime.controller import Create, Delete, Emit, Patch
from tests.support.workload_objects import NOW, FakeLister, deployment_pod, make_deployment, make_pod, settle, template


def actions_of(result, kind):
    return [action for action in result.actions if isinstance(action, kind)]


def deleted(result):
    return [action.name for action in actions_of(result, Delete)]


def messages(result):
    return [(event.reason, event.message) for event in actions_of(result, Emit)]


def pods_of(deployment, count, **options):
    return [deployment_pod(deployment, **options) for _ in range(count)]


def test_missing_pods_are_created_from_the_template_with_a_pod_template_hash_label():
    deployment = make_deployment(2)
    first, second = actions_of(reconcile_deployment(deployment, [], NOW), Create)
    value = template_hash(deployment["spec"]["template"])
    assert first.resource == PODS
    assert first.namespace == "default"
    assert first.obj == {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "generateName": f"web-{value}-",
            "namespace": "default",
            "labels": {"app": "web", "pod-template-hash": value},
            "ownerReferences": [
                {
                    "apiVersion": "apps/v1",
                    "kind": "Deployment",
                    "name": "web",
                    "uid": "uid-web",
                    "controller": True,
                    "blockOwnerDeletion": True,
                }
            ],
        },
        "spec": deployment["spec"]["template"]["spec"],
    }
    assert first.obj["spec"] is not second.obj["spec"]
    assert first.obj["spec"] is not deployment["spec"]["template"]["spec"]


def test_annotations_and_finalizers_of_the_template_reach_the_pod():
    deployment = make_deployment(1)
    deployment["spec"]["template"]["metadata"].update(annotations={"a": "b"}, finalizers=["x.example/y"])
    (create,) = actions_of(reconcile_deployment(deployment, [], NOW), Create)
    assert create.obj["metadata"]["annotations"] == {"a": "b"}
    assert create.obj["metadata"]["finalizers"] == ["x.example/y"]


def test_template_hash_is_deterministic_and_uses_safe_alphabet():
    base, same, other = template(), template(), template("app:2")
    same["spec"] = dict(reversed(same["spec"].items()))
    assert template_hash(base) == template_hash(same) != template_hash(other)
    assert re.fullmatch("[bcdfghjklmnpqrstvwxz2456789]{1,10}", template_hash(base))


def test_first_reconcile_emits_scaling_event():
    assert messages(reconcile_deployment(make_deployment(3), [], NOW)) == [
        ("ScalingReplicaSet", "Scaled up deployment web from 0 to 3")
    ]


def test_replacement_emits_create_event_instead_of_scaling_event():
    deployment = make_deployment(2, settled=True)
    result = reconcile_deployment(deployment, pods_of(deployment, 1, ready=True), NOW)
    (create,) = actions_of(result, Create)
    assert messages(result) == []
    assert (create.succeeded.reason, create.succeeded.message) == ("SuccessfulCreate", "Created pod: {name}")
    assert (create.failed.type, create.failed.reason) == ("Warning", "FailedCreate")


def test_nothing_is_written_when_nothing_changes():
    deployment = make_deployment(1)
    pods = pods_of(deployment, 1, ready=True)
    (report,) = reconcile_deployment(deployment, pods, NOW).actions
    assert (report.name, report.subresource) == ("web", "status")
    deployment["metadata"]["annotations"] = report.patch["metadata"]["annotations"]
    deployment["status"] = report.patch["status"]
    assert reconcile_deployment(deployment, pods, NOW + 5).actions == ()


def test_terminating_and_finished_pods_do_not_count():
    deployment = make_deployment(2, settled=True)
    pods = [
        deployment_pod(deployment, ready=True),
        deployment_pod(deployment, ready=True, deleting=True),
        deployment_pod(deployment, phase="Failed"),
    ]
    result = reconcile_deployment(deployment, pods, NOW)
    assert len(actions_of(result, Create)) == 1
    assert deleted(result) == []


def test_pods_of_another_controller_are_left_alone():
    deployment = make_deployment(0, settled=True)
    other = make_pod({"metadata": {"name": "other", "uid": "uid-other"}}, "Deployment")
    other["metadata"]["ownerReferences"].append(
        {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web", "uid": "uid-web"}
    )
    assert deleted(reconcile_deployment(deployment, [other], NOW)) == []


def test_scale_down_prefers_unready_then_stale_then_newest_pods():
    deployment = make_deployment(4, settled=True)
    pods = [
        deployment_pod(deployment, name="ready-old", ready=True, age=300),
        deployment_pod(deployment, name="ready-new", ready=True, age=100),
        deployment_pod(deployment, "app:0", name="stale-ready", ready=True, age=900),
        deployment_pod(deployment, name="pending-old", age=200),
        deployment_pod(deployment, name="pending-new", age=50),
        deployment_pod(deployment, "app:0", name="stale-pending", age=900),
    ]
    order = ["stale-pending", "pending-new", "pending-old", "stale-ready", "ready-new", "ready-old"]
    for replicas in range(6):
        deployment["spec"]["replicas"] = replicas
        assert deleted(reconcile_deployment(deployment, pods, NOW)) == order[: 6 - replicas]


def test_scale_down_emits_event():
    deployment = make_deployment(1, settled=True)
    deployment["metadata"]["generation"] = 2
    result = reconcile_deployment(deployment, pods_of(deployment, 3, ready=True), NOW)
    assert messages(result) == [("ScalingReplicaSet", "Scaled down deployment web from 3 to 1")]


def test_rollout_replaces_one_stale_pod_per_reconcile():
    deployment = make_deployment(4, image="app:2")
    settle(deployment)
    result = reconcile_deployment(deployment, pods_of(deployment, 4, ready=True), NOW)
    assert len(deleted(result)) == 1
    (create,) = actions_of(result, Create)
    assert create.obj["spec"]["containers"][0]["image"] == "app:2"
    assert messages(result) == [
        ("ScalingReplicaSet", "Scaled down old pods of deployment web from 4 to 3"),
        ("ScalingReplicaSet", "Scaled up new pods of deployment web from 0 to 1"),
    ]


def test_ready_stale_pod_is_kept_to_preserve_availability():
    deployment = make_deployment(4, image="app:2", settled=True)
    pods = [*pods_of(deployment, 3, ready=True), deployment_pod(deployment, "app:2")]
    assert deleted(reconcile_deployment(deployment, pods, NOW)) == []
    pods[-1] = deployment_pod(deployment, "app:2", ready=True)
    assert len(deleted(reconcile_deployment(deployment, pods, NOW))) == 1


def test_unready_stale_pod_is_deleted_first():
    deployment = make_deployment(4, image="app:2", settled=True)
    pods = [*pods_of(deployment, 2, ready=True), *pods_of(deployment, 2)]
    assert deleted(reconcile_deployment(deployment, pods, NOW)) == [pods[2]["metadata"]["name"]]


@pytest.mark.parametrize(
    ("replicas", "max_unavailable", "available", "expect_delete"),
    [
        (8, "25%", 7, True),  # 2 can be unavailable
        (8, "25%", 6, False),
        (7, "25%", 7, True),  # 1.75 is rounded down
        (7, "25%", 6, False),
        (1, "25%", 1, True),  # 0.25 rounds down to 0 and is raised to 1
        (3, 0, 3, True),
        (3, 0, 2, False),
        (5, 3, 3, True),
        (5, 3, 2, False),
        (4, "100%", 1, True),
    ],
)
def test_max_unavailable_is_rounded_down_and_at_least_one(replicas, max_unavailable, available, expect_delete):
    deployment = make_deployment(replicas, image="app:2", settled=True)
    deployment["spec"]["strategy"]["rollingUpdate"]["maxUnavailable"] = max_unavailable
    fresh = [deployment_pod(deployment, "app:2") for _ in range(replicas - available)]
    result = reconcile_deployment(deployment, fresh + pods_of(deployment, available, ready=True), NOW)
    assert bool(deleted(result)) is expect_delete


def test_min_ready_seconds_delays_availability_and_the_rollout():
    deployment = make_deployment(2, image="app:2", settled=True, minReadySeconds=30)
    pods = [deployment_pod(deployment, ready=True), deployment_pod(deployment, "app:2", ready=True, age=10)]
    result = reconcile_deployment(deployment, pods, NOW)
    assert deleted(result) == []
    assert result.requeue_at == NOW + 20
    assert len(deleted(reconcile_deployment(deployment, pods, NOW + 20))) == 1


def test_recreate_waits_for_old_pods_to_terminate():
    deployment = make_deployment(2, image="app:2", settled=True, strategy={"type": "Recreate"})
    pods = pods_of(deployment, 2, ready=True)
    result = reconcile_deployment(deployment, pods, NOW)
    assert deleted(result) == [pod["metadata"]["name"] for pod in pods]
    assert actions_of(result, Create) == []
    terminating = pods_of(deployment, 1, ready=True, deleting=True)
    assert actions_of(reconcile_deployment(deployment, terminating, NOW), Create) == []
    assert len(actions_of(reconcile_deployment(deployment, [], NOW), Create)) == 2


def test_paused_deployment_scales_but_does_not_roll_out():
    deployment = make_deployment(3, image="app:2", paused=True)
    settle(deployment)
    pods = pods_of(deployment, 2, ready=True)
    result = reconcile_deployment(deployment, pods, NOW)
    assert deleted(result) == []
    (create,) = actions_of(result, Create)
    assert create.obj["spec"]["containers"][0]["image"] == "app:1"
    assert create.obj["metadata"]["labels"] == pods[0]["metadata"]["labels"]
    assert not [patch for patch in actions_of(result, Patch) if "metadata" in patch.patch]
    deployment["spec"]["replicas"] = 1
    assert len(deleted(reconcile_deployment(deployment, pods, NOW))) == 1


def test_paused_deployment_backs_off_replacing_failed_pods():
    deployment = make_deployment(1, image="app:2", paused=True)
    settle(deployment)
    failed = [deployment_pod(deployment, phase="Failed", age=0), deployment_pod(deployment, phase="Failed", age=60)]
    result = reconcile_deployment(deployment, failed, NOW)
    assert (deleted(result), actions_of(result, Create), result.requeue_at) == ([], [], NOW + 60)
    (create,) = actions_of(reconcile_deployment(deployment, failed, NOW + 60), Create)
    assert create.obj["metadata"]["labels"] == failed[0]["metadata"]["labels"]


def test_paused_replacement_omits_fields_set_after_creation():
    deployment = make_deployment(2, image="app:2", paused=True)
    settle(deployment)
    acquired = {"nodeName": "n", "priority": 7, "preemptionPolicy": "Never", "ephemeralContainers": [{"name": "d"}]}
    (create,) = actions_of(reconcile_deployment(deployment, [deployment_pod(deployment, **acquired)], NOW), Create)
    assert create.obj["spec"] == {"containers": [{"name": "app", "image": "app:1"}]}


def test_a_deployment_created_paused_has_no_pods():
    assert actions_of(reconcile_deployment(make_deployment(3, paused=True), [], NOW), Create) == []


def test_revision_changes_with_template_but_not_scale():
    deployment = make_deployment(3)
    (first,) = actions_of(reconcile_deployment(deployment, [], NOW), Patch)
    assert first.patch["metadata"]["annotations"]["deployment.kubernetes.io/revision"] == "1"
    deployment["metadata"]["annotations"] = first.patch["metadata"]["annotations"]
    deployment["status"] = first.patch["status"]
    deployment["spec"]["replicas"] = 5
    assert not [
        patch for patch in actions_of(reconcile_deployment(deployment, [], NOW), Patch) if "metadata" in patch.patch
    ]
    deployment["spec"]["template"]["spec"]["containers"][0]["image"] = "app:2"
    (second,) = actions_of(reconcile_deployment(deployment, [], NOW), Patch)
    assert second.patch["metadata"]["annotations"]["deployment.kubernetes.io/revision"] == "2"


def test_new_deployment_ignores_copied_revision_annotation():
    deployment = make_deployment(1, settled=True)
    deployment["metadata"]["annotations"]["deployment.kubernetes.io/revision"] = "7"
    deployment["status"] = {}
    (patch,) = actions_of(reconcile_deployment(deployment, [], NOW), Patch)
    assert patch.patch["metadata"]["annotations"]["deployment.kubernetes.io/revision"] == "1"
    assert patch.patch["metadata"]["uid"] == "uid-web", "the UID guards against a recreated Deployment"


@pytest.mark.parametrize("revision", ["", "x", "²", "-1", "12345678901"])
def test_invalid_revision_annotation_restarts_at_one(revision):
    deployment = make_deployment(1, image="app:2", settled=True)
    deployment["metadata"]["annotations"]["deployment.kubernetes.io/revision"] = revision
    (patch,) = actions_of(reconcile_deployment(deployment, [], NOW), Patch)
    assert patch.patch["metadata"]["annotations"]["deployment.kubernetes.io/revision"] == "1"


def test_failed_pods_are_replaced_with_backoff():
    deployment = make_deployment(1, settled=True)
    failed = [deployment_pod(deployment, phase="Failed", age=0)]
    result = reconcile_deployment(deployment, failed, NOW)
    assert actions_of(result, Create) == []
    assert result.requeue_at == NOW + 1
    assert len(actions_of(reconcile_deployment(deployment, failed, NOW + 1), Create)) == 1
    failed.append(deployment_pod(deployment, phase="Failed", age=60))
    assert reconcile_deployment(deployment, failed, NOW).requeue_at == NOW + 60
    failed.append(deployment_pod(deployment, phase="Failed", age=590))
    assert reconcile_deployment(deployment, failed, NOW).requeue_at == NOW + 300


def test_backoff_does_not_delay_other_replacements():
    deployment = make_deployment(3, settled=True)
    pods = [deployment_pod(deployment, ready=True), deployment_pod(deployment, phase="Failed", age=0)]
    assert len(actions_of(reconcile_deployment(deployment, pods, NOW), Create)) == 1


def test_old_template_and_excess_finished_pods_are_deleted():
    deployment = make_deployment(0, settled=True)
    old = deployment_pod(deployment, "app:0", phase="Failed")
    finished = [deployment_pod(deployment, phase="Failed", age=age) for age in range(100, 112)]
    names = [pod["metadata"]["name"] for pod in (old, *finished[10:])]
    assert deleted(reconcile_deployment(deployment, [*finished, old], NOW)) == names


def test_terminating_deployment_only_updates_status():
    deployment = make_deployment(3, image="app:2", settled=True)
    deployment["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    (patch,) = reconcile_deployment(deployment, [], NOW).actions
    assert list(patch.patch) == ["status"], "the revision must not change"


def test_pods_whose_owner_deployment_is_deleted_are_deleted():
    deployment = make_deployment(2)
    pods = pods_of(deployment, 2)
    lister = FakeLister({PODS: [*pods, deployment_pod(deployment, deleting=True)]})
    controller = DeploymentController()
    keys = set(controller.keys(DEPLOYMENTS, deployment, lister)) | set(controller.keys(PODS, pods[0], lister))
    assert keys == {"default/web/uid-web"}
    result = controller.reconcile("default/web/uid-web", lister, NOW)
    assert deleted(result) == [pod["metadata"]["name"] for pod in pods]


def test_pods_of_recreated_deployment_map_to_orphan_key():
    earlier, later = make_deployment(1), make_deployment(1)
    later["metadata"]["uid"] = "uid-later"
    pod = deployment_pod(earlier)
    lister = FakeLister({PODS: [pod], DEPLOYMENTS: [later]})
    controller = DeploymentController()
    assert list(controller.keys(PODS, pod, lister)) == ["default/web/uid-web"]
    assert list(controller.keys(DEPLOYMENTS, later, lister)) == ["default/web"]


@pytest.mark.parametrize(
    "mismatch", [{"name": "wbe"}, {"kind": "DaemonSet"}, {"uid": "another"}], ids=["name", "kind", "uid"]
)
def test_mismatched_owner_reference_deletes_only_that_pod(mismatch):
    deployment = make_deployment(1, settled=True)
    owned, stray = deployment_pod(deployment, ready=True), deployment_pod(deployment, ready=True)
    stray["metadata"]["ownerReferences"][0].update(mismatch)
    lister = FakeLister({DEPLOYMENTS: [deployment], PODS: [owned, stray]})
    assert deleted(DeploymentController().reconcile("default/web", lister, NOW)) == []
    for controller in (DeploymentController(), DaemonSetController(), JobController()):
        for key in controller.keys(PODS, stray, lister):
            assert deleted(controller.reconcile(key, lister, NOW)) == [stray["metadata"]["name"]]


def test_pod_in_another_namespace_is_treated_as_orphan():
    deployment = make_deployment(1, settled=True)
    owned, stray = deployment_pod(deployment, ready=True), deployment_pod(deployment, ready=True)
    stray["metadata"]["namespace"] = "other"
    lister = FakeLister({DEPLOYMENTS: [deployment], PODS: [owned, stray]})
    assert deleted(DeploymentController().reconcile("default/web", lister, NOW)) == []
    (key,) = DeploymentController().keys(PODS, stray, lister)
    assert deleted(DeploymentController().reconcile(key, lister, NOW)) == [stray["metadata"]["name"]]


def test_only_deployment_pods_map_to_a_key():
    deployment = make_deployment(1)
    lister = FakeLister({DEPLOYMENTS: [deployment]})
    controller = DeploymentController()
    assert list(controller.keys(PODS, deployment_pod(deployment), lister)) == ["default/web"]
    assert list(controller.keys(PODS, make_pod(deployment, "DaemonSet"), lister)) == []
    assert list(controller.keys(PODS, {"metadata": {"name": "lone", "namespace": "default"}}, lister)) == []


def test_deployment_in_terminating_namespace_is_skipped():
    namespace = {"metadata": {"name": "default", "deletionTimestamp": "2026-01-01T00:00:00Z"}}
    lister = FakeLister({DEPLOYMENTS: [make_deployment(1)], NAMESPACES: [namespace]})
    assert DeploymentController().reconcile("default/web", lister, NOW).actions == ()
