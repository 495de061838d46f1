"""Validation and write strategies for the storage.k8s.io kinds."""

from __future__ import annotations

from collections.abc import Sequence

from kube32_sim.apimachinery.errors import (
    NON_NEGATIVE_MSG,
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    not_supported,
    required,
    too_long,
)
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apimachinery.validation.meta import IMMUTABLE_MSG
from kube32_sim.apis.base_strategies import ALL_METADATA, ConditionalUpdateStrategy
from kube32_sim.apis.core import node_labels
from kube32_sim.apis.core.quota_validation import validate_non_negative_quantity
from kube32_sim.apis.core.volume.sources import validate_driver_name
from kube32_sim.apis.core.volume.validation import validate_class_name, validate_inline
from kube32_sim.apis.validation import format_selector, validate_immutable, validate_label_selector

_BINDING_MODES = ("Immediate", "WaitForFirstConsumer")
_MAX_PARAMETERS = 512
_MAX_BYTES = 256 * 1024
_MAX_ERROR_LENGTH = 1024


def _total_bytes(texts: JsonObject) -> int:
    return sum(names.byte_length(text) for item in texts.items() for text in item)


def validate_storage_class(obj: JsonObject) -> list[FieldError]:
    found = _validate_provisioner(obj.get("provisioner", ""), "provisioner")
    found += _validate_parameters(obj.get("parameters") or {})
    policy = obj.get("reclaimPolicy")
    if policy and policy not in ("Delete", "Retain"):
        found.append(not_supported("reclaimPolicy", policy, ("Delete", "Retain")))
    mode = obj.get("volumeBindingMode")
    if mode not in _BINDING_MODES:
        path = "volumeBindingMode"
        found.append(required(path) if mode is None else not_supported(path, mode, _BINDING_MODES))
    return found + _validate_topologies(obj.get("allowedTopologies") or ())


def _validate_provisioner(name: str, path: str) -> list[FieldError]:
    if not name:
        return [required(path)]
    return [invalid_value(path, name.lower(), reason) for reason in names.validate_qualified_name(name.lower())]


def _validate_parameters(parameters: JsonObject, path: str = "parameters") -> list[FieldError]:
    if len(parameters) > _MAX_PARAMETERS:
        return [too_long(path, _MAX_PARAMETERS)]
    found = [invalid_value(path, key, "field can not be empty.") for key in parameters if not key]
    return [*found, too_long(path, _MAX_BYTES)] if _total_bytes(parameters) > _MAX_BYTES else found


def _validate_topologies(terms: Sequence[JsonObject]) -> list[FieldError]:
    found: list[FieldError] = []
    seen: list[dict[str, set[str]]] = []
    for index, term in enumerate(terms):
        path, values = f"allowedTopologies[{index}].matchLabelExpressions", {}
        for place, each in enumerate(term.get("matchLabelExpressions") or ()):
            key, at = each.get("key", ""), f"{path}[{place}]"
            found += _validate_topology(each, at)
            if key in values:
                found.append(duplicate(f"{at}.key", key))
            values[key] = set(each.get("values") or ())
        if values in seen:
            found.append(duplicate(path, ""))
        seen.append(values)
    return found


def _validate_topology(expression: JsonObject, path: str) -> list[FieldError]:
    values, key = expression.get("values") or [], expression.get("key", "")
    found = [] if values else [required(f"{path}.values")]
    found += [
        duplicate(f"{path}.values[{index}]", value) for index, value in enumerate(values) if value in values[:index]
    ]
    return found + [invalid_value(f"{path}.key", key, reason) for reason in names.validate_qualified_name(key)]


def validate_storage_class_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    parameters = dict(sorted((new.get("parameters") or {}).items())) or None  # Go prints maps in key order.
    found = validate_immutable(parameters, old.get("parameters") or None, "parameters")
    for field in ("provisioner", "reclaimPolicy", "volumeBindingMode"):
        found += validate_immutable(new.get(field), old.get(field), field)
    return found


def validate_volume_attributes_class(obj: JsonObject) -> list[FieldError]:
    found = _validate_provisioner(obj.get("driverName", ""), "driverName") + _validate_parameters(
        obj.get("parameters") or {}
    )
    if not obj.get("parameters"):
        found.append(required("parameters", "must contain at least one key/value pair"))
    return found


def validate_volume_attributes_class_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    changed = [field for field in ("driverName", "parameters") if new.get(field) != old.get(field)]
    return [forbidden_field(field, f"updates to {field} are forbidden.") for field in changed]


_ONE_SOURCE_MSG = "must specify exactly one of inlineVolumeSpec and persistentVolumeName"


def validate_volume_attachment(spec: JsonObject) -> list[FieldError]:
    attacher, node = spec.get("attacher", ""), spec.get("nodeName", "")
    found = [] if attacher else [required("spec.attacher")]
    found += _validate_attachment_source(spec.get("source") or {}, "spec.source")
    return found + [invalid_value("spec.nodeName", node, reason) for reason in names.validate_dns1123_subdomain(node)]


def _validate_attachment_source(source: JsonObject, path: str) -> list[FieldError]:
    inline, volume = source.get("inlineVolumeSpec"), source.get("persistentVolumeName")
    if inline is not None and volume is not None:
        return [forbidden_field(path, _ONE_SOURCE_MSG)]
    if inline is not None:
        return validate_inline(inline, f"{path}.inlineVolumeSpec")
    if volume is None:
        return [required(path, _ONE_SOURCE_MSG)]
    return [] if volume else [required(f"{path}.persistentVolumeName", "must specify non empty persistentVolumeName")]


def validate_new_attachment(spec: JsonObject) -> list[FieldError]:
    """What version v1 wants of a new attachment, beyond what all versions do."""
    found = validate_driver_name(spec.get("attacher", ""), "spec.attacher")
    volume, path = (spec.get("source") or {}).get("persistentVolumeName"), "spec.source.persistentVolumeName"
    if volume is None:
        return found
    return found + [invalid_value(path, volume, reason) for reason in names.validate_dns1123_subdomain(volume)]


def validate_attachment_status(status: JsonObject) -> list[FieldError]:
    found: list[FieldError] = []
    if _total_bytes(status.get("attachmentMetadata") or {}) > _MAX_BYTES:
        found.append(too_long("status.attachmentMetadata", _MAX_BYTES))
    for field in ("attachError", "detachError"):
        error, path = status.get(field) or {}, f"status.{field}"
        if names.byte_length(error.get("message", "")) > _MAX_ERROR_LENGTH:
            found.append(too_long(f"{path}.message", _MAX_BYTES))
        code = error.get("errorCode")
        if code is not None and code < 0:
            found.append(invalid_value(f"{path}.errorCode", code, names.range_error(0, 2**31 - 1)))
    return found


def validate_attachment_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    source = new.get("source") or {}
    shown = {
        "Attacher": new.get("attacher", ""),
        "Source": {
            "PersistentVolumeName": source.get("persistentVolumeName"),
            "InlineVolumeSpec": source.get("inlineVolumeSpec"),
        },
        "NodeName": new.get("nodeName", ""),
    }
    return validate_immutable(new, old, "spec", shown)


_FS_GROUP_POLICIES = ("File", "None", "ReadWriteOnceWithFSType")
_LIFECYCLES = ("Persistent", "Ephemeral")
_MIN_EXPIRATION_SECONDS, _MAX_EXPIRATION_SECONDS = 600, 1 << 32


def validate_csi_driver(spec: JsonObject) -> list[FieldError]:
    found: list[FieldError] = []
    policy = spec.get("fsGroupPolicy")
    if policy is not None and policy not in _FS_GROUP_POLICIES:
        found.append(not_supported("spec.fsGroupPolicy", policy, _FS_GROUP_POLICIES))
    found += _validate_token_requests(spec.get("tokenRequests") or ())
    for mode in spec.get("volumeLifecycleModes") or ():
        if mode not in _LIFECYCLES:
            found.append(not_supported("spec.volumeLifecycleModes", mode, _LIFECYCLES))
    period, path = spec.get("nodeAllocatableUpdatePeriodSeconds"), "spec.nodeAllocatableUpdatePeriodSeconds"
    if period is not None and period < 10:
        found.append(invalid_value(path, period, "must be greater than or equal to 10 seconds"))
    return found


def _validate_token_requests(requests: Sequence[JsonObject]) -> list[FieldError]:
    found: list[FieldError] = []
    seen: set[str] = set()
    for index, request in enumerate(requests):
        path, audience = f"spec.tokenRequests[{index}]", request.get("audience", "")
        if audience in seen:
            found.append(duplicate(f"{path}.audience", audience))
            continue
        seen.add(audience)
        seconds, at = request.get("expirationSeconds"), f"{path}.expirationSeconds"
        if seconds is not None and seconds < _MIN_EXPIRATION_SECONDS:
            found.append(invalid_value(at, seconds, "may not specify a duration less than 10 minutes"))
        if seconds is not None and seconds > _MAX_EXPIRATION_SECONDS:
            found.append(invalid_value(at, seconds, "may not specify a duration larger than 2^32 seconds"))
    return found


def validate_csi_driver_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    found = validate_immutable(new.get("attachRequired"), old.get("attachRequired"), "spec.attachedRequired")
    modes = "volumeLifecycleModes"
    return found + validate_immutable(new.get(modes), old.get(modes), f"spec.{modes}")


_MAX_NODE_ID_LENGTH = 256


def validate_csi_node(spec: JsonObject) -> list[FieldError]:
    found: list[FieldError] = []
    seen: set[str] = set()
    for index, driver in enumerate(spec.get("drivers") or ()):
        path, name, node = f"spec.drivers[{index}]", driver.get("name", ""), driver.get("nodeID", "")
        found += validate_driver_name(name, f"{path}.name")
        if not node:
            found.append(required(f"{path}.nodeID"))
        elif names.byte_length(node) > _MAX_NODE_ID_LENGTH:
            found.append(invalid_value(f"{path}.nodeID", node, f"must be {_MAX_NODE_ID_LENGTH} characters or less"))
        count = (driver.get("allocatable") or {}).get("count", 0)
        if count < 0:
            found.append(invalid_value(f"{path}.allocatable.count", count, NON_NEGATIVE_MSG))
        if name in seen:
            found.append(duplicate(f"{path}.name", name))
        seen.add(name)
        found += _validate_topology_keys(driver.get("topologyKeys") or [], path)
    return found


def _validate_topology_keys(keys: list[str], path: str) -> list[FieldError]:
    found: list[FieldError] = []
    for index, key in enumerate(keys):
        if not key:
            found.append(required(path))
        if key in keys[:index]:
            found.append(duplicate(path, key))
        found += [invalid_value(path, key, reason) for reason in names.validate_qualified_name(key)]
    return found


def validate_csi_node_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """A driver stays as it was registered; how many volumes it takes may change."""
    before = {driver.get("name"): driver for driver in old.get("drivers") or ()}
    found: list[FieldError] = []
    for driver in new.get("drivers") or ():
        had = before.get(driver.get("name"))
        if had is not None and _immutable_driver_fields(driver) != _immutable_driver_fields(had):
            found.append(
                invalid_value("spec.drivers", {**_immutable_driver_fields(driver), "Allocatable": None}, IMMUTABLE_MSG)
            )
    return found


def _immutable_driver_fields(driver: JsonObject) -> JsonObject:
    fields = (("Name", "name"), ("NodeID", "nodeID"))
    return {shown: driver.get(field, "") for shown, field in fields} | {"TopologyKeys": driver.get("topologyKeys")}


def validate_csi_storage_capacity(obj: JsonObject) -> list[FieldError]:
    name, capacity = obj.get("storageClassName", ""), obj.get("capacity")
    found = validate_label_selector(obj.get("nodeTopology"), "nodeTopology")
    found += validate_class_name(name, "storageClassName") if name else _missing_class_errors()
    return found + (validate_non_negative_quantity(capacity, "capacity") if capacity is not None else [])


def _missing_class_errors() -> list[FieldError]:
    return [invalid_value("storageClassName", "", reason) for reason in names.validate_dns1123_subdomain("")]


def validate_csi_storage_capacity_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    topology, had = new.get("nodeTopology"), old.get("nodeTopology")
    found = validate_immutable(topology, had, "nodeTopology", format_selector(topology))
    return found + validate_immutable(new.get("storageClassName"), old.get("storageClassName"), "storageClassName")


class StorageClassStrategy(Strategy):
    returns_deleted = True

    def default(self, obj: JsonObject) -> None:
        obj.setdefault("reclaimPolicy", "Delete")
        obj.setdefault("volumeBindingMode", "Immediate")

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_storage_class(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return self.validate(obj, context) + validate_storage_class_update(obj, old)

    def warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        return node_labels.topology_warnings(obj.get("allowedTopologies") or ())


class VolumeAttributesClassStrategy(Strategy):
    returns_deleted = True

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_volume_attributes_class(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return self.validate(obj, context) + validate_volume_attributes_class_update(obj, old)


class VolumeAttachmentStrategy(ConditionalUpdateStrategy):
    returns_deleted = True
    status_reset_metadata = ALL_METADATA

    def reset_status(self, obj: JsonObject) -> None:
        obj["status"] = {"attached": False}

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_volume_attachment(obj["spec"]) + validate_new_attachment(obj["spec"])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        found = validate_volume_attachment(obj["spec"])
        return found + validate_attachment_update(obj["spec"], old["spec"])

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_attachment_status(obj.get("status") or {})


class CsiDriverStrategy(ConditionalUpdateStrategy):
    returns_deleted = True

    def default_spec(self, obj: JsonObject, spec: JsonObject) -> None:
        spec.setdefault("attachRequired", True)
        spec.setdefault("podInfoOnMount", False)
        spec.setdefault("storageCapacity", False)
        spec.setdefault("fsGroupPolicy", "ReadWriteOnceWithFSType")
        if not spec.get("volumeLifecycleModes"):
            spec["volumeLifecycleModes"] = ["Persistent"]
        spec.setdefault("requiresRepublish", False)
        spec.setdefault("seLinuxMount", False)

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_csi_driver(obj["spec"])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return self.validate(obj, context) + validate_csi_driver_update(obj["spec"], old["spec"])


class CsiNodeStrategy(ConditionalUpdateStrategy):
    returns_deleted = True

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_csi_node(obj["spec"])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return self.validate(obj, context) + validate_csi_node_update(obj["spec"], old["spec"])


class CsiStorageCapacityStrategy(Strategy):
    unconditional_update = False

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_csi_storage_capacity(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return self.validate(obj, context) + validate_csi_storage_capacity_update(obj, old)

    def warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        return node_labels.selector_warnings(obj.get("nodeTopology"), "nodeTopology")


_STORAGE = "storage.k8s.io"


STRATEGIES: dict[tuple[str, str], Strategy] = {
    (_STORAGE, "StorageClass"): StorageClassStrategy(),
    (_STORAGE, "VolumeAttributesClass"): VolumeAttributesClassStrategy(),
    (_STORAGE, "VolumeAttachment"): VolumeAttachmentStrategy(),
    (_STORAGE, "CSIDriver"): CsiDriverStrategy(),
    (_STORAGE, "CSINode"): CsiNodeStrategy(),
    (_STORAGE, "CSIStorageCapacity"): CsiStorageCapacityStrategy(),
}
