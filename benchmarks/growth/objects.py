"""Build the objects that the cases create."""

from __future__ import annotations

from kube32_sim.apimachinery.types import JsonObject

LABELS = {"app": "app"}


def build_object(api_version: str, kind: str, name: str, **fields: object) -> JsonObject:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}


def build_template(script: str = "", *, image: str = "app:1", memory: str = "", **spec: object) -> JsonObject:
    container: JsonObject = {"name": "main", "image": image}
    if script:
        container["command"] = ["sh", "-c", script]
    if memory:
        container["resources"] = {"requests": {"memory": memory}}
    return {"metadata": {"labels": LABELS}, "spec": {"containers": [container], **spec}}


def build_pod(name: str, template: JsonObject) -> JsonObject:
    return build_object("v1", "Pod", name, spec=template["spec"]) | {"metadata": {"name": name, "labels": LABELS}}


def build_workload(kind: str, template: JsonObject, **spec: object) -> JsonObject:
    return build_object(
        "apps/v1", kind, "app", spec={"selector": {"matchLabels": LABELS}, "template": template, **spec}
    )


def count_nodes(pods: int) -> int:
    """Return a number of Linux nodes with room for some pods."""
    return 2 + pods // 30
