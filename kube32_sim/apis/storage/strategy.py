"""Write strategies for the storage.k8s.io kinds."""

from __future__ import annotations

from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.strategy import Context, Strategy
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.base_strategies import ALL_METADATA, Unversioned
from kube32_sim.apis.core import node_labels
from kube32_sim.apis.storage import validation as classes


class StorageClass(Strategy):
    returns_deleted = True

    def default(self, obj: JsonObject) -> None:
        obj.setdefault("reclaimPolicy", "Delete")
        obj.setdefault("volumeBindingMode", "Immediate")

    def validate(self, obj: JsonObject, context: Context) -> list[FieldError]:
        return classes.validate_storage_class(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: Context) -> list[FieldError]:
        return self.validate(obj, context) + classes.storage_class_fixed(obj, old)

    def warnings(self, obj: JsonObject, old: JsonObject | None, context: Context) -> list[str]:
        return node_labels.topology_warnings(obj.get("allowedTopologies") or ())


class VolumeAttributesClass(Strategy):
    returns_deleted = True

    def validate(self, obj: JsonObject, context: Context) -> list[FieldError]:
        return classes.validate_volume_attributes_class(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: Context) -> list[FieldError]:
        return self.validate(obj, context) + classes.volume_attributes_class_fixed(obj, old)


class VolumeAttachment(Unversioned):
    returns_deleted = True
    status_locks = ALL_METADATA

    def reset_status(self, obj: JsonObject) -> None:
        obj["status"] = {"attached": False}

    def validate(self, obj: JsonObject, context: Context) -> list[FieldError]:
        return classes.validate_volume_attachment(obj["spec"]) + classes.validate_new_attachment(obj["spec"])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: Context) -> list[FieldError]:
        found = classes.validate_volume_attachment(obj["spec"])
        return found + classes.attachment_fixed(obj["spec"], old["spec"])

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: Context) -> list[FieldError]:
        return classes.validate_attachment_status(obj.get("status") or {})


class CsiDriver(Unversioned):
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

    def validate(self, obj: JsonObject, context: Context) -> list[FieldError]:
        return classes.validate_csi_driver(obj["spec"])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: Context) -> list[FieldError]:
        return self.validate(obj, context) + classes.csi_driver_fixed(obj["spec"], old["spec"])


class CsiNode(Unversioned):
    returns_deleted = True

    def validate(self, obj: JsonObject, context: Context) -> list[FieldError]:
        return classes.validate_csi_node(obj["spec"])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: Context) -> list[FieldError]:
        return self.validate(obj, context) + classes.csi_node_fixed(obj["spec"], old["spec"])


class CsiStorageCapacity(Strategy):
    unconditional_update = False

    def validate(self, obj: JsonObject, context: Context) -> list[FieldError]:
        return classes.validate_csi_storage_capacity(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: Context) -> list[FieldError]:
        return self.validate(obj, context) + classes.csi_storage_capacity_fixed(obj, old)

    def warnings(self, obj: JsonObject, old: JsonObject | None, context: Context) -> list[str]:
        return node_labels.selector_warnings(obj.get("nodeTopology"), "nodeTopology")


_STORAGE = "storage.k8s.io"


STRATEGIES: dict[tuple[str, str], Strategy] = {
    (_STORAGE, "StorageClass"): StorageClass(),
    (_STORAGE, "VolumeAttributesClass"): VolumeAttributesClass(),
    (_STORAGE, "VolumeAttachment"): VolumeAttachment(),
    (_STORAGE, "CSIDriver"): CsiDriver(),
    (_STORAGE, "CSINode"): CsiNode(),
    (_STORAGE, "CSIStorageCapacity"): CsiStorageCapacity(),
}
