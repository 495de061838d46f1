"""Build status updates."""

from typing import Any

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.client import Resource
from kube32_sim.client.runtime.controller import Patch


def build_status_patch(resource: Resource, obj: JsonObject, **fields: Any) -> Patch:
    """Return a patch that sets the given status fields, omitting those that are unchanged.

    A value of None or "" removes the field, unless that is 0 or empty, which only kube32's API server would keep.
    """
    metadata = obj["metadata"]
    status = obj.get("status") or {}
    desired = {name: None if value == "" else value for name, value in fields.items()}
    changes = {
        name: value
        for name, value in desired.items()
        if (stored := status.get(name)) != value and (stored or value is not None)
    }
    patch = {"status": changes} if changes else {}
    return Patch(resource, metadata.get("namespace", ""), metadata["name"], patch, "status")
