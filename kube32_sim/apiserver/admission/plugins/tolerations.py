"""DefaultTolerationSeconds admission, and the merging of tolerations that other plugins share."""

from math import inf

from kube32_sim.apimachinery.strategy import WriteContext
from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.core.taints import NOT_READY, UNREACHABLE
from kube32_sim.apiserver.admission.plugins.config import AdmissionConfig


def _overrides_default(tolerations: list[JsonObject], key: str) -> bool:
    """Return whether any toleration takes the place of the default one for a taint key.

    Like upstream's plugin, this ignores operators and values, so such a toleration need not match the taint.
    """
    return any(
        toleration.get("key", "") in ("", key) and toleration.get("effect", "") in ("", "NoExecute")
        for toleration in tolerations
    )


def add_default_tolerations(spec: JsonObject, seconds: int) -> None:
    tolerations = spec.get("tolerations") or []
    missing = [key for key in (NOT_READY, UNREACHABLE) if not _overrides_default(tolerations, key)]
    if missing:
        spec["tolerations"] = tolerations + [
            {"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds} for key in missing
        ]


def merge_tolerations(spec: JsonObject, tolerations: list[JsonObject]) -> None:
    """Add tolerations to a pod spec, and drop those that another toleration covers."""
    merged: list[JsonObject] = []
    for new in (*(spec.get("tolerations") or ()), *tolerations):
        if not any(covers_toleration(other, new) for other in merged):
            merged = [*(other for other in merged if not covers_toleration(new, other)), new]
    if merged:
        spec["tolerations"] = merged


def covers_toleration(wide: JsonObject, narrow: JsonObject) -> bool:
    """Return whether `wide` tolerates every taint that `narrow` does, for at least as long."""
    exists = wide.get("operator") == "Exists"
    return wide == narrow or (
        (wide.get("key") == narrow.get("key") or (exists and not wide.get("key")))
        and wide.get("effect") in (None, narrow.get("effect"))
        and wide.get("tolerationSeconds", inf) >= narrow.get("tolerationSeconds", inf)
        and (exists or (narrow.get("operator", "Equal") == "Equal" and wide.get("value") == narrow.get("value")))
    )


def mutate(verb: str, obj: JsonObject, old: JsonObject | None, context: WriteContext, config: AdmissionConfig) -> None:
    add_default_tolerations(obj["spec"], config.default_toleration_seconds)
