"""Defaulting and write strategy for CustomResourceDefinitions.

Validation is imported lazily to keep startup fast. `apiserver/registry/custom_types.py` registers the defined types and
maintains the CRD's conditions and accepted names.
"""

from kube32_sim.apimachinery.errors import FieldError
from kube32_sim.apimachinery.meta import find_condition
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.apiextensions.naming import FINALIZER, build_terminating_status
from kube32_sim.apis.base_strategies import ConditionalUpdateStrategy


class CustomResourceDefinitionStrategy(ConditionalUpdateStrategy):
    """Strategy for CRDs. As in upstream, a write to the status subresource can also change metadata."""

    returns_deleted_object = True
    has_expensive_validation = True
    deleted_in_two_steps = True

    def set_defaults(self, obj: JsonObject) -> None:
        super().set_defaults(obj)
        status = obj.setdefault("status", {})
        if not status.get("storedVersions") and (storage := _get_storage_version(obj)):
            status["storedVersions"] = [storage]

    def set_spec_defaults(self, obj: JsonObject, spec: JsonObject) -> None:
        names = spec.setdefault("names", {})
        kind = names.get("kind", "")
        if kind and not names.get("singular"):
            names["singular"] = kind.lower()
        if kind and not names.get("listKind"):
            names["listKind"] = f"{kind}List"
        conversion = spec.setdefault("conversion", {"strategy": "None"})
        if conversion.get("webhook") == {}:
            del conversion["webhook"]
        service = ((conversion.get("webhook") or {}).get("clientConfig") or {}).get("service")
        if service is not None:
            service.setdefault("port", 443)

    def reset_status(self, obj: JsonObject) -> None:
        storage = _get_storage_version(obj)
        accepted = {"plural": "", "kind": ""}
        obj["status"] = {
            "conditions": None,
            "acceptedNames": accepted,
            "storedVersions": None if storage is None else [storage],
        }

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        """Prepare the update and add a new storage version to `status.storedVersions`."""
        super().prepare_update(obj, old, context)
        status = obj.get("status") or {}
        storage = _get_storage_version(obj)
        stored = status.get("storedVersions") or []
        if storage is not None and storage not in stored:
            obj["status"] = status | {"storedVersions": [*stored, storage]}

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        from kube32_sim.apis.apiextensions.validation import validate_crd

        return validate_crd(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        from kube32_sim.apis.apiextensions.validation import validate_crd_update

        return validate_crd_update(obj, old)

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        from kube32_sim.apis.apiextensions.validation import validate_crd_status

        return validate_crd_status(obj)

    def mark_deleting(self, obj: JsonObject) -> None:
        if not find_condition(obj, "Terminating"):
            message = "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon"
            now = obj["metadata"]["deletionTimestamp"]
            obj["status"] = build_terminating_status(obj, "True", "InstanceDeletionPending", message, now)

    def get_deletion_finalizers(self, obj: JsonObject) -> tuple[str, ...]:
        return (FINALIZER,)

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        from kube32_sim.apis.apiextensions.validation.schemas import get_unknown_format_warnings

        return get_unknown_format_warnings(obj["spec"], old["spec"] if old else None)


def _get_storage_version(obj: JsonObject) -> str | None:
    """Return the name of the first version with `storage: true`, if any."""
    versions = obj["spec"].get("versions") or ()
    return next((version.get("name", "") for version in versions if version.get("storage")), None)


STRATEGIES: dict[tuple[str, str], Strategy] = {
    ("apiextensions.k8s.io", "CustomResourceDefinition"): CustomResourceDefinitionStrategy(),
}
