"""Write strategies for the dynamic resource allocation kinds."""

from __future__ import annotations

from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.strategy import Context, Strategy
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.base_strategies import ALL_METADATA, SpecStrategy
from kube32_sim.apis.resource import validation as devices
from kube32_sim.apis.validation import immutable


class ResourceClaim(SpecStrategy):
    """A device claim: what it asks for never changes."""

    returns_deleted = True
    status_locks = ALL_METADATA

    def default_spec(self, obj: JsonObject, spec: JsonObject) -> None:
        _default_requests(spec)

    def validate(self, obj: JsonObject, context: Context) -> list[FieldError]:
        return devices.validate_device_claim(obj["spec"])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: Context) -> list[FieldError]:
        return immutable(obj["spec"], old["spec"], "spec")


def _default_requests(spec: JsonObject) -> None:
    for request in (spec.get("devices") or {}).get("requests") or ():
        if (exact := request.get("exactly")) is not None:
            _default_request(exact)
        for alternative in request.get("firstAvailable") or ():
            _default_request(alternative)


def _default_request(request: JsonObject) -> None:
    mode = request.setdefault("allocationMode", "ExactCount")
    if mode == "ExactCount" and not request.get("count"):
        request["count"] = 1


class ResourceClaimTemplate(SpecStrategy):
    returns_deleted = True

    def default_spec(self, obj: JsonObject, spec: JsonObject) -> None:
        _default_requests(spec.get("spec") or {})

    def validate(self, obj: JsonObject, context: Context) -> list[FieldError]:
        return devices.validate_device_claim(obj["spec"].get("spec") or {}, "spec.spec")

    def validate_update(self, obj: JsonObject, old: JsonObject, context: Context) -> list[FieldError]:
        return immutable(obj["spec"], old["spec"], "spec")


class DeviceClass(SpecStrategy):
    returns_deleted = True

    def validate(self, obj: JsonObject, context: Context) -> list[FieldError]:
        return devices.validate_device_class(obj["spec"])


class ResourceSlice(SpecStrategy):
    returns_deleted = True

    def validate(self, obj: JsonObject, context: Context) -> list[FieldError]:
        return devices.validate_resource_slice(obj["spec"], None)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: Context) -> list[FieldError]:
        return devices.validate_resource_slice(obj["spec"], old["spec"])


_RESOURCE = "resource.k8s.io"


STRATEGIES: dict[tuple[str, str], Strategy] = {
    (_RESOURCE, "ResourceClaim"): ResourceClaim(),
    (_RESOURCE, "ResourceClaimTemplate"): ResourceClaimTemplate(),
    (_RESOURCE, "DeviceClass"): DeviceClass(),
    (_RESOURCE, "ResourceSlice"): ResourceSlice(),
}
