"""Jobs, their pods and single reconcile steps for the Job controller tests."""

from kube32_controllers.common.job import TRACKING_FINALIZER
from kube32_controllers.upstream.job.pods import INDEX_ANNOTATION
from kube32_controllers.upstream.job.sync import reconcile_job

from kube32_sim.apimachinery.clock.timestamps import format_rfc3339
from kube32_sim.client import JOBS
from kube32_sim.client.runtime.controller import Delete, Patch
from tests.support.workload_objects import NOW, owned_pod, template


def make_job(**spec):
    return {
        "metadata": {"name": "sum", "namespace": "default", "uid": "uid-sum", "resourceVersion": "5", "generation": 1},
        "spec": {
            "completions": 1,
            "parallelism": 1,
            "backoffLimit": 6,
            "completionMode": "NonIndexed",
            "template": template(restartPolicy="Never"),
            **spec,
        },
        "status": {},
    }


def job_pod(job, phase="Running", *, index=None, tracked=True, node="a", **options):
    pod = owned_pod(job, "Job", phase=phase, nodeName=node, **options)
    if tracked:
        pod["metadata"]["finalizers"] = [TRACKING_FINALIZER]
    if index is not None:
        pod["metadata"]["annotations"] = {INDEX_ANNOTATION: str(index)}
    return pod


def merge(target, patch):
    for key, value in patch.items():
        if value is None:
            target.pop(key, None)
        elif isinstance(value, dict):
            merge(target.setdefault(key, {}), value)
        else:
            target[key] = value


def step(job, pods, now=NOW):
    """Reconcile once, apply the patches and deletions to the Job and its pods, and return the result."""
    result = reconcile_job(job, pods, now)
    by_name = {pod["metadata"]["name"]: pod for pod in pods}
    for action in result.actions:
        if isinstance(action, Patch) and action.resource == JOBS:
            merge(job, action.patch)
        elif isinstance(action, Patch):
            merge(by_name[action.name], action.patch)
        elif isinstance(action, Delete):
            by_name[action.name]["metadata"]["deletionTimestamp"] = format_rfc3339(now)
    return result


def conditions(job):
    return {item["type"]: (item["status"], item["reason"]) for item in job["status"].get("conditions", [])}
