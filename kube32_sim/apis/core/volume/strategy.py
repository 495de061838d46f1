"""Write strategies for PersistentVolume and PersistentVolumeClaim."""

from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.base_strategies import SpecStrategy
from kube32_sim.apis.core.pod.defaults import set_volume_defaults
from kube32_sim.apis.core.volume import validation


class _VolumeOrClaimStrategy(SpecStrategy):
    """The defaults that PersistentVolumes and their claims share."""

    returns_deleted_object = True

    def set_status_defaults(self, obj: JsonObject) -> None:
        self.set_defaults(obj)

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        spec.setdefault("volumeMode", "Filesystem")
        status = obj.setdefault("status", {})
        if not status.get("phase"):
            status["phase"] = "Pending"


class PersistentVolumeStrategy(_VolumeOrClaimStrategy):
    """Write strategy for PersistentVolume objects."""

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        if not spec.get("persistentVolumeReclaimPolicy"):
            spec["persistentVolumeReclaimPolicy"] = "Retain"
        super().set_spec_defaults(obj, spec)
        set_volume_defaults(spec)

    def prepare_create(self, obj: JsonObject, context: WriteContext) -> None:
        obj["status"] = {"phase": "Pending", "lastPhaseTransitionTime": context.now}

    def prepare_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        super().prepare_status_update(obj, old, context)
        old_status = old.get("status") or {}
        status = obj["status"] = _with_default_phase(obj["status"])
        if status["phase"] != old_status.get("phase"):
            if status.get("lastPhaseTransitionTime") in (None, old_status.get("lastPhaseTransitionTime")):
                status["lastPhaseTransitionTime"] = context.now
        elif "lastPhaseTransitionTime" in old_status:
            status.setdefault("lastPhaseTransitionTime", old_status["lastPhaseTransitionTime"])

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validation.validate_persistent_volume(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        # Upstream validates the new volume twice, which duplicates its errors.
        return self.validate(obj, context) * 2 + validation.validate_persistent_volume_update(obj, old)

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        return [] if context.subresource else validation.get_volume_warnings(obj)


def _with_default_phase(status: JsonObject) -> JsonObject:
    return {**status, "phase": status.get("phase") or "Pending"}


class PersistentVolumeClaimStrategy(_VolumeOrClaimStrategy):
    """Write strategy for PersistentVolumeClaim objects."""

    def reset_status(self, obj: JsonObject) -> None:
        obj["status"] = {"phase": "Pending"}

    def prepare_create(self, obj: JsonObject, context: WriteContext) -> None:
        super().prepare_create(obj, context)
        validation.normalize_data_sources(obj["spec"], None)

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        super().prepare_update(obj, old, context)
        validation.normalize_data_sources(obj["spec"], old["spec"])

    def prepare_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        super().prepare_status_update(obj, old, context)
        obj["status"] = _with_default_phase(obj["status"])

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validation.validate_claim(obj["spec"])

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return self.validate(obj, context) + validation.validate_claim_update(obj, old)

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return validation.validate_claim_status(obj.get("status") or {})

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        if context.subresource:
            return []
        return validation.get_deprecated_class_warnings(obj) + validation.get_claim_warnings(obj["spec"])


STRATEGIES: dict[tuple[str, str], Strategy] = {
    ("", "PersistentVolume"): PersistentVolumeStrategy(),
    ("", "PersistentVolumeClaim"): PersistentVolumeClaimStrategy(),
}
