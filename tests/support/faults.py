"""Build FaultScenario objects, and read the faults of nodes."""

from typing import Any

from kube32_sim.apimachinery.types import JsonObject

SCENARIOS = "/apis/sim.kube32.io/v1alpha1/faultscenarios"
SCENARIO = f"{SCENARIOS}/cluster"


def rule(name: str = "rule", effect: JsonObject | None = None, match: JsonObject | None = None, **fields: Any) -> Any:
    return {"name": name, "match": match or {}, "effect": {"status": 503} if effect is None else effect, **fields}


def scenario(*rules: JsonObject, seed: int = 0) -> JsonObject:
    spec = {"seed": seed, "rules": list(rules)}
    return {
        "apiVersion": "sim.kube32.io/v1alpha1",
        "kind": "FaultScenario",
        "metadata": {"name": "cluster"},
        "spec": spec,
    }


def list_faults(cluster: Any, annotation: str = "sim.kube32.io/fault") -> list[str | None]:
    return [node["metadata"].get("annotations", {}).get(annotation) for node in cluster.list("nodes")]
