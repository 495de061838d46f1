"""Write strategies for the resource.k8s.io kinds."""

from collections.abc import Sequence

from kube32_sim.apimachinery.errors import (
    FieldError,
    forbidden_field,
)
from kube32_sim.apimachinery.group_resources import NAMESPACES
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.base_strategies import ALL_METADATA, SpecStrategy
from kube32_sim.apis.core.pod.validation.volumes import validate_claim_template_metadata
from kube32_sim.apis.resource.claims import (
    get_allocation_results,
    validate_claim_status,
    validate_device_class,
    validate_resource_claim,
)
from kube32_sim.apis.resource.slices import validate_resource_slice
from kube32_sim.apis.validation import (
    validate_immutable,
)

_ADMIN_LABEL = "resource.kubernetes.io/admin-access"


def _get_device_requests(spec: JsonObject) -> Sequence[JsonObject]:
    return (spec.get("devices") or {}).get("requests") or ()


def _set_request_defaults(spec: JsonObject) -> None:
    for request in _get_device_requests(spec):
        for option in filter(None, (request.get("exactly"), *request.get("firstAvailable", ()))):
            if option.setdefault("allocationMode", "ExactCount") == "ExactCount" and not option.get("count"):
                option["count"] = 1
            _set_toleration_defaults(option)


def _set_toleration_defaults(parent: JsonObject) -> None:
    for toleration in parent.get("tolerations") or ():
        toleration.setdefault("operator", "Equal")


def _validate_admin_access(items: Sequence[JsonObject], path: str, context: WriteContext) -> list[FieldError]:
    """Reject the first item that sets `adminAccess`, unless the namespace has the label that allows it."""
    index = next((index for index, item in enumerate(items) if item.get("adminAccess")), None)
    if index is None:
        return []
    namespace = context.cluster.get(NAMESPACES, "", context.namespace)
    if namespace and namespace["metadata"].get("labels", {}).get(_ADMIN_LABEL) == "true":
        return []
    reason = f"admin access to devices requires the `{_ADMIN_LABEL}: true` label on the containing namespace"
    return [forbidden_field(f"{path}[{index}].adminAccess", reason)]


def _validate_admin_requests(spec: JsonObject, context: WriteContext) -> list[FieldError]:
    requests = [request.get("exactly", {}) for request in _get_device_requests(spec)]
    return _validate_admin_access(requests, "spec.devices.requests", context)


class ResourceClaimStrategy(SpecStrategy):
    """Write strategy for ResourceClaims, whose spec is immutable."""

    returns_deleted_object = True
    status_reset_metadata = ALL_METADATA

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        _set_request_defaults(spec)
        self.set_status_defaults(obj)

    def set_status_defaults(self, obj: JsonObject) -> None:
        for result in get_allocation_results(obj):
            _set_toleration_defaults(result)

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return _validate_admin_requests(obj["spec"], context) + validate_resource_claim(obj["spec"])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_immutable(obj["spec"], old["spec"], "spec")

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        granted = any(result.get("adminAccess") for result in get_allocation_results(old))
        results = () if granted else get_allocation_results(obj)
        errors = _validate_admin_access(results, "status.allocation.devices.results", context)
        return errors + validate_claim_status(obj, old)


class ResourceClaimTemplateStrategy(SpecStrategy):
    """Write strategy for ResourceClaimTemplate objects."""

    returns_deleted_object = True

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        _set_request_defaults(spec.setdefault("spec", {}))

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return _validate_admin_requests(obj["spec"]["spec"], context) + _validate_template(obj["spec"])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return _validate_template(obj["spec"]) + validate_immutable(obj["spec"], old["spec"], "spec")


def _validate_template(spec: JsonObject) -> list[FieldError]:
    errors = validate_claim_template_metadata(spec.get("metadata") or {}, "spec.metadata")
    return errors + validate_resource_claim(spec["spec"], "spec.spec")


class DeviceClassStrategy(SpecStrategy):
    """Write strategy for DeviceClass objects."""

    returns_deleted_object = True

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_device_class(obj["spec"])


class ResourceSliceStrategy(SpecStrategy):
    """Write strategy for ResourceSlice objects."""

    returns_deleted_object = True

    def prepare_create(self, obj: JsonObject, context: WriteContext) -> None:
        _set_default_taint_times(obj["spec"], context.now)
        super().prepare_create(obj, context)

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        _set_default_taint_times(obj["spec"], context.now)
        super().prepare_update(obj, old, context)

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_resource_slice(obj["spec"], None)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_resource_slice(obj["spec"], old["spec"])


def _set_default_taint_times(spec: JsonObject, now: str) -> None:
    for device in spec.get("devices") or ():
        for taint in device.get("taints") or ():
            taint.setdefault("timeAdded", now)


_RESOURCE = "resource.k8s.io"

STRATEGIES: dict[tuple[str, str], Strategy] = {
    (_RESOURCE, "ResourceClaim"): ResourceClaimStrategy(),
    (_RESOURCE, "ResourceClaimTemplate"): ResourceClaimTemplateStrategy(),
    (_RESOURCE, "DeviceClass"): DeviceClassStrategy(),
    (_RESOURCE, "ResourceSlice"): ResourceSliceStrategy(),
}
