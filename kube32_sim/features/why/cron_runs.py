"""Separate a CronJob's present runs from those that a later one has superseded."""

from collections.abc import Sequence

from kube32_sim.apimachinery.group_resources import JOBS
from kube32_sim.apimachinery.meta import find_condition, get_name
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.storage.interface import Store
from kube32_sim.storage.objects import StoredObject


def split_runs(store: Store, cron_job: StoredObject) -> tuple[list[StoredObject], list[StoredObject]]:
    """Return the Jobs that show a CronJob's state, and the older ones. Both lists begin with their latest.

    The first are those that have not ended, and the latest that has. A new run hides no failure until it has ended.
    """
    jobs = [item for item in store.list_by_owner(cron_job.uid) if item.group_resource == JOBS]
    jobs = [job for job in jobs if job.namespace == cron_job.namespace]
    jobs.sort(key=lambda job: (job.get_object()["metadata"]["creationTimestamp"], job.name), reverse=True)
    older = [job for job in jobs if _get_outcome(job.get_object())][1:]
    older_uids = {job.uid for job in older}
    return [job for job in jobs if job.uid not in older_uids], older


def describe_earlier_failures(older: Sequence[StoredObject]) -> list[str]:
    """Return a note about the latest of the older runs that has failed, if any has."""
    failed = next((job for item in older if _get_outcome(job := item.get_object()) == "Failed"), None)
    if failed is None:
        return []
    return [f"an earlier run has failed: Job {get_name(failed)}, created at {failed['metadata']['creationTimestamp']}"]


def _get_outcome(job: JsonObject) -> str:
    return next((name for name in ("Complete", "Failed") if find_condition(job, name).get("status") == "True"), "")
