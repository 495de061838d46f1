"""Tell a workload's present failures from those that it has overcome, whose pods and Events may remain."""

from collections.abc import Iterable

from kube32_sim.apimachinery.meta import get_controller_of, get_event_time, get_name, get_nested, is_condition_true
from kube32_sim.apimachinery.output.terminal import format_noun_and_names
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.features.why import cron_runs
from kube32_sim.features.why.journal_index import RESOURCE_BY_KIND
from kube32_sim.features.why.objects import REPLICA_KINDS, WORKLOAD_KINDS
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import StoredObject


class PastFailures:
    """Finds the failed pods and Jobs that their controllers have made up for, at one point in time."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._earlier_runs: dict[str, set[str]] = {}  # the UIDs of Jobs, by the UID of their CronJob

    def includes_pod(self, pod: JsonObject) -> bool:
        """Return whether a pod has failed, and its controller has recovered or is an earlier run of a CronJob."""
        if get_nested(pod, "status.phase") != "Failed" or "deletionTimestamp" in pod["metadata"]:
            return False
        kind, owner = self._find_workload(pod)
        if owner is None:
            return False
        return has_recovered(kind, owner.get_object()) or (kind == "Job" and self.is_earlier_run(owner))

    def is_earlier_run(self, job: StoredObject) -> bool:
        """Return whether a Job has ended, and so has a later one of its CronJob."""
        kind, cron_job = self._find_workload(job.get_object())
        if cron_job is None or kind != "CronJob":
            return False
        if cron_job.uid not in self._earlier_runs:
            _, older = cron_runs.split_runs(self._store, cron_job)
            self._earlier_runs[cron_job.uid] = {run.uid for run in older}
        return job.uid in self._earlier_runs[cron_job.uid]

    def _find_workload(self, obj: JsonObject) -> tuple[str, StoredObject | None]:
        """Return the kind of an object's controller, and the controller if it is a workload that still exists."""
        reference = get_controller_of(obj) or {}
        kind = reference.get("kind", "")
        if kind not in WORKLOAD_KINDS:
            return kind, None
        owner = self._store.get(RESOURCE_BY_KIND[kind], f"{obj['metadata']['namespace']}/{reference['name']}")
        return kind, owner if owner is not None and owner.uid == reference["uid"] else None


def has_recovered(kind: str, workload: JsonObject) -> bool:
    """Return whether a Job is complete, or another workload has all its pods, ready and up to date."""
    if kind == "Job":
        return is_condition_true(workload, "Complete")
    status = workload.get("status") or {}
    if kind == "CronJob" or status.get("observedGeneration", 0) < workload["metadata"].get("generation", 1):
        return False
    if kind == "DaemonSet":
        desired = status.get("desiredNumberScheduled", 0)
        counts = ["numberReady", "updatedNumberScheduled"]
    else:
        desired = workload["spec"].get("replicas", 1)
        counts = ["readyReplicas"] if kind in REPLICA_KINDS else ["readyReplicas", "updatedReplicas"]
    return all(status.get(count, 0) >= desired for count in counts)


def is_past_event(kind: str, obj: JsonObject, event: JsonObject) -> bool:
    """Return whether a workload has recovered since one of its Events. The Events of other kinds are never past."""
    if kind == "CronJob":
        return get_event_time(event) < (get_nested(obj, "status.lastSuccessfulTime") or "")
    return kind in WORKLOAD_KINDS and has_recovered(kind, obj)


def describe_past_pods(pods: Iterable[JsonObject]) -> list[str]:
    """Return a note that names the pods whose failures are past, if there are any."""
    names = sorted(map(get_name, pods))
    return [f"earlier, {format_noun_and_names('pod', names)} failed"] if names else []


def sort_latest_first(pods: Iterable[JsonObject]) -> list[JsonObject]:
    # A Job can retry within the second in which its last pod was created.
    return sorted(
        pods,
        key=lambda pod: (pod["metadata"]["creationTimestamp"], int(pod["metadata"]["resourceVersion"])),
        reverse=True,
    )
