"""Build FaultScenario objects, and set the faults of nodes."""

from __future__ import annotations

from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import NODES, Client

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


async def set_node_fault(client: Client, node: str, fault: str | None) -> None:
    """Annotate a node with a fault as `kubectl annotate` does. None heals the node."""
    await client.patch(NODES, "", node, {"metadata": {"annotations": {"sim.kube32.io/fault": fault}}})
