"""Validation and write strategy for APIService (apiregistration.k8s.io)."""

import base64

from kube32_sim.apimachinery.errors import FieldError, format_go_value, invalid_value, not_supported, required
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apimachinery.validation.names import validate_path_segment
from kube32_sim.apis.base_strategies import ConditionalUpdateStrategy
from kube32_sim.apis.validation import validate_format, validate_optional_subdomain


def validate_api_service(obj: JsonObject) -> list[FieldError]:
    spec = obj["spec"]
    group = spec.get("group", "")
    version = spec.get("version", "")
    errors: list[FieldError] = []
    for field in ("generateName", "name"):
        name = obj["metadata"].get(field)
        if name and not names.validate_path_segment(name) and name != f"{version}.{group}":
            reason = f'must be `spec.version+"."+spec.group`: {format_go_value(f"{version}.{group}")}'
            errors.append(invalid_value(f"metadata.{field}", name, reason))
    if not group and version != "v1":
        errors.append(required("spec.group", "only v1 may have an empty group and it better be legacy kube"))
    errors += validate_optional_subdomain(group, "spec.group")
    errors += validate_format(version, names.validate_dns1035_label, "spec.version")
    for field, maximum in (("groupPriorityMinimum", 20000), ("versionPriority", 1000)):
        value = spec.get(field, 0)
        if not 0 < value <= maximum:
            errors.append(invalid_value(f"spec.{field}", value, f"must be positive and less than {maximum}"))
    service = spec.get("service")
    insecure = spec.get("insecureSkipTLSVerify")
    bundle = spec.get("caBundle") or ""
    if service is None:
        return errors + _validate_local_service(bundle, bool(insecure))
    errors += [required(f"spec.service.{field}") for field in ("namespace", "name") if not service.get(field)]
    port = service.get("port", 0)
    if reasons := names.validate_port_number(port):
        errors.append(invalid_value("spec.service.port", port, f"port is not valid: {', '.join(reasons)}"))
    if insecure and bundle:
        errors.append(invalid_value("spec.insecureSkipTLSVerify", True, "may not be true if caBundle is present"))
    return errors


def _validate_local_service(bundle: str, insecure: bool) -> list[FieldError]:
    """Reject TLS settings on a local APIService, which has no backend to connect to."""
    errors: list[FieldError] = []
    if bundle:
        size = f"{len(base64.b64decode(bundle))} bytes"
        errors.append(invalid_value("spec.caBundle", size, "local APIServices may not have a caBundle"))
    if insecure:
        reason = "local APIServices may not have insecureSkipTLSVerify"
        errors.append(invalid_value("spec.insecureSkipTLSVerify", True, reason))
    return errors


def validate_api_service_status(status: JsonObject) -> list[FieldError]:
    supported = ("True", "False", "Unknown")
    return [
        not_supported(f"status.conditions[{index}].status", condition.get("status", ""), supported)
        for index, condition in enumerate(status.get("conditions") or ())
        if condition.get("status") not in supported
    ]


_LOCAL_CONDITION = {
    "type": "Available",
    "status": "True",
    "reason": "Local",
    "message": "Local APIServices are always available",
}
"""Upstream's condition for an APIService without a backing service."""
_NOT_FORWARDED_CONDITION = {
    "type": "Available",
    "status": "False",
    "reason": "NotForwarded",
    "message": "kube32-sim does not forward requests to aggregated API servers",
}
"""The condition for an aggregated APIService, which the simulator does not support."""


class ApiServiceStrategy(ConditionalUpdateStrategy):
    """Strategy for APIService, which sets the Available condition on create."""

    status_reset_metadata = ("labels", "annotations", "finalizers", "ownerReferences")
    validate_name = staticmethod(validate_path_segment)

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        service = spec.get("service")
        if service is not None:
            service.setdefault("port", 443)

    def prepare_create(self, obj: JsonObject, context: WriteContext) -> None:
        super().prepare_create(obj, context)
        remote = (obj.get("spec") or {}).get("service")
        condition = _NOT_FORWARDED_CONDITION if remote else _LOCAL_CONDITION
        obj["status"] = {"conditions": [condition | {"lastTransitionTime": context.now}]}

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_api_service(obj)

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_api_service_status(obj.get("status") or {})


STRATEGIES: dict[tuple[str, str], Strategy] = {
    ("apiregistration.k8s.io", "APIService"): ApiServiceStrategy(),
}
