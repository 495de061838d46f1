"""Write strategies for Node, Namespace and ServiceAccount."""

from __future__ import annotations

from kube32_sim.apimachinery.errors import FieldError, invalid_value
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation.meta import validate_finalizer_names, validate_finalizers
from kube32_sim.apimachinery.validation.names import validate_dns1123_label
from kube32_sim.apis.base_strategies import reset_non_status_fields
from kube32_sim.apis.core import node_validation
from kube32_sim.apis.core.event_strategy import EventStrategy

NAME_LABEL = "kubernetes.io/metadata.name"
KUBERNETES_FINALIZER = "kubernetes"
_ENFORCE_MOUNTABLE_SECRETS = "kubernetes.io/enforce-mountable-secrets"


class NodeStrategy(Strategy):
    """A node may be created with its status; after that the status has its own subresource."""

    status_is_report = True

    def default(self, obj: JsonObject) -> None:
        spec = obj.setdefault("spec", {})
        if "podCIDR" in spec or "podCIDRs" in spec:
            _sync_pod_cidrs(spec)
        status = obj.setdefault("status", {})
        if "capacity" in status and "allocatable" not in status:
            status["allocatable"] = dict(status["capacity"])

    def prepare_create(self, obj: JsonObject, context: WriteContext) -> None:
        """Upstream's nodes keep everything they come with, but for a configuration that nothing reads any more."""
        obj["spec"].pop("configSource", None)
        obj["status"].pop("config", None)

    def prepare_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        reset_non_status_fields(obj, old)

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        super().prepare_update(obj, old, context)
        if "configSource" not in old["spec"]:
            obj["spec"].pop("configSource", None)

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return node_validation.validate_node(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return node_validation.validate_node_update(obj, old)

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return node_validation.validate_node_update(obj, old)

    def warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        return node_validation.node_warnings(obj)


def _sync_pod_cidrs(spec: JsonObject) -> None:
    """podCIDR rules over podCIDRs: a list that does not start with it becomes that one range."""
    first, ranges = spec.get("podCIDR"), spec.get("podCIDRs")
    if first:
        if not ranges or ranges[0] != first:
            spec["podCIDRs"] = [first]
    elif ranges:
        spec["podCIDR"] = ranges[0]


class NamespaceStrategy(Strategy):
    """A namespace ends in two steps: deleted it is Terminating, and it goes when its own finalizers are gone."""

    returns_deleted = True

    def default(self, obj: JsonObject) -> None:
        if name := obj["metadata"].get("name"):
            obj["metadata"].setdefault("labels", {})[NAME_LABEL] = name

    def prepare_create(self, obj: JsonObject, context: WriteContext) -> None:
        self.default(obj)
        finalizers = obj.setdefault("spec", {}).setdefault("finalizers", [])
        if KUBERNETES_FINALIZER not in finalizers:
            finalizers.append(KUBERNETES_FINALIZER)
        obj["status"] = {"phase": "Active"}

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        """An ordinary write keeps the finalizers of the spec; `finalize` changes only them (and metadata)."""
        obj["status"] = old.get("status", {})
        if context.subresource == "finalize":
            obj["spec"] = {key: value for key, value in obj.get("spec", {}).items() if value}
        else:
            obj["spec"] = old.get("spec", {})

    def prepare_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        reset_non_status_fields(obj, old)
        obj["status"] = {"phase": "Active", **obj["status"]}

    def mark_deleting(self, obj: JsonObject) -> None:
        obj["metadata"].pop("deletionGracePeriodSeconds", None)
        obj["status"] = {**obj.get("status", {}), "phase": "Terminating"}

    def can_delete(self, obj: JsonObject) -> bool:
        return not obj.get("spec", {}).get("finalizers")

    def validate_name(self, name: str, *, prefix: bool) -> list[str]:
        return validate_dns1123_label(name, prefix=prefix)

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        path, found = "spec.finalizers", []
        for finalizer in obj["spec"].get("finalizers") or ():
            found += validate_finalizers([finalizer], path)
            found += [
                FieldError(wrong.reason, path, wrong.message)
                for wrong in validate_finalizer_names([finalizer], context.resource_type, path)
            ]
        return found

    def validate_status_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        deleting = "deletionTimestamp" in obj["metadata"]
        phase, wanted = obj["status"].get("phase", ""), "Terminating" if deleting else "Active"
        if phase == wanted:
            return []
        reason = f"may only be '{wanted}' if `deletionTimestamp` is {'not empty' if deleting else 'empty'}"
        return [invalid_value("status.Phase", phase, reason)]


class ServiceAccountStrategy(Strategy):
    returns_deleted = True

    def prepare_create(self, obj: JsonObject, context: WriteContext) -> None:
        super().prepare_create(obj, context)
        _clean_secret_references(obj)

    def prepare_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> None:
        super().prepare_update(obj, old, context)
        _clean_secret_references(obj)

    def warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        had = old is not None and _ENFORCE_MOUNTABLE_SECRETS in (old["metadata"].get("annotations") or {})
        if had or _ENFORCE_MOUNTABLE_SECRETS not in (obj["metadata"].get("annotations") or {}):
            return []
        reason = "deprecated in v1.32+; prefer separate namespaces to isolate access to mounted secrets"
        return [f"metadata.annotations[{_ENFORCE_MOUNTABLE_SECRETS}]: {reason}"]


def _clean_secret_references(account: JsonObject) -> None:
    """References to secrets keep nothing but the name: the secrets are in the account's own namespace."""
    if secrets := account.get("secrets"):
        account["secrets"] = [{"name": each["name"]} if each.get("name") else {} for each in secrets]


STRATEGIES: dict[tuple[str, str], Strategy] = {
    ("", "Node"): NodeStrategy(),
    ("", "Namespace"): NamespaceStrategy(),
    ("", "ServiceAccount"): ServiceAccountStrategy(),
    ("", "Event"): EventStrategy(),
    ("events.k8s.io", "Event"): EventStrategy(),
}
