"""Write strategy for PriorityClass (scheduling.k8s.io)."""

from __future__ import annotations

from kube32_sim.apimachinery.errors import FieldError, forbidden_field
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.rbac import validation as rbac
from kube32_sim.apis.validation import validate_immutable


class PriorityClassStrategy(Strategy):
    """Write strategy for PriorityClasses. The generation stays at 1 because all relevant fields are immutable."""

    def default(self, obj: JsonObject) -> None:
        obj.setdefault("value", 0)
        obj.setdefault("preemptionPolicy", "PreemptLowerPriority")

    def spec_of(self, obj: JsonObject) -> JsonObject:
        return {}

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return rbac.validate_priority_class(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        errors: list[FieldError] = []
        if obj.get("value") != old.get("value"):
            errors.append(forbidden_field("value", "may not be changed in an update."))
        policy = obj.get("preemptionPolicy")
        return errors + validate_immutable(policy, old.get("preemptionPolicy"), "preemptionPolicy")


STRATEGIES: dict[tuple[str, str], Strategy] = {
    ("scheduling.k8s.io", "PriorityClass"): PriorityClassStrategy(),
}
