"""Write strategies for EndpointSlice and its predecessor, Endpoints."""

from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.service import warnings
from kube32_sim.apis.discovery import validation
from kube32_sim.apis.validation import validate_immutable


class EndpointsStrategy(Strategy):
    """Write strategy for Endpoints objects."""

    allow_create_on_update = True

    def set_defaults(self, obj: JsonObject) -> None:
        for subset in obj.get("subsets") or ():
            for port in subset.get("ports") or ():
                port.setdefault("protocol", "TCP")

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validation.validate_endpoints(obj)

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        return warnings.get_endpoints_warnings(obj)


class EndpointSliceStrategy(Strategy):
    """Write strategy for EndpointSlice objects."""

    def set_defaults(self, obj: JsonObject) -> None:
        for port in obj.get("ports") or ():
            port.setdefault("name", "")
            port.setdefault("protocol", "TCP")
        for endpoint in obj.get("endpoints") or ():
            endpoint.setdefault("conditions", {})
            endpoint.pop("deprecatedTopology", None)  # Only v1beta1 could write this field.

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        """Prepare an EndpointSlice update, incrementing the generation even if only its labels changed."""
        super().prepare_update(obj, old, context)
        metadata = obj["metadata"]
        old_metadata = old["metadata"]
        if metadata.get("generation") == old_metadata.get("generation"):
            labels_changed = (metadata.get("labels") or {}) != (old_metadata.get("labels") or {})
            metadata["generation"] = old_metadata.get("generation", 0) + labels_changed

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validation.validate_endpoint_slice(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        errors = validation.validate_endpoint_slice(obj, old)
        return errors + validate_immutable(obj.get("addressType"), old.get("addressType"), "addressType")

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        return warnings.get_endpoint_slice_warnings(obj, is_create=old is None)


STRATEGIES: dict[tuple[str, str], Strategy] = {
    ("", "Endpoints"): EndpointsStrategy(),
    ("discovery.k8s.io", "EndpointSlice"): EndpointSliceStrategy(),
}
