"""Table columns for workloads, PodDisruptionBudgets and PriorityClasses."""

from collections.abc import Sequence

from kube32_sim.apimachinery.meta import get_controller_of, get_name, is_condition_true
from kube32_sim.apimachinery.tables import Age, Cell, Columns, format_human_duration, to_epoch_seconds
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.pod.state import is_terminating
from kube32_sim.apis.printers.helpers import (
    AGE,
    CONTAINERS,
    IMAGES,
    NAME,
    SELECTOR,
    build_age_cell,
    build_boolean_column,
    build_columns,
    build_integer_column,
    build_string_column,
    format_bool,
    format_containers_and_images,
    format_labels,
    format_selector,
    format_selector_or_none,
    get_int_or_zero,
    get_nested_map,
)

_JOB_CONDITIONS = ("Complete", "Failed", "Suspended", "FailureTarget", "SuccessCriteriaMet")


def _build_deployment_cells(obj: JsonObject) -> Sequence[Cell]:
    spec = get_nested_map(obj, "spec")
    status = get_nested_map(obj, "status")
    return (
        get_name(obj),
        f"{get_int_or_zero(status.get('readyReplicas'))}/{get_int_or_zero(spec.get('replicas'))}",
        get_int_or_zero(status.get("updatedReplicas")),
        get_int_or_zero(status.get("availableReplicas")),
        build_age_cell(obj),
        *format_containers_and_images(get_nested_map(spec, "template")),
        format_selector(spec.get("selector")),
    )


def _build_replica_cells(obj: JsonObject) -> tuple[Cell, ...]:
    spec = get_nested_map(obj, "spec")
    status = get_nested_map(obj, "status")
    return (
        get_name(obj),
        get_int_or_zero(spec.get("replicas")),
        get_int_or_zero(status.get("replicas")),
        get_int_or_zero(status.get("readyReplicas")),
        build_age_cell(obj),
        *format_containers_and_images(get_nested_map(spec, "template")),
    )


def _build_replica_set_cells(obj: JsonObject) -> Sequence[Cell]:
    return *_build_replica_cells(obj), format_selector_or_none(get_nested_map(obj, "spec").get("selector"))


def _build_replication_controller_cells(obj: JsonObject) -> Sequence[Cell]:
    return *_build_replica_cells(obj), format_labels(get_nested_map(obj, "spec").get("selector"))


def _build_stateful_set_cells(obj: JsonObject) -> Sequence[Cell]:
    spec = get_nested_map(obj, "spec")
    ready = get_int_or_zero(get_nested_map(obj, "status").get("readyReplicas"))
    return (
        get_name(obj),
        f"{ready}/{get_int_or_zero(spec.get('replicas'))}",
        build_age_cell(obj),
        *format_containers_and_images(get_nested_map(spec, "template")),
    )


def _build_daemon_set_cells(obj: JsonObject) -> Sequence[Cell]:
    spec = get_nested_map(obj, "spec")
    status = get_nested_map(obj, "status")
    return (
        get_name(obj),
        get_int_or_zero(status.get("desiredNumberScheduled")),
        get_int_or_zero(status.get("currentNumberScheduled")),
        get_int_or_zero(status.get("numberReady")),
        get_int_or_zero(status.get("updatedNumberScheduled")),
        get_int_or_zero(status.get("numberAvailable")),
        format_labels(get_nested_map(spec, "template", "spec").get("nodeSelector")),
        build_age_cell(obj),
        *format_containers_and_images(get_nested_map(spec, "template")),
        format_selector_or_none(spec.get("selector")),
    )


def _format_job_status(obj: JsonObject) -> str:
    active = {kind for kind in _JOB_CONDITIONS if is_condition_true(obj, kind)}
    if is_terminating(obj) and not active & {"Complete", "Failed"}:
        return "Terminating"
    return next((kind for kind in _JOB_CONDITIONS if kind in active), "Running")


def _format_completions(spec: JsonObject, status: JsonObject) -> str:
    succeeded = get_int_or_zero(status.get("succeeded"))
    desired = spec.get("completions")
    if desired is not None:
        return f"{succeeded}/{desired}"
    parallelism = get_int_or_zero(spec.get("parallelism"))
    return f"{succeeded}/1 of {parallelism}" if parallelism > 1 else f"{succeeded}/1"


def _format_duration(status: JsonObject) -> Cell:
    started = status.get("startTime")
    completed = status.get("completionTime")
    if not started:
        return ""
    if not completed:
        return Age(started)
    start = to_epoch_seconds(started)
    end = to_epoch_seconds(completed)
    return "<unknown>" if start is None or end is None else format_human_duration(end - start)


def _build_job_cells(obj: JsonObject) -> Sequence[Cell]:
    spec = get_nested_map(obj, "spec")
    status = get_nested_map(obj, "status")
    return (
        get_name(obj),
        _format_job_status(obj),
        _format_completions(spec, status),
        _format_duration(status),
        build_age_cell(obj),
        *format_containers_and_images(get_nested_map(spec, "template")),
        format_selector_or_none(spec.get("selector")),
    )


def _build_cron_job_cells(obj: JsonObject) -> Sequence[Cell]:
    spec = get_nested_map(obj, "spec")
    status = get_nested_map(obj, "status")
    job = get_nested_map(spec, "jobTemplate", "spec")
    last = status.get("lastScheduleTime")
    return (
        get_name(obj),
        spec.get("schedule", ""),
        spec.get("timeZone", "<none>"),
        format_bool(spec.get("suspend")),
        len(status.get("active") or ()),
        Age(last) if last else "<none>",
        build_age_cell(obj),
        *format_containers_and_images(get_nested_map(job, "template")),
        format_selector_or_none(job.get("selector")),
    )


def _build_controller_revision_cells(obj: JsonObject) -> Sequence[Cell]:
    owner = get_controller_of(obj)
    return (
        get_name(obj),
        _format_owner(owner) if owner else "<none>",
        get_int_or_zero(obj.get("revision")),
        build_age_cell(obj),
    )


def _format_owner(owner: JsonObject) -> str:
    """Format an owner reference as `daemonset.apps/name`."""
    group = owner.get("apiVersion", "").rpartition("/")[0]
    kind = owner.get("kind", "").lower()
    return f"{kind}.{group}/{owner.get('name', '')}" if group else f"{kind}/{owner.get('name', '')}"


def _build_disruption_budget_cells(obj: JsonObject) -> Sequence[Cell]:
    spec = get_nested_map(obj, "spec")
    return (
        get_name(obj),
        str(spec.get("minAvailable", "N/A")),
        str(spec.get("maxUnavailable", "N/A")),
        get_int_or_zero(get_nested_map(obj, "status").get("disruptionsAllowed")),
        build_age_cell(obj),
    )


def _build_priority_class_cells(obj: JsonObject) -> Sequence[Cell]:
    preemption = obj.get("preemptionPolicy", "")
    return (
        get_name(obj),
        get_int_or_zero(obj.get("value")),
        bool(obj.get("globalDefault")),
        build_age_cell(obj),
        preemption,
    )


_REPLICA_COLUMNS = build_columns(
    _build_replica_set_cells,
    NAME,
    build_integer_column("Desired", "Desired number of pods."),
    build_integer_column("Current", "Current number of pods."),
    build_integer_column("Ready", "Number of ready pods."),
    AGE,
    CONTAINERS,
    IMAGES,
    SELECTOR,
)

COLUMNS = {
    ("apps", "Deployment"): build_columns(
        _build_deployment_cells,
        NAME,
        build_string_column("Ready", "Ready pods out of the desired number."),
        build_string_column("Up-to-date", "Number of pods that use the current template."),
        build_string_column("Available", "Number of pods that have been ready for at least minReadySeconds."),
        AGE,
        CONTAINERS,
        IMAGES,
        SELECTOR,
    ),
    ("apps", "ReplicaSet"): _REPLICA_COLUMNS,
    ("", "ReplicationController"): Columns(_REPLICA_COLUMNS.definitions, _build_replication_controller_cells),
    ("apps", "StatefulSet"): build_columns(
        _build_stateful_set_cells,
        NAME,
        build_string_column("Ready", "Ready pods out of the desired number."),
        AGE,
        CONTAINERS,
        IMAGES,
    ),
    ("apps", "DaemonSet"): build_columns(
        _build_daemon_set_cells,
        NAME,
        build_integer_column("Desired", "Number of nodes that should run the pod."),
        build_integer_column("Current", "Number of eligible nodes that run the pod."),
        build_integer_column("Ready", "Number of nodes with a ready pod."),
        build_integer_column("Up-to-date", "Number of nodes whose pod uses the current template."),
        build_integer_column("Available", "Number of nodes with an available pod."),
        build_string_column("Node Selector", "Labels of the nodes that should run the pod."),
        AGE,
        CONTAINERS,
        IMAGES,
        SELECTOR,
    ),
    ("apps", "ControllerRevision"): build_columns(
        _build_controller_revision_cells,
        NAME,
        build_string_column("Controller", "The controller that owns the revision."),
        build_string_column("Revision", "The revision number."),
        AGE,
    ),
    ("batch", "Job"): build_columns(
        _build_job_cells,
        NAME,
        build_string_column("Status", "Status of the job."),
        build_string_column("Completions", "Succeeded pods out of the desired number."),
        build_string_column("Duration", "How long the job took, or has been running."),
        AGE,
        CONTAINERS,
        IMAGES,
        SELECTOR,
    ),
    ("batch", "CronJob"): build_columns(
        _build_cron_job_cells,
        NAME,
        build_string_column("Schedule", "When jobs start, in cron format."),
        build_string_column("Timezone", "The time zone of the schedule."),
        build_boolean_column("Suspend", "Whether the creation of new jobs is suspended."),
        build_integer_column("Active", "The number of jobs that are running."),
        build_string_column("Last Schedule", "Time since the last job was scheduled."),
        AGE,
        CONTAINERS,
        IMAGES,
        SELECTOR,
    ),
    ("policy", "PodDisruptionBudget"): build_columns(
        _build_disruption_budget_cells,
        NAME,
        build_string_column("Min Available", "The number of pods that must stay available."),
        build_string_column("Max Unavailable", "The number of pods that may be unavailable."),
        build_integer_column("Allowed Disruptions", "The number of pods that may be evicted now."),
        AGE,
    ),
    ("scheduling.k8s.io", "PriorityClass"): build_columns(
        _build_priority_class_cells,
        NAME,
        build_integer_column("Value", "The priority of pods in this class."),
        build_boolean_column("Global-Default", "Whether this is the default class for pods."),
        AGE,
        build_string_column("PreemptionPolicy", "Whether pods in this class can preempt other pods."),
    ),
}
