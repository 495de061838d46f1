"""Write strategy for HorizontalPodAutoscaler."""

from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.autoscaling.validation import validate_autoscaler
from kube32_sim.apis.base_strategies import SpecStrategy
from kube32_sim.apis.validation import validate_non_negative

_DEFAULT_CPU_UTILIZATION = 80


class HorizontalPodAutoscalerStrategy(SpecStrategy):
    """Strategy for autoscaling/v2 autoscalers. The default metric is 80% average CPU utilization."""

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        spec.setdefault("minReplicas", 1)
        if not spec.get("metrics") and "targetCPUUtilizationPercentage" not in spec:
            target = {"type": "Utilization", "averageUtilization": _DEFAULT_CPU_UTILIZATION}
            spec["metrics"] = [{"type": "Resource", "resource": {"name": "cpu", "target": target}}]
        behavior = spec.get("behavior")
        if behavior is not None:
            _set_scaling_rule_defaults(behavior.setdefault("scaleUp", {}), _DEFAULT_SCALE_UP)
            _set_scaling_rule_defaults(behavior.setdefault("scaleDown", {}), _DEFAULT_SCALE_DOWN)

    def reset_status(self, obj: JsonObject) -> None:
        obj["status"] = {"currentMetrics": None, "desiredReplicas": 0}

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_autoscaler(obj, None)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_autoscaler(obj, old)

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_non_negative(obj.get("status") or {}, "status", "currentReplicas", "desiredReplicas")


_DEFAULT_PERIOD_SECONDS = 15
_DEFAULT_SCALE_UP: JsonObject = {
    "stabilizationWindowSeconds": 0,
    "selectPolicy": "Max",
    "policies": (("Pods", 4), ("Percent", 100)),
}
_DEFAULT_SCALE_DOWN: JsonObject = {"selectPolicy": "Max", "policies": (("Percent", 100),)}


def _set_scaling_rule_defaults(rules: JsonObject, defaults: JsonObject) -> None:
    rules.setdefault("selectPolicy", defaults["selectPolicy"])
    if "stabilizationWindowSeconds" in defaults:
        rules.setdefault("stabilizationWindowSeconds", defaults["stabilizationWindowSeconds"])
    if rules.get("policies") is None:
        rules["policies"] = [
            {"type": kind, "value": value, "periodSeconds": _DEFAULT_PERIOD_SECONDS}
            for kind, value in defaults["policies"]
        ]


STRATEGIES: dict[tuple[str, str], Strategy] = {
    ("autoscaling", "HorizontalPodAutoscaler"): HorizontalPodAutoscalerStrategy(),
}
