"""Validation and write strategies for the storage.k8s.io kinds."""

from collections.abc import Sequence

from kube32_sim.apimachinery.errors import (
    FieldError,
    duplicate,
    forbidden_field,
    invalid_value,
    required,
    too_long,
)
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apimachinery.validation.meta import IMMUTABLE_MSG
from kube32_sim.apis.base_strategies import ALL_METADATA, ConditionalUpdateStrategy
from kube32_sim.apis.core import node_labels
from kube32_sim.apis.core.pod.defaults import set_volume_defaults
from kube32_sim.apis.core.quota_validation import validate_non_negative_quantity
from kube32_sim.apis.core.volume.sources import validate_driver_name
from kube32_sim.apis.core.volume.validation import validate_inline_volume_spec
from kube32_sim.apis.validation import (
    format_selector,
    record_unique,
    validate_format,
    validate_immutable,
    validate_label_selector,
    validate_non_negative,
    validate_optional,
    validate_optional_enum,
    validate_pointer_enum,
    validate_required,
    validate_token_expiration,
)

_BINDING_MODES = ("Immediate", "WaitForFirstConsumer")
_MAX_PARAMETERS = 512
_MAX_BYTES = 256 * 1024
_MAX_ERROR_LENGTH = 1024


def _count_total_bytes(mapping: JsonObject) -> int:
    return sum(names.count_utf8_bytes(text) for item in mapping.items() for text in item)


def _validate_provisioner(name: str, path: str) -> list[FieldError]:
    return validate_required(name.lower(), names.validate_qualified_name, path)


def _validate_parameters(parameters: JsonObject, path: str = "parameters") -> list[FieldError]:
    if len(parameters) > _MAX_PARAMETERS:
        return [too_long(path, _MAX_PARAMETERS)]
    errors = [invalid_value(path, key, "field can not be empty.") for key in parameters if not key]
    return [*errors, too_long(path, _MAX_BYTES)] if _count_total_bytes(parameters) > _MAX_BYTES else errors


def _validate_topologies(terms: Sequence[JsonObject]) -> list[FieldError]:
    errors: list[FieldError] = []
    seen: list[dict[str, set[str]]] = [{}] * len(terms)  # As in upstream, an empty term always counts as a duplicate.
    for index, term in enumerate(terms):
        path = f"allowedTopologies[{index}].matchLabelExpressions"
        values = {}
        for position, expression in enumerate(term.get("matchLabelExpressions") or ()):
            key = expression.get("key", "")
            field_path = f"{path}[{position}]"
            errors += _validate_topology(expression, field_path)
            if key in values:
                errors.append(duplicate(f"{field_path}.key", key))
            values[key] = set(expression.get("values") or ())
        errors += [duplicate(path, "") for other in seen if other == values]
        seen.append(values)
    return errors


def _validate_topology(expression: JsonObject, path: str) -> list[FieldError]:
    values = expression.get("values") or []
    key = expression.get("key", "")
    errors = [] if values else [required(f"{path}.values")]
    errors += [
        duplicate(f"{path}.values[{index}]", value) for index, value in enumerate(values) if value in values[:index]
    ]
    return errors + validate_format(key, names.validate_qualified_name, f"{path}.key")


def validate_storage_class_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    parameters = dict(sorted((new.get("parameters") or {}).items())) or None  # Go prints maps in key order.
    errors = validate_immutable(parameters, old.get("parameters") or None, "parameters")
    for field in ("provisioner", "reclaimPolicy", "volumeBindingMode"):
        errors += validate_immutable(new.get(field), old.get(field), field)
    return errors


def validate_volume_attributes_class_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    changed = [field for field in ("driverName", "parameters") if new.get(field) != old.get(field)]
    return [forbidden_field(field, f"updates to {field} are forbidden.") for field in changed]


_ONE_SOURCE_MSG = "must specify exactly one of inlineVolumeSpec and persistentVolumeName"


def validate_volume_attachment(spec: JsonObject) -> list[FieldError]:
    source = spec.get("source") or {}
    errors = validate_driver_name(spec.get("attacher", ""), "spec.attacher")
    errors += _validate_attachment_source(source, "spec.source")
    errors += validate_format(spec.get("nodeName", ""), names.validate_dns1123_subdomain, "spec.nodeName")
    if (volume := source.get("persistentVolumeName")) is not None:
        errors += validate_format(volume, names.validate_dns1123_subdomain, "spec.source.persistentVolumeName")
    return errors


def _validate_attachment_source(source: JsonObject, path: str) -> list[FieldError]:
    inline = source.get("inlineVolumeSpec")
    volume = source.get("persistentVolumeName")
    if inline is not None and volume is not None:
        return [forbidden_field(path, _ONE_SOURCE_MSG)]
    if inline is not None:
        return validate_inline_volume_spec(inline, f"{path}.inlineVolumeSpec")
    if volume is None:
        return [required(path, _ONE_SOURCE_MSG)]
    return [] if volume else [required(f"{path}.persistentVolumeName", "must specify non empty persistentVolumeName")]


def validate_attachment_status(status: JsonObject) -> list[FieldError]:
    errors: list[FieldError] = []
    if _count_total_bytes(status.get("attachmentMetadata") or {}) > _MAX_BYTES:
        errors.append(too_long("status.attachmentMetadata", _MAX_BYTES))
    for field in ("attachError", "detachError"):
        error = status.get(field) or {}
        path = f"status.{field}"
        if names.count_utf8_bytes(error.get("message", "")) > _MAX_ERROR_LENGTH:
            errors.append(too_long(f"{path}.message", _MAX_BYTES))
        errors += validate_non_negative(error, path, "errorCode", detail=names.format_range_error(0, 2**31 - 1))
    return errors


def validate_attachment_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    source = new.get("source") or {}
    go_struct = {
        "Attacher": new.get("attacher", ""),
        "Source": {
            "PersistentVolumeName": source.get("persistentVolumeName"),
            "InlineVolumeSpec": source.get("inlineVolumeSpec"),
        },
        "NodeName": new.get("nodeName", ""),
    }
    return validate_immutable(new, old, "spec", go_struct)


_FS_GROUP_POLICIES = ("File", "None", "ReadWriteOnceWithFSType")
_LIFECYCLES = ("Persistent", "Ephemeral")


def _validate_token_requests(requests: Sequence[JsonObject]) -> list[FieldError]:
    errors: list[FieldError] = []
    seen: set[str] = set()
    for index, request in enumerate(requests):
        path = f"spec.tokenRequests[{index}]"
        audience = request.get("audience", "")
        if audience in seen:
            errors.append(duplicate(f"{path}.audience", audience))
            continue
        seen.add(audience)
        seconds = request.get("expirationSeconds")
        errors += validate_optional(seconds, validate_token_expiration, f"{path}.expirationSeconds")
    return errors


def validate_csi_driver_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    errors = validate_immutable(new.get("attachRequired"), old.get("attachRequired"), "spec.attachedRequired")
    modes = "volumeLifecycleModes"
    return errors + validate_immutable(new.get(modes), old.get(modes), f"spec.{modes}")


_MAX_NODE_ID_LENGTH = 256


def _validate_topology_keys(keys: list[str], path: str) -> list[FieldError]:
    errors: list[FieldError] = []
    for index, key in enumerate(keys):
        if not key:
            errors.append(required(path))
        if key in keys[:index]:
            errors.append(duplicate(path, key))
        errors += validate_format(key, names.validate_qualified_name, path)
    return errors


def validate_csi_node_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    """Reject changes to a registered driver, except to its allocatable volume count."""
    old_drivers = {driver.get("name"): driver for driver in old.get("drivers") or ()}
    errors: list[FieldError] = []
    for driver in new.get("drivers") or ():
        previous = old_drivers.get(driver.get("name"))
        if previous is not None and _get_immutable_driver_fields(driver) != _get_immutable_driver_fields(previous):
            errors.append(
                invalid_value(
                    "spec.drivers", {**_get_immutable_driver_fields(driver), "Allocatable": None}, IMMUTABLE_MSG
                )
            )
    return errors


def _get_immutable_driver_fields(driver: JsonObject) -> JsonObject:
    fields = (("Name", "name"), ("NodeID", "nodeID"))
    return {go_name: driver.get(field, "") for go_name, field in fields} | {"TopologyKeys": driver.get("topologyKeys")}


def validate_csi_storage_capacity_update(new: JsonObject, old: JsonObject) -> list[FieldError]:
    topology = new.get("nodeTopology")
    previous = old.get("nodeTopology")
    errors = validate_immutable(topology, previous, "nodeTopology", format_selector(topology))
    return errors + validate_immutable(new.get("storageClassName"), old.get("storageClassName"), "storageClassName")


class StorageClassStrategy(Strategy):
    """Write strategy for StorageClass objects."""

    returns_deleted_object = True

    def set_defaults(self, obj: JsonObject) -> None:
        obj.setdefault("reclaimPolicy", "Delete")
        obj.setdefault("volumeBindingMode", "Immediate")

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        errors = _validate_provisioner(obj.get("provisioner", ""), "provisioner")
        errors += _validate_parameters(obj.get("parameters") or {})
        policy = obj.get("reclaimPolicy")
        errors += validate_optional_enum(policy or None, ("Delete", "Retain"), "reclaimPolicy")
        errors += validate_pointer_enum(obj.get("volumeBindingMode"), _BINDING_MODES, "volumeBindingMode")
        return errors + _validate_topologies(obj.get("allowedTopologies") or ())

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return self.validate(obj, context) + validate_storage_class_update(obj, old)

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        return node_labels.get_topology_warnings(obj.get("allowedTopologies") or ())


class VolumeAttributesClassStrategy(Strategy):
    """Write strategy for VolumeAttributesClass objects."""

    returns_deleted_object = True

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        errors = _validate_provisioner(obj.get("driverName", ""), "driverName")
        errors += _validate_parameters(obj.get("parameters") or {})
        if not obj.get("parameters"):
            errors.append(required("parameters", "must contain at least one key/value pair"))
        return errors

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return self.validate(obj, context) + validate_volume_attributes_class_update(obj, old)


class VolumeAttachmentStrategy(ConditionalUpdateStrategy):
    """Write strategy for VolumeAttachment objects."""

    returns_deleted_object = True
    status_reset_metadata = ALL_METADATA

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        if inline := (spec.get("source") or {}).get("inlineVolumeSpec"):
            set_volume_defaults(inline)

    def reset_status(self, obj: JsonObject) -> None:
        obj["status"] = {"attached": False}

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_volume_attachment(obj["spec"])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        errors = validate_volume_attachment(obj["spec"])
        return errors + validate_attachment_update(obj["spec"], old["spec"])

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_attachment_status(obj.get("status") or {})


class CsiDriverStrategy(ConditionalUpdateStrategy):
    """Write strategy for CSIDriver objects."""

    returns_deleted_object = True

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        spec.setdefault("attachRequired", True)
        spec.setdefault("podInfoOnMount", False)
        spec.setdefault("storageCapacity", False)
        spec.setdefault("fsGroupPolicy", "ReadWriteOnceWithFSType")
        if not spec.get("volumeLifecycleModes"):
            spec["volumeLifecycleModes"] = ["Persistent"]
        spec.setdefault("requiresRepublish", False)
        spec.setdefault("seLinuxMount", False)
        spec.pop("preventPodSchedulingIfMissing", None)  # The VolumeLimitScaling feature gate is off.

    def prepare_create(self, obj: JsonObject, context: WriteContext) -> None:
        """Do not set `metadata.generation`. Upstream first sets it when a CSIDriver's spec changes."""

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        if obj["spec"] != old["spec"]:
            obj["metadata"]["generation"] = old["metadata"].get("generation", 0) + 1

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        requests = obj["spec"].get("tokenRequests")
        old_requests = old and old["spec"].get("tokenRequests")
        if not requests or requests == old_requests or "serviceAccountTokenInSecrets" in obj["spec"]:
            return []
        return [
            "spec.serviceAccountTokenInSecrets is unset; if supported by this CSI driver, set to true to prevent "
            "possible logging of tokens in volume attributes"
        ]

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        spec = obj["spec"]
        errors = validate_optional_enum(spec.get("fsGroupPolicy"), _FS_GROUP_POLICIES, "spec.fsGroupPolicy")
        errors += _validate_token_requests(spec.get("tokenRequests") or ())
        for mode in spec.get("volumeLifecycleModes") or ():
            errors += validate_optional_enum(mode, _LIFECYCLES, "spec.volumeLifecycleModes")
        period = spec.get("nodeAllocatableUpdatePeriodSeconds")
        path = "spec.nodeAllocatableUpdatePeriodSeconds"
        if period is not None and period < 10:
            errors.append(invalid_value(path, period, "must be greater than or equal to 10 seconds"))
        if (in_secrets := spec.get("serviceAccountTokenInSecrets")) is not None and not spec.get("tokenRequests"):
            reason = "serviceAccountTokenInSecrets is set but no tokenRequests are specified"
            errors.append(invalid_value("spec.serviceAccountTokenInSecrets", in_secrets, reason))
        return errors

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return self.validate(obj, context) + validate_csi_driver_update(obj["spec"], old["spec"])


class CsiNodeStrategy(ConditionalUpdateStrategy):
    """Write strategy for CSINode objects."""

    returns_deleted_object = True

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        spec = obj["spec"]
        errors: list[FieldError] = []
        seen: set[str] = set()
        for index, driver in enumerate(spec.get("drivers") or ()):
            path = f"spec.drivers[{index}]"
            name = driver.get("name", "")
            node = driver.get("nodeID", "")
            errors += validate_driver_name(name, f"{path}.name")
            if not node:
                errors.append(required(f"{path}.nodeID"))
            elif names.count_utf8_bytes(node) > _MAX_NODE_ID_LENGTH:
                errors.append(
                    invalid_value(f"{path}.nodeID", node, f"must be {_MAX_NODE_ID_LENGTH} characters or less")
                )
            errors += validate_non_negative(driver.get("allocatable") or {}, f"{path}.allocatable", "count")
            errors += record_unique(name, seen, f"{path}.name")
            errors += _validate_topology_keys(driver.get("topologyKeys") or [], path)
        return errors

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return self.validate(obj, context) + validate_csi_node_update(obj["spec"], old["spec"])


class CsiStorageCapacityStrategy(Strategy):
    """Write strategy for CSIStorageCapacity objects."""

    allow_unconditional_update = False

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        name = obj.get("storageClassName", "")
        capacity = obj.get("capacity")
        errors = validate_label_selector(obj.get("nodeTopology"), "nodeTopology")
        errors += validate_format(name, names.validate_dns1123_subdomain, "storageClassName")
        return errors + (validate_non_negative_quantity(capacity, "capacity") if capacity is not None else [])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return self.validate(obj, context) + validate_csi_storage_capacity_update(obj, old)

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        return node_labels.get_selector_warnings(obj.get("nodeTopology"), "nodeTopology")


_STORAGE = "storage.k8s.io"


STRATEGIES: dict[tuple[str, str], Strategy] = {
    (_STORAGE, "StorageClass"): StorageClassStrategy(),
    (_STORAGE, "VolumeAttributesClass"): VolumeAttributesClassStrategy(),
    (_STORAGE, "VolumeAttachment"): VolumeAttachmentStrategy(),
    (_STORAGE, "CSIDriver"): CsiDriverStrategy(),
    (_STORAGE, "CSINode"): CsiNodeStrategy(),
    (_STORAGE, "CSIStorageCapacity"): CsiStorageCapacityStrategy(),
}
