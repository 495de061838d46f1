"""DefaultTolerationSeconds admission: give pods default tolerations for not-ready and unreachable nodes."""

from __future__ import annotations

from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apiserver.admission.plugins.config import AdmissionConfig

NOT_READY = "node.kubernetes.io/not-ready"
UNREACHABLE = "node.kubernetes.io/unreachable"


def tolerates_no_execute(tolerations: list[JsonObject], key: str) -> bool:
    """Return whether any toleration matches the taint key `key` and the NoExecute effect. Values are ignored."""
    return any(
        toleration.get("key", "") in ("", key) and toleration.get("effect", "") in ("", "NoExecute")
        for toleration in tolerations
    )


def add_default_tolerations(spec: JsonObject, seconds: int) -> None:
    tolerations = spec.get("tolerations") or []
    missing = [key for key in (NOT_READY, UNREACHABLE) if not tolerates_no_execute(tolerations, key)]
    if missing:
        spec["tolerations"] = tolerations + [
            {"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds} for key in missing
        ]


def mutate(verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig) -> None:
    add_default_tolerations(obj["spec"], config.default_toleration_seconds)
