"""Validate the spec and status of the workload kinds."""

from collections.abc import Mapping
from dataclasses import dataclass

from kube32_sim.apimachinery.errors import FieldError, forbidden_field, invalid_value, not_supported, required
from kube32_sim.apimachinery.meta import omit_fields
from kube32_sim.apimachinery.selectors import compile_label_selector
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apimachinery.validation.meta import validate_template_metadata
from kube32_sim.apis.core.pod.validation.annotations import validate_pod_annotations
from kube32_sim.apis.core.pod.validation.spec import validate_pod_template
from kube32_sim.apis.core.volume.validation import validate_claim
from kube32_sim.apis.validation import (
    format_map,
    format_selector,
    get_int_or_percent_value,
    is_empty_selector,
    validate_format,
    validate_int_or_percent,
    validate_label_selector,
    validate_max_100_percent,
    validate_non_negative,
    validate_optional_enum,
)

SELECTOR_MISMATCH_MSG = "`selector` does not match template `labels`"


def get_template_labels(template: JsonObject) -> Mapping[str, str]:
    return (template.get("metadata") or {}).get("labels") or {}


def validate_template_labels(template: JsonObject, selector: JsonObject | None, path: str) -> list[FieldError]:
    """Require that a well-formed selector matches a pod template's labels. None matches nothing."""
    labels = get_template_labels(template)
    if compile_label_selector(selector).matches(labels):
        return []
    return [invalid_value(f"{path}.metadata.labels", format_map(labels), SELECTOR_MISMATCH_MSG)]


def validate_restart_always(template: JsonObject, path: str, kind: str) -> list[FieldError]:
    """Validate that a pod template has `restartPolicy: Always` and no `activeDeadlineSeconds`."""
    spec = template.get("spec") or {}
    errors = []
    policy = spec.get("restartPolicy", "")
    if policy != "Always":
        errors.append(not_supported(f"{path}.spec.restartPolicy", policy, ("Always",)))
    if spec.get("activeDeadlineSeconds") is not None:
        reason = f"activeDeadlineSeconds in {kind} is not Supported"
        errors.append(forbidden_field(f"{path}.spec.activeDeadlineSeconds", reason))
    return errors


def _validate_selector(spec: JsonObject, kind: str, invalid_message: str) -> tuple[list[FieldError], bool]:
    """Validate `spec.selector` and return `(errors, usable)`.

    `usable` is false only if the selector is malformed. A missing or empty selector is an error, but counts as usable.
    """
    selector = spec.get("selector")
    if selector is None:
        return [required("spec.selector")], True
    syntax_errors = validate_label_selector(selector, "spec.selector")
    errors = list(syntax_errors)
    if is_empty_selector(selector):
        errors.append(
            invalid_value("spec.selector", format_selector(selector), f"empty selector is invalid for {kind}")
        )
    if syntax_errors:
        errors.append(invalid_value("spec.selector", format_selector(selector), invalid_message))
    return errors, not syntax_errors


def _validate_matching_template(spec: JsonObject, kind: str) -> list[FieldError]:
    template = spec["template"]
    path = "spec.template"
    errors = validate_template_labels(template, spec.get("selector"), path)
    return [*errors, *validate_pod_template(template, path), *validate_restart_always(template, path, kind)]


def validate_deployment(spec: JsonObject) -> list[FieldError]:
    errors = validate_non_negative(spec, "spec", "replicas")
    selector_errors, usable = _validate_selector(spec, "deployment", "invalid label selector")
    errors += selector_errors
    if usable:
        errors += _validate_matching_template(spec, "ReplicaSet")
    errors += _validate_deployment_strategy(spec.get("strategy") or {})
    errors += validate_non_negative(spec, "spec", "minReadySeconds", "revisionHistoryLimit", "progressDeadlineSeconds")
    deadline = spec.get("progressDeadlineSeconds")
    if deadline is not None and deadline <= spec.get("minReadySeconds", 0):
        errors.append(invalid_value("spec.progressDeadlineSeconds", deadline, "must be greater than minReadySeconds"))
    return errors


def _validate_deployment_strategy(strategy: JsonObject) -> list[FieldError]:
    kind = strategy.get("type", "")
    rolling = strategy.get("rollingUpdate")
    path = "spec.strategy"
    if kind == "Recreate":
        reason = "may not be specified when strategy `type` is 'Recreate'"
        return [forbidden_field(f"{path}.rollingUpdate", reason)] if rolling is not None else []
    if kind == "RollingUpdate":
        return _validate_rolling_update(rolling or {}, f"{path}.rollingUpdate")
    return [not_supported(path, _format_strategy(strategy), ("Recreate", "RollingUpdate"))]


def _format_strategy(strategy: JsonObject) -> JsonObject:
    """Convert an update strategy to the Go struct that upstream prints in error messages."""
    rolling = strategy.get("rollingUpdate")
    formatted = None
    if rolling is not None:
        formatted = {"MaxUnavailable": rolling.get("maxUnavailable", 0), "MaxSurge": rolling.get("maxSurge", 0)}
    return {"Type": strategy.get("type", ""), "RollingUpdate": formatted}


def _validate_rolling_update(rolling: JsonObject, path: str) -> list[FieldError]:
    unavailable = rolling.get("maxUnavailable", 0)
    surge = rolling.get("maxSurge", 0)
    errors = validate_int_or_percent(unavailable, f"{path}.maxUnavailable")
    errors += validate_int_or_percent(surge, f"{path}.maxSurge")
    if get_int_or_percent_value(unavailable) == 0 and get_int_or_percent_value(surge) == 0:
        errors.append(invalid_value(f"{path}.maxUnavailable", unavailable, "may not be 0 when `maxSurge` is 0"))
    return errors + validate_max_100_percent(unavailable, f"{path}.maxUnavailable")


def validate_replica_set(spec: JsonObject) -> list[FieldError]:
    errors = validate_non_negative(spec, "spec", "replicas", "minReadySeconds")
    selector_errors, usable = _validate_selector(spec, "deployment", "invalid label selector")
    return errors + selector_errors + (_validate_matching_template(spec, "ReplicaSet") if usable else [])


def validate_replication_controller(spec: JsonObject) -> list[FieldError]:
    errors = validate_non_negative(spec, "spec", "minReadySeconds")
    selector = spec.get("selector")
    if not selector:
        errors.append(required("spec.selector"))
    errors += validate_non_negative(spec, "spec", "replicas")
    template = spec.get("template")
    path = "spec.template"
    if template is None:
        return [*errors, required(path)]
    errors += validate_template_labels(template, {"matchLabels": selector}, path)
    errors += validate_pod_template(template, path)
    return errors + validate_restart_always(template, path, "ReplicationController")


def validate_daemon_set(spec: JsonObject) -> list[FieldError]:
    selector = spec.get("selector")
    template = spec["template"]
    path = "spec.template"
    errors = validate_label_selector(selector, "spec.selector") or validate_template_labels(template, selector, path)
    if selector is not None and is_empty_selector(selector):
        reason = "empty selector is invalid for daemonset"
        errors.append(invalid_value("spec.selector", format_selector(selector), reason))
    errors += validate_pod_template(template, path) + validate_restart_always(template, path, "DaemonSet")
    errors += validate_non_negative(spec, "spec", "minReadySeconds")
    errors += _validate_daemon_set_strategy(spec.get("updateStrategy") or {})
    return errors + validate_non_negative(spec, "spec", "revisionHistoryLimit")


def _validate_daemon_set_strategy(strategy: JsonObject) -> list[FieldError]:
    path = "spec.updateStrategy"
    if strategy.get("type") == "OnDelete":
        return []
    if strategy.get("type") != "RollingUpdate":
        formatted = _format_strategy(strategy)
        return [not_supported(path, formatted, ("RollingUpdate", "OnDelete"))]
    path += ".rollingUpdate"
    rolling = strategy["rollingUpdate"]
    unavailable = rolling.get("maxUnavailable", 0)
    surge = rolling.get("maxSurge", 0)
    errors = validate_int_or_percent(unavailable, f"{path}.maxUnavailable")
    errors += validate_int_or_percent(surge, f"{path}.maxSurge")
    errors += validate_max_100_percent(unavailable, f"{path}.maxUnavailable")
    errors += validate_max_100_percent(surge, f"{path}.maxSurge")
    if get_int_or_percent_value(unavailable) and get_int_or_percent_value(surge):
        errors.append(invalid_value(f"{path}.maxSurge", surge, "may not be set when maxUnavailable is non-zero"))
    elif not get_int_or_percent_value(unavailable) and not get_int_or_percent_value(surge):
        errors.append(required(f"{path}.maxUnavailable", "cannot be 0 when maxSurge is 0"))
    return errors


def validate_stateful_set(spec: JsonObject, *, is_create: bool) -> list[FieldError]:
    """Validate a StatefulSet spec. The immutable claim templates and `serviceName` are checked only on create."""
    errors = _validate_stateful_set_policies(spec)
    for index, claim in enumerate(spec.get("volumeClaimTemplates") or () if is_create else ()):
        errors += validate_claim(claim.get("spec") or {}, f"spec.volumeClaimTemplates[{index}].spec")
    errors += validate_non_negative(spec, "spec", "replicas", "minReadySeconds")
    errors += validate_non_negative(spec.get("ordinals") or {}, "spec.ordinals", "start")
    service = spec.get("serviceName", "")
    if is_create and service:
        errors += validate_format(service, names.validate_dns1123_label, "spec.serviceName")
    selector_errors, usable = _validate_selector(spec, "statefulset", "")
    errors += selector_errors
    template = spec["template"]
    path = "spec.template"
    if usable:
        errors += validate_template_labels(template, spec.get("selector"), path)
        errors += validate_pod_template(_with_claim_volumes(spec), path)
        metadata = template.get("metadata") or {}  # Upstream validates it twice, which duplicates its errors.
        errors += validate_template_metadata(metadata, path)
        errors += validate_pod_annotations(metadata.get("annotations") or {}, template["spec"], f"{path}.annotations")
    return errors + validate_restart_always(template, path, "StatefulSet")


def _with_claim_volumes(spec: JsonObject) -> JsonObject:
    """Return a copy of a StatefulSet's pod template with one volume added for each claim template.

    An added volume replaces an existing volume of the same name.
    """
    pod = spec["template"].get("spec") or {}
    claims = dict.fromkeys(
        (claim.get("metadata") or {}).get("name", "") for claim in spec.get("volumeClaimTemplates") or ()
    )
    volumes = [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in claims]
    volumes += [volume for volume in pod.get("volumes") or () if volume.get("name", "") not in claims]
    return {**spec["template"], "spec": {**pod, "volumes": volumes}}


_RETENTION_POLICIES = ("Retain", "Delete")


def _validate_stateful_set_policies(spec: JsonObject) -> list[FieldError]:
    errors: list[FieldError] = []
    management = spec["podManagementPolicy"]
    if management not in ("OrderedReady", "Parallel"):
        reason = "must be 'OrderedReady' or 'Parallel'"
        errors.append(invalid_value("spec.podManagementPolicy", management, reason))
    errors += _validate_stateful_set_strategy(spec.get("updateStrategy") or {})
    for field in ("whenDeleted", "whenScaled"):
        path = "spec.persistentVolumeClaimRetentionPolicy"
        value = spec["persistentVolumeClaimRetentionPolicy"][field]
        errors += validate_optional_enum(value, _RETENTION_POLICIES, f"{path}.{field}")
    return errors


def _validate_stateful_set_strategy(strategy: JsonObject) -> list[FieldError]:
    path = "spec.updateStrategy"
    kind = strategy.get("type", "")
    rolling = strategy.get("rollingUpdate")
    formatted = None
    if rolling is not None:
        formatted = {"Partition": rolling.get("partition", 0), "MaxUnavailable": rolling.get("maxUnavailable")}
    if kind == "OnDelete":
        reason = "only allowed for updateStrategy 'RollingUpdate'"
        return [] if rolling is None else [invalid_value(f"{path}.rollingUpdate", formatted, reason)]
    if kind != "RollingUpdate":
        return [
            invalid_value(path, {"Type": kind, "RollingUpdate": formatted}, "must be 'RollingUpdate' or 'OnDelete'")
        ]
    return validate_non_negative(rolling or {}, f"{path}.rollingUpdate", "partition")


_STATEFUL_SET_MUTABLE = (
    "replicas",
    "ordinals",
    "template",
    "updateStrategy",
    "revisionHistoryLimit",
    "persistentVolumeClaimRetentionPolicy",
    "minReadySeconds",
)


def validate_stateful_set_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Reject changes to the immutable fields of a StatefulSet spec."""
    if omit_fields(new, _STATEFUL_SET_MUTABLE) == omit_fields(old, _STATEFUL_SET_MUTABLE):
        return []
    head = ", ".join(f"'{field}'" for field in _STATEFUL_SET_MUTABLE[:-1])
    reason = f"updates to statefulset spec for fields other than {head} and '{_STATEFUL_SET_MUTABLE[-1]}' are forbidden"
    return [forbidden_field("spec", reason)]


@dataclass(frozen=True, slots=True)
class StatusCounters:
    """The counter fields in the status of one workload kind.

    Attributes:
        fields: All counters, in validation order.
        replica_subsets: Counters that must not exceed `replicas`.
        ready_field: Name of `readyReplicas` in error messages, or "" if the kind has no such field.
    """

    fields: tuple[str, ...]
    replica_subsets: tuple[str, ...] = ()
    ready_field: str = ""


DEPLOYMENT_COUNTERS = StatusCounters(
    (
        "observedGeneration",
        "replicas",
        "updatedReplicas",
        "readyReplicas",
        "availableReplicas",
        "unavailableReplicas",
        "terminatingReplicas",
        "collisionCount",
    ),
    ("updatedReplicas", "readyReplicas", "availableReplicas"),
    "readyReplicas",
)
REPLICA_SET_COUNTERS = StatusCounters(
    (
        "replicas",
        "fullyLabeledReplicas",
        "readyReplicas",
        "availableReplicas",
        "terminatingReplicas",
        "observedGeneration",
    ),
    ("fullyLabeledReplicas", "readyReplicas", "availableReplicas"),
    "readyReplicas",
)
REPLICATION_CONTROLLER_COUNTERS = StatusCounters(
    ("replicas", "fullyLabeledReplicas", "readyReplicas", "availableReplicas", "observedGeneration"),
    ("fullyLabeledReplicas", "readyReplicas", "availableReplicas"),
    "readyReplicas",
)
STATEFUL_SET_COUNTERS = StatusCounters(
    (
        "replicas",
        "readyReplicas",
        "currentReplicas",
        "updatedReplicas",
        "availableReplicas",
        "observedGeneration",
        "collisionCount",
    ),
    ("readyReplicas", "currentReplicas", "updatedReplicas", "availableReplicas"),
    "status.readyReplicas",
)
DAEMON_SET_COUNTERS = StatusCounters(
    (
        "currentNumberScheduled",
        "numberMisscheduled",
        "desiredNumberScheduled",
        "numberReady",
        "observedGeneration",
        "updatedNumberScheduled",
        "numberAvailable",
        "numberUnavailable",
        "collisionCount",
    )
)


def validate_status_counters(status: JsonObject, old_status: JsonObject, counters: StatusCounters) -> list[FieldError]:
    """Validate a workload's status counters, as the status validators in upstream's `pkg/apis/apps` do."""
    errors = validate_non_negative(status, "status", *counters.fields)
    replicas = status.get("replicas", 0)
    available = status.get("availableReplicas", 0)
    errors += [
        invalid_value(f"status.{field}", status.get(field, 0), "cannot be greater than status.replicas")
        for field in counters.replica_subsets
        if status.get(field, 0) > replicas
    ]
    if counters.ready_field and available > status.get("readyReplicas", 0):
        errors.append(
            invalid_value("status.availableReplicas", available, f"cannot be greater than {counters.ready_field}")
        )
    collisions = status.get("collisionCount")
    old_collisions = old_status.get("collisionCount")
    if old_collisions is not None and (collisions is None or collisions < old_collisions):
        errors.append(invalid_value("status.collisionCount", collisions or 0, "cannot be decremented"))
    return errors
