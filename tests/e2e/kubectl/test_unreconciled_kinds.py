"""Test the warning that kubectl shows for kinds that have no controller."""

import json

from tests.support.objects import workload

WARNING = (
    "Warning: kube32 before 0.2 does not serve statefulsets.apps, so real boards would reject this request; "
    "use --firmware 0.2 for newer boards, or "
    "use --profile kubernetes to simulate Kubernetes"
)


def apply_stateful_set(kubectl, replicas):
    manifest = {"apiVersion": "apps/v1", "kind": "StatefulSet", **workload("it", replicas=replicas)}
    return kubectl.run("apply", "-f", "-", stdin=json.dumps(manifest))


def test_kubectl_warns_about_missing_controller_only_on_create(kubectl):
    created = apply_stateful_set(kubectl, replicas=2)
    assert created.returncode == 0
    assert created.stdout == "statefulset.apps/it created\n"
    assert created.stderr == f"{WARNING}; kube32-sim stores StatefulSets but runs no controller for them\n"
    updated = apply_stateful_set(kubectl, replicas=3)
    assert updated.returncode == 0
    assert updated.stdout == "statefulset.apps/it configured\n"
    assert updated.stderr == f"{WARNING}\n"
    dry = kubectl.run("create", "cronjob", "it", "--image=i", "--schedule=@daily", "--dry-run=server")
    assert dry.stderr.endswith("; kube32-sim stores CronJobs but runs no controller for them\n")
