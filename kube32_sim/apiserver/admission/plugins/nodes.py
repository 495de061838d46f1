"""TaintNodesByCondition admission: taint new nodes so that no pods are scheduled until they are ready."""

from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.plugins.config import AdmissionConfig

_TAINT = {"key": "node.kubernetes.io/not-ready", "effect": "NoSchedule"}


def taint_new_node(
    verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig
) -> None:
    if verb != "create":
        return
    taints = obj["spec"].get("taints") or []
    if not any(all(taint.get(key) == value for key, value in _TAINT.items()) for taint in taints):
        obj["spec"]["taints"] = [*taints, dict(_TAINT)]
