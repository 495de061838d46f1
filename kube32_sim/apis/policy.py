"""Validation and write strategy for PodDisruptionBudget."""

from kube32_sim.apimachinery.errors import FieldError, invalid_value
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.conditions import validate_conditions
from kube32_sim.apimachinery.validation.names import validate_path_segment
from kube32_sim.apis.base_strategies import ConditionalUpdateStrategy
from kube32_sim.apis.validation import (
    format_selector,
    validate_int_or_percent,
    validate_label_selector,
    validate_max_100_percent,
    validate_non_negative,
    validate_optional_enum,
)

_BUDGET_COUNTS = ("disruptionsAllowed", "currentHealthy", "desiredHealthy", "expectedPods")


def validate_disruption_budget(spec: JsonObject) -> list[FieldError]:
    min_available = spec.get("minAvailable")
    max_unavailable = spec.get("maxUnavailable")
    errors: list[FieldError] = []
    if min_available is not None and max_unavailable is not None:
        formatted = {
            "MinAvailable": min_available,
            "Selector": format_selector(spec.get("selector")),
            "MaxUnavailable": max_unavailable,
            "UnhealthyPodEvictionPolicy": spec.get("unhealthyPodEvictionPolicy"),
        }
        errors.append(invalid_value("spec", formatted, "minAvailable and maxUnavailable cannot be both set"))
    for field, value in (("minAvailable", min_available), ("maxUnavailable", max_unavailable)):
        if value is not None:
            errors += validate_int_or_percent(value, f"spec.{field}") + validate_max_100_percent(value, f"spec.{field}")
    errors += validate_label_selector(spec.get("selector"), "spec.selector")
    policy = spec.get("unhealthyPodEvictionPolicy")
    policies = ("AlwaysAllow", "IfHealthyBudget")
    return errors + validate_optional_enum(policy, policies, "spec.unhealthyPodEvictionPolicy")


def validate_disruption_status(status: JsonObject) -> list[FieldError]:
    errors = validate_conditions(status.get("conditions"), "status.conditions")
    return errors + validate_non_negative(status, "status", *_BUDGET_COUNTS)


class PodDisruptionBudgetStrategy(ConditionalUpdateStrategy):
    """Write strategy for PodDisruptionBudget objects."""

    initial_status_counters = _BUDGET_COUNTS
    validate_name = staticmethod(validate_path_segment)

    def hides_metadata_errors(self, context: WriteContext) -> bool:
        return True

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_disruption_budget(obj["spec"])

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_disruption_status(obj.get("status") or {})


STRATEGIES: dict[tuple[str, str], Strategy] = {("policy", "PodDisruptionBudget"): PodDisruptionBudgetStrategy()}
