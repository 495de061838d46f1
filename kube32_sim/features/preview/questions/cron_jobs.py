"""Try one run of each new or changed CronJob, in a copy that has settled after the manifests."""

from collections.abc import Container, Iterable
from dataclasses import replace
from typing import NamedTuple

from kube32_controllers.common.job import find_finished_condition

from kube32_sim.apimachinery.group_resources import CRON_JOBS, JOBS, PODS
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client.manifests import Manifest
from kube32_sim.features.preview.accounting.omissions import Omission
from kube32_sim.features.preview.cluster_copy.change_log import list_workload_pods
from kube32_sim.features.preview.cluster_copy.running import ClusterCopy
from kube32_sim.features.preview.questions.apply.application import ApplyOptions
from kube32_sim.features.preview.questions.apply.manifests import check_manifests
from kube32_sim.features.preview.questions.plans.steps import ApplyManifests
from kube32_sim.features.preview.questions.plans.trial import carry_out
from kube32_sim.features.preview.results import Prediction, Workload
from kube32_sim.features.preview.warnings import Kind, PreviewWarning, Warnings
from kube32_sim.storage.objects import StoredObject

# The CronJob has had the server's warnings itself, and a run takes the room of other future pods only for a while.
_IRRELEVANT_WARNINGS = (Kind.SERVER, Kind.NO_ROOM)
# Checking the room of every CronJob in the trial of each would take quadratic time, for warnings that are dropped.
_OPTIONS = ApplyOptions(with_future_jobs=False)


class _Run(NamedTuple):
    """What a preview of a CronJob's Job has found. No `problems` means yes."""

    problems: list[str]
    warnings: list[PreviewWarning]


class CronJobCheck:
    """The check of the CronJobs that manifests add or change. Create it before they are applied."""

    def __init__(self, cluster: ClusterCopy) -> None:
        self._cluster = cluster
        self._earlier_specs = {stored.key: stored.get_object()["spec"] for stored in cluster.store.list(CRON_JOBS)}

    async def complete(self, prediction: Prediction) -> Prediction:
        """Add the results and warnings of the runs to the prediction of the manifests. The copy is not changed.

        Raises:
            PreviewError: A run has more pods than a preview may create, or the scheduler does not support them.
        """
        existing = self._cluster.store.list(CRON_JOBS)
        cron_jobs = [item for item in existing if item.get_object()["spec"] != self._earlier_specs.get(item.key)]
        if not cron_jobs:
            return prediction
        failures = list(prediction.failures)
        checked = {cron_job.key for cron_job in cron_jobs}
        warnings = Warnings(item for item in prediction.warnings if not _estimates_room_for(item, checked))
        passed = []
        for cron_job in cron_jobs:
            workload = Workload(cron_job.namespace, f"CronJob/{cron_job.name}")
            if cron_job.get_object()["spec"].get("suspend"):
                warnings.add(Kind.NO_PODS, workload.display_name, reason="spec.suspend is true")
            elif problems := await self._check(cron_job, warnings):
                failures += problems
            else:
                passed.append(workload)
        return replace(prediction, failures=failures, warnings=list(warnings), passed_runs=passed)

    async def _check(self, cron_job: StoredObject, warnings: Warnings) -> list[str]:
        """Return why a run of a CronJob would fail, and add to `warnings`."""
        name = f"CronJob/{cron_job.name}"
        running = [job for job in self._cluster.store.list(JOBS) if not find_finished_condition(job.get_object())]
        own = [job for job in running if cron_job.uid in job.owners]
        run = await self._try_run(cron_job, without_jobs=own)
        if run.problems and len(running) > len(own):
            run = await self._try_run(cron_job, without_jobs=running)
            if not run.problems:
                warnings.add(Kind.RUN_WAITS_FOR_JOBS, name)
        warnings.extend(run.warnings)
        return [f"a run of {name} would fail: {problem}" for problem in run.problems]

    async def _try_run(self, cron_job: StoredObject, *, without_jobs: Iterable[StoredObject]) -> _Run:
        cluster = self._cluster
        job = self._build_job(cron_job)
        check_manifests([job], len(cluster.state.nodes), cluster.max_pods)
        async with cluster.trial():
            # Remove the objects at once, because the copy never lets a running task stop.
            for other in without_jobs:
                pods = list_workload_pods(cluster.store, other)
                await cluster.store.delete(JOBS, other.key, lambda current: None)
                for pod in pods:
                    await cluster.store.delete(PODS, pod.key, lambda current: None)
            await cluster.settle()
            cluster.experiment.warnings = Warnings()
            outcome = await carry_out(cluster, [ApplyManifests([job])], options=_OPTIONS)
            prediction = await outcome.check_further()
        names = {f"Job/{job.name}": f"CronJob/{cron_job.name}"}
        warnings = [_rename(item, names) for item in prediction.warnings if item.kind not in _IRRELEVANT_WARNINGS]
        return _Run(_list_problems(prediction, job), warnings)

    def _build_job(self, cron_job: StoredObject) -> Manifest:
        name = cron_job.name
        while self._cluster.store.get(JOBS, f"{cron_job.namespace}/{name}") is not None:
            name += "-run"
        template: JsonObject = cron_job.copy()["spec"]["jobTemplate"]
        inherited = template.get("metadata") or {}
        metadata = {"name": name, **{key: inherited.get(key) or {} for key in ("labels", "annotations")}}
        job = {"apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": template["spec"]}
        return Manifest(job, "spec.jobTemplate", cron_job.namespace)


def _list_problems(prediction: Prediction, job: Manifest) -> list[str]:
    """Return why the answer for a Job would be no. The answer shows none of its pods, so give their reasons."""
    workload = Workload(job.namespace, f"Job/{job.name}")
    failing = [item for item in prediction.placements if item.pod.workload == workload and not item.would_run]
    reasons = [item.note or item.message for item in failing[:1]]
    failures = (failure.removeprefix(f"{workload.display_name}: ") for failure in prediction.failures)
    return [*map(str, prediction.rejections), *reasons, *failures]


def _estimates_room_for(warning: PreviewWarning, keys: Container[str]) -> bool:
    is_about_next_run = warning.kind is Kind.NO_ROOM and warning.get_field("pods") == Omission.CRON_JOB.pods
    return is_about_next_run and all(key in keys for key in warning.objects)


def _rename(warning: PreviewWarning, names: dict[str, str]) -> PreviewWarning:
    return warning._replace(
        objects=tuple(names.get(name, name) for name in warning.objects),
        fields=tuple((field, names.get(value, value)) for field, value in warning.fields),
    )
