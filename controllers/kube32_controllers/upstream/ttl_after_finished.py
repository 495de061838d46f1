"""Delete finished Jobs when their `ttlSecondsAfterFinished` expires.

Follows `pkg/controller/ttlafterfinished` of Kubernetes 1.36.
"""

from collections.abc import Iterable

from kube32_controllers.common.job import COMPONENT, find_finished_condition
from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause, build_cause_ref
from kube32_sim.client import JOBS, Resource
from kube32_sim.client.runtime.controller import Controller, Delete, Lister, ReconcileResult


def reconcile_ttl(job: JsonObject, now: float) -> ReconcileResult:
    """Return the deletion of a Job whose TTL has expired, or a requeue at its expiry."""
    seconds = job["spec"].get("ttlSecondsAfterFinished")
    condition = find_finished_condition(job)
    metadata = job["metadata"]
    if seconds is None or condition is None or "deletionTimestamp" in metadata:
        return ReconcileResult()
    if not condition.get("lastTransitionTime"):
        return ReconcileResult()  # another client set the condition without a time
    due = parse_time(condition["lastTransitionTime"]) + seconds
    if now < due:
        return ReconcileResult(requeue_at=due)
    message = f"the Job has finished, and ttlSecondsAfterFinished ({seconds}) expired"
    cause = Cause(COMPONENT, "TTLAfterFinished", message, build_cause_ref("Job", job))
    deletion = Delete(
        JOBS, metadata["namespace"], metadata["name"], metadata["uid"], propagation="Foreground", cause=cause
    )
    return ReconcileResult((deletion,))


class TTLAfterFinishedController(Controller):
    """Deletes expired Jobs, including those that another controller manages."""

    watches = (JOBS,)

    def map_to_keys(self, resource: Resource, obj: JsonObject, lister: Lister) -> Iterable[str]:
        if "ttlSecondsAfterFinished" in obj["spec"]:
            yield f"{obj['metadata']['namespace']}/{obj['metadata']['name']}"

    def reconcile(self, key: str, lister: Lister, now: float) -> ReconcileResult:
        job = lister.get_by_key(JOBS, key)
        return ReconcileResult() if job is None else reconcile_ttl(job, now)
