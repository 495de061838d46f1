"""Write strategy for Lease (coordination.k8s.io)."""

from kube32_sim.apimachinery.errors import FieldError, forbidden_field, invalid_value, not_supported
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.validation import validate_non_negative

_LEASE_STRATEGIES = ("OldestEmulationVersion",)


class LeaseStrategy(Strategy):
    """Write strategy for Leases.

    `spec.strategy` and `spec.preferredHolder` are dropped unless the stored Lease already has them, because upstream
    disables coordinated leader election by default.
    """

    allow_create_on_update = True
    allow_unconditional_update = False

    def prepare_create(self, obj: JsonObject, context: WriteContext) -> None:
        super().prepare_create(obj, context)
        _drop_disabled_fields(obj, {})

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        super().prepare_update(obj, old, context)
        _drop_disabled_fields(obj, old)

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        spec = obj.get("spec") or {}
        errors: list[FieldError] = []
        if spec.get("leaseDurationSeconds", 1) <= 0:
            seconds = spec["leaseDurationSeconds"]
            errors.append(invalid_value("spec.leaseDurationSeconds", seconds, "must be greater than 0"))
        errors += validate_non_negative(spec, "spec", "leaseTransitions")
        strategy = spec.get("strategy")
        if strategy is not None and "/" not in strategy and strategy not in _LEASE_STRATEGIES:
            errors.append(not_supported("spec.strategy", strategy, _LEASE_STRATEGIES))
        if spec.get("preferredHolder") and not strategy:
            reason = "may only be specified if `strategy` is defined"
            errors.append(forbidden_field("spec.preferredHolder", reason))
        return errors


def _drop_disabled_fields(obj: JsonObject, old: JsonObject) -> None:
    spec = obj.get("spec") or {}
    old_spec = old.get("spec") or {}
    if dropped := [key for key in ("strategy", "preferredHolder") if key in spec and key not in old_spec]:
        obj["spec"] = {key: value for key, value in spec.items() if key not in dropped}


STRATEGIES: dict[tuple[str, str], Strategy] = {("coordination.k8s.io", "Lease"): LeaseStrategy()}
