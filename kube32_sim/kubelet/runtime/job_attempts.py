"""Find a pod's Job, and number the attempts of its containers across the Job's pods."""

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import list_container_statuses
from kube32_sim.client import JOBS, PODS, Client, find_object

_JOB_NAME_LABELS = ("batch.kubernetes.io/job-name", "job-name")


async def find_job(client: Client, pod: JsonObject) -> JsonObject | None:
    """Return the Job that owns a pod, or None if there is none."""
    metadata = pod["metadata"]
    owner = next((owner for owner in metadata.get("ownerReferences") or () if owner.get("kind") == "Job"), None)
    if owner is None:
        return None
    return await find_object(client, JOBS, metadata["namespace"], owner["name"])


async def count_earlier_failures(client: Client, pod: JsonObject) -> int:
    """Return how many pods of a pod's Job had failed when the pod was created, or 0 if it has no Job."""
    job = await find_job(client, pod)
    if job is None:
        return 0
    metadata = pod["metadata"]
    labels = metadata.get("labels") or {}
    selector = next((f"{label}={labels[label]}" for label in _JOB_NAME_LABELS if label in labels), "")
    failed = await client.list(
        PODS, metadata["namespace"], label_selector=selector, field_selector="status.phase=Failed"
    )
    siblings = [other for other in failed.items if _has_owner(other, job["metadata"]["uid"])]
    is_serial = job["spec"].get("parallelism", 1) <= 1
    earlier = sum(_failed_before(sibling, pod, is_serial=is_serial) for sibling in siblings)
    # Failed pods that have been deleted are missing from the list above, but the Job's status still counts them. Add
    # the difference.
    status = job.get("status") or {}
    counted = (status.get("failed") or 0) + len((status.get("uncountedTerminatedPods") or {}).get("failed") or ())
    return earlier + max(0, int(counted) - len(siblings))


def _has_owner(pod: JsonObject, uid: str) -> bool:
    return any(owner["uid"] == uid for owner in pod["metadata"].get("ownerReferences") or ())


def _failed_before(sibling: JsonObject, pod: JsonObject, *, is_serial: bool) -> bool:
    """Return whether `sibling` had failed when `pod` was created. Timestamps have a resolution of one second."""
    created = pod["metadata"]["creationTimestamp"]
    sibling_created = sibling["metadata"]["creationTimestamp"]
    if sibling["metadata"]["uid"] == pod["metadata"]["uid"] or sibling_created > created:
        return False
    if is_serial:
        return True
    containers = list_container_statuses(sibling["status"])
    ends = (
        ((container.get("state") or {}).get("terminated") or {}).get("finishedAt") or "" for container in containers
    )
    return bool(sibling_created < created and max(ends, default="") <= created)
