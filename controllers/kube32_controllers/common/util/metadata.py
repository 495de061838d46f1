"""Build metadata updates."""

from kube32_sim.apimachinery.types import JsonObject
from kube32_sim.apimachinery.util.causes import Cause
from kube32_sim.client import Resource
from kube32_sim.client.runtime.controller import Patch


def build_metadata_patch(resource: Resource, obj: JsonObject, changes: JsonObject, cause: Cause | None = None) -> Patch:
    """Return a merge patch of an object's metadata that applies only if its resourceVersion is still current."""
    metadata = obj["metadata"]
    patch = {"metadata": {"resourceVersion": metadata["resourceVersion"], **changes}}
    return Patch(resource, metadata.get("namespace", ""), metadata["name"], patch, cause=cause)
