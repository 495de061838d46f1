"""Helpers for building and running Kestrel operations in tests."""

from typing import Any

from kube32_sim.kestrel import run

LONG = 10**6
UNSCHEDULABLE = "error: unschedulable"


def node(name: str, cpu: int = 10, mem: int = 10, zone: str = "a", **fields: Any) -> list[Any]:
    return ["add_node", name, {"cpu": cpu, "mem": mem, "zone": zone, **fields}]


def pod(name: str, cpu: int = 1, mem: int = 0, **fields: Any) -> list[Any]:
    """Build a submit operation. `app` sets a label; `near` and `apart` set affinity and anti-affinity terms."""
    affinity = {"pod_affinity": fields.pop("near", []), "pod_anti_affinity": fields.pop("apart", [])}
    spec: dict[str, Any] = {"requests": {"cpu": cpu, "mem": mem}}
    if "app" in fields:
        spec["labels"] = {"app": fields.pop("app")}
    if any(affinity.values()):
        spec["affinity"] = affinity
    return ["submit", name, {**spec, **fields}]


def term(topology: str, **match: str) -> dict[str, Any]:
    return {"match": match, "topology": topology}


def last(*operations: Any) -> Any:
    """Run operations and return the last result."""
    return run(list(operations))[-1]


def placed(*operations: Any) -> list[Any]:
    """Run operations and return the results of the submits."""
    results = run(list(operations))
    return [result for operation, result in zip(operations, results, strict=True) if operation[0] == "submit"]


def log(*operations: Any) -> list[str]:
    """Run operations and return the event log."""
    return last(*operations, ["events", LONG])
