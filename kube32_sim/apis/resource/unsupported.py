"""Name the features of Dynamic Resource Allocation that are not simulated. All are alpha in Kubernetes 1.34."""

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.resource.pod_claims import list_alternatives

_DEVICE_FIELDS = {
    "taints": "DRADeviceTaints",
    "consumesCounters": "DRAPartitionableDevices",
    "allowMultipleAllocations": "DRAConsumableCapacity",
    "bindsToNode": "DRADeviceBindingConditions",
    "bindingConditions": "DRADeviceBindingConditions",
}
EXTENDED_RESOURCE_MSG = "kube32-sim does not support extendedResourceName (DRAExtendedResource)"


def _format_problem(field: str, feature: str) -> str:
    return f"kube32-sim does not support {field} ({feature})"


def check_claim_spec(spec: JsonObject) -> str:
    """Return the reason why a ResourceClaim cannot be allocated, or ""."""
    devices = spec.get("devices") or {}
    if any(constraint.get("distinctAttribute") for constraint in devices.get("constraints") or ()):
        return _format_problem("distinctAttribute", "DRAConsumableCapacity")
    for request in devices.get("requests") or ():
        if any(alternative.get("capacity") for alternative in list_alternatives(request)):
            return _format_problem("capacity requests", "DRAConsumableCapacity")
    return ""


def check_device(slice_spec: JsonObject, device: JsonObject) -> str:
    """Return the reason why a device of a ResourceSlice cannot be allocated, or ""."""
    if slice_spec.get("perDeviceNodeSelection"):
        return _format_problem("perDeviceNodeSelection", "DRAPartitionableDevices")
    return next((_format_problem(field, feature) for field, feature in _DEVICE_FIELDS.items() if device.get(field)), "")


def collect_warnings(kind: str, obj: JsonObject) -> list[str]:
    """Return a warning for each unsupported feature of a resource.k8s.io object."""
    spec = obj.get("spec") or {}
    if kind == "ResourceSlice":
        problems = dict.fromkeys(check_device(spec, device) for device in spec.get("devices") or ())
        return [f"{problem}, and does not allocate the devices that use it" for problem in problems if problem]
    if kind == "DeviceClass":
        return [f"{EXTENDED_RESOURCE_MSG}; use a ResourceClaim instead"] if spec.get("extendedResourceName") else []
    problem = check_claim_spec(spec.get("spec") or {} if kind == "ResourceClaimTemplate" else spec)
    return [f"{problem}, so pods that use the claim stay Pending"] if problem else []
