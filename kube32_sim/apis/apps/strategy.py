"""Defaults and write strategies for the apps kinds, ReplicationController and PodTemplate."""

from collections.abc import Mapping

from kube32_sim.apimachinery.errors import NON_NEGATIVE_MSG, FieldError, invalid_value, required
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.integers import parse_int64
from kube32_sim.apimachinery.validation.names import validate_dns1123_label
from kube32_sim.apis.apps import validation
from kube32_sim.apis.base_strategies import SpecStrategy
from kube32_sim.apis.core.pod.defaults import set_pod_template_defaults
from kube32_sim.apis.core.pod.validation.spec import validate_pod_template
from kube32_sim.apis.core.pod.validation.warnings import get_hostname_warnings, get_pod_template_warnings
from kube32_sim.apis.core.volume.validation import get_claim_warnings
from kube32_sim.apis.validation import format_selector, validate_immutable

_TEMPLATE_GENERATION = "deprecated.daemonset.template.generation"


def get_template_warnings(template: JsonObject, old: JsonObject | None, path: str) -> list[str]:
    """Return the warnings for a pod template, or an empty list if the template equals `old`."""
    return [] if template == old else get_pod_template_warnings(template, path)


def is_same_generation(obj: JsonObject, old: JsonObject | None) -> bool:
    """Return whether this is an update that left the generation unchanged."""
    return old is not None and obj["metadata"].get("generation") == old["metadata"].get("generation")


def get_name_warnings(obj: JsonObject, old: JsonObject | None) -> list[str]:
    """Warn on create if a workload's name is not a DNS label, because pod hostnames derive from it."""
    return get_hostname_warnings(obj["metadata"].get("name", ""), "Pod names and hostnames") if old is None else []


def _validate_selector_update(obj: JsonObject, old: JsonObject) -> list[FieldError]:
    selector = obj["spec"].get("selector")
    return validate_immutable(selector, old["spec"].get("selector"), "spec.selector", format_selector(selector))


class WorkloadStrategy(SpecStrategy):
    """Base strategy for kinds with a pod template at `spec.template`."""

    immutable_selector = True
    # Pod names derive from the object's name, so warn if it is not a DNS label.
    warn_non_dns_name = False
    status_counters = validation.StatusCounters(())

    def set_defaults(self, obj: JsonObject) -> None:
        spec = obj.setdefault("spec", {})
        set_pod_template_defaults(spec.setdefault("template", {}))
        self.set_spec_defaults(obj, spec)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        errors = self.validate(obj, context)
        return errors + _validate_selector_update(obj, old) if self.immutable_selector else errors

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        if is_same_generation(obj, old):
            return []
        warnings = get_name_warnings(obj, old) if self.warn_non_dns_name else []
        return warnings + get_pod_template_warnings(obj["spec"].get("template") or {}, "spec.template")

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validation.validate_status_counters(
            obj.get("status") or {}, old.get("status") or {}, self.status_counters
        )


class DeploymentStrategy(WorkloadStrategy):
    """Defaults and validation for Deployment."""

    status_reset_metadata = ("labels",)
    annotations_bump_generation = True
    warn_non_dns_name = True
    status_counters = validation.DEPLOYMENT_COUNTERS

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        spec.setdefault("replicas", 1)
        spec.setdefault("revisionHistoryLimit", 10)
        spec.setdefault("progressDeadlineSeconds", 600)
        strategy = spec.setdefault("strategy", {})
        if strategy.setdefault("type", "RollingUpdate") == "RollingUpdate":
            rolling = strategy.setdefault("rollingUpdate", {})
            rolling.setdefault("maxUnavailable", "25%")
            rolling.setdefault("maxSurge", "25%")

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validation.validate_deployment(obj["spec"])


class ReplicaSetStrategy(WorkloadStrategy):
    """Defaults and validation for ReplicaSet."""

    initial_status_counters = ("replicas",)
    warn_non_dns_name = True
    status_counters = validation.REPLICA_SET_COUNTERS

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        spec.setdefault("replicas", 1)

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validation.validate_replica_set(obj["spec"])


class ReplicationControllerStrategy(WorkloadStrategy):
    """Strategy for ReplicationController, which has a mutable map selector and orphans its pods by default."""

    initial_status_counters = ("replicas",)
    immutable_selector = False
    warn_non_dns_name = True
    status_counters = validation.REPLICATION_CONTROLLER_COUNTERS
    orphans_by_default = True

    def set_defaults(self, obj: JsonObject) -> None:
        """Apply defaults, leaving a missing template for validation to report."""
        spec = obj.setdefault("spec", {})
        template = spec.get("template")
        if template is not None:
            set_pod_template_defaults(template)
            self._set_defaults_from_labels(obj, spec, validation.get_template_labels(template))
        spec.setdefault("replicas", 1)

    @staticmethod
    def _set_defaults_from_labels(obj: JsonObject, spec: JsonObject, labels: Mapping[str, str]) -> None:
        if not labels:
            return
        if not spec.get("selector"):
            spec["selector"] = dict(labels)
        if not obj["metadata"].get("labels"):
            obj["metadata"]["labels"] = dict(labels)

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validation.validate_replication_controller(obj["spec"])

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        """Return the name and pod template warnings. As in upstream, an update checks the old template, not the new."""
        return super().get_warnings(obj, None, context) if old is None else super().get_warnings(old, obj, context)


class DaemonSetStrategy(WorkloadStrategy):
    """Strategy for DaemonSet, which also maintains the deprecated template generation annotation."""

    initial_status_counters = ("currentNumberScheduled", "numberMisscheduled", "desiredNumberScheduled", "numberReady")
    status_counters = validation.DAEMON_SET_COUNTERS

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        spec.setdefault("revisionHistoryLimit", 10)
        strategy = spec.setdefault("updateStrategy", {})
        if strategy.setdefault("type", "RollingUpdate") == "RollingUpdate":
            rolling = strategy.setdefault("rollingUpdate", {})
            rolling.setdefault("maxUnavailable", 1)
        if "rollingUpdate" in strategy:
            strategy["rollingUpdate"] = {"maxUnavailable": 0, "maxSurge": 0} | strategy["rollingUpdate"]
        # Set the annotation during defaulting, so that the client's field manager owns it, as upstream.
        _set_template_generation(obj, _get_template_generation(obj))

    def prepare_create(self, obj: JsonObject, context: WriteContext) -> None:
        super().prepare_create(obj, context)
        _set_template_generation(obj, max(_get_template_generation(obj), 1))

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        super().prepare_update(obj, old, context)
        changed = obj["spec"]["template"] != old["spec"]["template"]
        _set_template_generation(obj, _get_template_generation(old) + changed)

    def prepare_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        super().prepare_status_update(obj, old, context)
        _set_template_generation(obj, _get_template_generation(old))

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validation.validate_daemon_set(obj["spec"])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return _validate_selector_update(obj, old) + self.validate(obj, context)

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        return get_template_warnings(obj["spec"]["template"], old and old["spec"].get("template"), "spec.template")


def _get_template_generation(obj: JsonObject) -> int:
    value = (obj["metadata"].get("annotations") or {}).get(_TEMPLATE_GENERATION, "")
    return parse_int64(value) or 0


def _set_template_generation(obj: JsonObject, generation: int) -> None:
    annotations = obj["metadata"].get("annotations") or {}
    obj["metadata"]["annotations"] = {**annotations, _TEMPLATE_GENERATION: str(generation)}


class StatefulSetStrategy(WorkloadStrategy):
    """Defaults, validation and warnings for StatefulSet."""

    initial_status_counters = ("replicas", "availableReplicas")
    status_counters = validation.STATEFUL_SET_COUNTERS
    validate_name = staticmethod(validate_dns1123_label)

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        spec.setdefault("replicas", 1)
        spec.setdefault("revisionHistoryLimit", 10)
        spec.setdefault("podManagementPolicy", "OrderedReady")
        retention = spec.setdefault("persistentVolumeClaimRetentionPolicy", {})
        retention.setdefault("whenDeleted", "Retain")
        retention.setdefault("whenScaled", "Retain")
        strategy = spec.setdefault("updateStrategy", {})
        if not strategy.get("type"):
            strategy["type"] = "RollingUpdate"
            strategy.setdefault("rollingUpdate", {})
        if strategy["type"] == "RollingUpdate" and "rollingUpdate" in strategy:
            strategy["rollingUpdate"].setdefault("partition", 0)
        for claim in spec.get("volumeClaimTemplates") or ():
            _set_claim_template_defaults(claim)

    def prepare_create(self, obj: JsonObject, context: WriteContext) -> None:
        super().prepare_create(obj, context)
        _drop_max_unavailable(obj)

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        _drop_max_unavailable(obj)
        super().prepare_update(obj, old, context)

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validation.validate_stateful_set(obj["spec"], is_create=True)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        errors = validation.validate_stateful_set(obj["spec"], is_create=False)
        return errors + validation.validate_stateful_set_update(obj["spec"], old["spec"])

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        if context.subresource == "status":
            return []
        warnings = super().get_warnings(obj, old, context)
        for index, claim in enumerate(obj["spec"].get("volumeClaimTemplates") or ()):
            path = f"spec.volumeClaimTemplates[{index}]"
            warnings += get_claim_warnings(claim.get("spec") or {}, path if old is None else f"{path}.Spec")
        if obj["spec"].get("revisionHistoryLimit", 0) < 0:
            warnings.append(_NEGATIVE_LIMIT_WARNING)
        return warnings


_NEGATIVE_LIMIT_WARNING = (
    "spec.revisionHistoryLimit: a negative value retains all historical revisions; a value >= 0 is recommended"
)


def _drop_max_unavailable(obj: JsonObject) -> None:
    """Drop `maxUnavailable`, whose feature gate is disabled by default upstream."""
    rolling = (obj["spec"].get("updateStrategy") or {}).get("rollingUpdate")
    if rolling is not None:
        rolling.pop("maxUnavailable", None)


def _set_claim_template_defaults(claim: JsonObject) -> None:
    claim.update(apiVersion="v1", kind="PersistentVolumeClaim")
    claim.setdefault("metadata", {})
    claim.setdefault("spec", {}).setdefault("volumeMode", "Filesystem")
    claim.setdefault("status", {}).setdefault("phase", "Pending")


class PodTemplateStrategy(Strategy):
    """Defaults, validation and warnings for PodTemplate."""

    returns_deleted_object = True

    def set_defaults(self, obj: JsonObject) -> None:
        set_pod_template_defaults(obj.setdefault("template", {}))

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_pod_template(obj["template"], "template")

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        return get_template_warnings(obj["template"], old and old.get("template"), "template")


class ControllerRevisionStrategy(Strategy):
    """Strategy for ControllerRevision, whose `data` is immutable."""

    def set_defaults(self, obj: JsonObject) -> None:
        obj.setdefault("revision", 0)

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        errors = _validate_revision(obj)
        data = obj.get("data")
        if not isinstance(data, dict):
            errors.append(required("data", "data is mandatory" if data is None else "data must be a valid JSON object"))
        return errors

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return _validate_revision(obj) + validate_immutable(obj.get("data"), old.get("data"), "data")


def _validate_revision(obj: JsonObject) -> list[FieldError]:
    return [invalid_value("revision", obj["revision"], NON_NEGATIVE_MSG)] if obj["revision"] < 0 else []


STRATEGIES: dict[tuple[str, str], Strategy] = {
    ("apps", "Deployment"): DeploymentStrategy(),
    ("apps", "ReplicaSet"): ReplicaSetStrategy(),
    ("apps", "DaemonSet"): DaemonSetStrategy(),
    ("apps", "StatefulSet"): StatefulSetStrategy(),
    ("apps", "ControllerRevision"): ControllerRevisionStrategy(),
    ("", "ReplicationController"): ReplicationControllerStrategy(),
    ("", "PodTemplate"): PodTemplateStrategy(),
}
