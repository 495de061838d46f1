"""Run a Job to its end in a trial. Outside of it, a Job's first pods keep running, and so hold their room."""

from typing import NamedTuple

from kube32_sim.apimachinery.clock.timestamps import parse_time
from kube32_sim.apimachinery.group_resources import JOBS, PODS
from kube32_sim.apimachinery.meta import get_conditions, get_nested
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.durations import format_duration
from kube32_sim.apis.core.pod.state import is_active, list_container_statuses
from kube32_sim.features.preview.cluster_copy.change_log import find_workload, list_workload_pods
from kube32_sim.features.preview.cluster_copy.pod_roles import (
    describe_startup_problem,
    find_running_init_container,
    needs_place,
)
from kube32_sim.features.preview.cluster_copy.restarts import list_pods_in_the_way
from kube32_sim.features.preview.cluster_copy.running import SETTLE_LIMIT, STARTUP_PERIOD, STEP, ClusterCopy
from kube32_sim.features.preview.questions.apply.placements import PlacementReporter
from kube32_sim.features.preview.results import Workload
from kube32_sim.features.preview.warnings import Kind
from kube32_sim.storage.objects import StoredObject

# A Job is followed until this many of its pods have succeeded, and at most for `SETTLE_LIMIT`.
MAX_COMPLETIONS = 100
# A Job without any success after this many attempts per pod counts as failing, even if it may try more often.
_MAX_ATTEMPTS = 16


class JobFailure(NamedTuple):
    """Why a Job would not complete. `is_out_of_retries` means that its pods keep failing."""

    text: str
    is_out_of_retries: bool = False


class _Bound(NamedTuple):
    """The point at which a run was given up."""

    text: str


async def find_job_failure(
    cluster: ClusterCopy, workload: Workload, deadline: int | None, *, failed_request: str | None = None
) -> JobFailure | None:
    """Run a Job with its scripts, its retries and its later pods. Warn if it has not ended within the bounds.

    `deadline` is its `activeDeadlineSeconds`, which the copy has removed so that it keeps running.
    `failed_request` describes a request of its scripts that is known to fail, because the Service does not exist.
    """
    job = cluster.store.get(JOBS, f"{workload.namespace}/{workload.name}")
    if job is None:
        return None
    keys = [pod.key for pod in list_workload_pods(cluster.store, job) if is_active(pod.get_object())]
    # A pod that started again could find its pins taken. The pods then continue from where they are.
    restarted = () if list_pods_in_the_way(cluster, keys) else keys
    async with cluster.trial(watched_pods=restarted, watched_job=workload, misses_services=bool(failed_request)):
        for pod in filter(None, (cluster.store.get(PODS, key) for key in keys if key not in restarted)):
            await cluster.put(PODS, pod.key, pod.copy())  # A write starts its kubelet.
        await _start_deadline(cluster, job.key, deadline)
        ending = await _JobRun(cluster, job, first_pods=len(keys)).follow()
    if isinstance(ending, _Bound):
        cluster.warnings.add(Kind.JOB_UNFINISHED, workload.display_name, bound=ending.text)
        return None
    if ending and failed_request:
        return ending._replace(text=f"{ending.text}; it needs {failed_request}")
    return ending


async def _start_deadline(cluster: ClusterCopy, key: str, deadline: int | None) -> None:
    """Give a Job its deadline back, counted from now. Whether that is enforced is up to its controller."""
    if deadline and (stored := cluster.store.get(JOBS, key)):
        job = stored.copy()
        job["spec"]["activeDeadlineSeconds"] = deadline
        job.setdefault("status", {})["startTime"] = cluster.clock.now_rfc3339()
        await cluster.put(JOBS, key, job)


class _JobRun:
    """The observer of a Job in the trial that watches it."""

    def __init__(self, cluster: ClusterCopy, job: StoredObject, *, first_pods: int) -> None:
        self._cluster = cluster
        self._job = job
        self._first_pods = max(1, first_pods)
        self._start = cluster.clock.now()

    async def follow(self) -> JobFailure | _Bound | None:
        """Let time pass until the Job has ended. Return None if it has completed."""
        cluster = self._cluster
        while True:
            elapsed = cluster.clock.now() - self._start
            await cluster.clock.advance(max(STEP, elapsed // 10))  # A long script needs no close watch.
            current = cluster.store.get_by_uid(self._job.uid) or self._job
            job = current.get_object()
            conditions = {item["type"]: item for item in get_conditions(job) if item["status"] == "True"}
            if "Complete" in conditions:
                return None
            pods = list_workload_pods(cluster.store, current)
            if failure := conditions.get("FailureTarget") or conditions.get("Failed"):
                return _describe_failure(job, failure, pods)
            if unplaced := self._find_unplaced_pod(pods):
                return unplaced
            succeeded = get_nested(job, "status.succeeded") or 0
            failures = self._count_failures(pods)
            is_overdue = elapsed >= SETTLE_LIMIT
            has_tried_enough = failures >= _MAX_ATTEMPTS * self._first_pods
            if failures and not succeeded and (is_overdue or has_tried_enough):
                return JobFailure(f"its pods would keep failing{_describe_last_failure(pods)}", is_out_of_retries=True)
            if is_overdue:
                bound = _Bound(f"the {format_duration(SETTLE_LIMIT)} that the preview has run it")
                return self._find_standstill(pods, succeeded) or bound
            if succeeded >= MAX_COMPLETIONS and succeeded < (job["spec"].get("completions") or 0):
                return _Bound(f"the first {MAX_COMPLETIONS} pods, which the preview has run")

    def _count_failures(self, pods: list[StoredObject]) -> int:
        statuses = (item for pod in pods for item in list_container_statuses(pod.get_object()["status"]))
        restarts: int = sum(item.get("restartCount", 0) for item in statuses)
        return restarts + self._cluster.experiment.failed_pods[self._job.uid]

    def _find_standstill(self, pods: list[StoredObject], succeeded: int) -> JobFailure | None:
        """Return a failure if a Job that has reached the time limit has no pod at work, or only ones that wait."""
        active = [pod.get_object() for pod in pods if is_active(pod.get_object())]
        if not active:
            denial = self._cluster.experiment.log.failed_creates.get(self._job.uid)
            return JobFailure(f"a later pod would not be created: {denial.message}") if denial else None
        if succeeded:
            return None
        overdue = f"would still be running after {format_duration(SETTLE_LIMIT)}"
        names = list(map(find_running_init_container, active))
        if all(names):
            return JobFailure(f'a pod would not start: init container "{names[0]}" {overdue}')
        return JobFailure(f"it {overdue}") if self._cluster.scope.misses_services else None

    def _find_unplaced_pod(self, pods: list[StoredObject]) -> JobFailure | _Bound | None:
        """Return a failure if a later pod has long had no room, and no pod that is meant to finish will make some."""
        active = [pod for pod in pods if is_active(pod.get_object())]
        if not active or not all(needs_place(pod.get_object()) for pod in active):
            return None
        created = max(parse_time(pod.get_object()["metadata"]["creationTimestamp"]) for pod in active)
        if self._cluster.clock.now() < max(created, self._start) + STARTUP_PERIOD:
            return None
        # Pods that were waiting get the room of a finished one. Those of other Jobs stand still in this trial.
        store = self._cluster.store
        for pod in filter(None, map(store.get_by_uid, self._cluster.experiment.log.decisions)):
            is_task = pod.get_object()["spec"].get("restartPolicy", "Always") != "Always"
            if is_task and self._job.uid not in pod.owners:
                rival = find_workload(store, pod.get_object())
                return _Bound(f"it has waited for {rival.display_name}, which would take its room")
        placement = PlacementReporter(self._cluster, {}).describe_existing(active[0])
        return JobFailure(f"a later pod would not run: {placement.note or placement.message}")


def _describe_failure(job: JsonObject, condition: JsonObject, pods: list[StoredObject]) -> JobFailure:
    reason = condition.get("reason")
    if reason == "DeadlineExceeded":
        return JobFailure(
            f"it would not finish within its activeDeadlineSeconds of {job['spec']['activeDeadlineSeconds']}"
        )
    return JobFailure(f"it would fail with {reason}{_describe_last_failure(pods)}", is_out_of_retries=True)


def _describe_last_failure(pods: list[StoredObject]) -> str:
    """Return a clause about the pod that has failed last, which starts with its punctuation, or "" if none has."""
    failed = [pod for pod in pods if pod.get_field_value("status.phase") == "Failed"]
    if not failed:
        return ""
    pod = max(failed, key=lambda pod: pod.revision).get_object()
    codes = (get_nested(item, "state.terminated.exitCode") for item in list_container_statuses(pod["status"]))
    code = next(filter(None, codes), None)
    problem = f"exit code {code}" if code and not pod["status"].get("reason") else describe_startup_problem(pod)
    return f": pod {pod['metadata']['name']} would fail on {pod['spec'].get('nodeName')}: {problem}"
