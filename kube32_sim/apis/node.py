"""Validation and write strategy for RuntimeClass (node.k8s.io)."""

from kube32_sim.apimachinery.errors import FieldError, duplicate
from kube32_sim.apimachinery.strategy import Strategy, WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.validation import names
from kube32_sim.apimachinery.validation.meta import validate_labels
from kube32_sim.apis.core import node_labels
from kube32_sim.apis.core.pod.validation.formatting import to_go_struct
from kube32_sim.apis.core.pod.validation.resources import validate_resources
from kube32_sim.apis.core.pod.validation.scheduling import validate_tolerations
from kube32_sim.apis.validation import validate_immutable, validate_required


def validate_runtime_class(obj: JsonObject) -> list[FieldError]:
    handler = obj.get("handler", "")
    errors = validate_required(handler, names.validate_dns1123_label, "handler")
    if obj.get("overhead") is not None:
        errors += validate_resources({"limits": obj["overhead"].get("podFixed")}, (), "overhead")
    scheduling = obj.get("scheduling") or {}
    errors += validate_labels(scheduling.get("nodeSelector") or {}, "scheduling.nodeSelector")
    tolerations = scheduling.get("tolerations") or []
    path = "scheduling.tolerations"
    errors += validate_tolerations(tolerations, path)
    keys = [tuple(item.get(field, "") for field in ("key", "operator", "value", "effect")) for item in tolerations]
    return errors + [
        duplicate(f"{path}[{index}]", _format_toleration(item))
        for index, item in enumerate(tolerations)
        if keys[index] in keys[:index]
    ]


def _format_toleration(toleration: JsonObject) -> JsonObject | None:
    """Convert a toleration to the Go struct that upstream prints in error messages."""
    return to_go_struct(toleration, "Key Operator Value Effect", "TolerationSeconds")


class RuntimeClassStrategy(Strategy):
    """Write strategy for RuntimeClass objects."""

    allow_create_on_update = True
    allow_unconditional_update = False

    def validate(self, obj: JsonObject, context: WriteContext) -> list[FieldError]:
        return validate_runtime_class(obj)

    def validate_update(self, obj: JsonObject, old: JsonObject, context: WriteContext) -> list[FieldError]:
        return self.validate(obj, context) + validate_immutable(
            obj.get("handler", ""), old.get("handler", ""), "handler"
        )

    def get_warnings(self, obj: JsonObject, old: JsonObject | None, context: WriteContext) -> list[str]:
        return node_labels.get_scheduling_warnings(obj)


STRATEGIES: dict[tuple[str, str], Strategy] = {("node.k8s.io", "RuntimeClass"): RuntimeClassStrategy()}
