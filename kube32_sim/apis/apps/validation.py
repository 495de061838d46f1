"""Validate the spec and status of the workload kinds."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from kube32_sim.apimachinery.errors import FieldError, forbidden_field, invalid_value, not_supported, required
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apis.core.pod.validation.spec import validate_pod_template
from kube32_sim.apis.core.volume.validation import validate_claim
from kube32_sim.apis.validation import (
    format_map,
    format_selector,
    int_or_percent_value,
    is_empty_selector,
    selector_matches,
    validate_int_or_percent,
    validate_label_selector,
    validate_max_100_percent,
    validate_non_negative,
)

SELECTOR_MISMATCH_MSG = "`selector` does not match template `labels`"


def template_labels(template: JsonObject) -> Mapping[str, str]:
    return (template.get("metadata") or {}).get("labels") or {}


def selector_mismatch(template: JsonObject, path: str) -> FieldError:
    return invalid_value(f"{path}.metadata.labels", format_map(template_labels(template)), SELECTOR_MISMATCH_MSG)


def validate_restart_always(template: JsonObject, path: str, kind: str) -> list[FieldError]:
    """Pods that a controller keeps running restart always and have no deadline."""
    spec = template.get("spec") or {}
    found = []
    policy = spec.get("restartPolicy", "")
    if policy != "Always":
        found.append(not_supported(f"{path}.spec.restartPolicy", policy, ("Always",)))
    if spec.get("activeDeadlineSeconds") is not None:
        reason = f"activeDeadlineSeconds in {kind} is not Supported"
        found.append(forbidden_field(f"{path}.spec.activeDeadlineSeconds", reason))
    return found


def _validate_selector_and_template(spec: JsonObject, empty: str, unusable: str) -> tuple[list[FieldError], bool]:
    """Failures of a required selector, and whether it can be compared to labels.

    empty: the kind that messages name; unusable: the message for a selector with failures.
    """
    selector = spec.get("selector")
    if selector is None:
        return [required("spec.selector")], True
    broken = validate_label_selector(selector, "spec.selector")
    found = list(broken)
    if is_empty_selector(selector):
        found.append(
            invalid_value("spec.selector", format_selector(selector), f"empty selector is invalid for {empty}")
        )
    if broken:
        found.append(invalid_value("spec.selector", format_selector(selector), unusable))
    return found, not broken


def _validate_matching_template(spec: JsonObject, kind: str) -> list[FieldError]:
    template, path, selector = spec["template"], "spec.template", spec.get("selector")
    found = []
    if (selector is None or not is_empty_selector(selector)) and not selector_matches(
        selector, template_labels(template)
    ):
        found.append(selector_mismatch(template, path))
    return [*found, *validate_pod_template(template, path), *validate_restart_always(template, path, kind)]


def validate_deployment(spec: JsonObject) -> list[FieldError]:
    found = validate_non_negative(spec, "spec", "replicas")
    selector, usable = _validate_selector_and_template(spec, "deployment", "invalid label selector")
    found += selector
    if usable:
        found += _validate_matching_template(spec, "ReplicaSet")
    found += _validate_deployment_strategy(spec.get("strategy") or {})
    found += validate_non_negative(spec, "spec", "minReadySeconds", "revisionHistoryLimit", "progressDeadlineSeconds")
    deadline = spec.get("progressDeadlineSeconds")
    if deadline is not None and deadline <= spec.get("minReadySeconds", 0):
        found.append(invalid_value("spec.progressDeadlineSeconds", deadline, "must be greater than minReadySeconds"))
    return found


def _validate_deployment_strategy(strategy: JsonObject) -> list[FieldError]:
    kind, rolling, path = strategy.get("type", ""), strategy.get("rollingUpdate"), "spec.strategy"
    if kind == "Recreate":
        reason = "may not be specified when strategy `type` is 'Recreate'"
        return [forbidden_field(f"{path}.rollingUpdate", reason)] if rolling is not None else []
    if kind == "RollingUpdate":
        return _validate_rolling_update(rolling or {}, f"{path}.rollingUpdate")
    return [
        not_supported(path, _format_strategy(strategy, ("maxUnavailable", "maxSurge")), ("Recreate", "RollingUpdate"))
    ]


def _format_strategy(strategy: JsonObject, fields: Sequence[str]) -> JsonObject:
    """A strategy as messages show it: Go's struct, whose names begin with a capital."""
    rolling = strategy.get("rollingUpdate")
    shown = None
    if rolling is not None:
        shown = {field[:1].upper() + field[1:]: rolling.get(field, 0) for field in fields}
    return {"Type": strategy.get("type", ""), "RollingUpdate": shown}


def _validate_rolling_update(rolling: JsonObject, path: str) -> list[FieldError]:
    unavailable, surge = rolling.get("maxUnavailable", 0), rolling.get("maxSurge", 0)
    found = validate_int_or_percent(unavailable, f"{path}.maxUnavailable") + validate_int_or_percent(
        surge, f"{path}.maxSurge"
    )
    if int_or_percent_value(unavailable) == 0 and int_or_percent_value(surge) == 0:
        found.append(invalid_value(f"{path}.maxUnavailable", unavailable, "may not be 0 when `maxSurge` is 0"))
    return found + validate_max_100_percent(unavailable, f"{path}.maxUnavailable")


def validate_replica_set(spec: JsonObject) -> list[FieldError]:
    found = validate_non_negative(spec, "spec", "replicas", "minReadySeconds")
    selector, usable = _validate_selector_and_template(spec, "deployment", "invalid label selector")
    return found + selector + (_validate_matching_template(spec, "ReplicaSet") if usable else [])


def validate_replication_controller(spec: JsonObject) -> list[FieldError]:
    found = validate_non_negative(spec, "spec", "minReadySeconds")
    selector = spec.get("selector")
    if not selector:
        found.append(required("spec.selector"))
    found += (
        [required("spec.replicas")] if spec.get("replicas") is None else validate_non_negative(spec, "spec", "replicas")
    )
    template, path = spec.get("template"), "spec.template"
    if template is None:
        return [*found, required(path)]
    if selector and not selector_matches({"matchLabels": selector}, template_labels(template)):
        found.append(selector_mismatch(template, path))
    found += validate_pod_template(template, path)
    return found + validate_restart_always(template, path, "ReplicationController")


def validate_daemon_set(spec: JsonObject) -> list[FieldError]:
    selector, template, path = spec.get("selector"), spec["template"], "spec.template"
    found = validate_label_selector(selector, "spec.selector")
    if not found and not selector_matches(selector, template_labels(template)):
        found.append(selector_mismatch(template, path))
    if selector is not None and is_empty_selector(selector):
        reason = "empty selector is invalid for daemonset"
        found.append(invalid_value("spec.selector", format_selector(selector), reason))
    found += validate_pod_template(template, path) + validate_restart_always(template, path, "DaemonSet")
    found += validate_non_negative(spec, "spec", "minReadySeconds")
    found += _validate_daemon_set_strategy(spec.get("updateStrategy") or {})
    return found + validate_non_negative(spec, "spec", "revisionHistoryLimit")


def _validate_daemon_set_strategy(strategy: JsonObject) -> list[FieldError]:
    path = "spec.updateStrategy"
    if strategy.get("type") == "OnDelete":
        return []
    if strategy.get("type") != "RollingUpdate":
        shown = _format_strategy(strategy, ("maxUnavailable", "maxSurge"))
        return [not_supported(path, shown, ("RollingUpdate", "OnDelete"))]
    path += ".rollingUpdate"
    rolling = strategy.get("rollingUpdate")
    if rolling is None:
        return [required(path)]
    unavailable, surge = rolling.get("maxUnavailable", 0), rolling.get("maxSurge", 0)
    found = validate_int_or_percent(unavailable, f"{path}.maxUnavailable") + validate_int_or_percent(
        surge, f"{path}.maxSurge"
    )
    found += validate_max_100_percent(unavailable, f"{path}.maxUnavailable") + validate_max_100_percent(
        surge, f"{path}.maxSurge"
    )
    if int_or_percent_value(unavailable) and int_or_percent_value(surge):
        found.append(invalid_value(f"{path}.maxSurge", surge, "may not be set when maxUnavailable is non-zero"))
    elif not int_or_percent_value(unavailable) and not int_or_percent_value(surge):
        found.append(required(f"{path}.maxUnavailable", "cannot be 0 when maxSurge is 0"))
    return found


def validate_stateful_set(spec: JsonObject, *, new: bool) -> list[FieldError]:
    """new: claims and the name of the Service are looked at as well, which an update cannot change anyway."""
    found = _validate_stateful_set_policies(spec)
    for index, claim in enumerate(spec.get("volumeClaimTemplates") or () if new else ()):
        found += validate_claim(claim.get("spec") or {}, f"spec.volumeClaimTemplates[{index}].spec")
    found += validate_non_negative(spec, "spec", "replicas", "minReadySeconds")
    found += validate_non_negative(spec.get("ordinals") or {}, "spec.ordinals", "start")
    service = spec.get("serviceName", "")
    if new and service:
        found += [
            invalid_value("spec.serviceName", service, reason) for reason in names.validate_dns1123_label(service)
        ]
    selector, usable = _validate_selector_and_template(spec, "statefulset", "")
    found += selector
    template, path = spec["template"], "spec.template"
    if usable:
        if (spec.get("selector") is None or not is_empty_selector(spec["selector"])) and not selector_matches(
            spec.get("selector"), template_labels(template)
        ):
            found.append(selector_mismatch(template, path))
        found += validate_pod_template(template, path, _claim_names(spec))
    return found + validate_restart_always(template, path, "StatefulSet")


def _claim_names(spec: JsonObject) -> list[str]:
    """Claims that each pod of a StatefulSet gets: containers mount them by the names of their templates."""
    metadata = ((claim or {}).get("metadata") or {} for claim in spec.get("volumeClaimTemplates") or ())
    return [name for each in metadata if (name := each.get("name"))]


_RETENTION = ("Retain", "Delete")


def _validate_stateful_set_policies(spec: JsonObject) -> list[FieldError]:
    found: list[FieldError] = []
    management = spec.get("podManagementPolicy", "")
    if not management:
        found.append(required("spec.podManagementPolicy"))
    elif management not in ("OrderedReady", "Parallel"):
        reason = "must be 'OrderedReady' or 'Parallel'"
        found.append(invalid_value("spec.podManagementPolicy", management, reason))
    found += _validate_stateful_set_strategy(spec.get("updateStrategy") or {})
    retention = spec.get("persistentVolumeClaimRetentionPolicy")
    if retention is not None:
        for field in ("whenDeleted", "whenScaled"):
            path = "spec.persistentVolumeClaimRetentionPolicy"
            value = retention.get(field, "")
            if value not in _RETENTION:
                found.append(not_supported(f"{path}.{field}", value, _RETENTION))
    return found


def _validate_stateful_set_strategy(strategy: JsonObject) -> list[FieldError]:
    path, kind, rolling = "spec.updateStrategy", strategy.get("type", ""), strategy.get("rollingUpdate")
    shown = None
    if rolling is not None:
        shown = {"Partition": rolling.get("partition", 0), "MaxUnavailable": rolling.get("maxUnavailable")}
    if not kind:
        return [required(path)]
    if kind == "OnDelete":
        reason = "only allowed for updateStrategy 'RollingUpdate'"
        return [] if rolling is None else [invalid_value(f"{path}.rollingUpdate", shown, reason)]
    if kind != "RollingUpdate":
        return [invalid_value(path, {"Type": kind, "RollingUpdate": shown}, "must be 'RollingUpdate' or 'OnDelete'")]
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
    """Failures of a changed spec: only some fields of a StatefulSet may change."""
    if _omit_fields(new, _STATEFUL_SET_MUTABLE) == _omit_fields(old, _STATEFUL_SET_MUTABLE):
        return []
    head = ", ".join(f"'{field}'" for field in _STATEFUL_SET_MUTABLE[:-1])
    reason = f"updates to statefulset spec for fields other than {head} and '{_STATEFUL_SET_MUTABLE[-1]}' are forbidden"
    return [forbidden_field("spec", reason)]


def _omit_fields(spec: JsonObject, fields: Sequence[str]) -> JsonObject:
    return {key: value for key, value in spec.items() if key not in fields}


# What a workload's status may say: no count is negative, parts are no more than the whole. Rules, order and words are
# upstream's `Validate…Status` of `pkg/apis/apps/validation` and `pkg/apis/core/validation`. A Job's status has rules of
# its own, in `apis/batch/status_validation.py`.


@dataclass(frozen=True, slots=True)
class StatusCounters:
    """counts: all of them, in the order they are looked at.  parts: those that are at most `replicas`.

    ready: how the message calls the ready replicas, which the available ones are at most ("" where there are none).
    """

    counts: tuple[str, ...]
    parts: tuple[str, ...] = ()
    ready: str = ""


DEPLOYMENT = StatusCounters(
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
REPLICA_SET = StatusCounters(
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
REPLICATION_CONTROLLER = StatusCounters(
    ("replicas", "fullyLabeledReplicas", "readyReplicas", "availableReplicas", "observedGeneration"),
    ("fullyLabeledReplicas", "readyReplicas", "availableReplicas"),
    "readyReplicas",
)
STATEFUL_SET = StatusCounters(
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
DAEMON_SET = StatusCounters(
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


def validate_counts(status: JsonObject, before: JsonObject, rules: StatusCounters) -> list[FieldError]:
    """Failures of a changed status; before: the old one, whose count of collisions never goes back."""
    found = validate_non_negative(status, "status", *rules.counts)
    whole, available = status.get("replicas", 0), status.get("availableReplicas", 0)
    found += [
        invalid_value(f"status.{part}", status.get(part, 0), "cannot be greater than status.replicas")
        for part in rules.parts
        if status.get(part, 0) > whole
    ]
    if rules.ready and available > status.get("readyReplicas", 0):
        found.append(invalid_value("status.availableReplicas", available, f"cannot be greater than {rules.ready}"))
    collisions = status.get("collisionCount", 0)
    if "collisionCount" in rules.counts and collisions < before.get("collisionCount", 0):
        found.append(invalid_value("status.collisionCount", collisions, "cannot be decremented"))
    return found
