"""Write strategies for FlowSchema and PriorityLevelConfiguration."""

from __future__ import annotations

from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.strategy import Context, Strategy
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.base_strategies import ALL_METADATA, SpecStrategy
from kube32_sim.apis.flowcontrol import validation as flow


class FlowSchema(SpecStrategy):
    status_locks = (*ALL_METADATA, "uid", "deletionGracePeriodSeconds")

    def default_spec(self, obj: JsonObject, spec: JsonObject) -> None:
        if not spec.get("matchingPrecedence"):
            spec["matchingPrecedence"] = 1000

    def validate(self, obj: JsonObject, context: Context) -> list[FieldError]:
        return flow.validate_flow_schema(obj)

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: Context) -> list[FieldError]:
        return flow.validate_flow_status(obj)


class PriorityLevelConfiguration(SpecStrategy):
    status_locks = (*ALL_METADATA, "uid", "deletionGracePeriodSeconds")

    def default_spec(self, obj: JsonObject, spec: JsonObject) -> None:
        exempt, limited = spec.get("exempt"), spec.get("limited")
        if exempt is not None:
            exempt.setdefault("nominalConcurrencyShares", 0)
            exempt.setdefault("lendablePercent", 0)
        if limited is not None:
            limited.setdefault("nominalConcurrencyShares", 30)
            limited.setdefault("lendablePercent", 0)
            queuing = (limited.get("limitResponse") or {}).get("queuing")
            if queuing is not None:
                for field, value in (("queues", 64), ("queueLengthLimit", 50), ("handSize", 8)):
                    if not queuing.get(field):
                        queuing[field] = value

    def validate(self, obj: JsonObject, context: Context) -> list[FieldError]:
        return flow.validate_priority_level(obj)

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: Context) -> list[FieldError]:
        return flow.validate_flow_status(obj)


_FLOW = "flowcontrol.apiserver.k8s.io"


STRATEGIES: dict[tuple[str, str], Strategy] = {
    (_FLOW, "FlowSchema"): FlowSchema(),
    (_FLOW, "PriorityLevelConfiguration"): PriorityLevelConfiguration(),
}
