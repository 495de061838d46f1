"""Write strategies for Node, Namespace and ServiceAccount."""

from kube32_sim.apimachinery.errors import FieldError, invalid_value
from kube32_sim.apimachinery.meta import KUBERNETES_FINALIZER
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.meta import validate_finalizer_names, validate_finalizers
from kube32_sim.apimachinery.validation.names import validate_dns1123_label
from kube32_sim.apis.base_strategies import reset_non_status_fields
from kube32_sim.apis.core import node_validation
from kube32_sim.apis.core.event_strategy import EventStrategy

NAME_LABEL = "kubernetes.io/metadata.name"
ENFORCE_MOUNTABLE_SECRETS = "kubernetes.io/enforce-mountable-secrets"


class NodeStrategy(Strategy):
    """Strategy for Nodes, which, unlike most kinds, may be created with a status."""

    status_is_report = True

    def set_status_defaults(self, obj: JsonObject) -> None:
        self.set_defaults(obj)

    def set_defaults(self, obj: JsonObject) -> None:
        spec = obj.setdefault("spec", {})
        if "podCIDR" in spec or "podCIDRs" in spec:
            _sync_pod_cidrs(spec)
        status = obj.setdefault("status", {})
        if "capacity" in status and "allocatable" not in status:
            status["allocatable"] = dict(status["capacity"])

    def prepare_create(self, obj: JsonObject, context: WriteContext) -> None:
        """Keep the status, and drop only the obsolete dynamic kubelet configuration fields."""
        obj["spec"].pop("configSource", None)
        obj["status"].pop("config", None)

    def prepare_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        reset_non_status_fields(obj, old)
        if "config" not in old.get("status", {}):
            obj["status"].pop("config", None)

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        super().prepare_update(obj, old, context)
        if "configSource" not in old["spec"]:
            obj["spec"].pop("configSource", None)

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return node_validation.validate_node(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return self.validate(obj, context) + node_validation.validate_node_update(obj, old)

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return node_validation.validate_node_update(obj, old)

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        return [] if context.subresource else node_validation.get_node_warnings(obj)


def _sync_pod_cidrs(spec: JsonObject) -> None:
    """Sync `podCIDR` with the first entry of `podCIDRs`. On a mismatch, `podCIDR` takes precedence."""
    primary = spec.get("podCIDR")
    cidrs = spec.get("podCIDRs")
    if primary:
        if not cidrs or cidrs[0] != primary:
            spec["podCIDRs"] = [primary]
    elif cidrs:
        spec["podCIDR"] = cidrs[0]


class NamespaceStrategy(Strategy):
    """Strategy for Namespaces. A deleted namespace stays Terminating until `spec.finalizers` is empty."""

    returns_deleted_object = True
    deleted_in_two_steps = True
    validate_name = staticmethod(validate_dns1123_label)

    def set_defaults(self, obj: JsonObject) -> None:
        if name := obj["metadata"].get("name"):
            obj["metadata"].setdefault("labels", {})[NAME_LABEL] = name

    def prepare_create(self, obj: JsonObject, context: WriteContext) -> None:
        self.set_defaults(obj)
        finalizers = obj.setdefault("spec", {}).setdefault("finalizers", [])
        if KUBERNETES_FINALIZER not in finalizers:
            finalizers.append(KUBERNETES_FINALIZER)
        obj["status"] = {"phase": "Active"}

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        """Preserve the status, and allow `spec.finalizers` to change only through `/finalize`."""
        obj["status"] = old.get("status", {})
        if context.subresource == "finalize":
            obj["spec"] = {key: value for key, value in obj.get("spec", {}).items() if value}
        else:
            obj["spec"] = old.get("spec", {})

    def prepare_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        reset_non_status_fields(obj, old)
        obj["status"] = {"phase": "Active", **obj["status"]}

    def mark_deleting(self, obj: JsonObject) -> None:
        obj["status"] = {**obj.get("status", {}), "phase": "Terminating"}

    def can_delete(self, obj: JsonObject) -> bool:
        return not obj.get("spec", {}).get("finalizers")

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        errors = []
        for index, finalizer in enumerate(obj["spec"].get("finalizers") or ()):
            path = f"spec.finalizers[{index}]" if context.subresource == "finalize" else "spec.finalizers"
            errors += validate_finalizers([finalizer], path)
            errors += [
                FieldError(error.reason, path, error.message)
                for error in validate_finalizer_names([finalizer], context.resource_type, path)
            ]
        return errors

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        deleting = "deletionTimestamp" in obj["metadata"]
        phase = obj["status"].get("phase", "")
        expected = "Terminating" if deleting else "Active"
        if phase == expected:
            return []
        reason = f"may only be '{expected}' if `deletionTimestamp` is {'not empty' if deleting else 'empty'}"
        return [invalid_value("status.Phase", phase, reason)]


class ServiceAccountStrategy(Strategy):
    """Write strategy for ServiceAccount objects."""

    returns_deleted_object = True

    def prepare_create(self, obj: JsonObject, context: WriteContext) -> None:
        super().prepare_create(obj, context)
        _clean_secret_references(obj)

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        super().prepare_update(obj, old, context)
        _clean_secret_references(obj)

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        was_annotated = old is not None and ENFORCE_MOUNTABLE_SECRETS in (old["metadata"].get("annotations") or {})
        if was_annotated or ENFORCE_MOUNTABLE_SECRETS not in (obj["metadata"].get("annotations") or {}):
            return []
        reason = "deprecated in v1.32+; prefer separate namespaces to isolate access to mounted secrets"
        return [f"metadata.annotations[{ENFORCE_MOUNTABLE_SECRETS}]: {reason}"]


def _clean_secret_references(account: JsonObject) -> None:
    """Reduce each secret reference to its name, because the Secrets are in the account's namespace."""
    if secrets := account.get("secrets"):
        account["secrets"] = [{"name": secret["name"]} if secret.get("name") else {} for secret in secrets]


STRATEGIES: dict[tuple[str, str], Strategy] = {
    ("", "Node"): NodeStrategy(),
    ("", "Namespace"): NamespaceStrategy(),
    ("", "ServiceAccount"): ServiceAccountStrategy(),
    ("", "Event"): EventStrategy(),
    ("events.k8s.io", "Event"): EventStrategy(),
}
