"""Write strategies for Job and CronJob."""

from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apps import validation as apps
from kube32_sim.apis.apps.strategy import WorkloadStrategy, get_name_warnings, is_same_generation
from kube32_sim.apis.base_strategies import SpecStrategy
from kube32_sim.apis.batch import validation as batch
from kube32_sim.apis.batch.status_validation import validate_job_status
from kube32_sim.apis.core.pod.defaults import set_pod_template_defaults
from kube32_sim.apis.core.pod.validation.warnings import get_pod_template_warnings


class JobStrategy(WorkloadStrategy):
    """Strategy for Jobs. The UID and name must be set before `prepare_create`, which generates the selector."""

    orphans_by_default = True
    orphan_warning = (
        "child pods are preserved by default when jobs are deleted; set propagationPolicy=Background to remove them or "
        "set propagationPolicy=Orphan to suppress this warning"
    )

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        if spec.get("completions") is None and spec.get("parallelism") is None:
            spec["completions"] = spec["parallelism"] = 1
        spec.setdefault("parallelism", 1)
        unlimited = spec.get("backoffLimitPerIndex") is not None
        spec.setdefault("backoffLimit", 2147483647 if unlimited else 6)
        _set_default_labels(obj)
        spec.setdefault("completionMode", "NonIndexed")
        spec.setdefault("suspend", False)
        spec.setdefault("manualSelector", False)
        _set_failure_policy_defaults(spec)
        unconditional = spec.get("podFailurePolicy") is None
        spec.setdefault("podReplacementPolicy", "TerminatingOrFailed" if unconditional else "Failed")

    def prepare_create(self, obj: JsonObject, context: WriteContext) -> None:
        super().prepare_create(obj, context)
        if not obj["spec"].get("manualSelector"):
            template = obj["spec"]["template"]["metadata"]
            inherited = "labels" in template and obj["metadata"].get("labels") is template["labels"]
            _generate_selector(obj)
            if inherited:
                obj["metadata"]["labels"] = template["labels"]

    def canonicalize(self, obj: JsonObject) -> None:
        _set_default_labels(obj)
        if labels := obj["metadata"].get("labels"):
            obj["metadata"]["labels"] = dict(labels)  # Stop sharing the map with the template.

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return batch.validate_job(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return batch.validate_job_update(obj, old)

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_job_status(obj, old)

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        if is_same_generation(obj, old):
            return []
        return get_name_warnings(obj, old) + _get_job_warnings(obj["spec"], "spec")


def _get_job_warnings(spec: JsonObject, path: str) -> list[str]:
    return batch.get_job_warnings(spec, path) + get_pod_template_warnings(spec["template"], f"{path}.template")


def _set_failure_policy_defaults(spec: JsonObject) -> None:
    for rule in (spec.get("podFailurePolicy") or {}).get("rules") or ():
        for condition in rule.get("onPodConditions") or ():
            if not condition.get("status"):
                condition["status"] = "True"


def _set_default_labels(obj: JsonObject) -> None:
    """Give a Job without labels the labels of its pod template.

    The map is shared rather than copied, which tells `prepare_create` to add the generated labels to the Job too.
    """
    labels = apps.get_template_labels(obj["spec"]["template"])
    if labels and not obj["metadata"].get("labels"):
        obj["metadata"]["labels"] = labels


def _generate_selector(job: JsonObject) -> None:
    """Add the Job's name and UID labels to its pod template, and the UID label to its selector.

    Labels that are already set are not overwritten.
    """
    spec = job["spec"]
    metadata = job["metadata"]
    uid = metadata.get("uid", "")
    name = metadata.get("name", "")
    template = spec["template"]["metadata"]
    generated = {
        batch.LEGACY_NAME_LABEL: name,
        batch.NAME_LABEL: name,
        batch.LEGACY_UID_LABEL: uid,
        batch.UID_LABEL: uid,
    }
    template["labels"] = generated | (template.get("labels") or {})
    selector = spec.setdefault("selector", {})
    selector["matchLabels"] = {batch.UID_LABEL: uid} | (selector.get("matchLabels") or {})


class CronJobStrategy(SpecStrategy):
    """Strategy for CronJobs."""

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        spec.setdefault("concurrencyPolicy", "Allow")
        spec.setdefault("suspend", False)
        spec.setdefault("successfulJobsHistoryLimit", 3)
        spec.setdefault("failedJobsHistoryLimit", 1)
        template = spec.setdefault("jobTemplate", {})
        template.setdefault("metadata", {})
        job = template.setdefault("spec", {})
        set_pod_template_defaults(job.setdefault("template", {}))
        _set_failure_policy_defaults(job)

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return batch.validate_cron_job(obj, None)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return batch.validate_cron_job(obj, old)

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        if context.subresource == "status":
            return []
        warnings = get_name_warnings(obj, old)
        if not is_same_generation(obj, old):
            warnings += _get_job_warnings(obj["spec"]["jobTemplate"]["spec"], "spec.jobTemplate.spec")
        if old is not None and "TZ" in obj["spec"].get("schedule", ""):
            warnings.append(_ZONE_IN_SCHEDULE_MSG)
        return warnings


_ZONE_IN_SCHEDULE_MSG = (
    "cannot use TZ or CRON_TZ in spec.spec.schedule, use timeZone instead, see "
    "https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/ for more details"
)


STRATEGIES: dict[tuple[str, str], Strategy] = {
    ("batch", "Job"): JobStrategy(),
    ("batch", "CronJob"): CronJobStrategy(),
}
