"""Priority admission: resolve a pod's PriorityClass, and allow only one default class."""

from typing import Any

from kube32_sim.apimachinery.group_resources import PRIORITY_CLASSES
from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.plugins.config import AdmissionConfig
from kube32_sim.apiserver.admission.plugins.errors import build_forbidden_error

_PREEMPT_LOWER_PRIORITY = "PreemptLowerPriority"
_MISMATCH_MESSAGE = "must not be provided in pod spec; priority admission controller computed"


def find_default_class(context: WriteContext) -> JsonObject | None:
    """Return the global default PriorityClass, if any. If there are several, the lowest value wins."""
    defaults = [item for item in context.cluster.list(PRIORITY_CLASSES) if item.get("globalDefault")]
    return min(defaults, key=lambda item: int(item.get("value", 0)), default=None)


def mutate(verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig) -> None:
    """Set a new pod's priority and preemption policy from its PriorityClass, if `resolve_classes` is set.

    On an update, copy the two fields from the old pod if they are omitted.
    """
    spec = obj["spec"]
    if old is not None:
        for field in ("priority", "preemptionPolicy"):
            if field in old["spec"]:
                spec.setdefault(field, old["spec"][field])
        return
    if not config.resolve_classes:
        return
    class_name = spec.get("priorityClassName")
    resolved = context.cluster.get(PRIORITY_CLASSES, "", class_name) if class_name else find_default_class(context)
    if class_name and resolved is None:
        raise build_forbidden_error(context, obj, f"no PriorityClass with name {class_name} was found")
    if resolved is not None and not class_name:
        spec["priorityClassName"] = resolved["metadata"]["name"]
    value = resolved.get("value", 0) if resolved is not None else 0
    policy = (resolved or {}).get("preemptionPolicy", _PREEMPT_LOWER_PRIORITY)
    _set_or_reject("priority", value, f"the integer value of priority ({spec.get('priority')})", obj, context)
    subject = f"the string value of PreemptionPolicy ({spec.get('preemptionPolicy')})"
    _set_or_reject("preemptionPolicy", policy, subject, obj, context)


def _set_or_reject(field: str, value: Any, subject: str, obj: JsonObject, context: WriteContext) -> None:
    if obj["spec"].setdefault(field, value) != value:
        raise build_forbidden_error(
            context, obj, f"{subject} {_MISMATCH_MESSAGE} {value} from the given PriorityClass name"
        )


def validate(obj: JsonObject, context: WriteContext) -> None:
    """Raise a 403 ApiError if the object would become a second default PriorityClass."""
    if obj.get("globalDefault"):
        other = find_default_class(context)
        if other is not None and other["metadata"]["name"] != obj["metadata"].get("name"):
            name = other["metadata"]["name"]
            reason = f"PriorityClass {name} is already marked as default. Only one default can exist"
            raise build_forbidden_error(context, obj, reason)
