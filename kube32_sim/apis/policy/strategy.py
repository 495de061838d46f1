"""Write strategy for PodDisruptionBudget."""

from __future__ import annotations

from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.strategy import Context, Strategy
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.names import path_segment
from kube32_sim.apis.base_strategies import Unversioned
from kube32_sim.apis.policy import validation as rules


class PodDisruptionBudget(Unversioned):
    counters = ("disruptionsAllowed", "currentHealthy", "desiredHealthy", "expectedPods")

    def validate_name(self, name: str, *, prefix: bool) -> list[str]:
        return path_segment(name, prefix=prefix)

    def validate(self, obj: JsonObject, context: Context) -> list[FieldError]:
        return rules.validate_disruption_budget(obj["spec"])

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: Context) -> list[FieldError]:
        return rules.validate_disruption_status(obj.get("status") or {})


STRATEGIES: dict[tuple[str, str], Strategy] = {
    ("policy", "PodDisruptionBudget"): PodDisruptionBudget(),
}
