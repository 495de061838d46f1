"""Test the Deployment status and conditions that `kubectl rollout status` and `kubectl wait` rely on."""

import pytest
from kube32_controllers.deployment.controller import reconcile_deployment

from kube32_sim.apimachinery.util.clock import rfc3339
from kube32_sim.client.runtime.controller import Patch
from tests.support.workload_objects import NOW, deployment_pod, make_deployment


def step(deployment, pods, now=NOW):
    """Reconcile once and apply the Deployment's patch. Return the status patch, or None if there is none."""
    written = None
    for action in reconcile_deployment(deployment, pods, now).actions:
        if isinstance(action, Patch):
            written = action.patch.get("status", {})
            status = {**deployment["status"], **written}
            deployment["status"] = {key: value for key, value in status.items() if value is not None}
            annotations = action.patch.get("metadata", {}).get("annotations", {})
            deployment["metadata"].setdefault("annotations", {}).update(annotations)
    return written


def conditions(deployment):
    return {item["type"]: (item["status"], item["reason"]) for item in deployment["status"]["conditions"]}


def progressing(deployment):
    return next(item for item in deployment["status"]["conditions"] if item["type"] == "Progressing")


def test_a_new_deployment_reports_nothing_available_yet():
    deployment = make_deployment(3)
    step(deployment, [])
    timestamp = rfc3339(NOW)
    assert deployment["status"] == {
        "observedGeneration": 1,
        "unavailableReplicas": 3,
        "terminatingReplicas": 0,
        "conditions": [
            {
                "lastTransitionTime": timestamp,
                "lastUpdateTime": timestamp,
                "message": "Deployment does not have minimum availability.",
                "reason": "MinimumReplicasUnavailable",
                "status": "False",
                "type": "Available",
            },
            {
                "lastTransitionTime": timestamp,
                "lastUpdateTime": timestamp,
                "message": progressing(deployment)["message"],
                "reason": "NewReplicaSetCreated",
                "status": "True",
                "type": "Progressing",
            },
        ],
    }


def test_progressing_reason_follows_rollout_stages():
    deployment = make_deployment(2)
    step(deployment, [])
    pods = [deployment_pod(deployment), deployment_pod(deployment)]
    step(deployment, pods)
    assert conditions(deployment)["Progressing"] == ("True", "ReplicaSetUpdated")
    pods = [deployment_pod(deployment, ready=True), deployment_pod(deployment, ready=True)]
    step(deployment, pods)
    assert conditions(deployment) == {
        "Available": ("True", "MinimumReplicasAvailable"),
        "Progressing": ("True", "NewReplicaSetAvailable"),
    }
    assert progressing(deployment)["message"] == 'Deployment "web" has successfully progressed.'
    counts = {key: value for key, value in deployment["status"].items() if key != "conditions"}
    assert counts == {
        "observedGeneration": 1,
        "replicas": 2,
        "updatedReplicas": 2,
        "readyReplicas": 2,
        "availableReplicas": 2,
        "terminatingReplicas": 0,
    }
    assert step(deployment, pods, NOW + 100) is None


def test_template_change_resets_updated_replicas():
    deployment = make_deployment(1)
    old = deployment_pod(deployment, ready=True)
    step(deployment, [old])
    deployment["metadata"]["generation"] = 2
    deployment["spec"]["template"]["spec"]["containers"][0]["image"] = "app:2"
    step(deployment, [old], NOW + 50)
    status = deployment["status"]
    assert (status["observedGeneration"], status["replicas"], "updatedReplicas" in status) == (2, 1, False)
    assert progressing(deployment)["reason"] == "NewReplicaSetCreated"
    assert progressing(deployment)["lastUpdateTime"] == rfc3339(NOW + 50)
    assert progressing(deployment)["lastTransitionTime"] == rfc3339(NOW)


def test_stalled_rollout_requeues_and_exceeds_deadline():
    deployment = make_deployment(1, progressDeadlineSeconds=60)
    step(deployment, [])
    pods = [deployment_pod(deployment)]
    step(deployment, pods, NOW + 10)
    assert reconcile_deployment(deployment, pods, NOW + 20).requeue_at == NOW + 71
    assert step(deployment, pods, NOW + 70) is None
    step(deployment, pods, NOW + 71)
    assert conditions(deployment)["Progressing"] == ("False", "ProgressDeadlineExceeded")
    assert progressing(deployment)["message"] == 'Deployment "web" has timed out progressing.'
    assert step(deployment, pods, NOW + 200) is None
    step(deployment, [deployment_pod(deployment, ready=True)], NOW + 300)
    assert conditions(deployment)["Progressing"] == ("True", "NewReplicaSetAvailable")


def test_pod_loss_after_rollout_does_not_change_progressing():
    deployment = make_deployment(1)
    step(deployment, [deployment_pod(deployment, ready=True)])
    step(deployment, [deployment_pod(deployment)], NOW + 10_000)
    assert conditions(deployment) == {
        "Available": ("False", "MinimumReplicasUnavailable"),
        "Progressing": ("True", "NewReplicaSetAvailable"),
    }


def test_pause_and_resume_show_in_progressing():
    deployment = make_deployment(1)
    pods = [deployment_pod(deployment)]
    step(deployment, pods)
    deployment["spec"]["paused"] = True
    step(deployment, pods)
    assert conditions(deployment)["Progressing"] == ("Unknown", "DeploymentPaused")
    deployment["spec"]["paused"] = False
    step(deployment, pods)
    assert conditions(deployment)["Progressing"] == ("Unknown", "DeploymentResumed")
    step(deployment, [deployment_pod(deployment, ready=True)])
    assert conditions(deployment)["Progressing"] == ("True", "NewReplicaSetAvailable")


@pytest.mark.parametrize("deadline", [None, 2**31 - 1])
def test_progressing_is_omitted_without_deadline(deadline):
    deployment = make_deployment(1, progressDeadlineSeconds=deadline)
    step(deployment, [])
    assert list(conditions(deployment)) == ["Available"]


@pytest.mark.parametrize(
    ("replicas", "ready", "rolling", "available"),
    [
        (1, 0, {}, "False"),
        (1, 1, {}, "True"),
        (4, 3, {}, "True"),
        (4, 2, {}, "False"),
        (2, 1, {"maxUnavailable": 1}, "True"),
        (2, 1, {"maxUnavailable": 0, "maxSurge": 1}, "False"),
        (2, 1, {"maxUnavailable": "25%", "maxSurge": 0}, "True"),
        (0, 0, {}, "True"),
    ],
)
def test_available_requires_replicas_minus_max_unavailable(replicas, ready, rolling, available):
    deployment = make_deployment(replicas)
    deployment["spec"]["strategy"]["rollingUpdate"].update(rolling)
    pods = [deployment_pod(deployment, ready=number < ready) for number in range(replicas)]
    step(deployment, pods)
    assert conditions(deployment)["Available"][0] == available


def test_recreate_is_available_only_when_all_pods_are():
    deployment = make_deployment(4, strategy={"type": "Recreate"})
    step(deployment, [deployment_pod(deployment, ready=number < 3) for number in range(4)])
    assert conditions(deployment)["Available"][0] == "False"


def test_terminating_pods_are_counted_separately():
    deployment = make_deployment(1)
    step(deployment, [deployment_pod(deployment, ready=True), deployment_pod(deployment, ready=True, deleting=True)])
    assert deployment["status"]["replicas"] == 1
    assert deployment["status"]["terminatingReplicas"] == 1


def test_zero_counts_are_removed_from_status():
    deployment = make_deployment(1)
    step(deployment, [deployment_pod(deployment, ready=True)])
    deployment["spec"]["replicas"] = 0
    written = step(deployment, [])
    assert written["replicas"] is None
    assert written["availableReplicas"] is None
    assert conditions(deployment)["Available"][0] == "True"


def test_failed_create_adds_replica_failure_condition():
    deployment = make_deployment(2)
    patch = next(item for item in reconcile_deployment(deployment, [], NOW).actions if isinstance(item, Patch))
    existing, failure = (
        patch.failure_patch["status"]["conditions"][:-1],
        patch.failure_patch["status"]["conditions"][-1],
    )
    assert existing == patch.patch["status"]["conditions"]
    assert failure == {
        "type": "ReplicaFailure",
        "status": "True",
        "reason": "FailedCreate",
        "message": "{error}",
        "lastUpdateTime": rfc3339(NOW),
        "lastTransitionTime": rfc3339(NOW),
    }
    deployment["status"] = patch.failure_patch["status"]
    deployment["metadata"]["annotations"] = patch.failure_patch["metadata"]["annotations"]
    second = next(item for item in reconcile_deployment(deployment, [], NOW + 5).actions if isinstance(item, Patch))
    assert second.failure_patch == {}, "an unchanged failure must not be written again"
    assert second.patch == {"status": {"conditions": existing}}
