"""Test the warning that kubectl shows for kinds that have no controller."""

import json

TEMPLATE = {"metadata": {"labels": {"app": "it"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
STATEFUL_SET = {
    "apiVersion": "apps/v1",
    "kind": "StatefulSet",
    "metadata": {"name": "it"},
    "spec": {"serviceName": "it", "replicas": 2, "selector": {"matchLabels": {"app": "it"}}, "template": TEMPLATE},
}
WARNING = (
    "Warning: kube32 does not serve statefulsets.apps, so real boards would reject this request; "
    "use --profile kubernetes to simulate Kubernetes"
)


def test_kubectl_warns_about_missing_controller_only_on_create(kubectl):
    limitation = "kube32-sim stores StatefulSets but runs no controller for them"
    created = kubectl.run("apply", "-f", "-", stdin=json.dumps(STATEFUL_SET))
    assert (created.returncode, created.stdout, created.stderr) == (
        0,
        "statefulset.apps/it created\n",
        f"{WARNING}; {limitation}\n",
    )
    changed = STATEFUL_SET | {"spec": STATEFUL_SET["spec"] | {"replicas": 3}}
    updated = kubectl.run("apply", "-f", "-", stdin=json.dumps(changed))
    assert (updated.returncode, updated.stdout, updated.stderr) == (
        0,
        "statefulset.apps/it configured\n",
        f"{WARNING}\n",
    )
    dry = kubectl.run("create", "cronjob", "it", "--image=i", "--schedule=@daily", "--dry-run=server")
    assert dry.stderr.endswith("; kube32-sim stores CronJobs but runs no controller for them\n")
