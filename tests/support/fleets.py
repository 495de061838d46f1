"""Build the Nodes and files that `--nodes FILE` takes."""

from pathlib import Path

import yaml

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apis.sim.annotations import RUNS_AS


def described_node(name: str, node_type: str, labels: dict[str, str] | None = None) -> JsonObject:
    """Return the manifest of a Node that has only a name, a type and labels."""
    metadata = {"name": name, "annotations": {RUNS_AS: node_type}} | ({"labels": labels} if labels else {})
    return {"apiVersion": "v1", "kind": "Node", "metadata": metadata}


def write_fleet(path: Path, *objects: JsonObject) -> Path:
    path.write_text(yaml.safe_dump_all(objects), encoding="utf-8")
    return path
