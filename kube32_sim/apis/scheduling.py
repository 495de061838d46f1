"""Write strategy for PriorityClass (scheduling.k8s.io)."""

from kube32_sim.apimachinery.errors import FieldError, forbidden_field
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.validation import validate_enum, validate_immutable

_SYSTEM_PRIORITIES = {"system-node-critical": 2_000_001_000, "system-cluster-critical": 2_000_000_000}
_MAX_USER_PRIORITY = 1_000_000_000


def _validate_priority(name: str, value: int) -> list[FieldError]:
    """Reject the `system-` prefix and reserved priority values, except for the two built-in classes."""
    if not name.startswith("system-"):
        reason = f"maximum allowed value of a user defined priority is {_MAX_USER_PRIORITY}"
        return [forbidden_field("value", reason)] if value > _MAX_USER_PRIORITY else []
    reason = "priority class names with 'system-' prefix are reserved for system use only. error: "
    expected = _SYSTEM_PRIORITIES.get(name)
    if expected is None:
        return [forbidden_field("metadata.name", f"{reason}{name} is not a known system priority class")]
    if value != expected:
        return [forbidden_field("metadata.name", f"{reason}value of {name} PriorityClass must be {expected}")]
    return []


class PriorityClassStrategy(Strategy):
    """Write strategy for PriorityClasses, whose `value` and `preemptionPolicy` are immutable.

    Updates never increment the generation.
    """

    def set_defaults(self, obj: JsonObject) -> None:
        obj.setdefault("value", 0)
        obj.setdefault("preemptionPolicy", "PreemptLowerPriority")

    def get_generation_fields(self, obj: JsonObject) -> JsonObject:
        return {}

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        errors = _validate_priority(obj["metadata"].get("name", ""), obj.get("value", 0))
        return errors + validate_enum(
            obj.get("preemptionPolicy"), ("PreemptLowerPriority", "Never"), "preemptionPolicy"
        )

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        errors: list[FieldError] = []
        if obj.get("value") != old.get("value"):
            errors.append(forbidden_field("value", "may not be changed in an update."))
        policy = obj.get("preemptionPolicy")
        return errors + validate_immutable(policy, old.get("preemptionPolicy"), "preemptionPolicy")


STRATEGIES: dict[tuple[str, str], Strategy] = {("scheduling.k8s.io", "PriorityClass"): PriorityClassStrategy()}
