"""Write strategy for PodDisruptionBudget."""

from __future__ import annotations

from kube32_sim.api.errors import FieldError
from kube32_sim.api.jsontypes import JsonObject
from kube32_sim.api.strategies.base import Context, Strategy
from kube32_sim.api.strategies.spec import Unversioned
from kube32_sim.api.validation import policy_rules as rules
from kube32_sim.api.validation.names import path_segment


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
